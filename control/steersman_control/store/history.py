"""The history of changes: a key's revisions with their authors and causes, and the revision that was current at a time.

Everything is read from the state machine's version chains and change list, so nothing is stored twice. The history is
complete from revision `oldest`. Earlier revisions were compacted.
"""

from __future__ import annotations

import datetime as dt
from bisect import bisect_right
from collections.abc import Callable, Iterator
from itertools import chain

import msgspec

from steersman_control.store.interface import Cause, KeyValue, Range
from steersman_control.store.mvcc import Mvcc, to_datetime


class PastWrite(msgspec.Struct, frozen=True, gc=False):
    """One write of a key. `kv` of a removal holds the last state that watchers were sent, or an empty value."""

    kv: KeyValue
    deleted: bool
    cause: Cause
    time: dt.datetime  # by the clock of the member that proposed it


class History:
    """Read access to the past revisions of a store."""

    def __init__(self, state: Mvcc) -> None:
        self._state = state

    @property
    def oldest(self) -> int:
        """The oldest readable revision, which is 1 before the first compaction."""
        return self._state.compacted + 1

    def of(self, key: str, limit: int = 0) -> list[PastWrite]:
        """Return a key's writes, newest first, up to `limit` (0: all). This also works for a deleted key."""
        writes: list[PastWrite] = []
        version = self._state.version(key)
        while version is not None and not (limit and len(writes) == limit):
            writes.append(PastWrite(version.read(), version.deleted, version.cause, to_datetime(version.time)))
            version = version.previous
        return writes

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """A key's state at a revision (0: the newest). Raises CompactedError, FutureRevisionError."""
        return self._state.get(key, revision)

    def range(self, prefix: str, revision: int = 0, *, limit: int = 0, after: str = "") -> Range:
        """The keys under a prefix at a revision, in order. Raises CompactedError, FutureRevisionError."""
        return self._state.range(prefix, revision=revision, limit=limit, after=after)

    def written_keys(self, prefix: str, after: int, until: int) -> set[str]:
        """Return the keys under a prefix that the revisions after `after`, up to `until`, wrote. Raises CompactedError."""
        versions = chain.from_iterable(self._state.changes(after, until - after))
        return {version.kv.key for version in versions if version.kv.key.startswith(prefix)}

    def cause_of(self, revision: int) -> tuple[Cause, dt.datetime, tuple[str, ...]]:
        """Return a revision's cause, its time, and the keys that it changed.

        Raises:
            CompactedError: the revision was compacted.
            KeyError: this store has no such revision.
        """
        changes = self._state.changes(revision - 1, 1)
        if not changes or not changes[0]:
            raise KeyError(revision)
        versions = changes[0]
        return versions[0].cause, to_datetime(versions[0].time), tuple(version.kv.key for version in versions)

    def search(self, after: int, limit: int, predicate: Callable[[int, Cause], bool]) -> tuple[int, list[int]]:
        """Test up to `limit` revisions after `after` with `predicate`, in order, skipping compacted revisions.

        Return the revision at which to continue (0 at the end of the history) and the matching revisions.
        """
        after = max(after, self._state.compacted)
        matches, changes = [], self._state.changes(after, limit)
        for versions in changes:
            if versions:  # on etcd, a revision may have changed nothing here
                revision = versions[0].kv.mod_revision
                if predicate(revision, versions[0].cause):
                    matches.append(revision)
        return (after + len(changes) if len(changes) == limit else 0), matches

    def part(self, after: int, transform: Callable[[str, bytes], bytes]) -> Iterator[bytes]:
        """Return a snapshot of the state at a revision and of all later writes. Raises CompactedError.

        `transform` receives each key and value, and returns the value to include.
        """
        return self._state.snapshot(transform, after)

    @property
    def since(self) -> dt.datetime | None:
        """The time of the oldest retained write, or None if there is none."""
        state = self._state
        changes = state.changes(state.compacted, 1)
        if changes and not changes[0]:  # on etcd, revisions may change nothing here
            changes = [versions for versions in state.changes(state.compacted) if versions]
        return to_datetime(changes[0][0].time) if changes else None

    def at(self, when: dt.datetime) -> int:
        """The revision that was the newest at `when`.

        Raises:
            CompactedError: `when` is before the oldest retained revision.
        """
        state = self._state

        def last_write(revision: int) -> tuple[int, int]:
            """Return the time and revision of the last write up to `revision`, skipping etcd's empty revisions."""
            for candidate in range(revision, state.compacted, -1):
                for versions in filter(None, state.changes(candidate - 1, 1)):
                    return versions[0].time, candidate
            return 0, 0

        retained = range(state.compacted + 1, state.revision + 1)
        before = bisect_right(retained, int(when.timestamp() * 1000), key=lambda revision: last_write(revision)[0])
        _, write_revision = last_write(state.compacted + before)
        if not write_revision and state.compacted:
            raise state.forgotten(state.compacted)
        return write_revision
