"""Replicated volumes, their failover copies and their orphans take only the disk space that their data needs."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from pathlib import Path

import pytest

from steersman.clock import ManualClock
from steersman_common.volumes import failover, local
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.listing import lineage_in
from steersman_common.volumes.room import NoRoomError
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes.diskimages import btrfs, diskimage
from steersman_node.volumes.failover import copies, snapshots
from steersman_node.volumes.records import inventory, lineage, provisioned
from steersman_node.volumes.space.reservations import Reservations
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.upkeep import health, preparation
from steersman_node.volumes.upkeep.trimming import OrphanTrimmer
from tests.integration.volumes.conftest import MIB, Disk, fill, free
from tests.integration.volumes.failoverhosts import TIME, Side, needs_btrfs, next_stream, run_round

pytestmark = needs_btrfs

EMPTY_BYTES = 16 * MIB  # an upper bound for an image with hardly any data
MARGIN_BYTES = 1300 * MIB  # the same with a margin


def pair(disk: Disk, *, is_reserved: bool = False, size: str = "16Mi") -> tuple[Side, Side]:
    source = Side(disk.folder, "a", is_reserved=is_reserved)
    keeper = Side(disk.folder, "b", is_reserved=is_reserved)
    (source.mount(size=size) / "rows").write_bytes(b"rows")
    run_round(source, keeper, size)
    return source, keeper


def small_disk_of(disk: Disk, node: str, mebibytes: int) -> Path:
    parent = disk.folder / node / "volumes"
    parent.mkdir(parents=True)
    mounts.mount_tmpfs(parent, f"size={mebibytes}m")
    return parent


def write_and_delete(source: Side, keeper: Side) -> None:
    (source.path / "large").write_bytes(os.urandom(30 * MIB))
    run_round(source, keeper)
    assert min(map(diskimage.allocated, (source.image, keeper.copy_image))) > 30 * MIB
    (source.path / "large").unlink()
    run_round(source, keeper)
    snapshots.delete_all(source.volume())


@pytest.mark.parametrize("size", ["16Mi", "8Gi"])
def test_an_empty_volume_takes_its_margin_and_its_copy_almost_no_space(disk: Disk, size: str) -> None:
    source, keeper = pair(disk, size=size)
    health.observe(source.volume(size=size), source.notes, lambda _: 0)
    assert diskimage.allocated(source.image) < MARGIN_BYTES
    assert diskimage.allocated(keeper.copy_image) < EMPTY_BYTES


def test_deleted_files_free_their_space_in_the_copy(disk: Disk) -> None:
    source, keeper = pair(disk)
    write_and_delete(source, keeper)
    assert diskimage.allocated(keeper.copy_image) < EMPTY_BYTES, "an idle volume gets no further round"


def test_a_reserved_volume_and_its_copy_stay_reserved(disk: Disk) -> None:
    source, keeper = pair(disk, is_reserved=True)
    write_and_delete(source, keeper)
    run("btrfs", "subvolume", "sync", str(source.path))
    btrfs.sync(source.path)
    assert (diskimage.unallocated(source.image), diskimage.unallocated(keeper.copy_image)) == (0, 0)


@pytest.mark.parametrize("is_mounted", [True, False])
def test_the_owner_gives_up_a_reservation(disk: Disk, is_mounted: bool) -> None:
    source, keeper = pair(disk, is_reserved=True, size="512Mi")
    source.is_reserved = keeper.is_reserved = False
    if is_mounted:
        source.mount(size="512Mi")
    else:
        mounts.unmount(source.path)
        health.observe(source.volume(size="512Mi"), source.notes, lambda _: 0)
    run_round(source, keeper)
    assert diskimage.allocated(source.image) < MARGIN_BYTES
    assert diskimage.allocated(keeper.copy_image) < EMPTY_BYTES
    assert (source.mount() / "rows").read_bytes() == keeper.copied_rows() == b"rows"


def test_a_promoted_copy_gets_a_margin_before_its_pod_and_the_demoted_volume_gives_one_back(disk: Disk) -> None:
    source, keeper = pair(disk, size="8Gi")
    epoch = copies.read(keeper.path).copy.epoch
    keeper.promote("second", epoch, moved_from="a/first")
    keeper.mount("second", "8Gi")
    assert diskimage.allocated(keeper.image) > 1024 * MIB
    preparation.prepare(source.volume(size="8Gi"), source.notes, lambda parent: free(parent) + 512 * MIB)
    assert btrfs.file_system_size(source.image) < 1024 * MIB
    copies.demote(source.volume("second", annotations={failover.EPOCH: epoch}), "first")
    assert diskimage.allocated(source.copy_image) < EMPTY_BYTES
    assert btrfs.file_system_size(source.copy_image) == btrfs.image_size(8 << 30)
    assert source.copied_rows() == b"rows"


def test_a_copy_stops_above_the_eviction_threshold_and_continues_when_there_is_room(disk: Disk) -> None:
    parent = small_disk_of(disk, "b", 100)
    source, keeper = pair(disk, size="1Gi")
    room = Room(lambda _: (40 * MIB, 0), {}, ManualClock())
    (parent / "filler").write_bytes(bytes(30 * MIB))
    (source.path / "rows").write_bytes(rows := os.urandom(35 * MIB))
    offer, stream = next_stream(source, keeper)
    chunks = [stream[start : start + MIB] for start in range(0, len(stream), MIB)]
    before = free(parent)
    with pytest.raises(NoRoomError, match="44 MiB must stay free"):
        copies.receive(keeper.volume(), offer, TIME, chunks, room)
    assert keeper.copied_rows() == b"rows"
    assert free(parent) > before - 2 * MIB, "the partial snapshot is gone"
    (parent / "filler").unlink()
    copies.receive(keeper.volume(), offer, TIME, chunks, room)
    assert keeper.copied_rows() == rows


def test_a_reserved_copy_without_room_to_grow_continues(disk: Disk) -> None:
    small_disk_of(disk, "b", 200)
    source, keeper = pair(disk, is_reserved=True)
    (source.path / "rows").write_bytes(b"newer")
    run_round(source, keeper, "1Gi")
    assert keeper.copied_rows() == b"newer"


@pytest.mark.parametrize("is_promoted", [False, True])
def test_a_sparse_volume_with_data_is_reserved_only_above_the_threshold(disk: Disk, is_promoted: bool) -> None:
    parent = small_disk_of(disk, "b" if is_promoted else "a", 200)
    source, keeper = pair(disk)
    source.is_reserved = keeper.is_reserved = True
    side = keeper if is_promoted else source
    if is_promoted:
        keeper.promote("first", copies.read(keeper.path).copy.epoch)
    room = Room(lambda _: (40 * MIB, 0), {}, ManualClock())
    arguments = (side.volume(), side.notes, room.keep_free, Reservations(room).obstacle)
    (parent / "filler").write_bytes(bytes(60 * MIB))
    assert (preparation.prepare(*arguments) / "rows").read_bytes() == b"rows"
    for _ in range(2):
        assert "not reserved" in health.observe(*arguments).message
    assert diskimage.allocated(side.image) < EMPTY_BYTES
    (parent / "filler").unlink()
    assert not health.observe(*arguments).message
    assert not diskimage.unallocated(side.image)


def test_a_promotion_waits_for_room(disk: Disk) -> None:
    parent = small_disk_of(disk, "b", 50)
    _, keeper = pair(disk)
    volume = keeper.volume("second", annotations={failover.PROMOTE: copies.read(keeper.path).copy.epoch})
    fill(parent / "filler")
    assert "is full. Free space there" in health.observe(volume, keeper.notes).message
    (parent / "filler").unlink()
    assert not health.observe(volume, keeper.notes).problem
    assert (keeper.mount("second") / "rows").read_bytes() == b"rows"


def test_a_volume_that_a_full_disk_has_stopped_continues_with_its_synced_data(disk: Disk) -> None:
    parent = small_disk_of(disk, "a", 50)
    source, keeper = pair(disk)
    fill(parent / "filler")
    with suppress(OSError), (source.path / "more").open("wb") as file:
        file.write(os.urandom(MIB))
        os.fsync(file)
    with pytest.raises(OSError, match="sync"):
        btrfs.sync(source.path)
    assert health.observe(source.volume(), source.notes).problem == local.DISK_FULL
    (parent / "filler").unlink()
    assert health.observe(source.volume(), source.notes).problem == local.READ_ONLY
    assert (source.mount() / "rows").read_bytes() == b"rows"
    (source.path / "rows").write_bytes(b"newer")
    run_round(source, keeper)
    assert keeper.copied_rows() == b"newer"


def scan_twice(side: Side, *, is_orphan: bool = True) -> None:
    trimmer = OrphanTrimmer(side.notes, lambda path: is_orphan and path.parent == side.path.parent, asyncio.sleep)
    before = diskimage.allocated(side.image)
    trimmer.scan()
    assert diskimage.allocated(side.image) == before, "its volume may only be moving"
    trimmer.scan()


def orphan(disk: Disk) -> Side:
    source, _ = pair(disk, is_reserved=True)
    lineage.record(source.volume(), Lineage(("backed-up",)))
    mounts.unmount(source.path)
    return source


def test_a_replicated_orphan_is_trimmed_once_and_keeps_its_data_and_lineage(disk: Disk) -> None:
    source = orphan(disk)
    scan_twice(source)
    description = provisioned.read_description(source.path)
    assert diskimage.allocated(source.image) < EMPTY_BYTES
    assert (description["size"], lineage_in(description)) == ("", Lineage(("backed-up",)))
    changed_at = source.image.stat().st_mtime_ns
    scan_twice(source)
    assert source.image.stat().st_mtime_ns == changed_at
    assert (source.mount() / "rows").read_bytes() == b"rows"


def test_a_volume_in_use_is_not_trimmed(disk: Disk) -> None:
    source = orphan(disk)
    scan_twice(source, is_orphan=False)
    assert not diskimage.unallocated(source.image)


def test_an_orphan_that_does_not_mount_is_not_trimmed(disk: Disk) -> None:
    source = orphan(disk)
    with source.image.open("r+b") as file:
        os.pwrite(file.fileno(), b"bad!", btrfs.SUPERBLOCK)  # its checksum
    scan_twice(source)
    assert not diskimage.unallocated(source.image)
    assert provisioned.read_description(source.path)["size"] == local.RESERVED


def test_an_orphan_that_is_not_replicated_is_not_touched(disk: Disk) -> None:
    side = Side(disk.folder, "a", is_reserved=True)
    volume = side.volume()
    del volume.metadata.annotations[failover.REPLICATED]
    mounts.unmount(preparation.prepare(volume, side.notes))
    inventory.describe(volume, side.notes)
    changed_at = side.image.stat().st_mtime_ns
    scan_twice(side)
    assert (side.image.stat().st_mtime_ns, diskimage.unallocated(side.image)) == (changed_at, 0)
