"""The loop devices of disk images have direct I/O only where it is safe, and the same sectors on every disk."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import loopdevices
from tests.integration.volumes.conftest import MIB, Disk
from tests.integration.volumes.devices import host_on
from tests.integration.volumes.failoverhosts import needs_btrfs

pytestmark = needs_btrfs
IMAGES = [layouts.Ext4Image, layouts.BtrfsImage, layouts.BlockImage]


def direct_io_and_sector_size(layout: layouts.DiskImage) -> list[str]:
    return run("losetup", "--noheadings", "--output", "DIO,LOG-SEC", loopdevices.device_of(layout.image)).split()


def mounted(kind: type[layouts.DiskImage], parent: Path) -> layouts.DiskImage:
    layout = kind(parent / "pvc-1")
    layout.create(16 * MIB)
    layout.mount()
    return layout


@pytest.mark.parametrize("kind", IMAGES)
@pytest.mark.parametrize(("file_system", "direct_io"), [("ext4", "1"), ("xfs", "1"), ("btrfs", "0")])
def test_only_ext4_and_xfs_get_direct_io(disk: Disk, kind, file_system: str, direct_io: str) -> None:
    layout = mounted(kind, host_on(disk, file_system).parent)
    assert direct_io_and_sector_size(layout) == [direct_io, "512"]


@pytest.mark.parametrize("kind", IMAGES)
def test_the_sectors_stay_small_on_a_disk_with_large_ones(disk: Disk, kind) -> None:
    backing, parent = disk.folder / "device.img", disk.folder / "volumes"
    parent.mkdir()
    run("mkfs.ext4", "-q", "-b", "4096", str(backing), "200M")
    run("mount", run("losetup", "--find", "--show", "--sector-size=4096", str(backing)).strip(), str(parent))
    assert direct_io_and_sector_size(mounted(kind, parent)) == ["0", "512"]


@pytest.mark.parametrize("kind", IMAGES)
def test_a_device_in_use_loses_its_direct_io_on_btrfs(disk: Disk, kind) -> None:
    layout = mounted(kind, host_on(disk, "btrfs").parent)
    run("losetup", "--direct-io=on", loopdevices.device_of(layout.image))
    assert direct_io_and_sector_size(layout) == ["1", "512"]
    layout.mount()
    assert direct_io_and_sector_size(layout) == ["0", "512"]
