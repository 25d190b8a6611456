"""The lifecycle of one pod on its node, as one event-driven task.

    sandbox ─► network ─► volumes ─► init containers, one by one ─► all containers ─► … ─► stop ─► clean up

A pod ends in one of three ways:
- Its containers exit and are not restarted. Its phase becomes Succeeded or Failed.
- It is deleted through the API, with or without a grace period.
- The agent ends it, for example because of its deadline, a storage limit or fencing.

In every case, the worker stops the containers, waits for them to exit, and releases the network, volumes and
namespaces. The pod's checkpoint stays on disk until the pod has left the API, so a finished pod is not started again.

Every step is idempotent, and is recorded in the checkpoint before it takes a resource such as an address. After a
crash, the agent repeats the steps and adopts the resources that already exist.

This module defines the order of the steps and their retries. `admission` and `unsupported` decide whether the pod
may start, `sandbox` sets it up and tears it down, `group` runs its containers, and `monitors` has its background tasks.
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

from steersman.clock import rfc3339
from steersman.types.core import Pod
from steersman_common.annotations import EVENT_CAUSE, fenced_by_lease
from steersman_common.kubelet import backoff
from steersman_common.kubelet.amounts import allocated_pod, record_initial_amounts
from steersman_common.kubelet.phase import has_finished, outcome
from steersman_common.kubelet.rejections import READMISSION_S, back_off_message
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.state import ContainerLocal, GracePeriod, PodLocal, Running
from steersman_common.kubelet.status import REJECTED, pod_status, record_transitions
from steersman_common.pods import handover, stopping
from steersman_common.pods.containeroptions import valid_options_of
from steersman_common.process.cancellation import cancel_and_wait, first_of
from steersman_node.pods import (
    admission,
    misplaced,
    monitors,
    openports,
    plan,
    podlogs,
    readdressing,
    remains,
    requests,
    sandbox,
    sharing,
    storage,
    unsupported,
)
from steersman_node.pods.context import Stopping
from steersman_node.pods.group import ContainerGroup
from steersman_node.pods.host import NoAddressError, PodHost
from steersman_node.pods.refresh import Refresh
from steersman_node.pods.resize import Resize
from steersman_node.pods.startcount import StartCount
from steersman_node.pods.turns import Turns
from steersman_node.runtime import interface as rt
from steersman_node.state.tokens import TokenError, projected_tokens
from steersman_node.volumes.interface import AttachLimitExceeded, VolumeError, VolumeWaits

log = logging.getLogger(__name__)
T = TypeVar("T")

VOLUME_WAIT_S = 20.0  # how long a pod waits for a volume before a FailedMount event is recorded
ATTACH_LIMIT_WAIT_S = 120.0  # how long a new pod waits for other volumes to be detached, as in the kubelet
TEARDOWN_RETRY_S = 1.0  # the delay between attempts to stop or clean up a pod, for example while containerd is down


class PodWorker:
    """Manages one pod. `run` is its main task, and the other public methods notify it of changes."""

    def __init__(self, host: PodHost, pod: Pod, document: bytes, local: PodLocal | None = None) -> None:
        self.host = host
        self.desired = pod  # the pod as the API has it
        self.document = document
        self.local = local or _initial_local_state(pod, rfc3339(host.clock.now()))
        record_initial_amounts(pod, self.local)
        remains.record_origin(pod, self.local, host.assignments)
        requests.adopt(pod, self.local)
        self.is_suspended = False
        # The pod with the resources that this node has allocated.
        self.pod = allocated_pod(pod, self.local)
        host.allocations.give(self.pod)
        self.sandbox: rt.Sandbox | None = None
        self.torn_down = False  # true once only the pod's checkpoint and logs remain
        self.assigned_at = host.clock.monotonic()
        self._adopted = local is not None
        self._containers = ContainerGroup(self, None if self._adopted else self.assigned_at)
        self.turns = Turns()
        self._stop = asyncio.Event()
        if self.local.stop is not None:  # the previous worker had begun to stop the pod
            self._stop.set()
        self._retry_now = asyncio.Event()
        self._range_changed = asyncio.Event()
        self._failures = 0
        self.start_count = StartCount(host.metrics, pod)
        self._tasks: set[asyncio.Task[None]] = set()
        self._refresh = Refresh(self, self.spawn)
        self._resize = Resize(self, self.spawn)
        self._deadline: asyncio.Task[None] | None = None

    # --- changes from outside ---

    @property
    def stopping(self) -> bool:
        return self._stop.is_set()

    def update(self, pod: Pod, document: bytes) -> None:
        """Handle a new version of the pod. Often, only its status has changed."""
        old, self.desired, self.document = self.desired, pod, document
        self.pod = allocated_pod(pod, self.local)
        if pod.deleting:
            self.stop(_grace_of(pod))
            if self.torn_down:
                self.host.report(pod.uid, True)
            return
        unchanged = (old.spec, old.metadata.labels, old.metadata.annotations) == (
            pod.spec,
            pod.metadata.labels,
            pod.metadata.annotations,
        )
        if unchanged:
            if old.status.conditions != pod.status.conditions and pod.spec.readiness_gates:
                self.save()  # the next agent reads the gates from the saved document
                self.host.report(pod.uid, True)
            return
        self.follow_document()
        if not self.torn_down:
            self._resize.decide()
            self.changed()
            self._containers.start_ephemeral()
            if old.spec.active_deadline_seconds != pod.spec.active_deadline_seconds:
                self._follow_deadline()
        self.surroundings_changed()

    def follow_document(self) -> None:
        """Apply the desired spec with the allocated resources, and restart containers whose definition changed."""
        self.pod = allocated_pod(self.desired, self.local)
        for spec in (*self.pod.spec.init_containers, *self.pod.spec.containers):
            worker = self._containers.workers.get(spec.name)
            if worker is not None and worker.replace(spec):
                worker.renew(f"Container {spec.name} definition changed, will be restarted")

    def surroundings_changed(self) -> None:
        """Handle a change in an object that the pod refers to: refresh its volumes, and retry failed steps now."""
        if self.sandbox is not None and not self.stopping:
            self._refresh.ask()
        self._retry_now.set()

    def check_address(self) -> None:
        """Handle a possible change of the node's pod range."""
        if readdressing.is_needed(self):
            self._range_changed.set()
            self._retry_now.set()

    def stop(self, grace: float, *, force: bool = False) -> None:
        """Stop the pod with a grace period, which a later call can only shorten. `force` sends SIGKILL at once."""
        if self.torn_down:
            return
        now = self.host.clock.monotonic()
        period = plan.stricter(self.local.stop, GracePeriod(now, now + grace, is_forced=force))
        if period is self.local.stop:
            return
        if self.local.stop is None:
            self.local.was_unready = remains.is_unready(self.pod, self.local, self.host.clock.now())
        self.local.stop = period  # saved together with the first step of the stop
        self._stop.set()
        self.turns.notify()
        self.host.owners.update(self)
        self.host.ports.release(self.pod.uid)

    def end(self, reason: str, message: str, grace: float, *, force: bool = False) -> None:
        """Stop the pod on the node's initiative. Its phase becomes Failed."""
        self.stop(grace, force=force)
        if self.local.ended is None and not self.torn_down:
            self.local.ended = (reason, message)
            self.changed(urgent=True)

    def suspend(self, grace: float) -> bool:
        """Stop the containers for a shutdown of the host, if the pod keeps them for the next boot. Return whether so."""
        is_kept = self.local.fulfilled is not None
        runs_again = self.pod.spec.restart_policy == "Always" or stopping.request_of(self.pod).stop
        self.is_suspended = is_kept and runs_again and not self.stopping
        if self.is_suspended:
            for name in self.local.containers:
                self._stop_instance(name, grace)
        return self.is_suspended

    def resume(self) -> None:
        """Undo `suspend`, because the shutdown was cancelled."""
        if self.is_suspended:
            self.is_suspended = False
            self._retry_now.set()

    def _stop_instance(self, name: str, grace: float | None) -> bool:
        worker = self._containers.workers.get(name)
        return worker is not None and worker.stop(grace)

    def _reject(self, reason: str, why: str) -> None:
        """Fail a pod that this node cannot run, without starting it."""
        self._record_warning(reason, why)
        self.end(reason, REJECTED + why, 0.0)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work, name=f"pod {self.pod.key}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        _tasks.add(task)
        task.add_done_callback(_on_task_done)
        return task

    def abandon(self) -> None:
        """Cancel this worker's tasks but leave the pod running, so that another worker can adopt it."""
        for task in self._tasks:
            task.cancel()

    # --- services for the container workers ---

    def renew(self, container: str, reason: str) -> None:
        """Restart a running container."""
        if (worker := self._containers.workers.get(container)) is not None:
            worker.renew(reason)

    def directory(self) -> Path:
        return self.host.checkpoint.directory(self.pod.uid)

    def changed(self, *, urgent: bool = False) -> None:
        """Queue the checkpoint and report the status. If saving fails, containers keep running and it is retried."""
        self._resize.follow()
        self.host.owners.update(self)
        self.save()
        self.turns.notify()
        self.host.report(self.pod.uid, urgent and not self._awaits_only_cleanup())

    def _awaits_only_cleanup(self) -> bool:
        """Whether the pod is deleted and its containers have exited, so that its final status is about to follow."""
        if not self.pod.deleting or self.torn_down:
            return False
        return not any(isinstance(container.state, Running) for container in self.local.every())

    def save(self) -> None:
        record_transitions(self.pod, self.local, rfc3339(self.host.clock.now()))
        self.host.checkpoint.keep(self.document, self.local, self._save_failed)

    def _save_failed(self, error: Exception) -> None:
        self._record_warning("FailedSync", f"Failed to save the pod's checkpoint, will retry: {error}")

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
        self._retry_now.clear()
        await first_of(self.host.sleep(seconds), self._stop.wait(), self._retry_now.wait())
        if self.stopping:
            raise Stopping

    # --- starting and running ---

    async def run(self) -> None:
        """Set up, run and tear down the pod. Returns when only its checkpoint and logs remain on the node."""
        monitor_tasks: list[asyncio.Task[None]] = []
        try:
            if await self._has_work():
                rejection = await self._rejection()
                self._resize.decide()
                self.changed()
                if rejection:
                    self._reject(*rejection)
                elif not self.stopping:
                    self.host.ports.take(self.pod)
                    if not self._adopted and admission.ignores_selinux_options(self.host, self.pod):
                        self._record_warning("SELinuxDisabled", "seLinuxOptions are ignored: the node has no SELinux")
                self._follow_deadline()
                if storage.limited(self.pod):
                    monitor_tasks.append(self.spawn(monitors.enforce_storage_limits(self)))
                if self.local.fulfilled is not None:
                    follower = requests.RequestFollower(self, self._stop_instance, self._retry_now.set)
                    monitor_tasks.append(self.spawn(follower.run()))
                with suppress(Stopping):
                    await self._prepare()
                    monitor_tasks.append(self.spawn(self._follow_pod_range()))
                    if self.host.tokens is not None and projected_tokens(self.pod):
                        monitor_tasks.append(self.spawn(monitors.renew_tokens(self, self.host.tokens)))
                    if misplaced.has_claim(self.pod):
                        monitor_tasks.append(self.spawn(monitors.warn_of_misplaced_data(self)))
                    if valid_options_of(self.pod).joins:
                        monitor_tasks.append(self.spawn(sharing.follow_owners(self, self.renew)))
                    if self.local.open_ports is not None:
                        monitor_tasks.append(self.spawn(openports.report(self)))
                    await self._containers.run()
        finally:
            for monitor in (*monitor_tasks, *([self._deadline] if self._deadline is not None else ())):
                monitor.cancel()
        await self._tear_down()

    async def _has_work(self) -> bool:
        """Return whether the pod goes on. It may have ended before the agent restarted, or with a reboot."""
        if outcome(self.pod, self.local):
            return False
        with suppress(rt.RuntimeFailure):  # `_prepare` tries again
            await self._containers.record_exits()
        return not (has_finished(self.pod, self.local) or (self._adopted and self.stopping))

    async def _prepare(self) -> None:
        """Wait until the pod can run containers. Raises Stopping."""
        exits = self.spawn(self._containers.follow_exits())
        try:
            if self._adopted and fenced_by_lease(self.pod):
                await sandbox.wait_for_lease(self)
            await unsupported.wait_for_features(self, self.document)
            await self._set_up()
        finally:
            exits.cancel()

    async def _follow_pod_range(self) -> None:
        """Set the sandbox up again whenever the pod's address is outside the node's range."""
        with suppress(Stopping):
            while True:
                self._range_changed.clear()
                if readdressing.is_needed(self):
                    await self._set_up()
                else:
                    await self._range_changed.wait()

    async def _rejection(self) -> tuple[str, str] | None:
        """Return the reason and message if the pod must not start.

        If its controller's pods keep being rejected, first back off and retry admission (see `rejections`).
        """
        host, now = self.host, self.host.clock.monotonic
        rejection = await admission.rejection(host, self.pod, adopted=self._adopted, started=self.local.sandbox_ready)
        if rejection and (delay_s := host.rejections.count(self.pod, rejection[0], now())):
            message = back_off_message(delay_s, rejection[1])
            host.events.pod(self.pod, "BackOff", message, warning=True, annotations={EVENT_CAUSE: rejection[1]})
            deadline = now() + delay_s
            with suppress(Stopping):
                while rejection and now() < deadline:
                    await self.pause(READMISSION_S)
                    rejection = await admission.rejection(
                        host, self.pod, adopted=self._adopted, started=self.local.sandbox_ready
                    )
        return rejection

    def _follow_deadline(self) -> None:
        """Start or reset the timer for activeDeadlineSeconds."""
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
        if (seconds := self.pod.spec.active_deadline_seconds) is not None:
            self._deadline = self.spawn(monitors.enforce_deadline(self, seconds))

    async def _set_up(self) -> None:
        """Set up the sandbox, and retry with back-off until that succeeds or the pod is stopped."""
        while True:
            try:
                await sandbox.set_up(self)
                return
            except Stopping:
                raise
            except NoAddressError as error:
                self._record_warning("FailedCreatePodSandBox", f"Failed to create pod sandbox: {error}")
            except VolumeWaits as error:
                self._volume_waits(error)
            except VolumeError as error:
                self._record_warning("FailedMount", str(error))
            except TokenError as error:
                volume = next(iter(projected_tokens(self.pod).values())).partition("/")[0]
                message = f'MountVolume.SetUp failed for volume "{volume}" : failed to fetch token: {error}'
                self._record_warning("FailedMount", message)
            except rt.RuntimeFailure as error:
                self.start_count.failed()
                self._record_warning("FailedCreatePodSandBox", f"Failed to create pod sandbox: {error.message}")
            except Exception as error:
                log.exception("pod %s could not be set up", self.pod.key)
                self.start_count.failed()
                self._record_warning("FailedCreatePodSandBox", f"Failed to create pod sandbox: {error}")
            self._failures += 1
            await self.pause(backoff.setup_delay(self._failures))

    def _volume_waits(self, error: VolumeWaits) -> None:
        """Report a long wait for a volume. Fail a pod that has never started if the node stays at its attach limit."""
        waited_s = self.host.clock.monotonic() - self.assigned_at
        if isinstance(error, AttachLimitExceeded) and waited_s > ATTACH_LIMIT_WAIT_S and not self.local.sandbox_ready:
            self._reject("VolumeAttachmentLimitExceeded", f"Node has reached its volume attachment limit: {error}")
        elif waited_s > VOLUME_WAIT_S:
            self._record_warning("FailedMount", f"Unable to attach or mount volumes: {error}")

    def _record_warning(self, reason: str, message: str) -> None:
        self.host.events.pod(self.pod, reason, message, warning=True)

    # --- stopping ---

    async def _tear_down(self) -> None:
        """Stop the remaining containers and release the pod's resources, retrying until that succeeds."""
        if not self.stopping:
            self.stop(self.pod.spec.termination_grace_period_seconds)
        failures = 0
        while True:
            try:
                await self._containers.wait_until_stopped()
                await sandbox.tear_down(self)
                break
            except ConfigError as error:  # a volume could not be unmounted
                failures += 1
                self._record_warning("FailedUnMount", f"UnmountVolume.TearDown failed: {error}")
                await self.host.sleep(backoff.setup_delay(failures))
            except Exception:
                log.exception("cannot clean up pod %s, will retry", self.pod.key)
                await self.host.sleep(TEARDOWN_RETRY_S)
        self.torn_down, self.local.stop = True, None
        self.changed(urgent=True)

    def remove_logs(self) -> None:
        """Delete the pod's log files, after the pod has left the API."""
        key = rt.ContainerKey(self.pod.uid, self.pod.namespace, self.pod.name, "any")
        shutil.rmtree(rt.log_directory(self.host.node.logs_root, key).parent, ignore_errors=True)
        podlogs.remove_dangling_links(self.host.node.logs_root, self.pod.name)

    # --- status ---

    @property
    def terminated(self) -> bool:
        """Whether the pod is deleted and cleaned up, so that the leader may remove it from the store."""
        return self.torn_down and self.pod.deleting

    def status(self) -> dict[str, Any]:
        """Return the current PodStatus document."""
        saved_conditions = dict(self.local.conditions)
        status = pod_status(
            self.pod,
            self.local,
            host_ip=self.host.node.ip,
            second_host_ip=self.host.cluster.second_host_ip,
            now=rfc3339(self.host.clock.now()),
        )
        if self.local.conditions != saved_conditions:  # the next agent must report the same transition times
            self.save()
        return status


_tasks: set[asyncio.Task[None]] = set()  # asyncio references tasks weakly, so keep them alive until they finish


def _on_task_done(task: asyncio.Task[None]) -> None:
    _tasks.discard(task)
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("task %s failed", task.get_name(), exc_info=error)


def _grace_of(pod: Pod) -> float:
    """Return the grace period of a pod's deletion, in seconds."""
    requested = pod.metadata.deletion_grace_period_seconds
    return float(pod.spec.termination_grace_period_seconds if requested is None else requested)


def _initial_local_state(pod: Pod, now: str) -> PodLocal:
    """Build the initial local state. If the pod ran before and its checkpoint was lost, keep its restart counts."""
    local = PodLocal(uid=pod.uid, namespace=pod.namespace, name=pod.name, start_time=pod.status.start_time or now)
    if handover.is_needed(pod):
        local.open_ports = ()
    for statuses, target in (
        (pod.status.init_container_statuses, local.init),
        (pod.status.container_statuses, local.containers),
    ):
        for status in statuses:
            if status.restart_count or status.container_id is not UNSET:
                restarts = status.restart_count + 1
                target[status.name] = ContainerLocal(status.name, restart_count=restarts, attempt=restarts)
    return local
