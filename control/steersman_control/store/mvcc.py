"""The store's state machine: a multi-version key-value map. It is deterministic and does no I/O.

Every transaction that changes something increments one counter, the revision. A write creates a `Version` that points
to the version that it replaces, so each key is a chain from its latest version backwards. A deletion is also a version,
called a tombstone.

`_changes[_head + i]` holds the versions of revision `compacted + 1 + i`, so finding the changes after a revision takes
one list index. (With an external etcd, revisions that changed none of our keys have empty slots.) Live keys and deleted
keys are in separate sorted sets, so the history does not slow down reads of the current state.

A `Budget` limits the history by age, number of revisions and bytes. Compacting a revision unlinks the versions that it
replaced and drops its tombstones, at a cost of O(1) per write. The latest revision is never compacted.
Replaced values and tombstones are compressed. The budget counts their original size.

Invariants:
- The state depends only on the commands applied. Time comes from the commands, and no retained revision is dated
  later than the next one.
- A read at any revision in (compacted, revision] returns what a read returned when that revision was the latest.
- Readers share versions, so versions are immutable, with four exceptions. Compaction clears the `previous` link, an old
  value is compressed, a value that could not be decrypted is replaced by its plaintext when the encryption key arrives, and
  `_set_time` corrects the times of a wrong clock.

`restore` verifies each chunk of a snapshot, and the snapshot as a whole, before it replaces the state. A damaged
snapshot raises `SnapshotDamagedError` and leaves the state unchanged.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, islice
from typing import cast

import msgspec

from steersman._wallclock import MAX_SKEW
from steersman_control.raft.compression import BLOCK_BYTES, Block
from steersman_control.store import snapshot
from steersman_control.store.interface import (
    Cause,
    Check,
    Committed,
    CompactedError,
    Conflicted,
    Delete,
    FutureRevisionError,
    KeyValue,
    Put,
    Range,
    Txn,
    TxnResult,
)
from steersman_control.store.keys import SortedKeys

MIB = 1 << 20
# The measured memory overhead of a version, in addition to its key and value.
VERSION_BYTES = 400
# Compacted slots at the start of `_changes` are removed in bulk, above this count, to amortise moving the rest.
TRIM_THRESHOLD = 4096
MAX_SKEW_MS = MAX_SKEW.total_seconds() * 1000


Encrypt = Callable[[str, bytes], bytes]  # (key, plaintext) -> stored value
Decrypt = Callable[[str, bytes, int], bytes]  # (key, stored value, revision of the write) -> plaintext


class CompressedKeyValue(msgspec.Struct, frozen=True, gc=False):
    """A `KeyValue` in the history."""

    key: str
    create_revision: int
    mod_revision: int
    block: Block
    position: int

    @property
    def value(self) -> bytes:
        return self.block.value(self.position)


class Version(msgspec.Struct, gc=False):
    """The state of a key from one revision on, with the cause of the change."""

    kv: KeyValue | CompressedKeyValue  # in a tombstone, the value is the final state for watchers, or b""
    deleted: bool
    cause: Cause
    time: int  # milliseconds since the epoch, by the clock of the proposing member
    previous: Version | None  # the replaced version; None for a new key, or after compaction

    @property
    def block(self) -> Block | None:
        return self.kv.block if isinstance(self.kv, CompressedKeyValue) else None

    def read(self) -> KeyValue:
        """Return the state, decompressed if necessary."""
        kv = self.kv
        return kv if type(kv) is KeyValue else KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision)


def read_all(versions: Sequence[Version]) -> list[KeyValue]:
    """Read many versions, and decompress each of their blocks only once."""
    kvs = [version.kv for version in versions]
    for _, index in sorted((id(kv.block), index) for index, kv in enumerate(kvs) if type(kv) is CompressedKeyValue):
        kvs[index] = versions[index].read()
    return cast("list[KeyValue]", kvs)


class Budget(msgspec.Struct, frozen=True):
    """Limits on the history. Revisions are compacted as soon as any limit is exceeded.

    All members should use the same budget. Otherwise, their histories have different lengths.
    """

    age_s: float = 3600.0  # how far back `--at` and `steer why` can look; watchers need only seconds
    changes: int = 200_000  # bounds the time that a watcher needs to catch up
    bytes: int = 64 * MIB  # the size of replaced values, before compression


class Mvcc:
    """Keys and their history. Not thread-safe, except for the iterator that `snapshot` returns."""

    def __init__(self, budget: Budget | None = None) -> None:
        self.budget = budget or Budget()
        self.revision = 0  # the latest revision
        self.compacted = 0  # revisions up to and including this one are compacted
        self.time = 0  # the latest time of any command, in ms
        self._set_back_from = 0  # the time before the clock was set back, until it reaches that time again
        self.live_bytes = 0  # the size of all live keys and their values
        self.history_bytes = 0  # the size of the history, before compression
        self.conflicts = 0  # transactions with a failed precondition since this process started
        self._latest: dict[str, Version] = {}  # the latest version of each key, including uncompacted tombstones
        self._live = SortedKeys()
        self._dead = SortedKeys()  # keys whose latest version is a tombstone
        self._cause = Cause()  # the cause of the last write
        self._changes: list[tuple[Version, ...]] = []
        self._head = 0  # the number of compacted slots at the start of _changes
        self._to_compress: list[Version] = []  # the versions that entered the history last
        self._to_compress_bytes = 0

    def __len__(self) -> int:
        return len(self._live)

    def keys(self, prefix: str = "") -> Iterator[str]:
        """Iterate over the live keys under a prefix, in order."""
        return self._live.under(prefix)

    # Writing

    def apply(self, txn: Txn, time: int) -> TxnResult:
        """Apply a transaction atomically at `time` (ms since the epoch). It must have passed `validate`."""
        latest = self._latest
        for op in txn.ops:
            if op.expect is None:
                continue
            version = latest.get(op.key)
            alive = version is not None and not version.deleted
            if (version.kv.mod_revision if version is not None and alive else 0) != op.expect:
                self.conflicts += 1
                return Conflicted(op.key, version.read() if version is not None and alive else None, self.revision)
        self._set_time(time)
        cause = txn.cause
        if cause == self._cause:
            cause = self._cause  # consecutive writes with an equal cause share one object
        self._cause = cause
        revision = self.revision + 1
        digits = b"%d" % revision
        changed: list[Version] = []
        values: list[bytes] = []
        for op in txn.ops:
            if isinstance(op, Put):
                version = self._put(op, revision, digits, cause)
                values.append(version.kv.value)
                changed.append(version)
            elif isinstance(op, Delete):
                tombstone = self._delete(op, revision, digits, cause)
                if tombstone is not None:
                    changed.append(tombstone)
        if not changed:
            return Committed(self.revision, ())
        self.revision = revision
        self._changes.append(tuple(changed))
        self._compact_to_budget()
        return Committed(revision, tuple(values))

    def _set_time(self, time: int) -> None:
        """Advance to a command's time. If the clock was set far back, go back too, or time would stand still for that long.

        If the clock then jumps forward again, the earlier time was the wrong one. The history moves forward too, so that
        it does not expire. A member that loaded a snapshot in between does not know this, and has a shorter history.
        """
        if self.time - time > MAX_SKEW_MS:
            self._set_back_from, self.time = self.time, time
            self._redate(min, time)
        elif time > self.time:
            if 0 < self._set_back_from <= time:
                if time - self.time > MAX_SKEW_MS:
                    self._redate(max, self._set_back_from)
                self._set_back_from = 0
            self.time = time

    def _redate(self, choose: Callable[[int, int], int], limit: int) -> None:
        for changed in self._changes:
            for version in changed:
                version.time = choose(version.time, limit)

    def _put(self, op: Put, revision: int, digits: bytes, cause: Cause) -> Version:
        key = op.key
        value = _spliced(op.value, op.splice, digits)
        old = self._latest.get(key)
        if old is None or old.deleted:
            created = revision
            self._live.add(key)
            if old is not None:
                self._dead.discard(key)
                key = old.kv.key  # all versions of a key share one string
        else:
            created = old.kv.create_revision
            key = old.kv.key
            self.live_bytes -= _size(old.kv)
            self._add_to_history(old)
        version = Version(KeyValue(key, value, created, revision), False, cause, self.time, old)
        self._latest[key] = version
        self.live_bytes += _size(version.kv)
        return version

    def _delete(self, op: Delete, revision: int, digits: bytes, cause: Cause) -> Version | None:
        old = self._latest.get(op.key)
        if old is None or old.deleted:
            return None
        key = old.kv.key
        value = b"" if op.value is None else _spliced(op.value, op.splice, digits)
        version = Version(KeyValue(key, value, old.kv.create_revision, revision), True, cause, self.time, old)
        self._latest[key] = version
        self._live.discard(key)
        self._dead.add(key)
        self.live_bytes -= _size(old.kv)
        self._add_to_history(old)
        self._add_to_history(version)
        return version

    def _add_to_history(self, version: Version) -> None:
        """Count a replaced version or a tombstone. A later call compresses it, because watchers are about to read it."""
        if self._to_compress_bytes >= BLOCK_BYTES:
            block = Block([old.kv.value for old in self._to_compress])
            for position, old in enumerate(self._to_compress):
                old.kv = CompressedKeyValue(old.kv.key, old.kv.create_revision, old.kv.mod_revision, block, position)
            self._to_compress, self._to_compress_bytes = [], 0
        size = _size(version.kv) + VERSION_BYTES
        self.history_bytes += size
        self._to_compress.append(version)
        self._to_compress_bytes += size

    # Compaction

    def _compact_to_budget(self) -> None:
        """Compact the oldest revisions until the history fits the budget. The latest revision is kept."""
        budget = self.budget
        horizon = self.time - int(budget.age_s * 1000)
        while self.revision - self.compacted > 1 and (
            self.revision - self.compacted > budget.changes
            or self.history_bytes > budget.bytes
            or self._expired(horizon)
        ):
            self._compact_oldest()

    def _expired(self, horizon: int) -> bool:
        """Return whether the oldest revision is older than `horizon` (ms since the epoch)."""
        return self._changes[self._head][0].time < horizon

    def compact(self, revision: int) -> None:
        """Compact all revisions up to and including `revision`, except the latest revision."""
        while self.compacted < min(revision, self.revision - 1):
            self._compact_oldest()

    def _compact_oldest(self) -> None:
        for version in self._changes[self._head]:
            old = version.previous
            if old is not None and not old.deleted:
                self.history_bytes -= _size(old.kv) + VERSION_BYTES
            version.previous = None
            if version.deleted:
                self.history_bytes -= _size(version.kv) + VERSION_BYTES
                key = version.kv.key
                if self._latest[key] is version:
                    del self._latest[key]
                    self._dead.discard(key)
        self._changes[self._head] = ()
        self._head += 1
        self.compacted += 1
        if self._head > TRIM_THRESHOLD and self._head * 2 > len(self._changes):
            del self._changes[: self._head]
            self._head = 0

    # Reading

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read a key at a revision, where 0 means the latest. Raises CompactedError or FutureRevisionError."""
        version = self.version(key, revision) if revision else self._latest.get(key)
        return None if version is None or version.deleted else version.read()

    def version(self, key: str, revision: int = 0) -> Version | None:
        """Return a key's version at a revision, which may be a tombstone. Raises the same errors as `get`."""
        revision = self._resolve_revision(revision)
        version = self._latest.get(key)
        while version is not None and version.kv.mod_revision > revision:
            version = version.previous
        return version

    def range(self, prefix: str, *, revision: int = 0, limit: int = 0, after: str = "") -> Range:
        """Read the keys under a prefix at a revision, in key order. Raises the same errors as `get`.

        The cost is proportional to the number of keys returned. For a past revision, computing `count` also scans
        either the changes since `revision` or the keys under the prefix, whichever are fewer.
        """
        revision = self._resolve_revision(revision)
        latest = self._latest
        if revision == self.revision:
            keys = self._live.under(prefix, after)
            live = [latest[key].kv for key in (islice(keys, limit + 1) if limit else keys)]
            kvs = cast("list[KeyValue]", live)  # live values are never compressed
            is_whole = not after and not 0 < limit < len(kvs)
            count = len(kvs) if is_whole else self._live.count(prefix)
        else:
            past = self._range_at(prefix, after, revision)
            kvs = read_all(list(islice(past, limit + 1) if limit else past))
            if not limit and not after:
                count = len(kvs)
            elif self.revision - revision < self._live.count(prefix) + self._dead.count(prefix):
                count = self._live.count(prefix) - self._growth(prefix, revision)
            else:
                count = sum(1 for _ in self._range_at(prefix, "", revision))
        more = bool(limit) and len(kvs) > limit
        return Range(tuple(kvs[:limit] if more else kvs), revision, more, count)

    def _range_at(self, prefix: str, after: str, revision: int) -> Iterator[Version]:
        latest = self._latest
        for key in merge(self._live.under(prefix, after), self._dead.under(prefix, after)):
            version: Version | None = latest[key]
            while version is not None and version.kv.mod_revision > revision:
                version = version.previous
            if version is not None and not version.deleted:
                yield version

    def _growth(self, prefix: str, revision: int) -> int:
        """Return the net number of keys added under the prefix since `revision`."""
        growth = 0
        for changed in self.changes(revision):
            for version in changed:
                if version.kv.key.startswith(prefix):
                    if version.deleted:
                        growth -= 1
                    elif version.kv.create_revision == version.kv.mod_revision:
                        growth += 1
        return growth

    def changes(self, after: int, limit: int = 0) -> Sequence[tuple[Version, ...]]:
        """Return the versions of each revision later than `after`. Raises CompactedError.

        `limit` is the maximum number of revisions, or 0 for no limit.
        """
        if after < self.compacted:
            raise self.forgotten(after)
        start = self._head + after - self.compacted
        return self._changes[start : start + limit] if limit else self._changes[start:]

    def holds(self, version: Version) -> bool:
        """Return whether a version is still readable at some revision."""
        ancestor = self._latest.get(version.kv.key)
        while ancestor is not None and ancestor is not version:
            ancestor = ancestor.previous
        return ancestor is not None

    def reveal(self, version: Version, value: bytes) -> None:
        """Replace the encrypted value of a version in this store with its plaintext."""
        kv = version.read()
        size_change = len(value) - len(kv.value)
        if self._latest.get(kv.key) is version and not version.deleted:
            self.live_bytes += size_change
        else:
            self.history_bytes += size_change
        version.kv = msgspec.structs.replace(kv, value=value)

    def versions(self) -> Iterator[Version]:
        """Iterate over all versions that are readable at some revision, in the order in which they are cheapest to read."""
        by_block: dict[Block | None, list[Version]] = {}
        for version in self._latest.values():
            ancestor: Version | None = version
            while ancestor is not None:
                by_block.setdefault(ancestor.block, []).append(ancestor)
                ancestor = ancestor.previous
        return chain.from_iterable(by_block.values())

    def _resolve_revision(self, revision: int) -> int:
        if revision == 0:
            return self.revision
        if revision > self.revision:
            raise FutureRevisionError(
                f"revision {revision} is newer than this member's latest revision, {self.revision}"
            )
        if revision <= self.compacted and revision != self.revision:
            raise self.forgotten(revision)
        return revision

    def forgotten(self, revision: int) -> CompactedError:
        """Build the error for a read at a compacted revision."""
        retained = islice(self._changes, self._head, None)
        oldest = next((versions[0].time for versions in retained if versions), self.time)
        return CompactedError(revision, self.compacted + 1, to_datetime(oldest))

    # Snapshots

    def snapshot(self, encrypt: Encrypt | None = None, after: int = 0) -> Iterator[bytes]:
        """Capture the current state and its history. Another thread may consume the chunks later.

        The history starts after revision `after`. `encrypt` is applied to each value, and `restore` needs its inverse.
        """
        compacted = max(self.compacted, after)
        changes = self.changes(compacted)
        latest = self._latest.values()
        base = [version for version in latest if version.kv.mod_revision <= compacted and not version.deleted]
        for changed in changes:
            for version in changed:
                old = version.previous
                if old is not None and not old.deleted and old.kv.mod_revision <= compacted:
                    base.append(old)
        header = snapshot.Header(self.revision, compacted, self.time, len(base), sum(map(len, changes)))

        def records() -> Iterator[snapshot.Record]:
            for version in base:
                yield _record(version)
            for changed in changes:
                for version in changed:
                    yield _record(version)

        if encrypt is None:
            return snapshot.write(header, records())
        encrypted = (
            (key, encrypt(key, value), created, revision, deleted, actor, observed, time)
            for key, value, created, revision, deleted, actor, observed, time in records()
        )
        return snapshot.write(header, encrypted)

    def restore(self, chunks: Iterable[bytes], decrypt: Decrypt | None = None) -> None:
        """Replace the state with a snapshot. On SnapshotDamagedError, the state is unchanged."""
        header, records = snapshot.read(chunks)
        fresh = Mvcc(self.budget)
        fresh.compacted = header.compacted
        fresh.time = header.time
        fresh.conflicts = self.conflicts
        latest = fresh._latest
        causes: dict[Cause, Cause] = {}
        for position, (key, value, created, revision, deleted, actor, observed, time) in enumerate(records):
            cause = Cause(observed, actor)
            cause = causes.setdefault(cause, cause)
            old = latest.get(key)
            if decrypt is not None:
                value = decrypt(key, value, revision)
            version = Version(KeyValue(old.kv.key if old else key, value, created, revision), deleted, cause, time, old)
            if position >= header.base:
                fresh._replay(version, old)
            latest[version.kv.key] = version
        fresh.revision = header.revision
        fresh._live = SortedKeys(key for key, version in latest.items() if not version.deleted)
        fresh._dead = SortedKeys(key for key, version in latest.items() if version.deleted)
        fresh.live_bytes = sum(_size(version.kv) for version in latest.values() if not version.deleted)
        if len(fresh._changes) != header.revision - header.compacted:
            raise snapshot.SnapshotDamagedError("the snapshot's revisions have gaps: fetch it again")
        self.__dict__.update(fresh.__dict__)

    def _replay(self, version: Version, old: Version | None) -> None:
        """Add a version from a snapshot to the history. `old` is the version that it replaced."""
        changes = self._changes
        if changes and changes[-1][0].kv.mod_revision == version.kv.mod_revision:
            changes[-1] = (*changes[-1], version)
        else:
            changes.append((version,))
        if old is not None and not old.deleted:
            self._add_to_history(old)
        if version.deleted:
            self._add_to_history(version)


def validate(txn: Txn) -> None:
    """Raise ValueError if a transaction is ambiguous or malformed. Call this before proposing it."""
    written: set[str] = set()
    for op in txn.ops:
        if isinstance(op, Check):
            continue
        if op.key in written:
            raise ValueError(f"a transaction writes {op.key!r} twice: merge the two writes")
        written.add(op.key)
        if op.value is not None and op.splice > len(op.value):
            raise ValueError(f"splice {op.splice} lies outside the value of {op.key!r} ({len(op.value)} bytes)")


def _spliced(value: bytes, splice: int, digits: bytes) -> bytes:
    return value if splice < 0 else b"".join((value[:splice], digits, value[splice:]))


def to_datetime(milliseconds: int) -> dt.datetime:
    """Convert a version's time to a datetime."""
    return dt.datetime.fromtimestamp(milliseconds / 1000, dt.UTC)


def _size(kv: KeyValue | CompressedKeyValue) -> int:
    return len(kv.key) + (len(kv.value) if isinstance(kv, KeyValue) else kv.block.length(kv.position))


def _record(version: Version) -> snapshot.Record:
    kv, cause = version.kv, version.cause
    return (
        kv.key,
        kv.value,
        kv.create_revision,
        kv.mod_revision,
        version.deleted,
        cause.actor,
        cause.revision,
        version.time,
    )
