"""Plans or carries out a recovery in the leader's child process, and reports its progress to the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.job import Report
from steersman_common.volumes import local
from steersman_storage.backup.noderecovery import planning
from steersman_storage.backup.noderecovery.description import describe
from steersman_storage.backup.noderecovery.execution import Executor
from steersman_storage.backup.noderecovery.repository import Repository
from steersman_storage.backup.noderecovery.survey import marker_of
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.volumes import replacement

REPORT_BYTES: Final = 4 << 20  # between two reports of a transfer


class StepReporter:
    """Sends each step, warning and byte count to the leader."""

    def __init__(self, send: Callable[[Report], None]) -> None:
        self._send = send
        self._done_bytes = 0
        self._reported_bytes = 0

    def begin(self, step: str, total_bytes: int | None = None) -> None:
        self._done_bytes = self._reported_bytes = 0
        self._send(Report(step, total_bytes=total_bytes or 0))

    def advance(self, count: int) -> None:
        self._done_bytes += count
        if self._done_bytes - self._reported_bytes >= REPORT_BYTES:
            self._reported_bytes = self._done_bytes
            self._send(Report(done_bytes=self._done_bytes))

    def warn(self, message: str) -> None:
        self._send(Report(message, is_warning=True))


async def recover(
    client: AsyncClient, job: pb.BackupJob, prepare_restic: Callable[[], Restic], progress: StepReporter
) -> pb.NodeRecoveryPlan:
    """Return the plan of a dry run, or what was done. Raises ApiError, BackupError."""
    request = job.recovery
    clock = SystemClock()
    with ExitStack() as locks:
        status = job.status if job.HasField("status") else None
        uid = (await client.get("namespaces", "kube-system"))["metadata"]["uid"]
        repository = Repository(status, uid, prepare_restic, progress, None if request.dry_run else locks)
        if not request.dry_run:
            await replacement.resume(
                client,
                lambda new: (
                    marker_of(new).node == request.node
                    or new["metadata"]["annotations"].get(local.MOVED_FROM, "").startswith(f"{request.node}/")
                ),
            )
        recovery = await planning.make_plan(client, repository, request, clock)
        if not request.dry_run:
            try:
                await Executor(client, recovery, repository, request, progress, clock).run()
            finally:
                locks.close()
                await asyncio.to_thread(repository.record_damage)
    return describe(recovery)
