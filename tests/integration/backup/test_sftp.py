"""A scheduled run logs in to a real SFTP server once, so a firewall's limit for new connections cannot stop it."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.v1 import cluster_pb2 as pb
from steersman_storage.backup.repository import rawfiles
from steersman_storage.backup.repository import sftp as connection
from steersman_storage.backup.repository.restic import Restic
from tests.e2e.backups.backup import SSH_UID, sftp
from tests.integration.backup.scheduled import PASSWORD, Scheduled
from tests.integration.served import InProcessCluster
from tests.support.patience import until
from tests.support.restic import create_repository, write_lock

pytestmark = [pytest.mark.release, pytest.mark.needs("sshd")]

MAX_STARTS = 19  # for a run without volumes that prunes one backup, and at midnight reads a turn of old data


@pytest.fixture
def server() -> Iterator[Path]:
    """The directory of a server with an empty repository."""
    with tempfile.TemporaryDirectory() as name, sftp(Path(name)):
        repository = Path(name, "ssh/sftp")
        create_repository(repository, PASSWORD)
        for path in (repository, *repository.rglob("*")):
            os.chown(path, SSH_UID, SSH_UID)
        yield repository.parent


def port_of(server: Path) -> str:
    return (server / "known_hosts").read_text().split()[0].rpartition(":")[2]


def test_sftp_sees_the_files_that_restic_sees(server: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RESTIC_PASSWORD", PASSWORD)
    local = Restic(str(server / "sftp"), flags=["--no-cache"], records=server / "records")
    with local.upload("file", "host", ["tag"]) as upload:
        upload.stream.write(b"data")
    write_lock(server / "sftp", PASSWORD, {})
    config = server / "config"
    config.write_bytes(connection.configuration(server, server / "user", server / "known_hosts"))
    files = connection.files_of(f"sftp:backups@127.0.0.1:{server}/sftp", config, "backups@127.0.0.1", port_of(server))
    intact, corrupt = local.packs()
    (server / "sftp" / rawfiles.pack_path(corrupt)).write_bytes(b"other bytes")
    subprocess.run(["chown", "-R", str(SSH_UID), server / "sftp"], check=True)
    try:
        for kind in ("locks", "snapshots"):
            (expected,) = local.run("list", kind, "--no-lock").decode().split()
            assert files.ids(kind) == {expected}
        assert files.pack_checksum(intact) == intact
        assert files.pack_checksum(corrupt) != corrupt
        with pytest.raises(OSError, match="not found"):
            files.pack_checksum("0" * 64)
        (server / "sftp/locks").chmod(0)
        with pytest.raises(OSError, match="denied"):
            files.ids("locks")
    finally:
        connection.close(server)


async def test_a_run_is_one_login_and_few_starts_of_restic(
    server: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    starts = tmp_path / "starts"
    (tmp_path / "restic").write_text(f'#!/bin/sh\necho "$2" >> {starts}\nexec {shutil.which("restic")} "$@"\n')
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def count(message: str) -> int:
        return (server / "sshd.log").read_text().count(message)

    known_hosts = (server / "known_hosts").read_bytes()
    schedule = pb.BackupSchedule(
        cron="@every 24h",
        time_zone="UTC",
        repository=f"sftp://backups@127.0.0.1:{port_of(server)}/{server}/sftp",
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
        starts.unlink()
        await scheduled.call("Run")
        second = await scheduled.until(lambda status: status.runs == 2)
    assert second.last_backup > first.last_backup, second
    assert not second.last_result.prune_error
    assert count("Accepted publickey") == logins + 1
    commands = starts.read_text().split()
    assert len(commands) <= MAX_STARTS, commands
    await until(lambda: count("Disconnected from user") == logins + 1, "the end of all connections")
