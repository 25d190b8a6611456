"""A repository in a local directory neither fills a disk that has trash nor starts below an empty mount point."""

from __future__ import annotations

import json
import os
import random
import shutil
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.types import Node
from steersman_common.nodes import conditionfields
from steersman_common.volumes import mountpoints
from steersman_common.volumes.room import DiskFloor, DiskFloors, Space, disk_id
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.pruning import erasure
from steersman_storage.backup.repository import room
from steersman_storage.backup.repository.restic import BackupError, NoSpaceError, Restic
from tests.support.restic import create_repository

MIB = 1 << 20
LOTS = 2 << 30  # more than other processes write or delete during a test


def cluster(*floors: tuple[Path, int], lower: Space | None = None) -> Mock:
    """A client of a cluster whose one node reports these floors, each as a directory and its spare bytes."""
    fields = DiskFloors(
        tuple(DiskFloor(disk_id(path), shutil.disk_usage(path).free - spare, 0, lower) for path, spare in floors)
    )
    annotations = {conditionfields.ANNOTATION: conditionfields.annotation({fields: ""})}
    return Mock(
        list=AsyncMock(return_value=[Node.from_dict({"metadata": {"name": "node-1", "annotations": annotations}})])
    )


@pytest.fixture(autouse=True)
def _password(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")


async def test_an_upload_stops_above_the_floor_of_the_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    create_repository(tmp_path / "repository", "secret")
    floor = {"bytes": 100 * MIB, "inodes": 0, "advice": "This disk's trash has pvc-1"}
    monkeypatch.setattr(room, "list_trash", AsyncMock(return_value=[Mock(node="node-1")]))
    monkeypatch.setattr(room.nodepages, "read", AsyncMock(return_value=(200, json.dumps(floor))))
    monkeypatch.setattr("os.statvfs", lambda _: Mock(f_bavail=102, f_frsize=MIB, f_files=0, f_fsid=1))
    restic = await room.guarded(cluster(), Restic(str(tmp_path / "repository"), None, ("--no-cache",)))
    manifest = catalog.Manifest("1", "prod", "", "0")
    with (
        pytest.raises(NoSpaceError, match=r"trash of node-1.*pvc-1"),
        catalog.writing(restic, manifest, "volume.tar", Mock()) as writer,
    ):
        writer.write(random.Random(1).randbytes(3 * MIB))
    assert restic.snapshots(catalog.TAG) == []


async def test_the_trash_of_a_silent_node_is_found_on_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "pvc-1.img").touch()
    trash = [Mock(node="node-1", path=str(tmp_path / "pvc-1"))]
    monkeypatch.setattr(room, "list_trash", AsyncMock(return_value=trash))
    monkeypatch.setattr(room.nodepages, "read", AsyncMock(return_value=(0, "the node is not connected")))
    monkeypatch.setattr("os.statvfs", lambda _: Mock(f_blocks=100, f_bavail=16, f_frsize=MIB, f_files=0, f_fsid=1))
    with pytest.raises(NoSpaceError, match="Start the agent of node-1"):
        await room.guarded(cluster(), Restic(str(tmp_path / "repository")))


async def test_a_backup_does_not_start_on_a_low_disk_without_trash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(room, "list_trash", AsyncMock(return_value=[]))
    with pytest.raises(NoSpaceError, match="for the pods and the trash of node-1"):
        await room.guarded(cluster((tmp_path, -LOTS), lower=Space(0, 0)), Restic(str(tmp_path / "repository")))


async def test_a_disk_under_pressure_can_be_backed_up_to_another_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    restic = await room.guarded(cluster((tmp_path, -LOTS), lower=Space(MIB, 0)), Restic("sftp:host:/backups"))
    restic.check_room(100 * LOTS)


async def test_temporary_files_stop_before_trash_would_be_erased(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    client = cluster((tmp_path, -LOTS), lower=Space(20 * MIB, 0))
    disk = Mock(f_bavail=30, f_frsize=MIB, f_files=0, f_fsid=os.statvfs(tmp_path).f_fsid)
    monkeypatch.setattr("os.statvfs", lambda _: disk)
    restic = await room.guarded(client, Restic("sftp:host:/backups"))
    restic.check_room(10 * MIB)
    with pytest.raises(NoSpaceError, match="set TMPDIR"):
        restic.check_room(11 * MIB)


@pytest.mark.parametrize(("spare", "is_low"), [(-LOTS, True), (LOTS, False)])
async def test_pruning_a_low_disk_neither_caches_nor_repacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, spare: int, is_low: bool
) -> None:
    create_repository(tmp_path / "repository", "secret")
    monkeypatch.setenv("RESTIC_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr(room, "list_trash", AsyncMock(return_value=[]))
    warnings: list[str] = []
    restic = Restic(str(tmp_path / "repository"), warn=warnings.append)
    erasure.free_space(await room.guarded(cluster((tmp_path, spare)), restic, uploads=False))
    assert (tmp_path / "cache").exists() != is_low
    assert len(warnings) == (2 if is_low else 0)


def test_no_repository_is_created_below_an_empty_mount_point(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (fstab := tmp_path / "fstab").write_text(f"/dev/sdb {tmp_path}/usb ext4 noauto 0 2\n")
    monkeypatch.setattr(mountpoints, "FSTAB", fstab)
    with pytest.raises(BackupError, match="is not mounted"):
        Restic(str(tmp_path / "usb/backups")).ensure_repository()
    assert not (tmp_path / "usb").exists()
