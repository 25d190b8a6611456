"""Volumes on XFS, Btrfs and ext4 file systems of their own."""

import os
import shutil
from pathlib import Path

import pytest

from steersman_common.volumes.trash import TrashedVolume
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes.layouts import ext4
from steersman_node.volumes.sources import devicegrowth
from steersman_node.volumes.sources.local import LocalPlugin
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.space.trashclones import apportioned
from tests.integration.volumes.conftest import MIB, Disk, free
from tests.integration.volumes.devices import DEVICE_MIB, device_with, host_on
from tests.integration.volumes.trashhost import Host
from tests.support.patience import until


def double(disk: Disk, device: Path) -> None:
    os.truncate(disk.folder / "device.img", 2 * DEVICE_MIB * MIB)
    run("losetup", "--set-capacity", str(device))


def total_mib(place: Path) -> int:
    return shutil.disk_usage(place).total // MIB


@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs"])
def test_the_file_system_of_a_device_grows_when_its_volume_is_raised(disk: Disk, kind: str) -> None:
    if kind == "ext4" and not ext4._may_grow_mounted():
        pytest.skip("expanding a mounted ext4 file system needs CAP_SYS_RESOURCE")
    device = device_with(disk, kind)
    small = disk.use(f"{DEVICE_MIB}Mi", made=False, path=str(device))
    place = disk.plugin.set_up(small)
    double(disk, device)
    disk.plugin.refresh(small)
    assert total_mib(place) <= DEVICE_MIB
    disk.plugin.refresh(disk.use(f"{2 * DEVICE_MIB}Mi", made=False, path=str(device)))
    assert total_mib(place) > 1.5 * DEVICE_MIB


@pytest.mark.parametrize(("options", "grows"), [([], True), (["ro"], False)])
def test_a_volume_that_was_raised_while_unused_grows_at_a_writable_mount(disk: Disk, options, grows) -> None:
    device = device_with(disk, "xfs")
    disk.plugin.set_up(disk.use(f"{DEVICE_MIB}Mi", made=False, path=str(device)))
    disk.plugin.tear_down(disk.user.uid)
    disk.plugin = LocalPlugin(disk.notes, disk.folder / "mounts")
    double(disk, device)
    use = disk.use(f"{2 * DEVICE_MIB}Mi", made=False, path=str(device), mountOptions=options)
    place = disk.plugin.set_up(use)
    disk.plugin.refresh(use)
    assert (total_mib(place) > DEVICE_MIB) == grows


def test_a_file_system_keeps_its_size_unless_its_volume_is_raised(disk: Disk) -> None:
    """A volume's capacity is often only nominal, and XFS cannot shrink again."""
    device = device_with(disk, "xfs")
    double(disk, device)
    use = disk.use("1Ti", made=False, path=str(device))
    place = disk.plugin.set_up(use)
    disk.plugin.refresh(use)
    assert total_mib(place) <= DEVICE_MIB


@pytest.mark.parametrize("options", [("-b", "1024"), ("-b", "4096", "-O", "^64bit")])
def test_the_size_of_an_ext4_file_system_is_read_from_its_superblock(tmp_path: Path, options) -> None:
    run("mkfs.ext4", "-q", *options, str(tmp_path / "device"), "32M")
    with (tmp_path / "device").open("rb") as device:
        assert devicegrowth.ext_size(device.fileno()) == 32 * MIB


@pytest.mark.parametrize("kind", ["xfs", "btrfs"])
@pytest.mark.parametrize("layout", ["directory", "block"])
def test_blocks_that_a_clone_shares_do_not_count_as_trash(disk: Disk, kind: str, layout: str) -> None:
    host = host_on(disk, kind)
    trashed = host.deleted("pvc-1", layout)
    run("sync", "--file-system", str(host.parent))
    assert trashfiles.usage(trashed)[0] >= 10 * MIB
    original = host.parent / ("pvc-1.img" if layout == "block" else "pvc-1")
    run("cp", "--archive", "--reflink=always", str(original), str(host.parent / "clone"))
    assert trashfiles.usage(trashed)[0] < (7 * MIB if layout == "block" else MIB)


async def test_a_full_disk_keeps_cloned_trash_until_its_clone_is_deleted(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    cloned = host.deleted("pvc-1", mebibytes=30)
    other = host.deleted("pvc-2", mebibytes=30)
    run("cp", "--archive", "--reflink=always", str(host.parent / "pvc-1"), str(host.parent / "clone"))

    def leave_10_mib(name: str) -> None:
        run("fallocate", "--length", str(free(host.parent) - 10 * MIB), str(host.parent / name))

    leave_10_mib("first")
    host.trashed |= {"pvc-1": cloned, "pvc-2": other}
    async with host.running():
        await until(lambda: "pvc-2" not in host.names() and free(host.parent) > 30 * MIB)
        assert host.names() == ["pvc-1"]
        shutil.rmtree(host.parent / "clone")
        leave_10_mib("second")
        await until(lambda: not host.names())


@pytest.mark.parametrize("copy", ["pvc-1/copy", "pvc-2/rows"], ids=["in the volume", "in other trash"])
async def test_blocks_that_only_the_trash_shares_are_freed(disk: Disk, copy: str) -> None:
    host = host_on(disk, "xfs")
    trashed = {"pvc-1": host.deleted("pvc-1", mebibytes=30), "pvc-2": host.deleted("pvc-2", mebibytes=0)}
    run("cp", "--reflink=always", str(host.parent / "pvc-1/rows"), str(host.parent / copy))
    run("fallocate", "--length", str(free(host.parent) - 10 * MIB), str(host.parent / "other"))
    host.trashed |= trashed
    async with host.running():
        await until(lambda: free(host.parent) > 30 * MIB)


def clone(original: Path, copy: Path) -> None:
    run("cp", "--archive", "--reflink=always", str(original), str(copy))


async def names_after_filling(host: Host, *trashed: TrashedVolume, free_mib: int = 10) -> list[str]:
    """Fill the disk, and return the volumes that remain once the newest one has been erased."""
    run("sync", "--file-system", str(host.parent))
    run("fallocate", "--length", str(free(host.parent) - free_mib * MIB), str(host.parent / "other"))
    host.trashed |= {volume.name: volume for volume in trashed}
    async with host.running():
        await until(lambda: trashed[-1].name not in host.trashed)
    return host.names()


@pytest.mark.parametrize("kind", ["xfs", "btrfs"])
@pytest.mark.parametrize("copy", ["pvc-1/copy", "pvc-2/rows"], ids=["in the volume", "in other trash"])
async def test_trash_that_shares_its_blocks_with_a_live_volume_too_is_kept(disk: Disk, kind: str, copy: str) -> None:
    host = host_on(disk, kind)
    first = host.deleted("pvc-1", mebibytes=30)
    second = host.deleted("pvc-2", mebibytes=0)
    clone(host.parent / "pvc-1", host.parent / "live")
    clone(host.parent / "pvc-1/rows", host.parent / copy)
    assert "pvc-1" in await names_after_filling(host, first, second, host.deleted("pvc-3", mebibytes=30))


@pytest.mark.parametrize("has_snapshot", [True, False])
@pytest.mark.parametrize("copy", ["pvc-1/copy", "pvc-2/rows"], ids=["in the volume", "in other trash"])
def test_cloned_trash_frees_nothing_while_a_btrfs_snapshot_holds_it(disk: Disk, copy: str, has_snapshot: bool) -> None:
    host = host_on(disk, "btrfs")
    trashed = [host.deleted("pvc-1", mebibytes=30), host.deleted("pvc-2", mebibytes=0)]
    clone(host.parent / "pvc-1/rows", host.parent / copy)
    if has_snapshot:
        run("btrfs", "subvolume", "snapshot", "-r", str(host.parent), str(host.parent / "snapshot"))
    run("sync", "--file-system", str(host.parent))
    freed = sum(apportioned(usage.size, usage.joint) for usage in trashfiles.usages(trashed, []))
    assert freed // MIB == (0 if has_snapshot else 30)


async def test_a_live_clone_in_the_directory_of_another_class_is_found(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    trashed = host.deleted("pvc-1", mebibytes=30)
    clone(host.parent / "pvc-1/rows", host.parent / "pvc-1/copy")
    other_class = disk.folder / "other class"
    other_class.mkdir()
    (host.parent / "hidden").mkdir()
    run("mount", "--bind", str(host.parent / "hidden"), str(other_class))
    clone(host.parent / "pvc-1", other_class / "live")
    mounts.mount_tmpfs(host.parent / "hidden")
    host.volumes["live"] = host.volume("live", "directory")
    host.volumes["live"].spec["local"]["path"] = str(other_class / "live")
    assert await names_after_filling(host, trashed, host.deleted("pvc-2", mebibytes=30)) == ["pvc-1"]


async def test_a_clone_that_frees_next_to_nothing_survives_a_full_disk(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    trashed = host.deleted("pvc-1", mebibytes=30)
    clone(host.parent / "pvc-1", host.parent / "live")
    (host.parent / "pvc-1/changes").write_bytes(b"x" * 100_000)
    assert await names_after_filling(host, trashed, host.deleted("pvc-2", mebibytes=2), free_mib=2) == ["pvc-1"]
