"""A pull may pass the eviction threshold, as under the kubelet, but stops before trash would be erased."""

import os
from unittest.mock import AsyncMock

import pytest

from steersman.clock import ManualClock
from steersman_common.volumes.room import NoRoomError
from steersman_node.cleanup.imageroom import ImageRoom
from steersman_node.volumes.space.room import Room

MIB = 1 << 20


class Disk:
    """300 MiB with an eviction threshold of 150 and a margin of 16, and so with a lower floor of 20."""

    def __init__(self, directory, monkeypatch, free_mib, unused_mib):
        self.free_mib, self.unused_mib = free_mib, unused_mib
        self.logs_mib = 0
        monkeypatch.setattr(os, "statvfs", self._statvfs)
        self.room = Room(lambda _: (150 * MIB, 0), {}, ManualClock())
        self.images = ImageRoom(
            self.room,
            directory,
            self._remove_unused,
            AsyncMock(side_effect=lambda f, *a: f(*a)),
            self._erase_logs,
        )

    def _statvfs(self, _path):
        return os.statvfs_result((MIB, MIB, 300, self.free_mib, self.free_mib, 0, 0, 0, 0, 255))

    async def _erase_logs(self, _device):
        erased, self.logs_mib = self.logs_mib, 0
        self.free_mib += erased
        return erased > 0

    async def _remove_unused(self):
        removed, self.unused_mib = self.unused_mib, 0
        self.free_mib += removed
        return removed > 0


async def store_100_mib(check):
    check(100 * MIB)
    return "stored"


@pytest.mark.parametrize(("free_mib", "unused_mib", "left_mib"), [(120, 50, 50), (119, 1, 0), (12, 108, 0)])
async def test_unused_images_are_removed_only_if_a_pull_needs_their_space(
    tmp_path, monkeypatch, free_mib, unused_mib, left_mib
):
    disk = Disk(tmp_path, monkeypatch, free_mib, unused_mib)
    assert await disk.images.within_free_space(store_100_mib, "shop") == "stored"
    assert disk.unused_mib == left_mib


async def test_kept_logs_give_way_to_a_pull_and_to_the_trash(tmp_path, monkeypatch):
    disk = Disk(tmp_path, monkeypatch, 100, 0)
    disk.logs_mib = 20
    assert await disk.images.within_free_space(store_100_mib, "shop") == "stored"
    disk.logs_mib = 20
    assert await disk.images.remove_unused(tmp_path.stat().st_dev + 1), "also on a disk without images"


async def test_a_pull_that_does_not_fit_fails(tmp_path, monkeypatch):
    with pytest.raises(NoRoomError, match=" 20 MiB must stay free"):
        await Disk(tmp_path, monkeypatch, 118, 1).images.within_free_space(store_100_mib, "shop")


async def test_the_trash_waits_for_a_pull_but_evictions_do_not(tmp_path, monkeypatch):
    disk, device = Disk(tmp_path, monkeypatch, 100, 0), tmp_path.stat().st_dev

    async def store(_check):
        return disk.room.is_writing(device), disk.room.is_copying(device)

    assert await disk.images.within_free_space(store, "shop") == (True, False)
    assert not disk.room.is_copying(device)


async def test_attempts_on_a_full_disk_do_not_delay_the_trash(tmp_path, monkeypatch):
    disk = Disk(tmp_path, monkeypatch, 19, 0)
    with pytest.raises(NoRoomError):
        await disk.images.within_free_space(store_100_mib, "shop")
    assert not disk.room.is_writing(tmp_path.stat().st_dev)


async def test_images_are_not_removed_for_another_disk(tmp_path, monkeypatch):
    assert not await Disk(tmp_path, monkeypatch, 100, 50).images.remove_unused(tmp_path.stat().st_dev + 1)
