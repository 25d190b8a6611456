"""Snapshot files are there whole or not at all, and damage is noticed before it is used."""

from __future__ import annotations

import errno
from collections.abc import Iterator

import pytest

from steersman_control.raft.files import MemoryFiles
from steersman_control.raft.interface import LogDamagedError
from steersman_control.raft.messages import Membership, SnapshotMeta
from steersman_control.raft.snapshots import SnapshotStore

META = SnapshotMeta(7, 2, Membership(frozenset("abc"), frozenset("d"), {"a": "a:1"}, "test"))
CHUNKS = [b"", b"one", bytes(300_000), b"end"]
NAME = "snapshot-00000000000000000007-00000000000000000002"


@pytest.fixture
def disk() -> MemoryFiles:
    return MemoryFiles()


def test_a_snapshot_survives_power_loss_as_it_was_written(disk: MemoryFiles) -> None:
    SnapshotStore(disk).write(META, CHUNKS)
    disk.crash()
    store = SnapshotStore(disk)
    assert store.newest() == META
    assert list(store.chunks(META)) == CHUNKS


def test_a_crash_while_writing_leaves_the_older_snapshot(disk: MemoryFiles) -> None:
    store = SnapshotStore(disk)
    older = SnapshotMeta(3, 1, META.membership)
    store.write(older, [b"old"])

    def chunks() -> Iterator[bytes]:
        yield b"new"
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.raises(OSError, match="No space"):
        store.write(META, chunks())
    assert store.newest() == older
    disk.open("writing-00000000000000000009-00000000000000000002").write(0, b"half")
    store.clean()
    assert len(disk.names()) == 1


@pytest.mark.parametrize("offset", [0, 9, 40, 200, 300_100])
def test_a_flipped_bit_is_found(disk: MemoryFiles, offset: int) -> None:
    store = SnapshotStore(disk)
    store.write(META, CHUNKS)
    disk.flip_bit(NAME, offset)
    with pytest.raises(LogDamagedError, match="remove it from the cluster and add it again"):
        assert store.newest() != list(store.chunks(META))


def test_a_cut_file_is_found(disk: MemoryFiles) -> None:
    store = SnapshotStore(disk)
    size = store.write(META, CHUNKS)
    for cut in (size - 1, size - 8, size - 9, 50):
        disk.open(NAME).truncate(cut)
        with pytest.raises(LogDamagedError):
            list(store.chunks(META))


def test_a_transfer_goes_on_where_it_stopped(disk: MemoryFiles) -> None:
    leader = SnapshotStore(MemoryFiles())
    size = leader.write(META, CHUNKS)
    content = leader.open(META).read(0, size)
    store = SnapshotStore(disk)
    assert store.incoming_size(META) == 0
    store.receive(META, 0, content[:1000])
    assert store.incoming_size(META) == 1000
    store.receive(META, 1000, content[1000:])
    store.check_incoming(META)
    assert store.newest() is None  # not ours until the log says so
    store.accept(META)
    assert list(store.chunks(META)) == CHUNKS


def test_a_transfer_that_was_garbled_is_thrown_away(disk: MemoryFiles) -> None:
    store = SnapshotStore(disk)
    store.receive(META, 0, b"STSNAP01 but then something else altogether")
    with pytest.raises(LogDamagedError):
        store.check_incoming(META)
    assert store.incoming_size(META) == 0


def test_older_snapshots_and_useless_transfers_are_removed(disk: MemoryFiles) -> None:
    store = SnapshotStore(disk)
    for index in (3, 5):
        store.write(SnapshotMeta(index, 1, META.membership), [])
        store.receive(SnapshotMeta(index + 1, 1, META.membership), 0, b"x")
    store.write(META, [])
    store.remove_before(META)
    assert disk.names() == [NAME]


def test_a_snapshot_larger_than_one_write_is_whole(disk: MemoryFiles, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman_control.raft.snapshots.WRITE_BYTES", 1)
    store = SnapshotStore(disk)
    assert store.write(META, CHUNKS) == disk.open(NAME).size()
    assert list(store.chunks(META)) == CHUNKS


@pytest.mark.parametrize(
    ("offset", "reason"),
    [(0, "the file header is invalid"), (16, "a checksum does not match"), (-4, "it has 4 chunks instead of 5")],
)
def test_damage_is_reported_with_its_place_and_the_remedy(disk: MemoryFiles, offset: int, reason: str) -> None:
    store = SnapshotStore(disk)
    size = store.write(META, CHUNKS)
    disk.flip_bit(NAME, offset)
    with pytest.raises(LogDamagedError) as damaged:
        list(store.chunks(store.newest()))
    assert str(damaged.value) == (
        f"snapshot memory:{NAME} is damaged at byte {({0: 0, 16: 8, -4: size - 8})[offset]}: {reason}. If the other members "
        "are healthy, stop this member, move its raft directory aside, remove it from the cluster and add it again."
    )


def test_the_reserve_holds_the_newest_snapshot_and_the_log_and_survives_a_failure(disk: MemoryFiles) -> None:
    store = SnapshotStore(disk)
    store.write(SnapshotMeta(3, 1, META.membership), [bytes(999)])
    size = store.write(META, [])
    assert store.reserve_space(10)
    disk.capacity = disk.used
    assert not store.reserve_space(11)
    with pytest.raises(OSError, match="No space"):
        store.write(SnapshotMeta(9, 2, META.membership), CHUNKS)
    assert disk.open("room-for-snapshot").size() == size + 10
    store.write(SnapshotMeta(9, 2, META.membership), [b"x"])


def test_a_missing_snapshot_is_not_created_by_opening_it(disk: MemoryFiles) -> None:
    store = SnapshotStore(disk)
    for read in (store.open, lambda meta: list(store.chunks(meta)), store.check_incoming):
        with pytest.raises(FileNotFoundError):
            read(META)
    assert (store.incoming_size(META), disk.names()) == (0, [])
