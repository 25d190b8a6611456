"""A scheduled run logs in to a real SFTP server once, so a firewall's limit for new connections cannot stop it."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.v1 import cluster_pb2 as pb
from tests.e2e.backups.backup import SSH_UID, sftp
from tests.integration.backup.scheduled import PASSWORD, Scheduled
from tests.integration.served import InProcessCluster
from tests.support.patience import until
from tests.support.restic import create_repository

pytestmark = [pytest.mark.suite("backup"), pytest.mark.needs("sshd")]


@pytest.fixture
def server() -> Iterator[Path]:
    """The directory of a server with an empty repository."""
    with tempfile.TemporaryDirectory() as name, sftp(Path(name)):
        repository = Path(name, "ssh/sftp")
        create_repository(repository, PASSWORD)
        for path in (repository, *repository.rglob("*")):
            os.chown(path, SSH_UID, SSH_UID)
        yield repository.parent


async def test_a_run_is_one_login_which_ends_with_it(server: Path, tmp_path: Path) -> None:
    def count(message: str) -> int:
        return (server / "sshd.log").read_text().count(message)

    known_hosts = (server / "known_hosts").read_bytes()
    port = known_hosts.decode().split()[0].rpartition(":")[2]
    schedule = pb.BackupSchedule(
        cron="@every 24h",
        time_zone="UTC",
        repository=f"sftp://backups@127.0.0.1:{port}/{server}/sftp",
        keep=1,
        cluster_name="c",
        timeout_seconds=3600,
    )
    credentials = {"password": PASSWORD, "ssh_key": (server / "user").read_bytes(), "ssh_known_hosts": known_hosts}
    async with InProcessCluster(tmp_path, 1) as cluster:
        scheduled = Scheduled(cluster)
        await scheduled.call("Set", request=pb.SetBackupScheduleRequest(schedule=schedule, credentials=credentials))
        first = await scheduled.until(lambda status: status.runs == 1)
        logins = count("Accepted publickey")
        await scheduled.call("Run")
        second = await scheduled.until(lambda status: status.runs == 2)
    assert second.last_backup > first.last_backup, second
    assert not second.last_result.prune_error
    assert count("Accepted publickey") == logins + 1
    await until(lambda: count("Disconnected from user") == logins + 1, "the end of all connections")
