"""Volumes whose data is lost, whose disk is full, or that grow: real images, loop devices and mounts."""

from __future__ import annotations

import dataclasses
import errno
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TextIO

import pytest

from steersman.types import Pod
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import local
from steersman_node.host.commands import run
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.layouts import ext4, superblock
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.records import deletion, inventory, provisioned, shared
from steersman_node.volumes.sources.local import LocalPlugin
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import MIB, Disk, fill, free, small_disk
from tests.support.patience import wait_until

NAME = "pvc-5e1c7c46-2f8c-4d5b-9a6d-2f1f4f7a1b11"


def state_of(disk: Disk, use: VolumeUse) -> health.VolumeState | None:
    return health.observe(use.volume, disk.notes)


def old_image(path: Path, size: int) -> None:
    """An image as earlier versions formatted it."""
    path.parent.mkdir(exist_ok=True)
    path.touch()
    os.truncate(path, superblock.with_overhead(size, dense=False))
    run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-i", "16384", "-J", "size=4", str(path))


@pytest.mark.parametrize("mode", ["Filesystem", "Block"])
@pytest.mark.parametrize("mount_point_stays", [False, True])
def test_a_reinstalled_node_does_not_replace_data_until_the_loss_is_accepted(
    disk: Disk, mode: str, mount_point_stays: bool
) -> None:
    use = disk.use("16Mi", volumeMode=mode)
    assert state_of(disk, use) is None, "a volume that was never used has lost nothing"
    use.volume.metadata.annotations[local.LAYOUT] = local.IMAGE
    if mount_point_stays:
        provisioned.path_of(use.volume).mkdir(parents=True)
    with pytest.raises(ConfigError, match="steer volume accept-loss pvc-1"):
        disk.plugin.set_up(use)
    assert state_of(disk, use).problem == local.DATA_MISSING
    use.volume.metadata.annotations[local.LOSS_ACCEPTED] = "true"
    assert state_of(disk, use) is None
    disk.plugin.set_up(use)
    assert state_of(disk, use) == health.VolumeState(local.IMAGE if mode == "Block" else local.DIRECTORY, "16Mi")


def test_a_directory_deleted_under_a_pod_needs_a_remount(disk: Disk) -> None:
    use = disk.use("16Mi")
    use.volume.metadata.annotations[local.SIZE] = local.WATCHED
    place = disk.plugin.set_up(use)
    assert not disk.plugin.needs_remount(use, place)
    place.rmdir()
    assert disk.plugin.needs_remount(use, place)


def test_shared_storage_reports_missing_data_only_when_it_is_mounted_and_empty(disk: Disk) -> None:
    path = disk.folder / "volumes" / "pvc-1"
    volume = disk.use("16Mi", hostPath={"path": str(path)}).volume
    volume.metadata.annotations[local.LAYOUT] = local.DIRECTORY
    assert health.observe(volume, disk.notes) is None
    small_disk(disk, 1)
    assert health.observe(volume, disk.notes).problem == local.DATA_MISSING
    with pytest.raises(ConfigError, match="accept-loss"):
        shared.prepare(volume, path)
    volume.metadata.annotations[local.LOSS_ACCEPTED] = "true"
    assert shared.prepare(volume, path).is_dir()


def test_a_clone_whose_data_is_lost_is_not_cloned_again(disk: Disk) -> None:
    copy = disk.copy_of(disk.plugin.set_up(disk.use("16Mi")), "pvc-2", "16Mi")
    copy.metadata.annotations[local.LAYOUT] = local.IMAGE
    disk.clone(copy)
    assert health.observe(copy, disk.notes).problem == local.DATA_MISSING


def test_a_volume_of_an_earlier_version_is_recorded_and_keeps_its_size(disk: Disk) -> None:
    use = disk.use("100Mi", path=str(disk.folder / "volumes" / NAME))
    image = diskimage.image_at(provisioned.path_of(use.volume))
    old_image(image, 100 * MIB)
    provisioned.path_of(use.volume).mkdir()
    size = image.stat().st_size
    (listed,) = [entry for entry in inventory.volumes_on_disk(disk.notes, [str(image.parent)]) if NAME in entry["path"]]
    assert (listed["capacity"], listed["volumeMode"]) == ("100Mi", "Filesystem")
    assert state_of(disk, use) == health.VolumeState(local.IMAGE, "100Mi")
    disk.plugin.set_up(use)
    assert state_of(disk, use) == health.VolumeState(local.IMAGE, "100Mi")
    assert image.stat().st_size == size
    assert listed["path"] in [entry["path"] for entry in inventory.volumes_on_disk(disk.notes, [])]


@pytest.mark.parametrize("mode", [0o700, 0o755])
def test_expansion_keeps_the_root_mode_and_reports_the_capacity_afterwards(disk: Disk, monkeypatch, mode: int) -> None:
    monkeypatch.setattr(ext4, "_may_grow_mounted", lambda: False)
    place = disk.plugin.set_up(disk.sparse_image("16Mi"))
    place.chmod(mode)
    larger = disk.sparse_image("64Mi")
    larger.volume.metadata.annotations[local.ACTUAL_CAPACITY] = "16Mi"
    disk.plugin.refresh(larger)
    assert state_of(disk, larger).capacity == "16Mi"
    wait_until(lambda: free(disk.plugin.set_up(larger)) >= 64 * MIB, "it has grown")
    assert state_of(disk, larger).capacity == "64Mi"
    assert (place.stat().st_mode & 0o7777, list(place.iterdir())) == (mode, [])


@pytest.mark.parametrize("mebibytes", [1, 100, 130, 2048, 50_000])
def test_a_volume_has_its_size_and_an_inode_for_each_block(disk: Disk, mebibytes: int) -> None:
    space = os.statvfs(disk.plugin.set_up(disk.sparse_image(f"{mebibytes}Mi")))
    assert space.f_bavail * space.f_frsize >= mebibytes * MIB
    assert space.f_ffree >= mebibytes * MIB // 4096


def test_a_small_volume_stays_writable_on_a_full_disk(disk: Disk) -> None:
    parent, use = small_disk(disk, 64), disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    fill(parent / "hog")
    with (place / "rows").open("wb") as rows:
        rows.write(b"x" * 15 * MIB)
        rows.flush()
        os.fsync(rows.fileno())
    assert state_of(disk, use).problem == ""


def test_a_reserved_volume_that_does_not_fit_is_refused_and_leaves_the_disk_free(disk: Disk) -> None:
    parent, use = small_disk(disk, 64), disk.use("2Gi")
    use.volume.metadata.annotations[local.SIZE] = local.RESERVED
    with pytest.raises(OSError, match="MiB more"):
        disk.plugin.set_up(use)
    assert free(parent) > 32 * MIB


def test_an_old_error_count_does_not_make_a_volume_fail(disk: Disk) -> None:
    image, place = disk.folder / "old.img", disk.folder / "old"
    layouts.Ext4Image(image.with_suffix("")).create(16 * MIB)
    run("debugfs", "-w", "-R", "set_super_value error_count 1", str(image))
    layouts.at(place).mount(16 * MIB)
    try:
        assert not layouts.at(image.with_suffix("")).has_failed()
    finally:
        deletion.remove(place)


def write_fails(place: Path, open_file: TextIO) -> bool:
    """Write to a volume, and return whether its file system has failed."""
    try:
        (place / os.urandom(8).hex()).mkdir()
    except OSError as error:
        return error.errno in (errno.EROFS, errno.EIO)
    with suppress(OSError):
        os.fsync(open_file.fileno())
        run("sync", "--file-system", str(place))
    return False


@dataclasses.dataclass
class FailedVolume:
    """A volume that became read-only because `hog` filled the node's disk. `open_file` stands for a running container."""

    use: VolumeUse
    place: Path
    hog: Path
    open_file: TextIO


@pytest.fixture(params=[ext4.FAILED_OPTIONS, frozenset()], ids=["this kernel", "as in Linux 6.12"])
def failed_volume(
    request: pytest.FixtureRequest, disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> Iterator[FailedVolume]:
    monkeypatch.setattr(ext4, "FAILED_OPTIONS", request.param)
    hog = small_disk(disk, 64) / "hog"
    use = disk.sparse_image("2Gi")
    place = disk.plugin.set_up(use)
    with (place / "row").open("w") as open_file:
        open_file.write("kept")
        open_file.flush()
        run("sync", "--file-system", str(place))
        fill(hog)
        assert state_of(disk, use).problem == local.DISK_FULL
        wait_until(lambda: write_fails(place, open_file), "the volume is read-only")
        wait_until(lambda: disk.plugin.needs_remount(use, place), "the kernel has recorded the error")
        yield FailedVolume(use, place, hog, open_file)


def wait_until_released(volume: FailedVolume) -> None:
    image = diskimage.image_at(provisioned.path_of(volume.use.volume))
    wait_until(lambda: not layouts.at(image.with_suffix("")).has_failed(), "the kernel has released the image")


def test_a_failed_volume_is_repaired_only_after_the_disk_has_space_again(
    disk: Disk, failed_volume: FailedVolume
) -> None:
    with pytest.raises(OSError, match="is full"):
        disk.plugin.set_up(failed_volume.use)
    failed_volume.hog.unlink()
    with pytest.raises(layouts.InUseError):  # it has unmounted the volume, but a file is still open
        disk.plugin.set_up(failed_volume.use)
    failed_volume.open_file.close()
    wait_until_released(failed_volume)
    assert (disk.plugin.set_up(failed_volume.use) / "row").read_text() == "kept"


def test_a_failed_volume_is_repaired_only_after_its_last_file_is_closed(
    disk: Disk, failed_volume: FailedVolume
) -> None:
    use, place = failed_volume.use, failed_volume.place
    failed_volume.hog.unlink()
    assert state_of(disk, use).problem == local.READ_ONLY
    with pytest.raises(layouts.InUseError):
        disk.plugin.set_up(use)
    assert disk.plugin.needs_remount(use, place)

    failed_volume.open_file.close()
    wait_until_released(failed_volume)
    disk.plugin.set_up(use)
    (place / "more").write_text("written")
    assert (place / "row").read_text() == "kept"
    assert state_of(disk, use).problem == ""


def test_fs_group_is_not_applied_under_a_running_pod(disk: Disk) -> None:
    def user(uid: str, *, resumed: bool = False) -> VolumeUse:
        pod = Pod.from_dict({"metadata": {"uid": uid}, "spec": {"securityContext": {"fsGroup": 999}}})
        return dataclasses.replace(disk.use("16Mi"), pod=pod, surroundings=Surroundings(resumed=resumed))

    data = disk.plugin.set_up(user("db")) / "data"
    data.mkdir()
    data.chmod(0o700)
    disk.plugin.set_up(user("backup"))
    restarted = LocalPlugin(disk.notes, disk.folder / "mounts")
    restarted.set_up(user("db", resumed=True))
    restarted.set_up(user("backup-2"))
    assert data.stat().st_mode & 0o7777 == 0o700
    for uid in ("db", "backup-2"):
        restarted.tear_down(uid)
    restarted.set_up(user("next"))
    assert data.stat().st_mode & 0o7777 == 0o2770
