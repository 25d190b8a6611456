"""Without --repo, the commands that read backups use the repository of a real member's schedule."""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.session import Session
from steersman_cli.main import steer as steer_command
from steersman_control.member.backupjobs import settings
from tests.integration.backup.scheduled import PASSWORD, Scheduled
from tests.integration.served import InProcessCluster

pytestmark = pytest.mark.release

STEER = Path(sys.executable).with_name("steer")
ASKS_FOR_REPO = "name the backup repository with --repo"


@pytest.fixture
async def unscheduled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scheduled]:
    monkeypatch.setattr(settings, "TEMPORARY", ())
    monkeypatch.setenv("RESTIC_PASSWORD", PASSWORD)
    monkeypatch.delenv("RESTIC_REPOSITORY", raising=False)
    async with InProcessCluster(tmp_path, 1) as cluster:
        yield Scheduled(cluster)


@pytest.fixture
async def scheduled(unscheduled: Scheduled) -> Scheduled:
    await unscheduled.set()
    await unscheduled.until(lambda status: status.runs == 1)
    return unscheduled


async def backup(scheduled: Scheduled, *arguments: str, user: str = "admin") -> subprocess.CompletedProcess[str]:
    folder = scheduled.cluster.folder
    cluster = {
        "members": [scheduled.cluster.members[0].config.advertised_grpc],
        "ca": str(folder / "ca/ca.crt"),
        "certificate": str(folder / f"{user}.crt"),
        "key": str(folder / f"{user}.key"),
    }
    config = folder / "config.yaml"
    config.write_text(json.dumps({"current": "c", "clusters": {"c": cluster}}))
    command = [STEER, "--config", str(config), "backup", *arguments, "--restic-flag=--no-cache"]
    return await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)


async def test_reading_commands_use_and_name_the_schedules_repository(scheduled: Scheduled, tmp_path: Path) -> None:
    last = (await scheduled.call("Get")).last_backup
    listed = await backup(scheduled, "list", "-o", "json")
    assert [entry["id"] for entry in json.loads(listed.stdout)["backups"]] == [last]
    assert f"repository, {scheduled.repository}" in listed.stderr
    assert f"backup/{last} verified" in (await backup(scheduled, "verify")).stdout
    for command in (("files",), ("fetch", "--path", ".", "--to", str(tmp_path / "files"))):
        assert last in (await backup(scheduled, *command, "--claim", "shop/absent")).stderr
    assert (await backup(scheduled, "restore", "--control-plane", str(tmp_path / "restored"))).returncode == 0


async def test_commands_that_write_or_delete_need_the_repositorys_name(scheduled: Scheduled) -> None:
    for command in (("create",), ("prune", "--keep", "1"), ("restore", "--all", "--overwrite")):
        result = await backup(scheduled, *command)
        assert result.returncode == 1
        assert ASKS_FOR_REPO in result.stderr


async def test_the_user_still_gives_the_password(scheduled: Scheduled, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("RESTIC_PASSWORD")
    assert "give the password" in (await backup(scheduled, "list")).stderr


async def test_a_directory_that_only_the_control_hosts_have_is_explained(scheduled: Scheduled) -> None:
    shutil.rmtree(scheduled.repository)
    assert "is a directory on the control hosts" in (await backup(scheduled, "list")).stderr


async def test_another_repository_at_the_same_path_is_refused(scheduled: Scheduled) -> None:
    shutil.rmtree(scheduled.repository)
    await asyncio.to_thread(
        subprocess.run, ["restic", "init", "-q", "--no-cache", "-r", scheduled.repository], check=True
    )
    result = await backup(scheduled, "list")
    assert result.returncode == 1
    assert "another repository" in result.stderr


async def test_a_user_who_may_not_read_the_schedule_does_not_learn_its_address(scheduled: Scheduled) -> None:
    result = await backup(scheduled, "list", user="alice")
    assert ASKS_FOR_REPO in result.stderr
    assert str(scheduled.repository) not in result.stderr


async def test_without_a_schedule_the_repository_must_be_named(unscheduled: Scheduled) -> None:
    result = await backup(unscheduled, "list")
    assert ASKS_FOR_REPO in result.stderr
    assert "has no backup schedule" in result.stderr


async def test_a_cluster_that_is_down_is_needed_only_without_a_named_repository(
    scheduled: Scheduled, monkeypatch: pytest.MonkeyPatch
) -> None:
    await scheduled.cluster.stop()
    assert ASKS_FOR_REPO in (await backup(scheduled, "list")).stderr
    monkeypatch.setenv("RESTIC_REPOSITORY", str(scheduled.repository))
    assert "Complete" in (await backup(scheduled, "list")).stdout


def test_an_address_for_which_restic_runs_a_program_is_not_taken_from_the_cluster(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    status = pb.BackupScheduleStatus(schedule={"repository": "rclone:remote:backups"})
    monkeypatch.delenv("RESTIC_REPOSITORY", raising=False)
    monkeypatch.setattr(Session, "run", lambda *_: status)
    assert "another kind of repository" in CliRunner().invoke(steer_command, ["backup", "list"]).stderr
