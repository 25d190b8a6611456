"""Stores the backup schedule and, in the leader, starts its backups.

The start and the end of a run are written to the store, so a new leader knows that a run was interrupted. Every write
requires the revision that was read, and any other change of the schedule stops the running backup.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Callable
from typing import Final

import grpc
import grpc.aio
import msgspec

from steersman._wallclock import Alarm
from steersman.clock import rfc3339
from steersman.errors import ApiError, bad_request
from steersman.v1 import cluster_pb2 as pb
from steersman.v1.cluster_pb2_grpc import ClusterStub
from steersman_common.backups.job import Report
from steersman_common.backups.results import SCHEDULE_USER, schedule_failure
from steersman_common.backups.retention import KEEP_ALL
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.cluster.backup_schedule import KEY, Status, changed, stored
from steersman_control.api.cluster.members import Members
from steersman_control.api.context import ApiContext
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.config.member import MemberConfig
from steersman_control.member.backupjobs import settings, timing
from steersman_control.member.backupjobs.process import JobRunner
from steersman_control.member.backupjobs.recoveries import NodeRecoveries
from steersman_control.raft.interface import RaftStatus
from steersman_control.store import rebase
from steersman_control.store.encryption import CLUSTER_SECRETS, DecryptionError
from steersman_control.store.interface import Cause, Conflicted, Delete, Put, Txn

log = logging.getLogger("control.backups")

CREDENTIALS: Final = f"{CLUSTER_SECRETS}backup-schedule"
CHECK_TIMEOUT_S: Final = 60.0  # restic itself would retry an unreachable server for 15 minutes


class BackupScheduler:
    """Implements `steersman_control.api.cluster.backup_schedule.Scheduler`. Its methods raise ApiError and StoreError."""

    def __init__(
        self,
        config: MemberConfig,
        context: ApiContext,
        raft_status: Callable[[], RaftStatus],
        members: Members,
        link: LeaderClient,
    ) -> None:
        self._config = config
        self._context = context
        self._store = context.store
        self._clock = context.clock
        self._raft_status = raft_status
        self._members = members
        self._link = link
        self._jobs = JobRunner(config, members.grpc_addresses)
        self.step = ""
        self.recoveries = NodeRecoveries(self._jobs, self._stored_job)

    async def set(self, request: pb.SetBackupScheduleRequest, user: str) -> Status:
        """Replace the schedule, if the members can use its repository. Its first backup is due at once."""
        try:
            settings.validate(request, self._clock.now())
        except ValueError as error:
            raise bad_request(str(error)) from None
        job = pb.BackupJob(status=Status(schedule=request.schedule), credentials=request.credentials)
        if request.schedule.HasField("retention"):
            job.status.schedule.keep = KEEP_ALL
        opened = await self._jobs.run("init", job, CHECK_TIMEOUT_S)
        if opened.error:
            raise _refusal(self._config.name, opened.error)
        status = job.status
        status.repository_id = opened.repository_id
        others = [member.name for member in self._raft_status().members if member.name != self._config.name]
        warnings = await asyncio.gather(*(self._check_member(name, job) for name in others))

        previous, revision = stored(self._store) if self._store.peek(KEY) else (Status(), 0)
        now = self._clock.now()
        status.cluster_id, status.tag, status.runs = self._raft_status().cluster_id, self._tag(), previous.runs
        status.next_run, status.overdue_at = rfc3339(now), rfc3339(now + timing.GRACE)
        if (previous.cluster_id, previous.repository_id) == (status.cluster_id, status.repository_id):
            status.tag = previous.tag
            status.last_backup, status.last_success = previous.last_backup, previous.last_success
        await self._write(status, revision, f"user:{user}", Put(CREDENTIALS, request.credentials.SerializeToString()))
        status.warnings.extend(filter(None, (*opened.warnings, *warnings)))
        return status

    async def run_now(self, user: str) -> Status:
        status, revision = stored(self._store)
        if status.suspended and (problem := schedule_failure(status)):
            raise bad_request(f"{problem.message}: {problem.fix}")
        if not status.running_on:
            status.next_run = rfc3339(self._clock.now())
            await self._write(status, revision, f"user:{user}")
        return status

    async def delete(self, user: str) -> Status:
        status, _ = stored(self._store)
        await self._store.commit([Txn((Delete(KEY), Delete(CREDENTIALS)), Cause(0, f"user:{user}"))])
        return status

    async def check_repository(self, job: pb.BackupJob) -> pb.BackupJobResult:
        result = await self._jobs.run("check", job, CHECK_TIMEOUT_S)
        result.supports_retention = True  # Serves 0.9.0: its leader refuses daily, weekly and monthly counts without it
        return result

    async def advance(self) -> None:
        """Take the schedule's next step: record a change, wait, or run a backup."""
        alarm = Alarm(self._clock)
        status, revision = stored(self._store)
        if status.suspended:
            await changed(self._store, revision)
        elif status.cluster_id != self._raft_status().cluster_id:
            if self._was_recovered_from(status.cluster_id):
                status.cluster_id = self._raft_status().cluster_id
            else:
                log.warning("the backup schedule is suspended, because this cluster was restored")
                status.suspended, status.running_on, status.next_run = True, "", ""
            await self._write(status, revision)
        elif status.running_on:
            result = pb.BackupJobResult(error="interrupted by a restart or a change of leader")
            await self._finish(status, revision, result, 0)
        elif delay_s := timing.seconds_until_due(status, self._clock.now()):
            await alarm.wait(delay_s, lambda: changed(self._store, revision))
        else:
            status.running_on, self.step = self._config.name, ""
            await self._run_unless_changed(status, await self._write(status, revision))

    async def _run_unless_changed(self, status: Status, revision: int) -> None:
        started = self._clock.monotonic()
        backup, change = asyncio.create_task(self._back_up(status)), asyncio.create_task(changed(self._store, revision))
        try:
            done, _ = await asyncio.wait((backup, change), return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_all(backup, change)
        if backup in done:
            await self._finish(status, revision, backup.result(), self._clock.monotonic() - started)

    async def _back_up(self, status: Status) -> pb.BackupJobResult:
        def on_report(report: Report) -> None:
            self.step = report.step

        try:
            job = pb.BackupJob(status=status, credentials=await self._credentials())
        except DecryptionError as error:
            return pb.BackupJobResult(error=str(error))
        job.following_run = rfc3339(timing.following_run(status.schedule, self._clock.now()))
        log.info("starting the scheduled backup to %s", status.schedule.repository)
        return await self.recoveries.giving_way(
            lambda: self._jobs.run("backup", job, status.schedule.timeout_seconds, on_report), on_report
        )

    async def _credentials(self) -> pb.BackupCredentials:
        record = await self._store.get(CREDENTIALS)
        return pb.BackupCredentials.FromString(record.value if record else b"")

    async def _stored_job(self) -> pb.BackupJob:
        """Return a job with the schedule and its credentials, or an empty job if there is no schedule."""
        if not self._store.peek(KEY):
            return pb.BackupJob()
        return pb.BackupJob(status=stored(self._store)[0], credentials=await self._credentials())

    async def _finish(self, status: Status, revision: int, result: pb.BackupJobResult, duration_s: float) -> None:
        if result.error:
            result.error = f"on {status.running_on}: {result.error}"
            log.warning("the scheduled backup failed %s", result.error)
        else:
            log.info("the scheduled backup %s is complete and verified", result.backup)
        if result.prune_error:
            log.warning("old backups were not pruned: %s", result.prune_error)
        timing.record(status, result, self._clock.now(), duration_s)
        await self._write(status, revision)

    async def _check_member(self, name: str, job: pb.BackupJob) -> str:
        """Raises ApiError if a member cannot run the schedule. Returns a warning if it does not respond."""
        try:
            async with self._link.new_channel(self._members.grpc_address(name)) as channel:
                result = await ClusterStub(channel).CheckBackupRepository(job, timeout=1.5 * CHECK_TIMEOUT_S)
        except grpc.aio.AioRpcError:
            return f"{name} did not respond, so it may be unable to make backups. Repeat this command when it is back"
        if result.error:
            raise _refusal(name, result.error)
        return ""

    def _tag(self) -> str:
        """Return the backup tag that identifies this cluster.

        It combines the cluster ID and a UID, because clusters with the same addresses share the ID, and copies share
        UIDs.
        """
        identity = f"{self._raft_status().cluster_id} {self._context.namespace_uid('kube-system')}"
        return f"schedule={hashlib.sha256(identity.encode()).hexdigest()[:16]}"

    def _was_recovered_from(self, cluster_id: str) -> bool:
        """Return whether this cluster was recovered from `cluster_id` after a loss of quorum.

        A restored copy does not count.
        """
        record = self._store.peek(rebase.ORIGIN)
        origin = msgspec.json.decode(record.value, type=rebase.Origin) if record else None
        return origin is not None and (origin.cluster, origin.how) == (cluster_id, "recovery")

    async def _write(self, status: Status, revision: int, actor: str = SCHEDULE_USER, *others: Put) -> int:
        status.updated = rfc3339(self._clock.now())
        put = Put(KEY, status.SerializeToString(), expect=revision)
        (result,) = await self._store.commit([Txn((put, *others), Cause(0, actor))])
        if isinstance(result, Conflicted):
            raise ApiError("Conflict", "the backup schedule was changed at the same time: try again")
        return result.revision


def _refusal(member: str, reason: str) -> ApiError:
    return bad_request(f"the schedule was not set, because {member} cannot make backups: {reason}")
