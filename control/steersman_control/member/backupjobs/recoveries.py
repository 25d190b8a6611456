"""Runs the recoveries of dead nodes in the leader, each in a child process (`steersman_storage.backup.noderecovery`).

A recovery continues without its client. It exists only in this member's memory, and ends with the leadership. The
client then starts it again, because every step can be repeated.

One recovery runs at a time, so two cannot count on the same free space. A scheduled backup is stopped meanwhile and
starts again afterwards, so it neither prunes the copies that are being read nor saves a half-recovered cluster. A dry
run waits for nothing and stops nothing.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from steersman.errors import ApiError, bad_request
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.job import Report
from steersman_common.process.cancellation import cancel_all
from steersman_control.member.backupjobs.process import JobRunner
from steersman_control.store.encryption import DecryptionError
from steersman_control.store.interface import StoreError

log = logging.getLogger("control.backups")

PLAN_TIMEOUT_S: Final = 900.0
TIMEOUT_S: Final = 2 * 86400.0  # also the lifetime of the child's certificate
PROGRESS_WAIT_S: Final = 1.0  # how long a call waits for the next step
MAX_RUNNING: Final = 8
MAX_ENDED: Final = 16  # results that are kept for their clients


@dataclass(slots=True)
class _Recovery:
    """The progress of one recovery. `changed` is set at each new step, and at the end."""

    request: pb.RecoverNodeRequest
    state: pb.NodeRecovery = field(default_factory=pb.NodeRecovery)
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def has_ended(self) -> bool:
        return self.state.HasField("result")

    def record(self, report: Report) -> None:
        if not report.is_warning:
            self.state.done_bytes = report.done_bytes
        if report.step:
            self.state.steps.add(text=report.step, warning=report.is_warning, total_bytes=report.total_bytes)
            self.changed.set()


class NodeRecoveries:
    """Implements `steersman_control.api.cluster.backup_schedule.Recoveries`. `stored_job` reads the schedule."""

    def __init__(self, jobs: JobRunner, stored_job: Callable[[], Awaitable[pb.BackupJob]]) -> None:
        self._jobs = jobs
        self._stored_job = stored_job
        self._recoveries: dict[str, _Recovery] = {}  # by ID, oldest first
        self._tasks: set[asyncio.Task[None]] = set()
        self._turn = asyncio.Lock()
        self._running: _Recovery | None = None
        self._has_started = asyncio.Event()  # set while a recovery has its turn

    def start(self, request: pb.RecoverNodeRequest) -> None:
        """Start a recovery, unless one with its ID is known. Raises ApiError."""
        if not (request.id and request.node):
            raise bad_request("a recovery needs an ID and the name of a node")
        if request.id in self._recoveries:
            return
        if len(self._tasks) >= MAX_RUNNING:
            raise ApiError("Conflict", f"{MAX_RUNNING} recoveries are running or waiting: try again when one has ended")
        ended = [key for key, recovery in self._recoveries.items() if recovery.has_ended]
        for key in ended[:-MAX_ENDED]:
            del self._recoveries[key]
        recovery = self._recoveries[request.id] = _Recovery(request)
        task = asyncio.create_task(self._run(recovery))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def progress(self, request: pb.GetNodeRecoveryRequest) -> pb.NodeRecovery:
        """Return the steps that the caller does not know yet, and the result. Raises ApiError."""
        recovery = self._recoveries.get(request.id)
        if recovery and not recovery.has_ended and len(recovery.state.steps) <= request.known_steps:
            recovery.changed.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(PROGRESS_WAIT_S):
                    await recovery.changed.wait()
        if recovery is None or request.id not in self._recoveries:
            raise ApiError("NotFound", "the recovery was interrupted by a restart or a change of leader: repeat it")
        state = pb.NodeRecovery()
        state.CopyFrom(recovery.state)
        del state.steps[: request.known_steps]
        return state

    def stop(self) -> None:
        """Stop and forget all recoveries."""
        self._recoveries.clear()
        for task in self._tasks:
            task.cancel()

    async def giving_way(
        self, backup: Callable[[], Coroutine[Any, Any, pb.BackupJobResult]], on_report: Callable[[Report], None]
    ) -> pb.BackupJobResult:
        """Run a backup. If a recovery starts, stop the backup, and start it again after the recovery."""
        while True:
            if self._running:
                on_report(Report(f"waiting for the recovery of {self._running.request.node}"))
            async with self._turn:
                attempt = asyncio.create_task(backup())
            interruption = asyncio.create_task(self._has_started.wait())
            try:
                done, _ = await asyncio.wait((attempt, interruption), return_when=asyncio.FIRST_COMPLETED)
            finally:
                await cancel_all(attempt, interruption)
            if attempt in done:
                return attempt.result()
            log.info("the scheduled backup was stopped for the recovery of a node, and starts again afterwards")

    async def _run(self, recovery: _Recovery) -> None:
        result = pb.BackupJobResult(error="the recovery ended unexpectedly: see the leader's log")
        try:
            if recovery.request.dry_run:
                result = await self._run_child(recovery, PLAN_TIMEOUT_S)
            else:
                result = await self._run_in_turn(recovery)
        except (DecryptionError, StoreError) as error:
            result.error = f"cannot read the backup schedule: {error}"
        finally:
            recovery.state.result.CopyFrom(result)
            recovery.changed.set()

    async def _run_in_turn(self, recovery: _Recovery) -> pb.BackupJobResult:
        node = recovery.request.node
        if self._running:
            recovery.record(Report(f"waiting for the running recovery of {self._running.request.node}"))
        async with self._turn:
            log.info("recovering the applications of node %s", node)
            self._running = recovery
            self._has_started.set()
            try:
                result = await self._run_child(recovery, TIMEOUT_S)
            finally:
                self._running = None
                self._has_started.clear()
        log.info("the recovery of node %s has ended%s", node, f": {result.error}" if result.error else "")
        return result

    async def _run_child(self, recovery: _Recovery, timeout_s: float) -> pb.BackupJobResult:
        job = await self._stored_job()
        job.recovery.CopyFrom(recovery.request)
        return await self._jobs.run("recover", job, timeout_s, recovery.record)
