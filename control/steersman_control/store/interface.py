"""The store's interface: etcd's model, narrowed to what the API needs.

One revision counter orders every change. A transaction compares and puts; a range reads at a revision; a watch follows
from a revision; compaction forgets old revisions. The embedded backend implements this on Raft, and the other backend
on an etcd cluster. Both pass the same test suite.

Guarantees:
- A transaction is acknowledged only when it is durable on a majority; it is applied whole or not at all, at one
  revision, the same on every member.
- `barrier` followed by a read sees every write acknowledged before the barrier was called (linearizable).
- A watch delivers every event after its start revision once, in order, all events of one revision together.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

import msgspec


class Record(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The base class of the store's inputs and results. Records are immutable, cheap to create, and encoded as arrays.

    The operations and the cause are encoded into the log as they are, so fields are only ever added at the end, with
    defaults. Records hold no cycles and are not tracked by the garbage collector: hundreds of thousands may be alive.
    """


class Cause(Record, frozen=True):
    """The cause of a write: the observed revision (0 if none) and the actor."""

    revision: int = 0
    actor: str = ""


class Put(Record, frozen=True, tag=1):
    """Write `value` at `key`.

    The revision of the write, in decimal digits, is inserted into the value at byte offset `splice` when it is applied
    (`splice` < 0: nothing is inserted), so that stored documents carry their own resourceVersion and are never encoded
    again. `expect` is the revision of the key's last write that must still be current. 0 means that the key must not
    exist, and None skips the check.
    """

    key: str
    value: bytes
    splice: int = -1
    expect: int | None = None


class Delete(Record, frozen=True, tag=2):
    """Remove `key`; `expect` is as for Put. With None, deleting a missing key succeeds and changes nothing.

    `value` with `splice`, when given, is the last state that watchers are sent, carrying the revision of the removal.
    """

    key: str
    expect: int | None = None
    value: bytes | None = None
    splice: int = -1


class Check(Record, frozen=True, tag=3):
    """Require that the last write of `key` has revision `expect` (0: the key does not exist); changes nothing."""

    key: str
    expect: int


class Txn(Record, frozen=True):
    """Operations that are applied together at one revision, or not at all."""

    ops: tuple[Put | Delete | Check, ...]
    cause: Cause = Cause()


class KeyValue(Record, frozen=True):
    """A key's state. `value` has its revision spliced in."""

    key: str
    value: bytes
    create_revision: int
    mod_revision: int


class Committed(Record, frozen=True):
    """The transaction is in the log, at `revision`; `values` holds the stored bytes of its puts, in order."""

    revision: int
    values: tuple[bytes, ...]


class Conflicted(Record, frozen=True):
    """An expectation did not hold and nothing was changed; `current` is the key's state (None: it does not exist)."""

    key: str
    current: KeyValue | None
    revision: int


TxnResult = Committed | Conflicted


class Range(Record, frozen=True):
    """Part of the state at `revision`, in key order."""

    kvs: tuple[KeyValue, ...]
    revision: int
    more: bool = False  # whether keys follow after the last of kvs
    count: int = 0  # keys under the prefix at that revision, whatever the limit


class Event(Record, frozen=True):
    """One change. A removal has value None, or the last state that Delete.value gave."""

    key: str
    value: bytes | None
    previous: KeyValue | None
    revision: int
    create_revision: int
    cause: Cause
    deleted: bool = False


class EventBatch(Record, frozen=True):
    """The events of whole revisions, complete up to `revision`. An empty batch is a progress notification."""

    events: tuple[Event, ...]
    revision: int


class StoreError(Exception):
    """The base class of store errors."""


class NoLeaderError(StoreError):
    """No leader is known, or leadership was lost while the write was under way: it may or may not be applied."""

    def __init__(self, message: str, *, leader: str = "", uncertain: bool = False) -> None:
        super().__init__(message)
        self.leader = leader  # name of the member to try, if known
        self.uncertain = uncertain  # whether the write may still be applied


class CompactedError(StoreError):
    """The requested revision was compacted. `oldest` is the oldest available revision, written at `since`."""

    def __init__(self, revision: int, oldest: int, since: dt.datetime | None = None) -> None:
        when = f" ({since:%Y-%m-%dT%H:%M:%SZ})" if since is not None else ""
        super().__init__(f"revision {revision} was compacted: the oldest available revision is {oldest}{when}")
        self.revision = revision
        self.oldest = oldest
        self.since = since


class FutureRevisionError(StoreError):
    """The revision asked for has not happened yet."""


class StoreFullError(StoreError):
    """There is no room for writes; deletes may still go through.

    Attributes:
        leaderless: this member has no leader because of the full disk. Another member may still be elected.
    """

    def __init__(self, message: str, *, leaderless: bool = False) -> None:
        super().__init__(message)
        self.leaderless = leaderless


class OverloadedError(StoreError):
    """Too many writes are waiting to be committed. Nothing was written, so the caller can retry shortly."""


class ElsewhereError(StoreError):
    """The backend does not support the operation. The message names the tool that does."""


class TooSlowError(StoreError):
    """A watcher fell so far behind that its next events were compacted. It must list again."""


class Watch(Protocol):
    """An open watch. Iterate over it for events, and call `aclose` when done."""

    def __aiter__(self) -> AsyncIterator[EventBatch]:
        """Follow the watch."""
        ...

    async def __anext__(self) -> EventBatch:
        """Wait for the next batch."""
        ...

    def drain(self) -> Sequence[Event] | None:
        """Return the events applied since the last call, without waiting. This is an alternative to iterating.

        Return None if the watch has fallen behind. The caller must then start again from `Store.present`.
        """
        ...

    async def aclose(self) -> None:
        """End the watch; a reader that waits for its next batch sees the end."""
        ...


class Store(Protocol):
    """The storage interface that the API layer uses."""

    @property
    def revision(self) -> int:
        """The newest revision applied here."""
        ...

    @property
    def compacted(self) -> int:
        """Revisions up to and including this one are compacted (0: none)."""
        ...

    async def commit(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Propose independent transactions together, and return their results in the same order.

        Raises NoLeaderError (this member does not lead, or stopped leading meanwhile) and StoreFullError.
        """
        ...

    @property
    def is_alone(self) -> bool:
        """Whether only this member acknowledges writes, so that reads need no barrier."""
        ...

    async def barrier(self) -> int:
        """Wait until this member has applied every write acknowledged anywhere before the call; return its revision.

        Raises NoLeaderError when no leader confirms in time.
        """
        ...

    async def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read a key as of a revision (0: the newest applied here). Raises CompactedError, FutureRevisionError."""
        ...

    async def range(self, prefix: str, *, revision: int = 0, limit: int = 0, after: str = "") -> Range:
        """Read the keys that begin with `prefix`, in key order, those after `after` only, at most `limit` (0: all)."""
        ...

    def present(self, prefix: str) -> Range:
        """Return this member's latest state under a prefix, synchronously.

        Use it in code that must not yield to other tasks.
        """
        ...

    def peek(self, key: str) -> KeyValue | None:
        """A key's newest state applied here, without waiting."""
        ...

    def progress(self) -> None:
        """Send idle watchers an empty batch with the newest revision now, instead of within a few seconds."""
        ...

    def watch(self, prefix: str, after: int) -> Watch:
        """Watch a prefix for revisions later than `after`, which may be a future revision.

        Nothing that happens after the call is missed. The iterator raises CompactedError (at its first step, if `after`
        is compacted), TooSlowError, and NoLeaderError when the store stops. `aclose` ends the watch.
        """
        ...
