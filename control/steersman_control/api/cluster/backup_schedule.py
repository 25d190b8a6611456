"""The calls for the backup schedule, their permissions, and the schedule's metrics.

The schedule is not an API object, so no permission on objects can read or change it. Whoever chooses the repository
and its password receives the cluster's keys, so every change needs the permission to export them.

The recovery of a dead node uses the schedule's credentials and acts with its rights, so it needs the same permission.

The scheduler (`steersman_control.member.backupjobs`) is imported only when there is a schedule or a recovery.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import cache
from typing import Final, Protocol

from prometheus_client import CollectorRegistry, Gauge

from steersman.answers import Answer, Detail
from steersman.clock import parse_time
from steersman.errors import ApiError
from steersman.types.core import ObjectReference
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.results import schedule_failure, schedule_problem
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors
from steersman_control.ca.identity import Caller
from steersman_control.store.interface import Store

Status = pb.BackupScheduleStatus

KEY: Final = "/cluster/backup-schedule"
READ: Final = Access("get", "cluster", "backupschedules")


class Recoveries(Protocol):
    """Runs the recoveries of dead nodes."""

    def start(self, request: pb.RecoverNodeRequest) -> None: ...
    async def progress(self, request: pb.GetNodeRecoveryRequest) -> pb.NodeRecovery: ...
    def stop(self) -> None: ...


class Scheduler(Protocol):
    """Changes and runs the schedule. `step` describes what the running backup does."""

    step: str

    @property
    def recoveries(self) -> Recoveries: ...

    async def set(self, request: pb.SetBackupScheduleRequest, user: str) -> Status: ...
    async def run_now(self, user: str) -> Status: ...
    async def delete(self, user: str) -> Status: ...
    async def check_repository(self, job: pb.BackupJob) -> pb.BackupJobResult: ...
    async def advance(self) -> None: ...


def stored(store: Store) -> tuple[Status, int]:
    """The schedule's status and its revision. Raises ApiError if there is no schedule."""
    if (record := store.peek(KEY)) is None:
        raise ApiError("NotFound", "the cluster has no backup schedule: create one with `steer backup schedule set`")
    return Status.FromString(record.value), record.mod_revision


async def changed(store: Store, revision: int) -> None:
    """Wait until the schedule's revision differs from `revision`. Without a schedule, the revision is 0."""
    async with aclosing(store.watch(KEY, store.revision)) as watch:
        while (record.mod_revision if (record := store.peek(KEY)) else 0) == revision:
            await anext(watch)


async def problems(context: ApiContext, caller: Caller, revision: int, now: dt.datetime) -> list[Answer]:
    """Return the schedule's problem, if any, for `steer why`.

    The list is empty unless the caller may read the schedule. Raises ApiError.
    """
    with as_api_errors():
        record = await context.store.get(KEY, revision)
    if record is None or context.authorizer.refusal(caller, READ) is not None:
        return []
    problem = schedule_problem(Status.FromString(record.value), now)
    if not problem:
        return []
    from steersman_control.insight.why.cause import quoted  # noqa: PLC0415 - a member starts without `why`
    from steersman_control.insight.why.wording import summarize  # noqa: PLC0415

    cause = quoted("scheduled-backups-fail", problem.message)
    sentence, rest = summarize(str(cause))
    return [
        Answer(
            object=ObjectReference(),
            state="wrong",
            severity="critical",
            answer=f"Backups: {problem.message}; {problem.fix}.",
            problem="Scheduled backups need attention",
            cause=sentence,
            details=(Detail(kind="context", text=rest),) if rest else (),
            fix=problem.fix,
            code=cause.code,
        )
    ]


class BackupScheduleHandlers:
    """The `Cluster` calls for the schedule, as `(request, caller) -> response`."""

    def __init__(self, context: ApiContext, load: Callable[[], Scheduler], registry: CollectorRegistry) -> None:
        self._context = context
        self._scheduler = cache(load)
        store = context.store
        Gauge(
            "steersman_backup_schedule_deadline_timestamp_seconds",
            "When the next scheduled backup counts as overdue; 0 if there is no schedule.",
            registry=registry,
        ).set_function(lambda: parse_time(stored(store)[0].overdue_at).timestamp() if store.peek(KEY) else 0)
        Gauge(
            "steersman_backup_schedule_failing",
            "1 if the last scheduled backup failed, pruning keeps failing, or the schedule is suspended.",
            registry=registry,
        ).set_function(lambda: bool(store.peek(KEY) and schedule_failure(stored(store)[0])))

    async def lead(self) -> None:
        """Run the schedule whenever there is one, until cancelled. Recoveries end with the leadership."""
        try:
            while True:
                await changed(self._context.store, 0)
                await self._scheduler().advance()
        finally:
            if self._scheduler.cache_info().currsize:
                self._scheduler().recoveries.stop()

    async def get(self, _request: pb.BackupScheduleRequest, _caller: Caller) -> Status:
        async def read() -> Status:
            status, _ = stored(self._context.store)
            status.step = self._scheduler().step if status.running_on else ""
            return status

        return await self._serve(read)

    async def set(self, request: pb.SetBackupScheduleRequest, caller: Caller) -> Status:
        return await self._serve(lambda: self._scheduler().set(request, caller.user))

    async def run(self, _request: pb.BackupScheduleRequest, caller: Caller) -> Status:
        return await self._serve(lambda: self._scheduler().run_now(caller.user))

    async def delete(self, _request: pb.BackupScheduleRequest, caller: Caller) -> Status:
        return await self._serve(lambda: self._scheduler().delete(caller.user))

    async def recover_node(self, request: pb.RecoverNodeRequest, _caller: Caller) -> pb.NodeRecovery:
        with as_api_errors():
            await self._context.barrier.wait()
        self._scheduler().recoveries.start(request)
        return pb.NodeRecovery()

    async def get_node_recovery(self, request: pb.GetNodeRecoveryRequest, _caller: Caller) -> pb.NodeRecovery:
        return await self._scheduler().recoveries.progress(request)

    async def check_repository(self, request: pb.BackupJob, caller: Caller) -> pb.BackupJobResult:
        if not caller.is_member or caller.via or caller.behind:
            raise ApiError("Forbidden", f'User "{caller.user}" cannot check a backup repository: only members can')
        return await self._scheduler().check_repository(request)

    async def _serve(self, work: Callable[[], Awaitable[Status]]) -> Status:
        with as_api_errors():
            await self._context.barrier.wait()
            return await work()
