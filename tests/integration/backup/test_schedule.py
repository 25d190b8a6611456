"""A real member runs a backup schedule with restic.

Volumes, several members, S3 and SFTP: tests/e2e/backups/test_backup_schedule.py.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.doctor.cluster import _backup_schedule as doctor
from steersman_common.backups.retention import KEEP_ALL
from steersman_control.member.backupjobs import settings
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.repository import restic as restic_module
from steersman_storage.backup.repository.restic import LockedError, Restic
from tests.integration.backup.scheduled import PASSWORD, Scheduled
from tests.integration.served import CLOCK, InProcessCluster
from tests.support.patience import PATIENCE_S
from tests.support.restic import create_repository


@pytest.fixture
async def scheduled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scheduled]:
    monkeypatch.setattr(settings, "TEMPORARY", ())
    monkeypatch.setenv("RESTIC_PASSWORD", PASSWORD)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    async with InProcessCluster(tmp_path, 1) as cluster:
        yield Scheduled(cluster)


@pytest.mark.release
async def test_a_recovered_cluster_keeps_pruning_and_a_restored_copy_spares_the_original(scheduled: Scheduled) -> None:
    def backups() -> list[str]:
        restic = Restic(str(scheduled.repository), flags=["--no-cache"])
        return [backup.id for backup in catalog.summaries(restic.snapshots(catalog.TAG)) if backup.status == "Complete"]

    await scheduled.set()
    first = await scheduled.until(lambda status: status.runs == 1)
    assert backups() == [first.last_backup], first
    assert await scheduled.cluster.members[0].client.changes() == [], "a backup is not a user's change"
    files = [path for path in scheduled.cluster.members[0].config.data_dir.rglob("*") if path.is_file()]
    assert not any(PASSWORD.encode() in path.read_bytes() for path in files)

    await scheduled.restart_as("recovered")
    await scheduled.until(lambda status: status.cluster_id == "recovered")
    await scheduled.call("Run")
    second = await scheduled.until(lambda status: status.runs == 2)
    assert backups() == [second.last_backup] != [first.last_backup]

    await scheduled.restart_as("restored")
    await scheduled.until(lambda status: status.suspended)
    await scheduled.assert_reported("suspended")
    with pytest.raises(ApiError, match="suspended"):
        await scheduled.call("Run")
    await scheduled.set()
    copy = await scheduled.until(lambda status: status.runs == 3)
    assert backups() == [second.last_backup, copy.last_backup]

    scheduled.replace_restic_command("dump", "echo garbage")
    await scheduled.call("Run")
    await scheduled.until(lambda status: status.failures)
    assert backups() == [second.last_backup, copy.last_backup], "an unreadable backup neither counts nor prunes"

    scheduled.repository.rename(scheduled.repository.with_name("unmounted"))
    await scheduled.call("Run")
    await scheduled.until(lambda status: "missing" in status.last_result.error)
    await scheduled.assert_reported("the repository is missing")
    assert not scheduled.repository.exists()


@pytest.mark.release
async def test_a_retention_is_applied(scheduled: Scheduled) -> None:
    await scheduled.set(retention={"monthly": 12}, time_zone="Asia/Kolkata")
    first = await scheduled.until(lambda status: status.runs == 1)
    assert first.schedule.keep == KEEP_ALL
    await scheduled.call("Run")
    second = await scheduled.until(lambda status: status.runs == 2)
    snapshots = Restic(str(scheduled.repository), flags=["--no-cache"]).snapshots(catalog.TAG)
    assert [backup.id for backup in catalog.summaries(snapshots)] == [first.last_backup, second.last_backup]
    assert {snapshot["time"][-6:] for snapshot in snapshots} == {"+05:30"}


@pytest.mark.release
async def test_a_backup_that_hangs_is_stopped_and_reported(scheduled: Scheduled) -> None:
    scheduled.replace_restic_command("backup", "sleep 3600")
    await scheduled.set(timeout_s=3)
    await scheduled.until(lambda status: status.failures)
    await scheduled.assert_reported("timed out after 3s")
    await scheduled.call("Delete")
    await asyncio.gather(*scheduled.cluster.members[0].parts.backup_schedule._scheduler()._jobs._stopping)
    assert not scheduled.cluster.members[0].store.present("/cluster/secrets/").kvs


async def test_only_an_administrator_with_the_right_password_sets_a_schedule(scheduled: Scheduled) -> None:
    rest, rbac = scheduled.cluster.rest(), "/apis/rbac.authorization.k8s.io/v1"
    rule = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "create", "update", "patch", "delete"]}
    await rest.made(f"{rbac}/clusterroles", {"metadata": {"name": "writer"}, "rules": [rule]})
    binding = {"roleRef": {"kind": "ClusterRole", "name": "writer"}, "subjects": [{"kind": "User", "name": "alice"}]}
    await rest.made(f"{rbac}/clusterrolebindings", {"metadata": {"name": "writer"}, **binding})
    for call in (scheduled.set("alice"), scheduled.call("Run", "alice"), scheduled.call("Delete", "alice")):
        with pytest.raises(ApiError, match="cannot export"):
            await call
    await rest.get("/metrics")
    assert scheduled.cluster.members[0].parts.backup_schedule._scheduler.cache_info().currsize == 0, (
        "it is not loaded yet"
    )
    with pytest.raises(ApiError, match="control-1 cannot make backups: wrong password"):
        await scheduled.set(password="wrong")
    async with scheduled.client() as client:
        with pytest.raises(ApiError, match="only members"):
            await client.transport.unary("Cluster", "CheckBackupRepository", pb.BackupJob())
        assert await doctor(client, CLOCK) == []


async def test_only_who_may_set_the_schedule_may_recover_a_node(scheduled: Scheduled) -> None:
    request = pb.RecoverNodeRequest(id="1", node="gone", dry_run=True)
    progress = pb.GetNodeRecoveryRequest(id="1")
    async with scheduled.client() as admin, scheduled.client("alice") as alice:
        await admin.transport.unary("Cluster", "RecoverNode", request, timeout=PATIENCE_S)
        for method, message in (("RecoverNode", request), ("GetNodeRecovery", progress)):
            with pytest.raises(ApiError, match="cannot export"):
                await alice.transport.unary("Cluster", method, message, timeout=PATIENCE_S)
        async with asyncio.timeout(PATIENCE_S):
            while True:
                state = await admin.transport.unary("Cluster", "GetNodeRecovery", progress, timeout=PATIENCE_S)
                if state.HasField("result"):
                    break
    assert 'there is no node "gone"' in state.result.error


def test_a_read_lock_keeps_a_prune_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RESTIC_PASSWORD", PASSWORD)
    monkeypatch.setattr(restic_module, "LOCK_WAIT_S", 0)
    create_repository(tmp_path / "repository", PASSWORD)
    restic = Restic(str(tmp_path / "repository"), flags=["--no-cache"])
    with restic.upload("file", "c", ()) as upload:
        upload.stream.write(bytes(1 << 20))
    with restic.read_lock(upload.snapshot, "file", PATIENCE_S), pytest.raises(LockedError):
        restic.run("prune")
    assert not list((tmp_path / "repository/locks").iterdir())
