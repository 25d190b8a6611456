"""A disk that is not mounted, or cannot be read, is never taken for an empty one."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import local, mountpoints
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.files import disks, seenmounts
from steersman_node.volumes.records import staging
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import Disk
from tests.integration.volumes.transfers import Start, TransferHost

NOT_MOUNTED = "is not mounted at"


class RemovableDisk(TransferHost):
    """A node with one volume on a disk of its own. The disk is a bind mount, so its device does not show its absence."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.point, self._content = directory / "data disk", directory / "content"
        self.parent = self.point / "volumes"
        for path in (self.point, self._content):
            path.mkdir()
        self._plug_in()
        self.first = self.document(1, watched=True, persistentVolumeReclaimPolicy="Delete")
        self.volume = PersistentVolume.from_dict(self.first)
        self.rows = self.mount(self.first) / "rows"
        self.rows.write_text("kept")

    def _plug_in(self) -> None:
        mounts.mount(str(self._content), self.point, flags=mounts.MS_BIND)

    @contextmanager
    def unmounted(self) -> Iterator[None]:
        mounts.unmount(self.point)
        yield
        assert list(self.point.iterdir()) == [], "nothing is written below the mount point"
        self._plug_in()


@pytest.fixture
def host(disk: Disk) -> RemovableDisk:
    return RemovableDisk(disk.folder)


async def test_a_restore_is_refused(host: RemovableDisk) -> None:
    archive = await host.export(host.first)
    with host.unmounted():
        assert NOT_MOUNTED in await host.restore(host.first, archive, Start.IMPORT_OVERWRITE)


async def test_an_export_does_not_say_that_there_is_no_data(host: RemovableDisk) -> None:
    with host.unmounted():
        refusal = (await host.call(Start.EXPORT, host.first))[-1].refused
    assert refusal.reason != "Gone"
    assert NOT_MOUNTED in refusal.message


def test_a_new_volume_is_refused(host: RemovableDisk) -> None:
    with host.unmounted(), pytest.raises(ConfigError, match=NOT_MOUNTED):
        host.mount(host.document(2))


def test_an_accepted_loss_starts_no_empty_volume(host: RemovableDisk) -> None:
    host.first["metadata"]["annotations"][local.LOSS_ACCEPTED] = "true"
    with host.unmounted(), pytest.raises(ConfigError, match=NOT_MOUNTED):
        host.mount(host.first)


def test_a_deletion_waits_for_the_disk(host: RemovableDisk) -> None:
    with host.unmounted(), pytest.raises(ConfigError, match=NOT_MOUNTED):
        erasure.delete_volume(host.volume, host.notes, [])
    erasure.delete_volume(host.volume, host.notes, [])
    assert not host.rows.exists()


def test_the_report_names_the_disk_and_does_not_advise_an_empty_volume(host: RemovableDisk) -> None:
    with host.unmounted():
        state = health.observe(host.volume, host.notes)
    assert (state.problem, state.reason) == (local.DATA_MISSING, local.DISK_UNAVAILABLE)
    assert NOT_MOUNTED in state.message
    assert "accept-loss" not in state.message


def test_a_directory_that_cannot_be_read_is_reported(host: RemovableDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    failure = Mock(side_effect=OSError(errno.EIO, "Input/output error"))
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", failure)
        patch.setattr(os, "stat", failure)
        state = health.observe(host.volume, host.notes)
    assert "cannot be read (Input/output error)" in state.message


def test_a_temporary_volume_is_deleted_when_its_disk_returns(host: RemovableDisk) -> None:
    with staging.staged(host.rows.parent, "restore", host.notes) as path:
        path.mkdir()
        mounts.unmount(host.point)
    with host.unmounted():
        staging.sweep(host.notes)
    staging.sweep(host.notes)
    assert not path.exists()


def test_a_blank_disk_can_replace_a_failed_one(host: RemovableDisk) -> None:
    mounts.unmount(host.point)
    mounts.mount_tmpfs(host.point, "size=8m")
    assert host.mount(host.document(2, watched=True)).is_dir()


def test_the_advised_file_makes_the_node_forget_the_disk(host: RemovableDisk) -> None:
    mounts.unmount(host.point)
    Path(re.search(r"delete the file (\S+)", disks.problem(host.parent, host.notes))[1]).unlink()
    assert host.mount(host.document(2, watched=True)).is_dir()


def test_data_that_was_copied_off_its_disk_stays_usable(host: RemovableDisk) -> None:
    mounts.unmount(host.point)
    host.rows.parent.mkdir(parents=True)
    assert host.mount(host.first) == host.rows.parent


def test_an_upgraded_agent_learns_the_disk_without_a_pod(host: RemovableDisk) -> None:
    for note in host.notes.glob(f"{disks.NOTE_PREFIX}*"):
        note.unlink()
    health.observe(host.volume, host.notes)
    with host.unmounted():
        assert NOT_MOUNTED in disks.problem(host.parent, host.notes)


def test_a_disk_that_was_never_mounted_is_known_from_fstab(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    (fstab := disk.folder / "fstab").write_text(f"/dev/sdb {disk.folder}/data\\040disk ext4 nofail 0 2\n")
    monkeypatch.setattr(mountpoints, "FSTAB", fstab)
    with pytest.raises(ConfigError, match=NOT_MOUNTED):
        disk.plugin.set_up(disk.use("16Mi", path=f"{disk.folder}/data disk/volumes/pvc-1"))


def test_a_disk_that_was_never_mounted_is_known_from_its_unit(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    name = str(disk.folder / "data-disk").lstrip("/").replace("-", "\\x2d").replace("/", "-")
    (enabled := disk.folder / "units/local-fs.target.wants").mkdir(parents=True)
    (enabled / f"{name}.mount").touch()
    monkeypatch.setattr(mountpoints, "UNITS", enabled.parent)
    with pytest.raises(ConfigError, match="disable its systemd mount unit"):
        disk.plugin.set_up(disk.use("16Mi", path=f"{disk.folder}/data-disk/volumes/pvc-1"))


def test_a_disk_that_never_had_a_volume_is_missed_once_it_was_seen(disk: Disk) -> None:
    (point := disk.folder / "data").mkdir()
    mounts.mount_tmpfs(point, "size=1m")
    seenmounts.record(disk.notes)
    assert disks.problem(point / "volumes", disk.notes) == ""
    mounts.unmount(point)
    seenmounts.record(disk.notes)
    with pytest.raises(ConfigError, match="remove its line from"):
        disk.plugin.set_up(disk.use("16Mi", path=f"{point}/volumes/pvc-1"))


def test_the_mounts_of_containers_and_volumes_are_not_recorded() -> None:
    table = {"/mnt/a": "ext4", "/mnt/b": "overlay", "/mnt/a/pvc-1": "ext4", "/run/a": "tmpfs", "/pods/a": "tmpfs"}
    table |= {"/pods": "ext4", "/pods2": "ext4"}
    fields = [f"1 1 0:1 / {point} rw shared:1 - {kind} x rw".split() for point, kind in table.items()]
    assert seenmounts.disk_points(fields, [Path("/pods")]) == [Path("/mnt/a"), Path("/pods2")]


def test_a_static_volume_is_not_replaced_by_its_empty_mount_point(disk: Disk, host: RemovableDisk) -> None:
    use = disk.use("16Mi", made=False, path=str(host.point))
    disk.plugin.set_up(use)
    with host.unmounted(), pytest.raises(ConfigError, match=NOT_MOUNTED):
        disk.plugin.set_up(use)
