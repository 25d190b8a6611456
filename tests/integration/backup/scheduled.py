"""A real member with a backup schedule."""

from __future__ import annotations

import asyncio
import shutil

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from steersman.transport import GrpcTransport
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.doctor.cluster import _backup_schedule as doctor
from steersman_control.member.member import Member
from steersman_control.store import recovery
from tests.integration.served import CLOCK, InProcessCluster
from tests.support.patience import PATIENCE_S
from tests.support.restic import create_repository

PASSWORD = "correct horse"


class Scheduled:
    """A cluster of one member, and a repository."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.cluster = cluster
        self.repository = cluster.folder / "repository"
        create_repository(self.repository, PASSWORD)

    def replace_restic_command(self, command: str, program: str) -> None:
        script = self.cluster.folder / "restic"
        script.write_text(f'#!/bin/sh\n[ "$1" = {command} ] && exec {program}\nexec {shutil.which("restic")} "$@"\n')
        script.chmod(0o755)

    def client(self, user: str = "admin") -> AsyncClient:
        folder, address = self.cluster.folder, self.cluster.members[0].config.advertised_grpc
        config = ClusterConfig("c", (address,), folder / "ca/ca.crt", folder / f"{user}.crt", folder / f"{user}.key")
        return AsyncClient(GrpcTransport.from_config(config))

    async def call(self, verb: str, user: str = "admin", request=None) -> pb.BackupScheduleStatus:
        async with self.client(user) as client:
            request = request or pb.BackupScheduleRequest()
            return await client.transport.unary("Cluster", f"{verb}BackupSchedule", request, timeout=PATIENCE_S)

    async def set(self, user: str = "admin", password: str = PASSWORD, timeout_s: int = 3600, **changes) -> None:
        schedule = pb.BackupSchedule(
            cron="@every 24h",
            time_zone="UTC",
            repository=str(self.repository),
            keep=1,
            cluster_name="c",
            timeout_seconds=timeout_s,
        )
        schedule.MergeFrom(pb.BackupSchedule(**changes))
        await self.call("Set", user, pb.SetBackupScheduleRequest(schedule=schedule, credentials={"password": password}))

    async def until(self, condition) -> pb.BackupScheduleStatus:
        async with asyncio.timeout(PATIENCE_S):
            while not condition(status := await self.call("Get")):
                await asyncio.sleep(0.3)
        return status

    async def assert_reported(self, text: str) -> None:
        async with self.client() as client:
            answer = await client.problems()
            assert answer.state == "wrong"
            assert text in answer.findings[0].text
            assert [text in finding.message and finding.is_problem for finding in await doctor(client, CLOCK)] == [True]
        async with self.client("alice") as client:
            assert text not in str(await client.problems())
        assert self.cluster.members[0].registry.get_sample_value("steersman_backup_schedule_failing") == 1

    async def restart_as(self, how: str) -> None:
        """Restart the member as a new cluster with the ID `how`, which is "recovered" or "restored"."""
        config = self.cluster.members[0].config
        await self.cluster.stop()
        log = recovery.inspect(config.data_dir)
        if how == "recovered":
            recovery.recover(log, config.name, config.raft_listen, how)
        else:
            (config.data_dir / "raft").rename(config.data_dir / "before")
            members = dict(config.initial_cluster)
            recovery.restore(config.data_dir, members, how, log.membership.cluster_id, log.state.snapshot())
        self.cluster.members = [Member(config, CLOCK, SystemEntropy())]
        await self.cluster.start()
