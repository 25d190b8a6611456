"""A failover copy is always a whole earlier moment, and nothing replaces it except a later moment of the same data."""

from __future__ import annotations

import errno
import mmap
import os
import random
import struct
import subprocess
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover, local
from steersman_common.volumes.lineage import Lineage
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs, diskimage
from steersman_node.volumes.failover import copies, snapshots, streams
from steersman_node.volumes.failover.protocol import Question
from steersman_node.volumes.layouts import ext4
from steersman_node.volumes.records import lineage, provisioned
from steersman_node.volumes.records.lineage import Stage
from steersman_node.volumes.space import growth
from steersman_node.volumes.transfer import export
from steersman_node.volumes.upkeep import health, preparation
from tests.integration.volumes.conftest import MIB, Disk, fill, free
from tests.integration.volumes.failoverhosts import NAME, TIME, Side, killed_at, needs_btrfs, next_stream, run_round
from tests.integration.volumes.transfers import room_without_trash
from tests.support.patience import wait_until

pytestmark = needs_btrfs

ROWS = random.Random(1).randbytes(MIB)
STREAM_HEADER = 17  # bytes. Each command then has a length, a type, a checksum and its data


def pair_in(directory: Path) -> tuple[Side, Side]:
    """A volume with a complete failover copy."""
    source, keeper = Side(directory, "a"), Side(directory, "b")
    (source.mount() / "rows").write_bytes(ROWS)
    assert run_round(source, keeper) > len(ROWS)
    return source, keeper


@pytest.fixture
def pair(disk: Disk) -> tuple[Side, Side]:
    return pair_in(disk.folder)


def append(side: Side, text: bytes) -> bytes:
    with (side.path / "rows").open("ab") as file:
        file.write(text)
    return (side.path / "rows").read_bytes()


def epoch(side: Side) -> str:
    return copies.read(side.path).copy.epoch


def test_a_round_sends_only_changes_and_an_idle_volume_nothing(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    (source.path / "rows").read_bytes()
    assert run_round(source, keeper) == 0
    with (source.path / "rows").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        for value in (1, 2):
            page[0] = value
            assert 0 < run_round(source, keeper) < len(ROWS) / 2
            assert keeper.copied_rows() == bytes([value]) + ROWS[1:]


def test_a_stream_that_is_cut_anywhere_changes_nothing(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    rows = append(source, b"more")
    offer, stream = next_stream(source, keeper)
    cuts = [0, STREAM_HEADER]
    while cuts[-1] < len(stream):
        cuts.append(cuts[-1] + 10 + struct.unpack_from("<I", stream, cuts[-1])[0])
    for cut in (*cuts[:-1], cuts[-3] + 12, len(stream) - 1):
        with pytest.raises(OSError, match="was cut") as raised:
            copies.receive(keeper.volume(), offer, TIME, [stream[:cut]])
        assert not isinstance(raised.value, streams.StreamError), "the next stream would be a whole snapshot"
        assert keeper.copied_rows() == ROWS
    copies.receive(keeper.volume(), offer, TIME, [stream[:-4], stream[-4:]])
    assert keeper.copied_rows() == rows
    with pytest.raises(OSError, match="does not follow"):
        copies.receive(keeper.volume(), offer, TIME, [stream])


@pytest.mark.release
def test_either_node_is_killed_at_each_step_of_a_round(
    pair: tuple[Side, Side], monkeypatch: pytest.MonkeyPatch
) -> None:
    source, keeper = pair
    for step in count():
        before, after = keeper.copied_rows(), append(source, b"more")
        with killed_at(step, monkeypatch) as was_killed:
            run_round(source, keeper)
        assert keeper.copied_rows() in (before, after)
        assert run_round(source, keeper) < len(ROWS) / 4, "the next round continues"
        assert keeper.copied_rows() == after
        if not was_killed:
            break
    assert step > 5


@pytest.mark.release
def test_a_node_is_killed_at_each_step_of_a_promotion(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    for step in count():
        source, keeper = pair_in(disk.folder / str(step))
        (keeper.mount("earlier") / "rows").write_bytes(b"an orphan")
        old_epoch = epoch(keeper)
        with killed_at(step, monkeypatch) as was_killed:
            keeper.promote("second", old_epoch)
        keeper.promote("second", old_epoch)
        assert (keeper.mount("second") / "rows").read_bytes() == ROWS
        rows = append(keeper, b"newer")
        keeper.promote("second", old_epoch)
        assert (keeper.path / "rows").read_bytes() == rows, "a repeat keeps what was written since"
        assert keeper.orphans() == [b"an orphan"]
        assert snapshots.epoch_of(keeper.volume()) != snapshots.epoch_of(source.volume())
        if not was_killed:
            break
    assert step > 5


def test_a_failed_promotion_is_reported_and_tried_again(
    pair: tuple[Side, Side], monkeypatch: pytest.MonkeyPatch
) -> None:
    _, keeper = pair
    volume = keeper.volume("second", annotations={failover.PROMOTE: epoch(keeper)})
    with monkeypatch.context() as patches:
        patches.setattr(btrfs, "snapshot", Mock(side_effect=OSError(errno.EIO, "Input/output error")))
        state = health.observe(volume, keeper.notes)
    assert (state.problem, state.reason) == (local.DATA_MISSING, local.DISK_UNAVAILABLE)
    assert "cannot be promoted: Input/output error" in state.message
    assert keeper.copied_rows() == ROWS
    assert not health.observe(volume, keeper.notes).problem
    assert (keeper.mount("second") / "rows").read_bytes() == ROWS


@pytest.mark.release
def test_a_move_swaps_the_roles_although_the_old_node_is_killed(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    for step in count():
        source, keeper = pair_in(disk.folder / str(step))
        moved = source.volume("second", annotations={failover.EPOCH: epoch(keeper)})
        keeper.promote("second", epoch(keeper), moved_from="a/first")
        keeper.mount("second")
        with killed_at(step, monkeypatch) as was_killed:
            copies.demote(moved, "first")
        copies.demote(moved, "first")
        rows = append(keeper, b"newer")
        assert 0 < run_round(keeper, source) < len(ROWS) / 4
        assert source.copied_rows() == rows
        assert not diskimage.image_at(provisioned.path_of(source.volume())).exists()
        if not was_killed:
            break
    assert step > 2


def test_data_is_not_demoted_without_a_confirmed_successor_or_with_later_writes(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    copies.demote(source.volume("second"), "first")
    moved = source.volume("second", annotations={failover.EPOCH: epoch(keeper)})
    rows = append(source, b"unsent")
    copies.demote(moved, "first")
    assert (source.path / "rows").read_bytes() == rows
    assert copies.read(source.path) is None


def test_no_pod_gets_other_data_than_the_promoted_copy(pair: tuple[Side, Side]) -> None:
    _, keeper = pair
    (keeper.mount("earlier") / "rows").write_bytes(b"an orphan")
    waiting = keeper.volume("second", annotations={failover.PROMOTE: "another epoch"})
    with pytest.raises(ConfigError, match="is becoming the volume"):
        preparation.prepare(waiting, keeper.notes)
    copies.promote(waiting, keeper.notes)
    assert provisioned.is_missing(waiting, keeper.notes)
    assert (keeper.orphans(), keeper.copied_rows()) == ([b"an orphan"], ROWS)


@pytest.mark.parametrize("event", ["starts empty", "goes back in time"])
def test_a_copy_is_kept_if_its_volume(disk: Disk, pair: tuple[Side, Side], event: str) -> None:
    source, keeper = pair
    rows = append(source, b"newest")
    run_round(source, keeper)
    if event == "starts empty":
        source = Side(disk.folder, "c")
        source.mount()
    else:
        with layouts.BtrfsImage(provisioned.path_of(source.volume())).all_subvolumes() as top:
            btrfs.write_history(top, btrfs.History(epoch(keeper), 1))
    (source.path / "rows").write_bytes(b"older")
    with pytest.raises(snapshots.DivergedError):
        run_round(source, keeper)
    copies.keep_as_orphan(keeper.path)
    run_round(source, keeper)
    assert (keeper.orphans(), keeper.copied_rows()) == ([rows], b"older")


@pytest.mark.release
def test_a_volume_can_be_rewritten_whole_beside_its_snapshot(disk: Disk) -> None:
    source, keeper = Side(disk.folder, "a"), Side(disk.folder, "b")
    (source.mount(size="128Mi") / "rows").touch()
    for value in range(3):
        with (source.path / "rows").open("r+b") as file:
            file.write(bytes([value]) * 128 * MIB)
            os.fsync(file.fileno())
        if btrfs.is_too_full(source.path, source.image):  # as the sender does
            snapshots.delete_all(source.volume())
            run("btrfs", "subvolume", "sync", str(source.path))
        run_round(source, keeper, "128Mi")
        snapshots.next_round(
            source.volume(), Question(NAME, "", epoch(keeper), value + 1, only_reports=True), lambda: Stage.NONE
        )
        assert keeper.copied_rows()[-1] == value


def test_deleted_snapshots_give_their_space_back_without_the_kernels_timer(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    run("mount", "-o", "remount,commit=3600", str(source.path))  # the timer
    (source.path / "large").write_bytes(bytes(16 * MIB))
    run_round(source, keeper)
    (source.path / "large").unlink()
    btrfs.sync(source.path)
    before = free(source.path)
    snapshots.delete_all(source.volume())
    wait_until(lambda: free(source.path) > before + 8 * MIB, "the snapshot's space is free")


@pytest.mark.release
def test_a_volume_that_was_completely_full_continues_after_a_deletion(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    assert fill(source.path / "large") < 256 * MIB
    with pytest.raises(OSError, match=r"no room for a snapshot|No space left"):
        run_round(source, keeper)
    snapshots.delete_all(source.volume())  # as the sender does
    assert keeper.copied_rows() == ROWS
    (source.path / "large").unlink()
    btrfs.sync(source.path)
    rows = append(source, b"more")
    run_round(source, keeper)
    assert keeper.copied_rows() == rows


@pytest.mark.release
def test_a_full_database_with_scattered_writes_keeps_its_snapshots(disk: Disk) -> None:
    """Each extent of the first version stays for its last page. The image is large enough for its overhead not to help."""
    source, keeper, pages = Side(disk.folder, "a"), Side(disk.folder, "b"), random.Random(1)
    (source.mount(size="400Mi") / "rows").write_bytes(bytes(400 * MIB))
    offsets = pages.sample(range(0, 400 * MIB, 64 << 10), 6400)
    for start in range(0, 6400, 1600):
        run_round(source, keeper, "400Mi")
        with (source.path / "rows").open("r+b", buffering=0) as file:
            for offset in offsets[start : start + 1600]:
                os.pwrite(file.fileno(), b"x" * (60 << 10), offset)
            os.fsync(file.fileno())
    run_round(source, keeper, "400Mi")
    assert not btrfs.is_too_full(source.path, source.image)


def test_a_whole_snapshot_that_does_not_fit_beside_the_old_one_gets_a_larger_image(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    (source.path / "rows").write_bytes(bytes(70 * MIB))
    run_round(source, keeper)
    snapshots.delete_all(source.volume())
    rows = append(source, b"more")
    with pytest.raises(streams.ImageFullError):
        run_round(source, keeper)
    copies.make_room(keeper.volume(), keeper.notes, room_without_trash(), is_doubled=True)
    run_round(source, keeper)
    assert keeper.copied_rows() == rows


def test_a_copy_that_became_an_orphan_during_an_interrupted_switch_is_still_promoted(pair: tuple[Side, Side]) -> None:
    _, keeper = pair
    wanted = epoch(keeper)
    copies.keep_as_orphan(keeper.path)
    keeper.promote("second", wanted)
    assert ((keeper.mount("second") / "rows").read_bytes(), keeper.orphans()) == (ROWS, [])


@pytest.mark.parametrize(("stage", "versions"), [(Stage.BEFORE_COPY, ("old",)), (Stage.READING, ("old", "new"))])
def test_a_copy_has_a_backups_version_once_it_has_that_moment(
    pair: tuple[Side, Side], stage: Stage, versions: tuple
) -> None:
    source, _ = pair
    lineage.record(source.volume(), Lineage(("old", "new")))
    assert snapshots.next_round(source.volume(), Question(NAME, ""), lambda: stage).offer.lineage.versions == versions


def test_both_images_grow(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    growth.grow(source.volume(size="200Mi"), lambda _: 0)
    assert layouts.at(source.path).holds(200 * MIB)
    (source.path / "rows").write_bytes(bytes(150 * MIB))
    run_round(source, keeper, "200Mi")
    assert len(keeper.copied_rows()) == 150 * MIB
    assert layouts.at(provisioned.path_of(source.volume())).capacity() == 200 * MIB


def test_small_images_grow_by_a_little(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    growth.grow(source.volume(size="32Mi"), lambda _: 0)
    assert layouts.at(source.path).holds(32 * MIB)
    (source.path / "rows").write_bytes(bytes(30 * MIB))
    run_round(source, keeper, "32Mi")
    assert len(keeper.copied_rows()) == 30 * MIB


def test_a_subvolume_of_a_pod_stops_the_rounds_and_is_in_the_backup(pair: tuple[Side, Side]) -> None:
    source, keeper = pair
    subprocess.run(["btrfs", "-q", "subvolume", "create", source.path / "inner"], check=True)
    (source.path / "inner" / "file").write_text("rows")
    with pytest.raises(OSError, match="a pod has created a Btrfs subvolume"):
        run_round(source, keeper)
    with export.captured([source.volume()], lambda _: [], source.notes, 0, room_without_trash()) as sources:
        assert (sources.paths[0] / "inner" / "file").read_text() == "rows"


def test_a_backup_reads_a_snapshot_without_room_on_the_disk(pair: tuple[Side, Side]) -> None:
    source, _ = pair
    room = room_without_trash()
    room._thresholds = lambda _: (1 << 60, 0)
    with export.captured([source.volume()], lambda _: [], source.notes, 0, room, {NAME: ()}) as sources:
        append(source, b"later")
        assert ((sources.paths[0] / "rows").read_bytes(), sources.live_reason) == (ROWS, "")
        sources.check()
        snapshots.delete_all(source.volume())
        with pytest.raises(OSError, match="snapshot was deleted"):
            sources.check()


def test_an_older_agent_neither_formats_nor_repairs_the_image(
    pair: tuple[Side, Side], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It takes every image for ext4. Up to 0.7.0, `check_and_grow` comes before any mount."""
    source, _ = pair
    monkeypatch.setattr(ext4, "run", lambda *command, **_: pytest.fail(f"it runs {command}"))
    with pytest.raises(layouts.GrowthError):
        layouts.Ext4Image(provisioned.path_of(source.volume())).check_and_grow(0)
