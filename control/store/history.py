"""The history of changes: a key's revisions with their authors and causes, and the revision that was current at a time.

All of it is read from the state machine's version chains and list of changes; nothing is kept twice. What the history
budget has forgotten is gone: `oldest` says from where on the answers are whole.
"""

from __future__ import annotations

import datetime as dt
from bisect import bisect_right
from collections.abc import Callable, Iterator

import msgspec

from control.store.interface import Cause, KeyValue, Range
from control.store.mvcc import Mvcc, to_datetime


class PastWrite(msgspec.Struct, frozen=True, gc=False):
    """One write of a key. `kv` of a removal holds the last state that watchers were sent, or an empty value."""

    kv: KeyValue
    deleted: bool
    cause: Cause
    time: dt.datetime  # by the clock of the member that proposed it


class History:
    """The past of one state."""

    def __init__(self, state: Mvcc) -> None:
        self._state = state

    @property
    def oldest(self) -> int:
        """The oldest revision that can be read (1 while nothing is forgotten)."""
        return self._state.compacted + 1

    def of(self, key: str, limit: int = 0) -> list[PastWrite]:
        """A key's writes, newest first, at most `limit` (0: all that is kept); a removed key's too, while
        remembered.
        """
        found: list[PastWrite] = []
        version = self._state.version(key)
        while version is not None and not (limit and len(found) == limit):
            found.append(PastWrite(version.kv, version.deleted, version.cause, to_datetime(version.time)))
            version = version.previous
        return found

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """A key's state at a revision (0: the newest). Raises CompactedError, FutureRevisionError."""
        return self._state.get(key, revision)

    def range(self, prefix: str, revision: int = 0, *, limit: int = 0, after: str = "") -> Range:
        """The keys under a prefix at a revision, in order. Raises likewise."""
        return self._state.range(prefix, revision=revision, limit=limit, after=after)

    def cause_of(self, revision: int) -> tuple[Cause, dt.datetime, tuple[str, ...]]:
        """Why a revision came about, when, and which keys it changed.

        Raises:
            CompactedError: it is forgotten.
            KeyError: it has not happened here.
        """
        changes = self._state.changes(revision - 1, 1)
        if not changes or not changes[0]:
            raise KeyError(revision)
        versions = changes[0]
        return versions[0].cause, to_datetime(versions[0].time), tuple(version.kv.key for version in versions)

    def search(self, after: int, most: int, wanted: Callable[[int, Cause], bool]) -> tuple[int, list[int]]:
        """Which of the next `most` revisions after one are wanted, by revision and cause, each asked in its order.

        Returns where the search ended, too: 0 at the newest. What is forgotten is passed over.
        """
        after = max(after, self._state.compacted)
        found, changes = [], self._state.changes(after, most)
        for versions in changes:
            if versions:  # on etcd, a revision may have changed nothing here
                revision = versions[0].kv.mod_revision
                if wanted(revision, versions[0].cause):
                    found.append(revision)
        return (after + len(changes) if len(changes) == most else 0), found

    def part(self, after: int, shown: Callable[[str, bytes], bytes]) -> Iterator[bytes]:
        """The state at a revision and every write after it, as a snapshot; `shown` turns a key's value into what is
        included.

        Raises CompactedError.
        """
        return self._state.snapshot(shown, after)

    @property
    def since(self) -> dt.datetime | None:
        """When `oldest` was written; None while nothing was."""
        state = self._state
        changes = state.changes(state.compacted, 1)
        if changes and not changes[0]:  # on etcd, revisions may change nothing here
            changes = [versions for versions in state.changes(state.compacted) if versions]
        return to_datetime(changes[0][0].time) if changes else None

    def at(self, when: dt.datetime) -> int:
        """The revision that was the newest at `when`.

        Raises:
            CompactedError: that is before the oldest revision kept.
        """
        state = self._state

        def written(revision: int) -> tuple[int, int]:
            """Time and revision of the last write up to a revision: on etcd, revisions may change nothing here."""
            for one in range(revision, state.compacted, -1):
                for versions in filter(None, state.changes(one - 1, 1)):
                    return versions[0].time, one
            return 0, 0

        kept = range(state.compacted + 1, state.revision + 1)
        before = bisect_right(kept, int(when.timestamp() * 1000), key=lambda revision: written(revision)[0])
        _, found = written(state.compacted + before)
        if not found and state.compacted:
            raise state.forgotten(state.compacted)
        return found
