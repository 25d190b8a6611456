"""The write-ahead log: a member's durable Raft state, in append-only segment files.

A *frame* is one group commit: everything of one batch, under one checksum, written at once and made durable by one
fdatasync. A frame is atomic. Layout, little-endian, frames padded to 8 bytes:

    magic u32 | CRC-32 u32 (of all that follows) | length u32 | reserved u32 | number u64 | records...

Frames are numbered without gaps. A segment `wal-NUMBER` begins with the frame of that number, which repeats the hard
state, so that older segments can be removed once a snapshot covers their entries. Segments are preallocated, and frames
are written only to allocated space. A full disk is therefore detected at the start of a segment, before any part of the
batch is written.

The file `reserve` holds space for one more segment. If the disk is full, that file is renamed to become the new
segment, so no other process can take the space in between. The log is then `low`, and the caller uses this last segment
for deletions, which free space. `replenish` recreates the reserve as soon as possible.

If frame `n` is the first invalid frame, there are two cases:

- No later frame exists. The write was interrupted, so its fdatasync never returned and nothing that depends on it was
  acknowledged. The tail is discarded. A flipped bit in the last frame looks the same, and cannot be detected locally.
- A later frame exists, in any segment. Frame `n` was durable and may have been acknowledged, so the member must not
  start. The error message says how to recover.

After a failed write or sync, the state of the file is unknown: the kernel may drop the dirty pages and report success
next time. The log rejects all writes until `recover` has erased everything after the last byte known to be durable. The
caller then reopens the log, as after a crash.
"""

from __future__ import annotations

import errno
import os
import struct
import zlib
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field

from steersman_control.raft.core import Batch, StoredState
from steersman_control.raft.files import File, Files
from steersman_control.raft.format import FORMAT, check_format, mark_format
from steersman_control.raft.interface import LogDamagedError
from steersman_control.raft.messages import Entry, EntryKind, HardState, Membership, SnapshotMeta
from steersman_control.raft.snapshots import SnapshotStore

MAGIC = 0x57545253  # "SRTW"
HEADER = struct.Struct("<IIIIQ")
CHECKED_FROM = 8  # the checksum covers the header after itself, and the records
ALIGN = 8
RECORD_HARD_STATE = 1  # term, commit, length of vote, vote
RECORD_ENTRY = 2  # index, term, kind, length of data, data
RECORD_RESET = 3  # index, term of a snapshot: entries restart after it
HARD_STATE = struct.Struct("<BQQH")
ENTRY = struct.Struct("<BQQBI")
RESET = struct.Struct("<BQQ")
BLANK_BYTES = 1 << 20  # the block size for zeroing the tail of a segment
# The first write to a preallocated block changes the file's metadata, which makes its sync slower. So a small frame
# also writes this many zeros after itself, and the syncs of the next frames have only data to write.
ZERO_AHEAD_BYTES = 128 << 10
SMALL_FRAME_BYTES = 16 << 10  # for larger frames, writing every block twice would cost more than it saves
RESERVE = "reserve"
NO_ROOM = (errno.ENOSPC, errno.EDQUOT)

REMEDY = (
    "This member's log is corrupt. If the other members have a healthy majority, stop this member, move its raft "
    "directory aside (do not delete it), remove the member from the cluster and add it again. Otherwise, restore a "
    "backup."
)


@dataclass
class _Segment:
    name: str
    number: int  # the number of the segment's first frame
    last_index: int = 0  # the highest entry index in it


@dataclass
class _Replay:
    """The result of reading the frames in order."""

    hard_state: HardState = field(default_factory=HardState)
    base: int = 0  # the index before the first entry
    base_term: int | None = None  # not known when older segments are gone
    entries: list[Entry] = field(default_factory=list)

    @property
    def last_index(self) -> int:
        return self.base + len(self.entries)

    def add(self, entry: Entry) -> bool:
        """Store an entry, truncating the log at its index. Return False if that would leave a gap."""
        if self.base_term is None and (not self.entries or entry.index <= self.base):
            # This is the first entry read, or it overwrites entries from segments that were removed.
            self.base, self.entries = entry.index - 1, []
        if not self.base < entry.index <= self.last_index + 1:
            return False
        del self.entries[entry.index - self.base - 1 :]
        self.entries.append(entry)
        return True


class Wal:
    """The log on disk. It is not thread-safe, and `save` blocks until the data is synced.

    Attributes:
        low: there is no reserve, so only the rest of the current segment is guaranteed. Any thread may read this.
        tight: the disk has no space for a longer log and its snapshot. Write a snapshot now, while it still fits.
    """

    def __init__(self, files: Files, segment_bytes: int = 16 << 20) -> None:
        self.snapshots = SnapshotStore(files)
        self._files = files
        self._segment_bytes = segment_bytes
        self._segments: list[_Segment] = []
        self._file: File | None = None
        self._offset = 0  # the offset of the next frame; all earlier bytes are durable
        self._size = 0  # the size of the current segment
        self._zeroed = 0  # the offset up to which zeros were written ahead
        self._number = 1  # the number of the next frame
        self._hard_state = HardState()
        self._failed = False
        self._out_of_space = False  # the last save found no disk space, not even in the reserve
        self.low = False
        self.tight = False

    # --- opening --------------------------------------------------------------------------------------------------------

    def open(self, bootstrap: Membership) -> StoredState:
        """Read the log, and repair an interrupted write.

        An empty directory is initialized with the `bootstrap` membership.

        Raises:
            NewerFormatError: a newer version wrote the directory. Nothing was changed.
            LogDamagedError: something durable is missing or damaged.
            OSError: a disk operation failed.
        """
        stored_format = check_format(self._files)
        self.snapshots.clean()
        self._files.sync_folder()  # after a failed sync, a file can be visible without being durable
        snapshot = self.snapshots.newest()
        names = [name for name in self._files.names() if name.startswith("wal-")]
        if snapshot is None and names:
            raise LogDamagedError(f"{self._files.describe(names[0])} exists, but its snapshot is missing. {REMEDY}")
        if snapshot is None or stored_format < FORMAT:
            mark_format(self._files)
        if snapshot is None:
            snapshot = SnapshotMeta(0, 0, bootstrap)
            self.snapshots.write(snapshot, ())
        replay = self._read(names)
        stored, reset = self._reconcile(snapshot, replay)
        self._hard_state = stored.hard_state
        if self._file is None:
            self._begin_segment()
        self.replenish()
        if reset:
            self._write(
                _encode_hard_state(stored.hard_state) + RESET.pack(RECORD_RESET, snapshot.index, snapshot.term), 0
            )
        return stored

    def _read(self, names: list[str]) -> _Replay:
        replay = _Replay()
        self._segments = [_Segment(name, int(name.removeprefix("wal-"))) for name in names]
        for position, segment in enumerate(self._segments):
            if position and segment.number != self._number:
                raise LogDamagedError(
                    f"{self._files.describe(segment.name)}: expected to start with frame {self._number}, found frame "
                    f"{segment.number}. {REMEDY}"
                )
            self._number = segment.number
            file = self._files.open(segment.name)
            data = file.read(0, file.size())
            offset = 0
            for records, end in self._frames(data):
                self._replay(replay, segment, records, offset)
                offset = end
                self._number += 1
            if data[offset:].lstrip(b"\0"):
                self._check_damage(segment, data, offset, last=segment is self._segments[-1])
            if segment is self._segments[-1]:
                self._continue(segment, file, offset)
            else:
                file.close()
        return replay

    def _frames(self, data: bytes) -> Iterator[tuple[memoryview, int]]:
        """Yield each frame's records and end offset. Stop at the first invalid frame."""
        offset = 0
        view = memoryview(data)
        while (end := _frame_end(view, offset, self._number)) is not None:
            length = HEADER.unpack_from(data, offset)[2]
            yield view[offset + HEADER.size : offset + HEADER.size + length], end
            offset = end

    def _check_damage(self, segment: _Segment, data: bytes, offset: int, *, last: bool) -> None:
        """Raise unless the bytes at `offset` are an interrupted write; see the module's docstring."""
        view = memoryview(data)
        has_later_frame = not last
        position = data.find(MAGIC.to_bytes(4, "little"), offset + 1)
        while position >= 0 and not has_later_frame:
            if len(data) - position >= HEADER.size:
                number = HEADER.unpack_from(data, position)[4]
                has_later_frame = number > self._number and _frame_end(view, position, number) is not None
            position = data.find(MAGIC.to_bytes(4, "little"), position + 1)
        if has_later_frame:
            raise LogDamagedError(
                f"{self._files.describe(segment.name)} is damaged at byte {offset}: frame {self._number} does not "
                f"match its checksum, but later frames exist. {REMEDY}"
            )

    def _continue(self, segment: _Segment, file: File, offset: int) -> None:
        """Continue the last segment, erasing whatever is not a good frame."""
        if offset == 0:  # its very first frame was interrupted
            file.close()
            self._files.remove(segment.name)
            self._segments.pop()
            return
        _zero_from(file, offset)
        file.reserve(max(self._segment_bytes, offset))
        file.sync()
        self._append_to(file, offset)

    def _append_to(self, file: File, offset: int) -> None:
        self._file, self._offset, self._zeroed, self._size = file, offset, offset, file.size()

    def _replay(self, replay: _Replay, segment: _Segment, records: memoryview, frame_offset: int) -> None:
        offset = 0
        while offset < len(records):
            match records[offset]:
                case 1:  # RECORD_HARD_STATE
                    _, term, commit, length = HARD_STATE.unpack_from(records, offset)
                    offset += HARD_STATE.size + length
                    vote = str(records[offset - length : offset], "utf-8")
                    replay.hard_state = HardState(term, vote, commit)
                case 2:  # RECORD_ENTRY
                    _, index, term, kind, length = ENTRY.unpack_from(records, offset)
                    offset += ENTRY.size + length
                    segment.last_index = max(segment.last_index, index)
                    if not replay.add(Entry(index, term, bytes(records[offset - length : offset]), EntryKind(kind))):
                        raise LogDamagedError(
                            f"{self._files.describe(segment.name)}: entry {index} does not follow entry {replay.last_index} "
                            f"(frame at byte {frame_offset}). {REMEDY}"
                        )
                case 3:  # RECORD_RESET
                    _, index, term = RESET.unpack_from(records, offset)
                    offset += RESET.size
                    replay.base, replay.base_term, replay.entries = index, term, []
                case unknown:
                    raise LogDamagedError(
                        f"{self._files.describe(segment.name)} has a record of kind {unknown}: it was written by a newer version"
                    )

    def _reconcile(self, snapshot: SnapshotMeta, replay: _Replay) -> tuple[StoredState, bool]:
        """Join the newest snapshot and the entries; return also whether the log must restart after the snapshot.

        A snapshot becomes durable before the log records it. If they disagree at the snapshot's index, the member
        crashed in between. The snapshot is committed state, so the entries are discarded (Raft paper, figure 13).
        """
        hard_state = replay.hard_state
        if hard_state.term < snapshot.term:
            hard_state = HardState(snapshot.term, "", snapshot.index)
        hard_state = HardState(hard_state.term, hard_state.vote, max(hard_state.commit, snapshot.index))
        entries = tuple(replay.entries)
        if replay.base > snapshot.index:
            raise LogDamagedError(
                f"the log in {self._files.describe('')} begins after entry {replay.base}, but the newest snapshot "
                f"ends at {snapshot.index}. {REMEDY}"
            )
        matches_snapshot = replay.last_index >= snapshot.index and (
            replay.base == snapshot.index or entries[snapshot.index - replay.base - 1].term == snapshot.term
        )
        if not matches_snapshot:
            return StoredState(hard_state, snapshot), True
        return StoredState(hard_state, snapshot, entries), False

    # --- writing --------------------------------------------------------------------------------------------------------

    def save(self, batch: Batch) -> None:
        """Make a batch durable: its snapshot, its hard state, its entries.

        Raises:
            OSError: the batch is not durable. All further writes fail until `recover`.
        """
        self._require_writable()
        try:
            parts = [_encode_hard_state(batch.hard_state)]
            if batch.snapshot is not None:
                self.snapshots.accept(batch.snapshot.meta)
                parts.append(RESET.pack(RECORD_RESET, batch.snapshot.meta.index, batch.snapshot.meta.term))
            for entry in batch.entries:
                parts += (ENTRY.pack(RECORD_ENTRY, entry.index, entry.term, entry.kind, len(entry.data)), entry.data)
            records = b"".join(parts)
            need = HEADER.size + len(records) + ALIGN
            if self._offset + need > self._size:
                self._begin_segment(need)
            self._write(records, batch.entries[-1].index if batch.entries else 0)
            self._hard_state = batch.hard_state
        except OSError as error:
            self._failed = True
            self._out_of_space = error.errno in NO_ROOM
            raise

    def recover(self) -> None:
        """Erase everything that is not known to be durable, and check that there is disk space to continue.

        A log that ran out of space needs both a segment and the reserve, so that it does not fail again at the next
        write. Reopen the log afterwards. Raises OSError if the disk still fails.
        """
        self._failed = True
        if self._file is not None:
            _zero_from(self._file, self._offset)
            self._file.reserve(max(self._segment_bytes, self._offset))
            self._file.sync()
        if self._out_of_space:
            if self._file is not None and self._offset * 2 > self._segment_bytes:
                self._make_segment(self._segment_bytes)
            self.replenish()
            if self.low:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self.close()

    def roll(self) -> None:
        """Start a new segment, so that `compact` can remove the earlier ones. On OSError, nothing has changed."""
        self._require_writable()
        self._begin_segment()

    def compact(self, upto: int) -> None:
        """Remove the segments that have no entry after `upto`. The newest snapshot must cover them."""
        removed = 0
        for segment in self._segments[:-1]:
            if segment.last_index > upto:
                break
            self._files.remove(segment.name)
            removed += 1
        if removed:
            del self._segments[:removed]
            self._files.sync_folder()

    def close(self) -> None:
        """Close the files. All saved batches are already durable."""
        if self._file is not None:
            self._file.close()
            self._file = None
        self._failed = True

    def replenish(self) -> None:
        """Try to reserve disk space for a slightly larger snapshot, and then for one segment.

        The snapshot has priority because it frees space, whereas the reserve can be used only once.
        """
        with suppress(OSError):
            self.snapshots.reserve_space(self._segment_bytes // 16)
        try:
            with closing(self._files.open(RESERVE)) as file:
                if file.read(0, HEADER.size).strip(b"\0"):  # power was lost while the reserve was becoming a segment
                    file.truncate(0)
                file.reserve(self._segment_bytes)
        except OSError:
            self._files.remove(RESERVE)  # a partial reserve is more useful as free space
            self.low = True
        else:
            self.low = False

    @property
    def long(self) -> bool:
        """Whether there are segments that a snapshot could replace."""
        return len(self._segments) > 1

    def reserve_space(self) -> None:
        """Reserve disk space for the next snapshot, and set `tight` if space is short."""
        try:
            reserved = self.snapshots.reserve_space(len(self._segments) * self._segment_bytes)
            self.tight = not reserved or self._files.free() < 2 * self._segment_bytes
        except OSError:
            self.tight = True

    def _begin_segment(self, need: int = 0) -> None:
        """Start a segment with space for `need` bytes, using the reserve if the disk is full."""
        size = max(self._segment_bytes, need + len(_encode_frame(self._number, _encode_hard_state(self._hard_state))))
        try:
            self._make_segment(size)
        except OSError as error:
            if error.errno not in NO_ROOM or size > self._segment_bytes or RESERVE not in self._files.names():
                raise
            self.low = True
            self._make_segment(size, RESERVE)
        else:
            self.reserve_space()

    def _make_segment(self, size: int, source: str = "") -> None:
        """Allocate a segment, or reuse the file `source`. Switch to it only after its first frame is durable."""
        name = f"wal-{self._number:020d}"
        if source:
            self._files.rename(source, name)
        file = self._files.open(name)
        try:
            if not source:
                file.truncate(0)
                file.reserve(size)
            frame = _encode_frame(self._number, _encode_hard_state(self._hard_state))
            file.write(0, frame)
            file.sync()
            self._files.sync_folder()
        except OSError:
            file.close()
            self._files.remove(name)
            raise
        if self._file is not None:
            self._file.close()
        self._segments.append(_Segment(name, self._number))
        self._append_to(file, len(frame))
        self._number += 1

    def _write(self, records: bytes, last_index: int) -> None:
        assert self._file is not None
        frame = _encode_frame(self._number, records)
        self._file.write(self._offset, frame)
        end = self._offset + len(frame)
        # Not on a nearly full disk, because a copy-on-write file system needs new space to write a block again.
        if self._zeroed < end < self._size and len(frame) <= SMALL_FRAME_BYTES and not (self.low or self.tight):
            self._zeroed = min(end + ZERO_AHEAD_BYTES, self._size)
            self._file.write(end, bytes(self._zeroed - end))
        self._file.sync()
        self._offset = end
        self._number += 1
        segment = self._segments[-1]
        segment.last_index = max(segment.last_index, last_index)

    def _require_writable(self) -> None:
        if self._failed:
            raise OSError("the log is closed after a failed write")


def _zero_from(file: File, offset: int) -> None:
    """Overwrite everything after `offset` with zeros. Truncating could lose the space for good on a full disk."""
    while (length := min(file.size() - offset, BLANK_BYTES)) > 0:
        if file.read(offset, length).strip(b"\0"):
            file.write(offset, bytes(length))
        offset += length


def _encode_hard_state(hard_state: HardState) -> bytes:
    vote = hard_state.vote.encode()
    return HARD_STATE.pack(RECORD_HARD_STATE, hard_state.term, hard_state.commit, len(vote)) + vote


def _encode_frame(number: int, records: bytes) -> bytes:
    header = HEADER.pack(MAGIC, 0, len(records), 0, number)
    checksum = zlib.crc32(records, zlib.crc32(header[CHECKED_FROM:]))
    return b"".join((HEADER.pack(MAGIC, checksum, len(records), 0, number), records, bytes(-len(records) % ALIGN)))


def _frame_end(data: memoryview, offset: int, number: int) -> int | None:
    """Return the end offset of the frame at `offset`, or None if it is invalid or has another number."""
    if len(data) - offset < HEADER.size:
        return None
    header: tuple[int, int, int, int, int] = HEADER.unpack_from(data, offset)
    magic, checksum, length, _, frame_number = header
    end = offset + HEADER.size + length
    if magic != MAGIC or frame_number != number or end > len(data):
        return None
    if zlib.crc32(data[offset + CHECKED_FROM : end]) != checksum:
        return None
    return end + -length % ALIGN
