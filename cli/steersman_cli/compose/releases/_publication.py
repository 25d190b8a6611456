"""Asks the cluster about a project's host names: whether they may be published, and whether they are served."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1.objects_pb2 import CheckProxiesRequest
from steersman_cli.compose.conversion import _ingresses
from steersman_cli.compose.releases._removal import INGRESSES, VOLUMES, Remover
from steersman_cli.compose.releases._states import POLL_S, Service
from steersman_common.network.ingressevents import CERTIFICATE_FAILED, HOST_CONFLICT, NO_CA
from steersman_common.notfound import or_none
from steersman_common.text.shell import shell_command

# Annotation of workloads and claims: `x-ports` takes effect in their project. The claims keep it after `down`.
CONFIRMED: Final = "compose.steersman.io/x-ports"
ADDRESS_S: Final = 5.0  # without --wait, how long to wait for the cluster to accept or refuse a host


class NotServedError(Exception):
    """A host is refused, or has no certificate. The message says why."""


async def is_confirmed(remover: Remover, services: Mapping[str, Service]) -> bool:
    """Whether a project is new, or its user knows that `x-ports` publishes it. Earlier versions ignored that key."""
    workloads = [service.workload for service in services.values()]
    parts = [*workloads, *await remover.labelled(VOLUMES)]
    if not parts or any(CONFIRMED in part["metadata"].get("annotations", {}) for part in parts):
        return True
    return bool(await remover.objects(INGRESSES))


async def urls(remover: Remover) -> list[tuple[str, str]]:
    """Return the service and the URL of each host and path."""
    return [url for ingress in await remover.objects(INGRESSES) for url in _ingresses.urls(ingress)]


def url_of(ingress: Document) -> str:
    return f"https://{_ingresses.host_of(ingress)}"


async def check(
    client: AsyncClient,
    remover: Remover,
    services: Collection[str],
    say: Callable[[str], None],
    *,
    certificate_s: float | None,
) -> None:
    """Wait until the hosts of some services are served. Raises NotServedError.

    With `certificate_s`, also wait that long for their certificates, and for the nodes' proxies.
    """
    clock = asyncio.get_running_loop()
    deadline = clock.time() + (ADDRESS_S if certificate_s is None else certificate_s)
    said: set[str] = set()
    served: set[str] = set()  # the UIDs of Ingresses

    def say_once(text: str) -> None:
        if text not in said:
            said.add(text)
            say(text)

    while True:
        failures, delays = [], []
        for ingress in await remover.objects(INGRESSES):
            uid = ingress["metadata"]["uid"]
            if uid in served or not any(service in services for service, _ in _ingresses.routes(ingress)):
                continue
            try:
                if waits := await _delays(client, ingress, say_once, needs_certificate=certificate_s is not None):
                    delays += waits
                else:
                    served.add(uid)
            except NotServedError as error:
                failures.append(str(error))
        if not delays or clock.time() > deadline:
            break
        if certificate_s is not None:
            for delay, _ in delays:
                say_once(delay)
        await asyncio.sleep(POLL_S)
    late = [f"{delay}: see `{command}`" for delay, command in delays]
    if certificate_s is None:
        for text in late:
            say(f"Warning: {text}")
    else:
        failures += late
    if failures:
        raise NotServedError("the services run, but " + "\n".join(failures))


async def _delays(
    client: AsyncClient, ingress: Document, say: Callable[[str], None], *, needs_certificate: bool
) -> list[tuple[str, str]]:
    """Return what a host still waits for, if anything, with the command that explains it. Raises NotServedError."""
    name, namespace = ingress["metadata"]["name"], ingress["metadata"]["namespace"]
    host, url = _ingresses.host_of(ingress), url_of(ingress)
    why = shell_command("steer why -n {} ingress/{}", namespace, name)
    listed = await client.list("events", namespace, fields=f"involvedObject.uid={ingress['metadata']['uid']}")
    events = sorted(listed.items, key=lambda event: int(event["metadata"]["resourceVersion"]))
    balancers = ingress.get("status", {}).get("loadBalancer", {}).get("ingress") or ()
    addresses = [balancer.get("ip") or balancer.get("hostname") for balancer in balancers]
    if not addresses:
        if conflicts := [event for event in events if event.get("reason") == HOST_CONFLICT]:
            raise NotServedError(f"{url} is refused: {conflicts[-1]['message']}")
        return [(f"{url} waits for an address", why)]
    if not needs_certificate:
        return []
    if await or_none(client.get("secrets", _ingresses.secret_of(host), namespace)) is not None:
        return await _proxy_delays(client, ingress, why)
    latest = next((event for event in reversed(events) if event.get("reason", "").startswith("Certificate")), {})
    if latest.get("reason") == NO_CA:
        say(f"Warning: {url}: {latest['message']}")
        return await _proxy_delays(client, ingress, why)
    if latest.get("reason") == CERTIFICATE_FAILED:
        # Only the event knows whether the CA has tried to reach the host, so it has the advice.
        raise NotServedError(
            f"{url} has no certificate: {latest['message']}\n"
            f"The cluster serves {host} at {' and '.join(addresses)}, and tries again by itself: see `{why}`"
        )
    return [(f"{url} waits for its certificate", why)]


async def _proxy_delays(client: AsyncClient, ingress: Document, why: str) -> list[tuple[str, str]]:
    """A proxy gets a new host or certificate a moment after the cluster has stored it, and may have to start first."""
    metadata = ingress["metadata"]
    request = CheckProxiesRequest(
        namespace=metadata["namespace"], name=metadata["name"], host=_ingresses.host_of(ingress)
    )
    try:
        response = await client.transport.unary("Objects", "CheckProxies", request)
    except ApiError as error:
        if error.reason == "NotFound":  # if it has just been deleted, the next round no longer lists it
            return [(error.message, why)]
        if error.reason == "MethodNotAllowed":  # Serves 0.9.0: its members lack the call
            return []
        raise
    return [
        (f"{url_of(ingress)} waits for node {node}: {delay}", why) for node, delay in sorted(response.delays.items())
    ]
