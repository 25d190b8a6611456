"""Graceful node shutdown, as in the kubelet (pkg/kubelet/nodeshutdown): stops the pods before the host powers off.

The manager holds a lock that delays a shutdown. When a shutdown begins, the node becomes NotReady and rejects new pods.
The manager stops the ordinary pods, then the critical pods, waits until their statuses are reported, and releases the
lock. If the shutdown is cancelled, the node becomes Ready again, and pods that were not yet stopped keep running.

A pod with the container option `keep` is not ended. Only its containers stop, and they start again after the boot.

The agent raises logind's InhibitDelayMaxSec to cover the grace period. If another file overrides that, the grace
periods are shortened, where the kubelet would turn the feature off.

`reboot -f` bypasses logind, and a lab has none, so neither is delayed. If logind's delay stays too short, the Node's
event `GracefulShutdownProblem` gives the fix.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

from steersman_common.kubelet.admission import is_critical
from steersman_common.kubelet.status import NODE_SHUTDOWN
from steersman_common.process.cancellation import cancel_and_wait
from steersman_node.pods.host import PodHost
from steersman_node.pods.worker import PodWorker
from steersman_node.settings.pressure import ShutdownPeriods

log = logging.getLogger(__name__)

MIN_GRACE_S: Final = 1.0  # the minimum for each group of pods, so that containers always get their stop signal
CLEANUP_S: Final = 3.0  # extra time after a group's grace period, for SIGKILL and for unmounting volumes
REPORT_S: Final = 4.0  # how long to wait for the last status reports; the control plane may be shutting down too
MARGIN_S: Final = 2 * CLEANUP_S + REPORT_S  # how much longer than the grace period a shutdown can take
POLL_S: Final = 0.1
RECONNECT_S: Final = 5.0


class InhibitorError(Exception):
    """Shutdowns cannot be detected or delayed."""


class Inhibitor(Protocol):
    """The host's means of delaying a shutdown. `steersman_node.pressure.logind.Logind` documents the methods."""

    async def allow_delay(self, seconds: float) -> float: ...
    async def acquire(self) -> None: ...
    def release(self) -> None: ...
    async def is_shutting_down(self) -> bool: ...
    async def changed(self) -> None: ...


class ShutdownManager:
    """Keeps `host.shutting_down` up to date, and calls `on_change` when it changes.

    `is_reported` returns whether the control plane has acknowledged all statuses.
    """

    def __init__(
        self,
        periods: ShutdownPeriods,
        host: PodHost,
        workers: Mapping[str, PodWorker],
        connect: Callable[[], AbstractAsyncContextManager[Inhibitor]],
        on_change: Callable[[], None],
        is_reported: Callable[[], bool],
    ) -> None:
        self._periods = periods
        self._host = host
        self._workers = workers
        self._connect = connect
        self._on_change = on_change
        self._is_reported = is_reported
        self._problem = ""

    async def run(self) -> None:
        """Run until cancelled. Connects again when D-Bus or logind is unavailable."""
        while True:
            try:
                async with self._connect() as inhibitor:
                    await self._follow(inhibitor, await self._usable_periods(inhibitor))
            except InhibitorError as error:
                self._warn(
                    f"Graceful node shutdown does not work: {error}. Install and start dbus and systemd-logind, "
                    "or drain the node before you shut it down."
                )
            await self._host.sleep(RECONNECT_S)

    async def _usable_periods(self, inhibitor: Inhibitor) -> ShutdownPeriods:
        """The configured periods, or shorter ones if the host does not wait that long."""
        needed_s = self._periods.total_s + MARGIN_S
        allowed_s = await inhibitor.allow_delay(needed_s)
        if allowed_s >= needed_s:
            self._problem = ""
            return self._periods
        periods = self._periods.shortened(max(allowed_s - MARGIN_S, allowed_s / 2))
        self._warn(
            f"Pods get only {periods.total_s:g}s at a shutdown, because logind's InhibitDelayMaxSec is {allowed_s:g}s "
            f"and could not be raised. Set it to {needed_s:g} in the last file that "
            "`systemd-analyze cat-config systemd/logind.conf` shows, then restart systemd-logind and the agent."
        )
        return periods

    async def _follow(self, inhibitor: Inhibitor, periods: ShutdownPeriods) -> None:
        while True:
            if not await inhibitor.is_shutting_down():
                self._set_shutting_down(False)
                await inhibitor.acquire()
                while not await inhibitor.is_shutting_down():
                    await inhibitor.changed()
            self._set_shutting_down(True)
            stopping = asyncio.ensure_future(self._stop_pods(inhibitor, periods))
            try:
                while await inhibitor.is_shutting_down():
                    await inhibitor.changed()
            except InhibitorError:  # D-Bus is stopping too, which does not mean that the shutdown was cancelled
                await stopping
                raise
            finally:
                await cancel_and_wait(stopping)

    def _set_shutting_down(self, shutting_down: bool) -> None:
        if shutting_down != self._host.shutting_down:
            message = f"Shutdown manager detected shutdown {'event' if shutting_down else 'cancellation'}"
            log.warning("%s", message)
            self._host.shutting_down = shutting_down
            self._host.events.node("Shutdown", message)
            if not shutting_down:
                for worker in self._workers.values():
                    worker.resume()
            self._on_change()

    async def _stop_pods(self, inhibitor: Inhibitor, periods: ShutdownPeriods) -> None:
        await self._stop_group(periods.total_s - periods.critical_s, critical=False)
        await self._stop_group(periods.critical_s, critical=True)
        if not await self._wait_until(self._is_reported, REPORT_S):
            log.warning("the control plane did not acknowledge the pods' last statuses before the shutdown")
        log.info("the pods are stopped, and the shutdown can proceed")
        inhibitor.release()

    async def _stop_group(self, period_s: float, *, critical: bool) -> None:
        period_s = max(period_s, MIN_GRACE_S)
        uids = [uid for uid, worker in self._workers.items() if is_critical(worker.pod) == critical]

        def remaining() -> list[PodWorker]:
            return [worker for uid in uids if (worker := self._workers.get(uid)) and not _has_stopped(worker)]

        for worker in remaining():
            grace_s = min(period_s, worker.pod.spec.termination_grace_period_seconds)
            if worker.stopping:  # it has completed or is being deleted, and keeps that outcome
                worker.stop(period_s)
            elif not worker.suspend(grace_s):
                worker.end("Terminated", NODE_SHUTDOWN, grace_s)
        if not await self._wait_until(lambda: not remaining(), period_s + CLEANUP_S):
            log.warning("pods did not stop in time: %s", ", ".join(worker.pod.key for worker in remaining()))

    async def _wait_until(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        deadline = self._host.clock.monotonic() + timeout_s
        while not condition() and self._host.clock.monotonic() < deadline:
            await self._host.sleep(POLL_S)
        return condition()

    def _warn(self, message: str) -> None:
        self._problem = message
        self._host.events.lasting("GracefulShutdownProblem", message, lambda: self._problem == message)


def _has_stopped(worker: PodWorker) -> bool:
    running, _ = worker.local.running_and_ended()
    return worker.torn_down or (worker.is_suspended and not running)
