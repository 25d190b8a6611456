"""How the leader runs the recoveries of nodes beside each other and beside scheduled backups."""

from __future__ import annotations

import asyncio

import pytest

from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.job import Report
from steersman_control.member.backupjobs.recoveries import NodeRecoveries


class Children:
    """Stands in for the child processes. Each runs until the test ends it."""

    def __init__(self) -> None:
        self.running: dict[str, asyncio.Event] = {}
        self.started: list[str] = []
        self.recoveries = NodeRecoveries(self, self._stored_job)

    async def _stored_job(self) -> pb.BackupJob:
        return pb.BackupJob(credentials={"password": "secret"})

    async def run(self, action, job, timeout_s=0, on_report=lambda _: None) -> pb.BackupJobResult:
        name = job.recovery.id or action
        self.started.append(name)
        self.running[name] = asyncio.Event()
        on_report(Report("working"))
        try:
            await self.running[name].wait()
        finally:
            del self.running[name]
        return pb.BackupJobResult(backup=name)

    async def settle(self) -> list[str]:
        for _ in range(20):
            await asyncio.sleep(0)
        return list(self.running)

    async def start(self, name: str, *, dry_run: bool = False) -> list[str]:
        self.recoveries.start(pb.RecoverNodeRequest(id=name, node="n", dry_run=dry_run))
        return await self.settle()

    async def end(self, name: str) -> list[str]:
        self.running[name].set()
        return await self.settle()


async def test_a_backup_stops_for_a_recovery_but_not_for_a_plan_and_then_starts_again():
    children = Children()
    backup = asyncio.create_task(
        children.recoveries.giving_way(lambda: children.run("backup", pb.BackupJob()), lambda _: None)
    )
    await children.settle()
    assert await children.start("plan", dry_run=True) == ["backup", "plan"]
    await children.end("plan")
    assert await children.start("recovery") == ["recovery"]
    assert await children.end("recovery") == ["backup"]
    await children.end("backup")
    assert not (await backup).error


async def test_recoveries_run_one_at_a_time_and_a_repeated_call_starts_nothing():
    children = Children()
    for name in ("first", "first", "second"):
        assert await children.start(name) == ["first"]
    assert await children.end("first") == ["second"]
    await children.end("second")
    assert children.started == ["first", "second"]


async def test_progress_has_only_new_steps_and_no_credentials():
    children = Children()
    await children.start("r")
    await children.end("r")
    state = await children.recoveries.progress(pb.GetNodeRecoveryRequest(id="r"))
    assert ([step.text for step in state.steps], state.result.backup) == (["working"], "r")
    assert b"secret" not in state.SerializeToString()
    assert not (await children.recoveries.progress(pb.GetNodeRecoveryRequest(id="r", known_steps=1))).steps


async def test_a_former_leader_stops_its_recoveries_and_forgets_them():
    children = Children()
    await children.start("r")
    waiting = asyncio.create_task(children.recoveries.progress(pb.GetNodeRecoveryRequest(id="r", known_steps=1)))
    await children.settle()
    children.recoveries.stop()
    assert await children.settle() == []
    with pytest.raises(ApiError, match="change of leader"):
        await waiting
