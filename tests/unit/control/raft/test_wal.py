"""The write-ahead log keeps every synced entry, and refuses to open if one is damaged."""

from __future__ import annotations

import errno
import random
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from steersman_control.raft.core import Batch, StoredState
from steersman_control.raft.files import MemoryFiles
from steersman_control.raft.interface import LogDamagedError
from steersman_control.raft.messages import Entry, HardState, InstallSnapshot, Membership, SnapshotMeta
from steersman_control.raft.wal import ALIGN, HEADER, MAGIC, RESERVE, ZERO_AHEAD_BYTES, Wal

FIRST = Membership(frozenset("abc"), frozenset(), {"a": "a:1"}, "test")
SEGMENT = 1024


def batch(*entries: Entry, term: int = 1, vote: str = "a", snapshot: SnapshotMeta | None = None) -> Batch:
    install = InstallSnapshot("b", "a", term, snapshot) if snapshot else None
    return Batch(HardState(term, vote, 0), entries, install, ())


def entries_from(first: int, count: int, term: int = 1, data: bytes = b"value") -> list[Entry]:
    return [Entry(index, term, b"%s %d" % (data, index)) for index in range(first, first + count)]


def reopened(disk: MemoryFiles) -> tuple[Wal, StoredState]:
    wal = Wal(disk, SEGMENT)
    return wal, wal.open(FIRST)


@pytest.fixture
def disk() -> MemoryFiles:
    return MemoryFiles()


def newest_segment(disk: MemoryFiles) -> str:
    return max(name for name in disk.names() if name.startswith("wal-"))


def end_of_frames(disk: MemoryFiles) -> int:
    """Return the offset after the last frame of the newest segment."""
    segment = disk.open(newest_segment(disk))
    offset = 0
    while len(header := segment.read(offset, HEADER.size)) == HEADER.size:
        magic, _checksum, length, *_ = HEADER.unpack(header)
        if magic != MAGIC:
            break
        offset += HEADER.size + length + -length % ALIGN
    return offset


def test_a_new_log_starts_with_the_bootstrap_membership(disk: MemoryFiles) -> None:
    _, stored = reopened(disk)
    assert stored == StoredState(HardState(), SnapshotMeta(0, 0, FIRST), ())
    _, again = reopened(disk)
    assert again == stored  # and keeps it, whatever the configuration says later


def test_saved_entries_survive_a_power_loss(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    saved = []
    for number in range(50):
        more = entries_from(1 + 3 * number, 3)
        wal.save(batch(*more, term=number + 1, vote="b"))
        saved += more
    disk.crash()
    _, stored = reopened(disk)
    assert stored.hard_state == HardState(50, "b", 0)
    assert list(stored.entries) == saved
    assert len([name for name in disk.names() if name.startswith("wal-")]) > 3  # over several segments


def test_replaced_entries_stay_replaced(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 10)))
    wal.save(batch(*entries_from(4, 2, term=2), term=2))
    _, stored = reopened(disk)
    assert [entry.term for entry in stored.entries] == [1, 1, 1, 2, 2]


def test_a_torn_tail_is_cut_at_every_byte(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2)))
    good = disk.open(newest_segment(disk)).read(0, 10_000)
    before = end_of_frames(disk)
    wal.save(batch(*entries_from(3, 2)))
    full = disk.open(newest_segment(disk)).read(0, 10_000)
    for cut in range(before, end_of_frames(disk) - 1):
        torn = MemoryFiles()
        for name in disk.names():
            content = full[:cut] + good[cut:] if name == newest_segment(disk) else disk.open(name).read(0, 10_000)
            torn.open(name).write(0, content)
        survivor, stored = reopened(torn)
        assert len(stored.entries) in (2, 4)  # whole or not at all (the last bytes are padding)
        survivor.save(batch(*entries_from(len(stored.entries) + 1, 1)))
        _, again = reopened(torn)
        assert len(again.entries) == len(stored.entries) + 1


def test_a_flipped_bit_before_the_last_frame_is_refused_with_a_remedy(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    for index in range(1, 5):
        wal.save(batch(*entries_from(index, 1)))
    last_frame = end_of_frames(disk)
    wal.save(batch(*entries_from(5, 1)))
    for offset in random.Random(1).sample(range(last_frame), 80):
        disk.flip_bit(newest_segment(disk), offset, bit=3)
        try:
            _, stored = reopened(disk)
        except LogDamagedError as error:
            assert "log is corrupt" in str(error)
            assert "remove the member from the cluster and add it again" in str(error)
        else:  # padding between frames is the only thing that no checksum covers
            assert len(stored.entries) == 5
        disk.flip_bit(newest_segment(disk), offset, bit=3)


def test_a_flipped_bit_in_an_older_segment_is_refused(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    for index in range(1, 60):
        wal.save(batch(*entries_from(index, 1)))
    oldest = min(name for name in disk.names() if name.startswith("wal-"))
    disk.flip_bit(oldest, 200)
    with pytest.raises(LogDamagedError, match=oldest):
        reopened(disk)


def test_a_missing_segment_is_refused(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    for index in range(1, 60):
        wal.save(batch(*entries_from(index, 1)))
    segments = sorted(name for name in disk.names() if name.startswith("wal-"))
    disk.remove(segments[1])
    with pytest.raises(LogDamagedError, match="expected to start with frame"):
        reopened(disk)


def test_a_log_without_its_snapshot_is_refused(disk: MemoryFiles) -> None:
    reopened(disk)
    for name in disk.names():
        if name.startswith("snapshot-"):
            disk.remove(name)
    with pytest.raises(LogDamagedError, match="its snapshot is missing"):
        reopened(disk)


def test_a_full_disk_fails_the_write_and_the_log_recovers_when_there_is_space(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    disk.capacity = disk.used
    index = 1
    try:
        while True:
            wal.save(batch(*entries_from(index, 1)))
            index += 1
    except OSError as refused:
        assert refused.errno == errno.ENOSPC
    assert index > 3
    with pytest.raises(OSError, match="closed after a failed write"):
        wal.save(batch(*entries_from(index, 1)))
    with pytest.raises(OSError, match="No space"):
        wal.recover()
    disk.capacity = None
    wal.recover()
    wal, stored = reopened(disk)
    assert len(stored.entries) == index - 1
    wal.save(batch(*entries_from(index, 1)))


def test_the_reserve_segment_is_used_on_a_full_disk_and_recreated_later(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    assert not wal.low
    disk.capacity = disk.used
    index = 1
    while not wal.low:  # until the current segment is full
        wal.save(batch(*entries_from(index, 1)))
        index += 1
    used = disk.used
    wal.replenish()
    assert wal.low  # there is no room for another
    assert disk.used == used
    before = index
    wal.close()
    wal, stored = reopened(disk)  # a restart finds it as it was, and needs no room for that
    assert wal.low
    assert stored.entries[-1].index == index - 1
    refused: OSError | None = None
    while refused is None:
        try:
            wal.save(batch(*entries_from(index, 1)))
            index += 1
        except OSError as error:
            refused = error
    assert refused.errno == errno.ENOSPC
    assert index > before + 3  # a whole segment's worth
    disk.capacity = disk.used + SEGMENT
    with pytest.raises(OSError, match="No space"):  # room for a segment, and none in reserve
        wal.recover()
    disk.capacity = None
    wal.recover()
    wal, stored = reopened(disk)
    assert not wal.low
    assert len(stored.entries) == index - 1


def test_a_partly_used_reserve_is_zeroed_after_a_crash(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    disk.capacity = disk.used
    index = 1
    while not wal.low:
        wal.save(batch(*entries_from(index, 1)))
        index += 1
    disk.rename(newest_segment(disk), RESERVE)  # as if its first frame had been synced, but not its new name
    disk.sync_folder()
    disk.crash()
    disk.capacity = None
    wal, _ = reopened(disk)
    assert not disk.open(RESERVE).read(0, SEGMENT).strip(b"\0")


def test_frames_are_written_only_into_preallocated_space(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    sizes = set()
    for index, length in enumerate((10, 600, 600, 5000, 10, 900), 1):
        wal.save(batch(Entry(index, 1, bytes(length))))
        sizes.add(disk.open(newest_segment(disk)).size())
        assert 0 < end_of_frames(disk) <= disk.open(newest_segment(disk)).size()
    assert SEGMENT in sizes
    _, stored = reopened(disk)
    assert [len(entry.data) for entry in stored.entries] == [10, 600, 600, 5000, 10, 900]


def test_opening_syncs_the_name_of_the_snapshot_that_the_log_relies_on(disk: MemoryFiles) -> None:
    """The directory's sync fails, the disk recovers, and then the power is lost."""
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2)))
    meta = SnapshotMeta(42, 7, Membership(frozenset({"a"})))
    wal.snapshots.write(meta, (b"state",))
    name = max(name for name in disk.names() if name.startswith("snapshot-"))
    disk.rename(name, "unfinished")
    disk.sync_folder()
    disk.rename("unfinished", name)  # this rename is not synced
    reopened(disk)  # restarts the log after the snapshot
    disk.crash()
    _, stored = reopened(disk)
    assert stored.snapshot == meta


def test_entries_of_a_failed_sync_are_dropped_by_recovery(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2)))
    disk.fail_sync = OSError(errno.EIO, "Input/output error")
    with pytest.raises(OSError, match="Input/output"):
        wal.save(batch(*entries_from(3, 2), term=2))
    disk.fail_sync = None
    with pytest.raises(OSError, match="closed after a failed write"):
        wal.save(batch(*entries_from(3, 2)))
    wal.recover()
    wal, stored = reopened(disk)
    assert (len(stored.entries), stored.hard_state.term) == (2, 1)
    wal.save(batch(*entries_from(3, 1, term=3), term=3))
    disk.crash()
    _, stored = reopened(disk)
    assert [entry.term for entry in stored.entries] == [1, 1, 3]


def test_compaction_deletes_the_segments_that_a_snapshot_covers(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    for index in range(1, 101):
        wal.save(batch(*entries_from(index, 1), term=2))
    before = len(disk.names())
    meta = SnapshotMeta(90, 1, FIRST)
    wal.snapshots.write(meta, [b"state"])
    wal.compact(80)
    wal.snapshots.remove_before(meta)
    assert len(disk.names()) < before / 2
    disk.crash()
    _, stored = reopened(disk)
    assert stored.snapshot == meta
    assert stored.entries[0].index <= 81
    assert stored.entries[-1].index == 100
    assert stored.hard_state.term == 2


def test_a_log_whose_first_segments_are_gone_may_begin_with_replaced_entries(disk: MemoryFiles) -> None:
    """The oldest remaining frame holds entries that a later frame replaces, starting at an earlier index."""
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 84, data=b"x" * 20)))
    wal.save(batch(*entries_from(85, 1)))  # in the next segment
    wal.save(batch(*entries_from(74, 20, term=2), term=2))
    meta = SnapshotMeta(90, 2, FIRST)
    wal.snapshots.write(meta, [])
    wal.compact(84)
    _, stored = reopened(disk)
    assert [entry.index for entry in stored.entries] == list(range(74, 94))


def test_a_received_snapshot_replaces_the_log(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 5)))
    leader = MemoryFiles()
    other, _ = reopened(leader)
    meta = SnapshotMeta(50, 3, FIRST)
    other.snapshots.write(meta, [b"one", b"two"])
    file = other.snapshots.open(meta)
    wal.snapshots.receive(meta, 0, file.read(0, file.size()))
    wal.snapshots.check_incoming(meta)
    wal.save(batch(*entries_from(51, 2, term=3), term=3, snapshot=meta))
    disk.crash()
    wal, stored = reopened(disk)
    assert stored.snapshot == meta
    assert [entry.index for entry in stored.entries] == [51, 52]
    assert list(wal.snapshots.chunks(meta)) == [b"one", b"two"]


def test_a_crash_between_snapshot_and_log_keeps_the_snapshot(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 5)))
    meta = SnapshotMeta(50, 3, FIRST)
    wal.snapshots.write(meta, [])
    wal, stored = reopened(disk)
    assert (stored.snapshot, stored.entries, stored.hard_state.term) == (meta, (), 3)
    wal.save(batch(*entries_from(51, 1, term=3), term=3))
    _, stored = reopened(disk)
    assert [entry.index for entry in stored.entries] == [51]


@settings(max_examples=60, deadline=None)
@given(st.lists(st.tuples(st.integers(1, 5), st.integers(0, 3), st.booleans()), max_size=30), st.floats(0, 1))
def test_any_run_of_writes_and_crashes_keeps_what_was_acknowledged(
    steps: list[tuple[int, int, bool]], survives: float
) -> None:
    disk = MemoryFiles()
    wal, _ = reopened(disk)
    model: list[Entry] = []
    for term, (count, back, power_lost) in enumerate(steps, 1):
        start = max(1, len(model) + 1 - back)
        more = entries_from(start, count, term=term)
        if power_lost:
            disk.fail_sync = OSError(errno.EIO, "power lost")
            with pytest.raises(OSError, match=r"power lost|closed"):
                wal.save(batch(*more, term=term))
            disk.fail_sync = None
            disk.crash(lambda: survives)
            wal, stored = reopened(disk)
            assert list(stored.entries) in (model, [*model[: start - 1], *more])
            model = list(stored.entries)
        else:
            wal.save(batch(*more, term=term))
            model = [*model[: start - 1], *more]
    _, stored = reopened(disk)
    assert list(stored.entries) == model


@pytest.mark.parametrize("seed", range(3))
def test_zeros_written_ahead_erase_no_frame_and_extend_no_segment(disk: MemoryFiles, seed: int) -> None:
    rng, saved, segment_bytes = random.Random(seed), [], 3 * ZERO_AHEAD_BYTES
    for _ in range(8):
        wal = Wal(disk, segment_bytes)
        assert list(wal.open(FIRST).entries) == saved
        for length in rng.choices((10, 9_000, ZERO_AHEAD_BYTES + 1), (5, 10, 1), k=15):
            saved.append(Entry(len(saved) + 1, 1, rng.randbytes(length)))
            wal.save(batch(saved[-1]))
            assert disk.open(newest_segment(disk)).size() == segment_bytes
        disk.crash()


def test_a_snapshot_of_a_later_term_takes_away_the_vote_and_is_committed(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 3)))
    wal.snapshots.write(SnapshotMeta(2, 1, FIRST), ())
    assert reopened(disk)[1].hard_state == HardState(1, "a", 2)
    wal.snapshots.write(SnapshotMeta(3, 2, FIRST), ())
    assert reopened(disk)[1] == reopened(disk)[1] == StoredState(HardState(2, "", 3), SnapshotMeta(3, 2, FIRST))


def test_a_new_segment_carries_the_vote_when_the_older_ones_are_removed(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2), term=7, vote="é"))
    wal.snapshots.write(SnapshotMeta(2, 1, FIRST), ())
    for _ in range(2):
        wal.roll()
        wal.compact(2)
        disk.crash()
        wal, stored = reopened(disk)
        assert stored.hard_state == HardState(7, "é", 2)


@pytest.mark.parametrize("is_reopened", [False, True])
def test_a_segment_stays_until_its_last_entry_is_compacted(disk: MemoryFiles, is_reopened: bool) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2)))
    wal.save(batch())
    wal.roll()
    wal = reopened(disk)[0] if is_reopened else wal
    assert [wal.compact(upto) or wal.long for upto in (1, 2)] == [True, False]


def test_a_gap_in_the_entries_is_refused_with_its_place(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2)))
    offset = end_of_frames(disk)
    wal.save(batch(*entries_from(4, 1)))
    with pytest.raises(LogDamagedError) as damaged:
        reopened(disk)
    assert str(damaged.value).startswith(
        f"memory:{newest_segment(disk)}: entry 4 does not follow entry 2 (frame at byte {offset}). "
    )


@pytest.mark.parametrize(("free", "is_tight"), [(2 * SEGMENT, False), (2 * SEGMENT - 1, True)])
def test_a_disk_is_tight_below_two_free_segments(disk: MemoryFiles, free: int, is_tight: bool) -> None:
    wal, _ = reopened(disk)
    disk.capacity = disk.used + free
    wal.reserve_space()
    assert wal.tight == is_tight


def test_a_closed_log_takes_no_writes(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.close()
    for write in (wal.roll, lambda: wal.save(batch())):
        with pytest.raises(OSError, match=r"^the log is closed after a failed write$"):
            write()


def test_a_segment_whose_first_frame_was_interrupted_is_dropped(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    wal.save(batch(*entries_from(1, 2)))
    wal.roll()
    disk.open(newest_segment(disk)).write(0, bytes(SEGMENT))
    wal, stored = reopened(disk)
    assert list(stored.entries) == entries_from(1, 2)
    wal.save(batch(*entries_from(3, 1)))
    assert list(reopened(disk)[1].entries) == entries_from(1, 3)


def test_a_value_that_looks_like_a_frame_does_not_hide_damage_or_invent_it(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    start = end_of_frames(disk)
    wal.save(batch(Entry(1, 1, MAGIC.to_bytes(4, "little") * 3)))
    wal.save(batch(*entries_from(2, 1)))
    segment, last = disk.open(newest_segment(disk)), end_of_frames(disk) - 2 * ALIGN
    segment.write(start + HEADER.size, b"\xff")
    with pytest.raises(LogDamagedError, match="later frames exist"):
        reopened(disk)
    segment.write(last, b"\xff" * ALIGN)
    assert not reopened(disk)[1].entries


def test_closing_twice_closes_the_segment_once(disk: MemoryFiles) -> None:
    wal, _ = reopened(disk)
    file = wal._file = Mock()
    wal.close()
    wal.close()
    file.close.assert_called_once_with()
