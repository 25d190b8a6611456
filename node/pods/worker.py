"""The lifecycle of one pod on its node: one task, driven by events.

    sandbox ─► network ─► volumes ─► init containers, one by one ─► all containers ─► … ─► stop ─► clean up

A pod ends in one of three ways: its containers end for good (Succeeded, Failed), the API wants it gone (deletion with a
grace, or absence at once), or the agent must end it (deadline, a volume over its limit, fence). All take the same steps:
stop what runs, wait for its exits, give back network, volumes and namespaces. The record stays until the API has forgotten
the pod, so that a pod that ended is not started again.

Everything on the way is idempotent, and every step that leaves something behind (an address, a namespace, an instance)
is in the record first: after a crash of the agent at any point the steps are repeated and find what is there.

This module has the order of the steps and their retries. `admission` decides whether the pod may start, `sandbox` sets up and
tears down, `container` runs one container, and `monitors` has the tasks that run beside the containers.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Awaitable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

from msgspec import UNSET

from node.pods import admission, backoff, monitors, sandbox, storage
from node.pods.container import ContainerWorker, Stopping
from node.pods.host import NoAddressError, PodHost
from node.pods.refresh import Refresh
from node.pods.resize import Resize, amounts, with_amounts
from node.pods.state import ContainerLocal, PodLocal, Waiting
from node.pods.status import default_waiting_state, is_sidecar, pod_status
from node.podspec.environment import ConfigError
from node.runtime import interface as rt
from node.state.tokens import TokenError, projected_tokens
from node.volumes.interface import VolumeError, VolumeWaits
from steersman._shared.cancellation import cancel_and_wait
from steersman.clock import rfc3339
from steersman.types.core import Pod

log = logging.getLogger(__name__)
T = TypeVar("T")

VOLUME_WAIT_S = 20.0  # until an event reports that a pod is still waiting for its volume
TEARDOWN_RETRY_S = 1.0  # between tries to give back what a runtime or kernel that is away still holds


class PodWorker:
    """One pod. `run` is its task; the other methods notify it of changes."""

    def __init__(self, host: PodHost, pod: Pod, document: bytes, local: PodLocal | None = None) -> None:
        self.host = host
        self.desired = pod  # as its document says
        self.document = document
        self.local = local or _first_local(pod, rfc3339(host.clock.now()))
        self.local.allocated = self.local.allocated or amounts(pod)
        self.pod = with_amounts(pod, self.local.allocated)  # as it runs here
        host.allocations.give(self.pod)
        self.sandbox: rt.Sandbox | None = None
        self.torn_down = False  # nothing of the pod is left but its record and its logs
        self._assigned_at = host.clock.monotonic()
        self._adopted = local is not None
        self._workers: dict[str, ContainerWorker] = {}
        self._stop = asyncio.Event()
        self._kick = asyncio.Event()
        self._stop_until = 0.0  # monotonic; when the grace of a stopping pod is over
        self._stopping_task: asyncio.Task[None] | None = None
        self._running: list[asyncio.Task[None]] = []  # the containers' workers
        self._begun = False  # all containers are being started: ephemeral ones may join them
        self._failures = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._refresh = Refresh(self, self._spawn)
        self._resize = Resize(self, self._spawn)
        self._deadline: asyncio.Task[None] | None = None

    # --- changes from outside ---

    @property
    def stopping(self) -> bool:
        return self._stop.is_set()

    @property
    def grace(self) -> float:
        return max(0.0, self._stop_until - self.host.clock.monotonic())

    def update(self, pod: Pod, document: bytes) -> None:
        """The pod's document changed (perhaps only in what others, or this agent, wrote into its status)."""
        old, self.desired, self.document = self.desired, pod, document
        self.pod = with_amounts(pod, self.local.allocated)
        if pod.deleting:
            self.stop(_grace_of(pod))
            if self.torn_down:
                self.host.report(pod.uid, True)
            return
        same = (old.spec, old.metadata.labels, old.metadata.annotations) == (
            pod.spec,
            pod.metadata.labels,
            pod.metadata.annotations,
        )
        if same:
            if old.status.conditions != pod.status.conditions and pod.spec.readiness_gates:
                self.host.report(pod.uid, True)
            return
        self.follow_document()
        if not self.torn_down:
            self._resize.decide()
            self.changed()
            self._start_ephemeral()
            if old.spec.active_deadline_seconds != pod.spec.active_deadline_seconds:
                self._follow_deadline()
        self.surroundings_changed()

    def follow_document(self) -> None:
        """Act on the pod's document, with what the node has given it of the amounts that it asks for."""
        self.pod = with_amounts(self.desired, self.local.allocated)
        for spec in (*self.pod.spec.init_containers, *self.pod.spec.containers):
            worker = self._workers.get(spec.name)
            if worker is not None and worker.replace(spec):
                worker.renew(f"Container {spec.name} definition changed, will be restarted")

    def surroundings_changed(self) -> None:
        """Something that the pod names changed: bring its files up to date, and try again what failed."""
        if self.sandbox is not None and not self.stopping:
            self._refresh.ask()
        self._kick.set()

    def stop(self, grace: float) -> None:
        """Stop the pod within `grace` seconds; another call can only shorten the grace."""
        until = self.host.clock.monotonic() + grace
        if self.stopping and until >= self._stop_until:
            return
        self._stop_until = until
        self._stop.set()
        self.host.ports.release(self.pod.uid)
        if not self.torn_down:
            self._stopping_task = self._spawn(self._stop_with_retries())

    def end(self, reason: str, message: str, grace: float) -> None:
        """Stop the pod for a reason of the node's own: its phase becomes Failed."""
        if self.local.ended is None and not self.torn_down:
            self.local.ended = (reason, message)
            self.changed(urgent=True)
        self.stop(grace)

    def _reject(self, reason: str, why: str) -> None:
        """Never begin the pod: this node cannot run it."""
        self._failed(reason, why)
        self.end(reason, f"Pod was rejected: {why}", 0.0)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work, name=f"pod {self.pod.key}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        _tasks.add(task)
        task.add_done_callback(_finished)
        return task

    def abandon(self) -> None:
        """Leave the pod as it is to another worker, which adopts it as after a restart of the agent."""
        for task in self._tasks:
            task.cancel()

    # --- what container workers ask ---

    def renew(self, container: str, reason: str) -> None:
        """Replace the running instance of a container by another."""
        if container in self._workers:
            self._workers[container].renew(reason)

    def directory(self) -> Path:
        return self.host.checkpoint.directory(self.pod.uid)

    def changed(self, *, urgent: bool = False) -> None:
        """Keep the local state, and report it. A full disk stops no container: the record follows when there is room."""
        self._resize.follow()
        if problem := self.host.checkpoint.keep(self.document, self.local):
            self._failed("FailedSync", f"Failed to save the pod's checkpoint, will retry: {problem}")
        self.host.report(self.pod.uid, urgent)

    async def unless_stopping(self, work: Awaitable[T]) -> T:
        if self.stopping:
            if asyncio.iscoroutine(work):
                work.close()
            raise Stopping
        task = asyncio.ensure_future(work)
        stop = asyncio.ensure_future(self._stop.wait())
        try:
            await asyncio.wait({task, stop}, return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                return task.result()
            raise Stopping
        finally:
            stop.cancel()
            if not task.done():
                with suppress(Exception):
                    await cancel_and_wait(task)

    async def pause(self, seconds: float) -> None:
        if seconds <= 0:
            return
        self._kick.clear()
        timer = asyncio.ensure_future(self.host.sleep(seconds))
        waiters = {timer, asyncio.ensure_future(self._stop.wait()), asyncio.ensure_future(self._kick.wait())}
        try:
            await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for waiter in waiters:
                waiter.cancel()
        if self.stopping:
            raise Stopping

    # --- starting and running ---

    async def run(self) -> None:
        """Take the pod through its whole life. Returns when nothing of the pod is left on the node but its record and logs."""
        watches: list[asyncio.Task[None]] = []
        try:
            if not self._over():
                self._resize.decide()
                self.changed()
                if rejection := admission.rejection(self.host, self.pod, adopted=self._adopted):
                    self._reject(*rejection)
                elif not self.stopping:
                    self.host.ports.take(self.pod)
                self._follow_deadline()
                if storage.limited(self.pod):
                    watches.append(self._spawn(monitors.enforce_storage_limits(self)))
                with suppress(Stopping):
                    await self._set_up()
                    if self.host.tokens is not None and projected_tokens(self.pod):
                        watches.append(self._spawn(monitors.renew_tokens(self, self.host.tokens)))
                    await self._init_containers()
                    await self._containers()
        finally:
            for watch in (*watches, *([self._deadline] if self._deadline is not None else ())):
                watch.cancel()
        await self._tear_down()

    def _over(self) -> bool:
        """Whether a restarted agent finds the pod at its end."""
        states = self.local.containers
        ended = all(spec.name in states and states[spec.name].done for spec in self.pod.spec.containers)
        return self.local.ended is not None or ended or self._init_failed()

    def _init_failed(self) -> bool:
        plain = [
            self.local.init[c.name]
            for c in self.pod.spec.init_containers
            if not is_sidecar(c) and c.name in self.local.init
        ]
        return any(state.done and not state.succeeded for state in plain)

    def _follow_deadline(self) -> None:
        """End the pod when it was active for as long as it may be; again whenever its document sets another time."""
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
        if (seconds := self.pod.spec.active_deadline_seconds) is not None:
            self._deadline = self._spawn(monitors.enforce_deadline(self, seconds))

    async def _set_up(self) -> None:
        """Namespaces, address, network, files and volumes; tried again until they are there or the pod stops."""
        while True:
            try:
                await sandbox.set_up(self)
                return
            except Stopping:
                raise
            except NoAddressError as error:
                self._failed("FailedCreatePodSandBox", f"Failed to create pod sandbox: {error}")
            except VolumeWaits as error:
                if self.host.clock.monotonic() - self._assigned_at > VOLUME_WAIT_S:
                    self._failed("FailedMount", f"Unable to attach or mount volumes: {error}")
            except VolumeError as error:
                self._failed("FailedMount", str(error))
            except TokenError as error:
                volume = next(iter(projected_tokens(self.pod).values())).partition("/")[0]
                message = f'MountVolume.SetUp failed for volume "{volume}" : failed to fetch token: {error}'
                self._failed("FailedMount", message)
            except rt.RuntimeFailure as error:
                self._failed("FailedCreatePodSandBox", f"Failed to create pod sandbox: {error.message}")
            except Exception as error:
                log.exception("pod %s could not be set up", self.pod.key)
                self._failed("FailedCreatePodSandBox", f"Failed to create pod sandbox: {error}")
            self._failures += 1
            await self.pause(backoff.setup_delay(self._failures))

    def _failed(self, reason: str, message: str) -> None:
        self.host.events.pod(self.pod, reason, message, warning=True)

    async def _init_containers(self) -> None:
        """One after the other; a sidecar is only waited for until it has started."""
        for spec in self.pod.spec.init_containers:
            local = self.local.init.setdefault(
                spec.name, ContainerLocal(spec.name, image=spec.image, state=Waiting("PodInitializing"))
            )
            if local.done and not is_sidecar(spec):
                if local.succeeded:
                    continue
                raise Stopping
            worker = self._workers[spec.name] = ContainerWorker(self, spec, local, init=True)
            task = self._spawn(worker.run())
            self._running.append(task)
            if is_sidecar(spec):
                await self.unless_stopping(worker.running.wait())
                continue
            await task
            if self.stopping or not local.succeeded:
                self._stop_until = self.host.clock.monotonic() + self.pod.spec.termination_grace_period_seconds
                raise Stopping

    async def _containers(self) -> None:
        """All at once, until every one ended for good."""
        tasks = []
        for spec in self.pod.spec.containers:
            local = self.local.containers.setdefault(
                spec.name, ContainerLocal(spec.name, image=spec.image, state=default_waiting_state(self.pod))
            )
            if local.done:
                continue
            worker = self._workers[spec.name] = ContainerWorker(self, spec, local, init=False)
            tasks.append(self._spawn(worker.run()))
        if not self._adopted:
            self._spawn(self._observe_start())
        self._running += tasks
        self._begun = True
        self._start_ephemeral()
        await asyncio.gather(*tasks)

    def _start_ephemeral(self) -> None:
        """Start the containers that were added for debugging: once each, as soon as the pod's own have been begun."""
        if not self._begun or self.stopping:
            return
        for spec in self.pod.spec.ephemeral_containers:
            local = self.local.ephemeral.setdefault(spec.name, ContainerLocal(spec.name, image=spec.image))
            if spec.name not in self._workers and not local.done:
                worker = self._workers[spec.name] = ContainerWorker(self, spec, local, init=False, ephemeral=True)
                self._running.append(self._spawn(self._run_ephemeral(worker)))

    async def _run_ephemeral(self, worker: ContainerWorker) -> None:
        with suppress(Stopping):
            while worker.spec.volume_mounts:  # perhaps some that no container had before
                try:
                    await sandbox.set_up_volumes(self)
                    break
                except VolumeError as error:
                    self._failures += 1
                    self._failed("FailedMount", str(error))
                    await self.pause(backoff.setup_delay(self._failures))
            await worker.run()

    async def _observe_start(self) -> None:
        workers = [self._workers[spec.name] for spec in self.pod.spec.containers if spec.name in self._workers]
        with suppress(Stopping):
            for worker in workers:
                await self.unless_stopping(worker.running.wait())
            self.host.metrics.phase.labels("total").observe(self.host.clock.monotonic() - self._assigned_at)

    # --- stopping ---

    async def _stop_with_retries(self) -> None:
        """Stop the containers; tried again until it is done, because `run` waits for their ends."""
        while True:
            try:
                await self._stop_containers(self.grace)
                return
            except Exception as error:
                log.warning("cannot stop pod %s, will retry: %s", self.pod.key, error)
                self._failed("FailedKillPod", f"error killing pod: {error}")
                await self.host.sleep(TEARDOWN_RETRY_S)

    async def _stop_containers(self, grace: float) -> None:
        """The containers first, then the sidecars in the reverse of their order.

        Clients are redirected first: a node that was cut off learns at the same time that a pod is to end and which pod
        replaced it long ago.
        """
        await self.host.network.wait_until_synced()
        init = {spec.name for spec in self.pod.spec.init_containers}
        plain = [worker for name, worker in self._workers.items() if name not in init or not is_sidecar(worker.spec)]
        beside = [
            self._workers[spec.name]
            for spec in reversed(self.pod.spec.init_containers)
            if is_sidecar(spec) and spec.name in self._workers
        ]
        until = self.host.clock.monotonic() + grace
        for group in (plain, *([worker] for worker in beside)):
            left = min(until, self._stop_until) - self.host.clock.monotonic()
            await asyncio.gather(*(worker.stop(max(0.0, left)) for worker in group))

    async def _tear_down(self) -> None:
        """Stop what still runs, then give everything back; tried again until it is done."""
        if not self.stopping:
            self._stop_until = self.host.clock.monotonic() + self.pod.spec.termination_grace_period_seconds
            self._stop.set()
        failures = 0
        while True:
            try:
                if self._stopping_task is None or self._stopping_task.done():
                    await self._stop_containers(self.grace)
                await asyncio.gather(*self._running, return_exceptions=True)
                await sandbox.tear_down(self)
                break
            except ConfigError as error:  # a volume's
                failures += 1
                self._failed("FailedUnMount", f"UnmountVolume.TearDown failed: {error}")
                await self.host.sleep(backoff.setup_delay(failures))
            except Exception:
                log.exception("cannot clean up pod %s, will retry", self.pod.key)
                await self.host.sleep(TEARDOWN_RETRY_S)
        self.torn_down = True
        self.changed(urgent=True)

    def remove_logs(self) -> None:
        """Delete the pod's log files: the API has forgotten the pod."""
        key = rt.ContainerKey(self.pod.uid, self.pod.namespace, self.pod.name, "any")
        shutil.rmtree(rt.log_directory(self.host.node.logs_root, key).parent, ignore_errors=True)

    # --- what is reported ---

    @property
    def terminated(self) -> bool:
        """Whether a deleted pod may leave the store."""
        return self.torn_down and self.pod.deleting

    def status(self) -> dict[str, Any]:
        """The present PodStatus document."""
        return pod_status(self.pod, self.local, host_ip=self.host.node.ip, now=rfc3339(self.host.clock.now()))


_tasks: set[asyncio.Task[None]] = set()  # asyncio holds tasks weakly; these must live until they are done


def _finished(task: asyncio.Task[None]) -> None:
    _tasks.discard(task)
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("task %s failed", task.get_name(), exc_info=error)


def _grace_of(pod: Pod) -> float:
    """The grace that a deletion gave."""
    given = pod.metadata.deletion_grace_period_seconds
    return float(pod.spec.termination_grace_period_seconds if given is None else given)


def _first_local(pod: Pod, now: str) -> PodLocal:
    """The state of a pod that is new here. A pod that ran before (its record was lost) goes on counting its restarts."""
    local = PodLocal(uid=pod.uid, namespace=pod.namespace, name=pod.name, start_time=pod.status.start_time or now)
    for statuses, target in (
        (pod.status.init_container_statuses, local.init),
        (pod.status.container_statuses, local.containers),
    ):
        for status in statuses:
            if status.restart_count or status.container_id is not UNSET:
                restarts = status.restart_count + 1
                target[status.name] = ContainerLocal(status.name, restart_count=restarts, attempt=restarts)
    return local
