"""A replicated volume loses no write to a full disk. The application never calls fsync, and every byte is compared."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import shutil
from functools import partial
from itertools import count
from pathlib import Path

import pytest

from steersman.clock import SystemClock
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover, local
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import btrfs, btrfschunks, diskimage
from steersman_node.volumes.failover import snapshots
from steersman_node.volumes.failover.protocol import Question
from steersman_node.volumes.margins import holes, margin
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.records.lineage import Stage
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.space.reservations import Reservations
from steersman_node.volumes.upkeep import preparation
from steersman_node.volumes.upkeep.marginkeeper import MarginKeeper
from steersman_node.volumes.upkeep.trimming import OrphanTrimmer
from tests.integration.volumes.conftest import MIB, Disk, ext4_disk, fill_at_once, free, small_disk
from tests.integration.volumes.failoverhosts import needs_btrfs
from tests.integration.volumes.marginhosts import GIB, NODE, Claim, Node
from tests.support.patience import until
from tests.support.releases import RELEASES, released_steer

pytestmark = needs_btrfs


def xfs_disk(disk: Disk, mebibytes: int) -> Path:
    parent, device = disk.folder / "volumes", disk.folder / "disk"
    parent.mkdir()
    run("mkfs.xfs", "-q", "-d", f"file,name={device},size={mebibytes}m")
    run("mount", "-o", "loop", str(device), str(parent))
    device.unlink()
    return parent


def leave_free(node: Node, size: int) -> Path:
    """Have another program take the rest of the disk."""
    hog = node.parent / "hog"
    hog.unlink(missing_ok=True)
    run("sync", "--file-system", str(node.parent))
    run("fallocate", "--length", str(free(node.parent) - size), str(hog))
    return hog


def unallocated_below(claim: Claim, end: int) -> list[range]:
    with claim.layout.image.open("rb") as image:
        return [hole for hole in holes.find(image.fileno()) if hole.start < end]


@pytest.mark.parametrize("make_disk", [ext4_disk, pytest.param(xfs_disk, marks=pytest.mark.release)])
def test_a_volume_that_fills_its_disk_loses_nothing(disk: Disk, make_disk) -> None:
    node = Node(make_disk(disk, 1024))
    hog = leave_free(node, 400 * MIB)
    claim = node.claim()
    with node.agent():
        claim.write_until_disk_is_full()
    assert free(node.parent) < 2 * diskimage.MINIMUM_ROOM, "its data may pass the floor"
    hog.unlink()
    run("sync", "--file-system", str(node.parent))
    node.check()
    assert claim.write(10) is None
    assert claim.observe().problem == ""
    assert claim.lost() == []


@pytest.mark.release
@pytest.mark.parametrize("mebibytes", [1024, 4096])
def test_a_disk_that_another_program_fills_at_once_costs_no_write(disk: Disk, mebibytes: int) -> None:
    node = Node(ext4_disk(disk, mebibytes))
    claim = node.claim()
    assert claim.write(20) is None
    fill_at_once(node.parent / "hog")
    with node.agent():
        claim.write_until_disk_is_full()
    (node.parent / "hog").unlink()
    assert claim.lost() == []


def test_the_margin_lasts_while_the_agent_is_down_and_the_disk_is_full(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    fill_at_once(node.parent / "hog")
    assert claim.write(100) is None
    assert claim.lost() == []


@pytest.mark.release
def test_a_writer_passes_the_margin_while_the_agent_is_down(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    assert claim.write(1200) is None
    node.restart_agent()
    node.check()
    assert (claim.problem, unallocated_below(claim, 2 * GIB)) == (None, [])
    assert claim.lost() == []


@pytest.mark.release
def test_a_shrunk_volume_stays_safe_while_the_agent_is_down(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 600))
    claim = node.claim()
    fill_at_once(node.parent / "hog")
    assert claim.write() == errno.ENOSPC
    assert claim.lost() == []


@pytest.mark.release
def test_a_burst_gets_no_error_on_a_disk_below_its_floor(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 8192))
    claim = node.claim()
    node.threshold = 8 * GIB
    node.check()
    assert claim.allocated < 300 * MIB, "it has given its margin back"
    for _ in range(4):
        assert claim.write(200) is None
        node.check()
    assert claim.is_shrunk


def test_margins_leave_the_floor_and_give_way_to_other_data(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096), threshold=GIB)
    claims = [node.claim(number) for number in range(4)]
    assert free(node.parent) >= node.floor
    for _ in range(5):
        node.check()
    assert min(claim.allocated for claim in claims) > 400 * MIB, "the first ones have shared"
    for other in range(10):
        run("fallocate", "--length", "160M", str(node.parent / f"other-{other}"))
        node.check()
        assert free(node.parent) >= node.floor
    assert [claim.problem for claim in claims] == [None] * 4


@pytest.mark.parametrize(("size", "can_fit"), [("700Mi", True), ("1200Mi", False)])
def test_margins_give_way_to_a_reservation_only_if_it_then_fits(
    disk: Disk, size: str, can_fit: bool, monkeypatch
) -> None:
    monkeypatch.setattr(
        "steersman_node.volumes.margins.margin._margins", {}
    )  # earlier tests' disks had the same device
    node = Node(ext4_disk(disk, 1600), threshold=200 * MIB)
    claim = node.claim()
    with_margin = claim.allocated
    document = node.assign(2, size).volume.to_dict()
    del node.volumes[document["metadata"]["name"]], document["metadata"]["annotations"][failover.REPLICATED]
    document["metadata"]["annotations"][local.SIZE] = "reserved"
    reserved = partial(
        preparation.prepare,
        PersistentVolume.from_dict(document),
        node.notes,
        node.room.keep_free,
        Reservations(node.room).obstacle,
    )
    with pytest.raises(ConfigError, match="must reserve"):
        reserved()
    node.check()
    assert (claim.allocated < with_margin) == can_fit
    if can_fit:
        reserved()
        assert free(node.parent) >= node.floor
    assert claim.write(5) is None


def test_a_reservation_that_does_not_wait_leaves_the_margins_alone(disk: Disk, monkeypatch) -> None:
    monkeypatch.setattr("steersman_node.volumes.margins.margin._margins", {})
    node = Node(ext4_disk(disk, 1600), threshold=200 * MIB)
    node.claim()
    document = node.assign(2, "200Mi").volume.to_dict()
    del node.volumes[document["metadata"]["name"]], document["metadata"]["annotations"][failover.REPLICATED]
    document["metadata"]["annotations"][local.SIZE] = "reserved"
    volume, obstacle = PersistentVolume.from_dict(document), Reservations(node.room).obstacle
    preparation.prepare(volume, node.notes, node.room.keep_free, obstacle)
    layout = provisioned.layout_of(volume)
    (layout.path / "data").touch()
    image = layout.data
    os.truncate(image, image.stat().st_size + free(node.parent) - 10 * MIB)  # as an expansion does
    assert obstacle(volume) == ""
    assert node.room.wanted(node.parent) == 0


def test_a_shrunk_volume_keeps_its_capacity_and_its_snapshots_and_can_be_expanded(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    hog = leave_free(node, 480 * MIB)
    claim = node.claim(size="1Gi")
    assert claim.is_shrunk
    run("fallocate", "--length", "270M", str(claim.path / "data"))
    btrfs.sync(claim.path)
    assert snapshots.next_round(claim.volume, Question("", ""), lambda: Stage.NONE).is_new
    assert (claim.layout.capacity(), claim.observe().capacity, claim.observe().message) == (GIB, "1Gi", "")
    claim = node.claim(size="2Gi")
    assert claim.is_shrunk
    assert (claim.layout.capacity(), claim.observe().capacity) == (2 * GIB, "2Gi")
    hog.unlink()
    node.check()
    assert btrfs.file_system_size(claim.layout.image) == btrfs.image_size(2 * GIB)


@pytest.mark.release
def test_deleting_files_makes_room_on_a_full_disk_although_a_snapshot_has_them(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 600))
    claim = node.claim()
    claim.write(100)
    offer = snapshots.next_round(claim.volume, Question("", ""), lambda: Stage.NONE).offer
    fill_at_once(node.parent / "hog")
    assert claim.write() == errno.ENOSPC
    for has_deleted in (False, True):
        claim.delete(claim.stored[:50] if has_deleted else [])
        with pytest.raises(OSError, match="its disk is full"):
            snapshots.next_round(claim.volume, Question("", "", offer.epoch, offer.number), lambda: Stage.NONE)
        with claim.layout.all_subvolumes() as top:
            assert (str(offer.number) in btrfs.subvolumes(top)) != has_deleted
            btrfs.wait_for_deletions(top)
    assert claim.write(40) is None


def test_a_claim_that_is_too_small_for_a_resize_is_wholly_allocated(disk: Disk) -> None:
    node = Node(ext4_disk(disk))
    claim = node.claim(size="16Mi")
    fill_at_once(node.parent / "hog")
    node.check()
    assert claim.write() == errno.ENOSPC
    assert claim.lost() == []


def test_an_existing_volume_follows_while_it_is_mounted(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.assign()
    claim.create_as_in_0_9_0()
    node.check()
    claim.delete(claim.stored[:10])
    assert (claim.problem, unallocated_below(claim, 2 * GIB)) == (None, []), "discard has ended"
    fill_at_once(node.parent / "hog")
    assert claim.write(50) is None
    assert claim.lost() == []


async def test_an_existing_volume_on_a_small_disk_is_named_until_its_chunk_is_smaller(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 900))
    claim = node.assign()
    claim.create_as_in_0_9_0()
    node.check()
    assert "too little free space" in claim.problem
    assert free(node.parent) > 700 * MIB
    await node.keeper.compact(claim.volume)
    node.check()
    assert claim.problem is None
    assert claim.lost() == []


def test_holes_in_chunks_are_filled_once_the_disk_has_room(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.assign()
    claim.create_as_in_0_9_0()
    fill_at_once(node.parent / "hog")
    claim.prepare()
    assert "too little free space" in claim.problem
    (node.parent / "hog").unlink()
    node.check()
    assert claim.problem is None


def test_what_fstrim_has_punched_is_taken_back_also_below_the_floor(disk: Disk) -> None:
    node = Node(ext4_disk(disk))
    claim = node.claim()
    claim.write(20)
    btrfs.sync(claim.path)
    node.threshold = GIB
    node.check()
    run("fstrim", str(claim.path))
    assert unallocated_below(claim, 256 * MIB)
    node.check()
    assert (claim.problem, unallocated_below(claim, 256 * MIB)) == (None, [])


def test_a_gap_between_chunks_is_allocated(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    run("fallocate", "--length", "600M", str(claim.path / "first"))
    claim.write(5)
    btrfs.sync(claim.path)
    (claim.path / "first").unlink()
    btrfs.sync(claim.path)
    with btrfschunks.opened(claim.path) as file_system:
        file_system.relocate(range(100 * MIB, 101 * MIB))
        top = file_system.last_chunk().stop
    run("fstrim", str(claim.path))
    node.restart_agent()
    node.check()
    assert top > 700 * MIB
    assert unallocated_below(claim, top + GIB) == []


def test_the_last_superblock_of_an_expanded_volume_is_allocated(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    claim.layout.grow(100 * GIB)
    with claim.layout.image.open("rb") as image:
        for threshold in (0, 4 * GIB, 0):
            node.threshold = threshold
            node.check()
            assert not any(btrfschunks.LAST_SUPERBLOCK.start in hole for hole in holes.find(image.fileno()))


@pytest.mark.release
async def test_deleted_files_give_their_space_back(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    claim.write(700)
    node.check()
    before = claim.allocated
    claim.delete(claim.stored[:-20])  # the rest is in the last chunk
    await node.keeper.compact(claim.volume)
    node.check()
    assert claim.allocated == before, "a database needs such space again after its next snapshot"
    await node.keeper.compact(claim.volume)
    node.check()
    assert claim.allocated < GIB + 300 * MIB
    assert not claim.is_shrunk
    assert claim.lost() == []


def test_a_chunk_that_appears_while_a_margin_is_given_back_keeps_its_data(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    punch = holes.punch

    def write_first(handle: int, part: range) -> None:
        run("fallocate", "--length", "240M", str(claim.path / "large"), success_codes=(0, 1))
        claim.write(40)
        btrfs.sync(claim.path)
        punch(handle, part)

    monkeypatch.setattr(holes, "punch", write_first)
    node.threshold = 4 * GIB
    node.check()
    assert claim.stored
    assert claim.lost() == []


def test_a_volume_on_another_file_system_runs_and_is_named(disk: Disk) -> None:
    node = Node(small_disk(disk, 100))
    claim = node.claim()
    assert claim.write(20) is None
    assert "is on tmpfs" in claim.problem
    claim.delete(claim.stored)
    assert claim.allocated < 10 * MIB


def test_a_volume_without_a_pod_gets_its_margin_and_is_unknown_before(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.assign()
    claim.create_as_in_0_9_0()
    claim.unmount()
    assert node.keeper.report() == {}
    assert claim.observe().problem != local.DISK_FULL
    assert (claim.problem, unallocated_below(claim, 2 * GIB)) == (None, [])


@pytest.mark.parametrize("role", ["trash", "orphan"])
def test_a_former_volume_gives_its_margin_back_and_gets_it_again_when_it_is_adopted(disk: Disk, role: str) -> None:
    node = Node(ext4_disk(disk))
    claim = node.claim()
    claim.write(10)
    assert claim.is_shrunk
    if role == "trash":
        spec = {"volumeUID": claim.volume.uid, "volume": claim.volume.to_dict()}
        trashfiles.release(TrashedVolume.from_dict({"metadata": {"name": "a", "uid": "a"}, "spec": spec}), node.notes)
    else:
        trimmer = OrphanTrimmer(node.notes, lambda path: path == claim.path, asyncio.sleep)
        trimmer.scan()
        trimmer.scan()
    assert claim.allocated < 30 * MIB
    assert btrfs.file_system_size(claim.layout.image) == btrfs.image_size(8 * GIB)
    claim.prepare()
    fill_at_once(node.parent / "hog")
    assert claim.write(30) is None
    assert claim.lost() == []


def test_a_fast_writer_gets_no_room_at_the_cost_of_the_trash(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    claim = node.claim()
    trashed = node.assign(2).volume
    metadata = {"name": "a", "finalizers": [local.FINALIZER]}
    node.trash["a"] = TrashedVolume.from_dict({"metadata": metadata, "spec": {"volume": trashed.to_dict()}})
    node.threshold = 4 * GIB
    node.check()
    leave_free(node, 200 * MIB)
    run("fallocate", "--length", "220M", str(claim.path / "burst"))
    node.check()
    assert free(node.parent) >= node.room.levels(node.parent).lower_floor.size


# This runs in 0.9.0, so it has that version's module names.
IN_0_9_0 = """
import json, sys
from pathlib import Path
from node.state.persistentvolumes import PersistentVolume
from node.volumes import health, provisioned
volume, notes = PersistentVolume.from_dict(json.loads(sys.argv[1])), Path(sys.argv[2])
provisioned.prepare(volume, notes, lambda _: 0)
state = health.observe(volume, notes, lambda _: 0)
print(state.capacity, state.problem, state.message)
"""


@pytest.mark.release
@pytest.mark.needs("history")
@pytest.mark.parametrize("is_mounted", [True, False])
def test_an_agent_of_0_9_0_resizes_a_shrunk_volume_up(disk: Disk, is_mounted: bool) -> None:
    python = released_steer(RELEASES["0.9.0"]).with_name("python")
    node = Node(ext4_disk(disk))
    claim = node.claim(size="900Mi")
    claim.write(10)
    assert claim.is_shrunk
    if not is_mounted:
        claim.unmount()
    state = run(str(python), "-I", "-c", IN_0_9_0, json.dumps(claim.volume.to_dict()), str(node.notes))
    assert state.split() == ["900Mi"]
    assert not claim.is_shrunk
    assert claim.write(600) is None
    assert claim.lost() == []


@pytest.mark.release
async def test_the_loop_follows_the_nodes_volumes(disk: Disk) -> None:
    node = Node(ext4_disk(disk, 4096))
    keeper = MarginKeeper(NODE, node.volumes, node.room, SystemClock(), lambda seconds: asyncio.sleep(seconds / 20))
    loop = asyncio.create_task(keeper.run())
    try:
        claim = node.assign()
        claim.create_as_in_0_9_0()
        await until(lambda: claim.allocated > GIB, "the volume has a margin")
        await until(lambda: claim.allocated < GIB + 300 * MIB and keeper.report(), "its large chunk is replaced")
        node.volumes.clear()
        await until(lambda: margin.known(claim.path) is None, "the volume is forgotten")
    finally:
        loop.cancel()


@pytest.mark.release
def test_small_files_fill_a_shrunk_volume_and_can_be_deleted_beside_a_snapshot(disk: Disk) -> None:
    """Btrfs is known for turning read-only when its metadata runs out of space."""
    node = Node(ext4_disk(disk, 600))
    claim = node.claim()
    fill_at_once(node.parent / "hog")
    assert claim.write() == errno.ENOSPC
    claim.delete(claim.stored[:9])
    (small := claim.path / "small").mkdir()
    for number in range(200):
        (small / str(number)).write_bytes(bytes(1500))
    snapshots.next_round(claim.volume, Question("", ""), lambda: Stage.NONE)
    with pytest.raises(OSError, match="No space left"):  # noqa: PT012
        for number in count(200):
            (small / str(number)).write_bytes(bytes(1500))
    shutil.rmtree(small)
    snapshots.delete_all(claim.volume)
    assert claim.lost() == []
    btrfs.check_error_counts(claim.path)
