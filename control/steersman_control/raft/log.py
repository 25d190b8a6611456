"""The in-memory Raft log, with the indexes up to which it is durable, committed and applied.

    compacted |  offset  < entries ................................ last
              |                applied <= commit        stable <= last

- `offset`: the last entry that is no longer held; its term is still known, for the check of the entry after it.
- `stable`: entries up to here are on this member's disk.
- `commit`: a majority has them on disk; they never change. May run ahead of `stable` on this member.
- `applied`: handed out to the state machine. Beyond `stable` only while the disk is slow (see `disk_stall`).

Entries stay in memory, so that sending old entries to a follower never waits for the disk. The node's snapshot policy
limits their number. Applied entries are compressed.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from steersman_control.raft.compression import BLOCK_BYTES, Block
from steersman_control.raft.messages import ENTRY_OVERHEAD_BYTES, Entry, EntryKind, SnapshotMeta, size


class LostEntriesError(Exception):
    """The disk has lost entries that the member had acknowledged to the leader."""


class _CompressedEntry(msgspec.Struct, frozen=True, gc=False):
    term: int
    kind: EntryKind
    block: Block
    position: int


class Log:
    """Entries after `offset`, contiguous."""

    def __init__(self, snapshot: SnapshotMeta, entries: Sequence[Entry] = ()) -> None:
        """Initialize the log from the stored snapshot and entries, which may overlap."""
        self._entries: list[Entry | _CompressedEntry] = list(entries)
        self._to_compress: list[Entry] = []  # the most recently applied entries
        self._to_compress_bytes = 0
        if entries and entries[0].index <= snapshot.index:
            del self._entries[0]
            self.offset, self.offset_term = entries[0].index, entries[0].term
        else:
            self.offset, self.offset_term = snapshot.index, snapshot.term
        self.stable = self.last_index
        self.commit = snapshot.index
        self.applied = snapshot.index

    @property
    def last_index(self) -> int:
        """Index of the newest entry."""
        return self.offset + len(self._entries)

    @property
    def last_term(self) -> int:
        """Term of the newest entry."""
        return self._entries[-1].term if self._entries else self.offset_term

    def term(self, index: int) -> int | None:
        """Term of the entry at `index`; None when it is compacted or not there yet."""
        position = index - self.offset
        if position == 0:
            return self.offset_term
        if 0 < position <= len(self._entries):
            return self._entries[position - 1].term
        return None

    def slice(self, after: int, upto: int, max_bytes: int) -> tuple[Entry, ...]:
        """Return the entries in (`after`, `upto`], limited to `max_bytes`. The first entry may exceed the limit."""
        entries: list[Entry] = []
        total = 0
        for index in range(after + 1, min(upto, self.last_index) + 1):
            entry = self._entry(index)
            total += size(entry)
            if total > max_bytes and entries:
                break
            entries.append(entry)
        return tuple(entries)

    def _entry(self, index: int) -> Entry:
        assert index > self.offset
        entry = self._entries[index - self.offset - 1]
        if isinstance(entry, _CompressedEntry):
            return Entry(index, entry.term, entry.block.value(entry.position), entry.kind)
        return entry

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries right after the last one."""
        assert not entries or entries[0].index == self.last_index + 1
        self._entries.extend(entries)

    def truncate(self, index: int) -> None:
        """Drop the entries from `index` on: another leader's log has different ones there."""
        assert index > self.commit, f"entry {index} is committed (up to {self.commit}) and cannot be truncated"
        del self._entries[index - self.offset - 1 :]
        self.stable = min(self.stable, index - 1)

    def find_conflict(self, entries: Sequence[Entry]) -> int | None:
        """Return the position of the first of `entries` that this log lacks, or None if it has them all."""
        for position, entry in enumerate(entries):
            if self.term(entry.index) != entry.term:
                return position
        return None

    def find_agreement(self, index: int, term: int) -> int:
        """Find the highest index, at most `index`, whose term is at most `term`: logs cannot agree above it (§5.3)."""
        index = min(index, self.last_index)
        while index > self.offset:
            entry_term = self.term(index)
            if entry_term is not None and entry_term <= term:
                break
            index -= 1
        return index

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log that ends with this index and term is at least as new as this one (§5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def commit_to(self, index: int) -> bool:
        """Move the commit index forward; return whether it moved.

        Raises:
            LostEntriesError: there is no such entry.
        """
        if index <= self.commit:
            return False
        if index > self.last_index:
            raise LostEntriesError(
                f"entry {index} is committed and was acknowledged by this member, but the log ends at {self.last_index}"
            )
        self.commit = index
        return True

    def unstable(self) -> tuple[Entry, ...]:
        """Entries that are not on the disk yet."""
        return tuple(map(self._entry, range(self.stable + 1, self.last_index + 1)))

    def stable_to(self, index: int, term: int) -> None:
        """Mark entries up to (`index`, `term`) as durable, unless they were replaced during the write."""
        if self.term(index) == term and index > self.stable:
            self.stable = index

    def applicable(self, *, from_memory: bool) -> int:
        """Return the last index that can be applied. With `from_memory`, it need not be on this member's disk."""
        return self.commit if from_memory else min(self.commit, self.stable)

    def take_committed(self, max_bytes: int, *, from_memory: bool = False) -> tuple[Entry, ...]:
        """Return the next entries to apply, and mark them as applied."""
        upto = self.applicable(from_memory=from_memory)
        if self.applied >= upto:
            return ()
        entries = self.slice(self.applied, upto, max_bytes)
        self.applied = entries[-1].index
        for entry in entries:
            if self._to_compress_bytes >= BLOCK_BYTES:
                self._compress()
            self._to_compress.append(entry)
            self._to_compress_bytes += size(entry)
        return entries

    def _compress(self) -> None:
        entries = [entry for entry in self._to_compress if entry.index > self.offset]
        block = Block([entry.data for entry in entries])
        for position, entry in enumerate(entries):
            self._entries[entry.index - self.offset - 1] = _CompressedEntry(entry.term, entry.kind, block, position)
        self._to_compress, self._to_compress_bytes = [], 0

    def restore(self, snapshot: SnapshotMeta) -> None:
        """Replace the whole log with a snapshot."""
        self._entries.clear()
        self.offset, self.offset_term = snapshot.index, snapshot.term
        self.stable = self.commit = self.applied = snapshot.index

    def compact(self, index: int) -> None:
        """Discard the entries up to `index`, which must all be applied."""
        assert index <= self.applied
        term = self.term(index)
        if term is None or index == self.offset:
            return
        del self._entries[: index - self.offset]
        self.offset, self.offset_term = index, term

    def trailing(self, before: int, max_entries: int, max_bytes: int) -> int:
        """Return the compaction index that retains at most `max_entries` and `max_bytes` up to `before`.

        Entries that are not on the disk yet are always retained.
        """
        index, total = before, 0
        while index > self.offset and before - index < max_entries:
            entry = self._entries[index - self.offset - 1]
            total += (
                size(entry) if isinstance(entry, Entry) else entry.block.length(entry.position) + ENTRY_OVERHEAD_BYTES
            )
            if total > max_bytes:
                break
            index -= 1
        return min(index, self.stable)
