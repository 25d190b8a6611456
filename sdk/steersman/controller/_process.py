"""The life of a controller's process: start, election, and shutdown."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

from prometheus_client import Gauge, start_http_server

from steersman._reconciliation.events import EventRecorder
from steersman.client import AsyncClient
from steersman.clock import Clock, SystemClock, SystemEntropy
from steersman.config import ConfigError
from steersman.controller._definition import Controller
from steersman.controller._election import DURATION_S, Election, LeadershipLostError
from steersman.controller._manifests import METRICS_PORT_VARIABLE, settings_of
from steersman.controller._runtime import FunctionRuntime
from steersman.controller._settings import Kind, Settings
from steersman.controller._watches import type_name
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger("steersman.controller")

DRAIN_S: Final = 20.0  # how long a shutdown waits for running reconciliations. A pod's default grace period is 30 s
DISCOVERY_ATTEMPTS: Final = 5  # one per second, for a CustomResourceDefinition that was only just created

LEADER = Gauge("steersman_controller_leader", "1 if this process runs the controller, else 0", ["controller"])


class _DrainTimeoutError(RuntimeError):
    """A reconciliation did not finish at shutdown."""


def run(*controllers: Controller[Any], cluster: str = "") -> None:
    """Run controllers until SIGINT or SIGTERM. Call this from the main thread.

    It connects as `Client.connect(cluster)` does. If $STEERSMAN_METRICS_PORT is set, it serves metrics on that port.
    The process exits with status 1 if a controller cannot watch its kinds, or cannot renew its Lease for 10 seconds.
    After a signal, running calls get 20 seconds to finish, and the Lease is then released.

    The Lease is in the controller's `namespace`, or else in `kube-system`. Copies of a controller with different values of
    `namespace` therefore do not exclude each other.
    """
    settings_of(controllers)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    if port := os.environ.get(METRICS_PORT_VARIABLE):
        start_http_server(int(port))
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        asyncio.run(_main(controllers, cluster))
    except (ApiError, ConfigError, LeadershipLostError, _DrainTimeoutError) as error:
        raise SystemExit(f"error: {error}") from None
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


async def _main(controllers: Sequence[Controller[Any]], cluster: str) -> None:
    loop, stop = asyncio.get_running_loop(), asyncio.Event()

    def on_signal(number: int, _frame: object) -> None:
        signal.signal(number, signal.SIG_DFL)  # a second signal ends the process at once
        loop.call_soon_threadsafe(stop.set)

    signal.signal(signal.SIGINT, on_signal)
    signal.signal(signal.SIGTERM, on_signal)
    async with (
        AsyncClient.connect(cluster) as client,
        _running(serve(controller, client, SystemClock(), stop) for controller in controllers) as tasks,
    ):
        await asyncio.gather(*tasks)


async def serve(
    controller: Controller[Any],
    client: AsyncClient,
    clock: Clock,
    stop: asyncio.Event,
    *,
    on_error: Callable[[Exception], None] = lambda _: None,
    lease_s: int = DURATION_S,
) -> None:
    """Run one replica of a controller. Setting `stop` shuts it down cleanly, and cancelling it acts like a crash."""
    settings = controller._settings
    identity = f"{socket.gethostname()}_{SystemEntropy().token(8)}"
    election = Election(client, clock, settings.lease_namespace, settings.object_name, identity, lease_s)
    leader = LEADER.labels(settings.name)
    with_status = {kind for kind, info in (await _discover(settings, client)).items() if "status" in info.subresources}

    def event_dropped(error: ApiError) -> None:
        log.warning("%s: cannot record an event: %s", settings.name, error)
        runtime.repeat_warnings()
        if error.reason == "Forbidden" and not error.causes:  # a terminating namespace has a cause
            on_error(error)

    recorder = EventRecorder(client, settings.name, clock, event_dropped)
    runtime = FunctionRuntime(controller, client, recorder, clock, election, with_status, on_error)
    caches = runtime.watches.caches.values()

    async def work() -> None:
        for cache in caches:
            await cache.synced()
        log.info("%s: watching %s", settings.name, ", ".join(kind.KIND for kind in settings.kinds))
        await _race(*(runtime.run() for _ in range(settings.workers)))

    async def shut_down() -> None:
        await stop.wait()
        log.info("%s: shutting down", settings.name)
        try:
            async with asyncio.timeout(DRAIN_S):
                await runtime.drain()
        except TimeoutError:
            raise _DrainTimeoutError(f"{settings.name}: a reconciliation did not finish within {DRAIN_S:g} s") from None
        await recorder.flush()

    await _race(election.acquire(), stop.wait())
    if not stop.is_set():
        with leader.track_inprogress():  # the caches start only now, so they include the previous leader's writes
            await _race(
                election.keep_renewing(), *(cache.run() for cache in caches), recorder.run(), work(), shut_down()
            )
    if election.is_leader:
        await election.release()


async def _discover(settings: Settings, client: AsyncClient) -> dict[Kind, pb.KindInfo]:
    """Check that the cluster serves the controller's kinds as they are declared, and describe them."""
    for _ in range(DISCOVERY_ATTEMPTS):
        served = {f"{info.api_version}/{info.kind}": info for info in await client.kinds()}
        if not (missing := [type_name(kind) for kind in settings.kinds if type_name(kind) not in served]):
            break
        await asyncio.sleep(1)
    else:
        raise ApiError("NotFound", f"the cluster does not serve {missing[0]}: apply its CustomResourceDefinition first")
    for kind in settings.kinds:
        if (namespaced := served[type_name(kind)].namespaced) != kind.NAMESPACED:
            raise ApiError("BadRequest", f"{kind.KIND} has another scope in the cluster: declare it with {namespaced=}")
    for kind in settings.permitted_kinds:
        if (info := served.get(type_name(kind))) and info.plural != kind.PLURAL:
            await _check_plural(settings, client, kind, info.plural)
    return {kind: served[type_name(kind)] for kind in settings.kinds}


async def _check_plural(settings: Settings, client: AsyncClient, kind: Kind, plural: str) -> None:
    """Raise if the controller's role names a kind by the plural of its class, which differs from the cluster's."""
    attributes = {
        "group": kind.API_VERSION.rpartition("/")[0],
        "namespace": settings.namespace if kind.NAMESPACED else "",
        "verb": "watch" if kind in settings.kinds else settings.permissions.get(kind, ["get"])[0],
    }

    async def is_allowed(resource: str) -> bool:
        spec = {"resourceAttributes": {**attributes, "resource": resource}}
        review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec}
        return bool((await client.create(review))["status"]["allowed"])

    if not await is_allowed(plural) and await is_allowed(kind.PLURAL):
        raise ApiError(
            "Forbidden",
            f'the role of the controller is for "{kind.PLURAL}", but the plural of {kind.KIND} is "{plural}": pass '
            f'`client` to manifests(), or declare the class with plural="{plural}". Then apply the manifests again',
        )


async def _race(*coroutines: Coroutine[Any, Any, Any]) -> None:
    """Run coroutines until the first ends, and raise its error."""
    async with _running(coroutines) as tasks:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            if task.done():
                task.result()


@asynccontextmanager
async def _running(coroutines: Iterable[Coroutine[Any, Any, Any]]) -> AsyncIterator[list[asyncio.Task[Any]]]:
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        yield tasks
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
