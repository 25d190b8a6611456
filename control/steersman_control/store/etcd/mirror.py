"""An in-memory copy of the state in etcd, which serves reads, watches and indexes.

Mechanism. `Mirror` is the embedded store's state machine, driven by etcd's events instead of commands, so history,
watches and indexes share their code. It uses etcd's revisions. A revision that did not change this store is empty.

`Follower` loads the mirror and updates it with a single watch. Loading replays all events since etcd's last compaction
(or since the store was created), so a new member has the same history as the others. The loaded state replaces the old
one only after it has caught up. etcd delivers each revision's events together and in order, so revisions are atomic.

Failure. A broken watch resumes on the next etcd member. If etcd was compacted past its position, the state is reloaded,
and the remaining history shows whether a watcher missed events. A stalled watch is restarted when a caller times out
waiting for a revision (`restart_watch`).
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

import msgspec

from steersman.clock import Clock
from steersman_common.process.cancellation import cancel_and_wait
from steersman_control.store.applied_state import AppliedState
from steersman_control.store.etcd import mvcc_pb2
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd.client import EtcdClient, EtcdRefusedError, EtcdUnsureError
from steersman_control.store.etcd.layout import (
    Header,
    Layout,
    RemovedKey,
    TxnRecord,
    decode_record,
    decode_value,
    end_of,
)
from steersman_control.store.etcd.txn import key_value
from steersman_control.store.interface import Cause, Delete, KeyValue, Put, StoreError
from steersman_control.store.keys import SortedKeys
from steersman_control.store.metrics import StoreMetrics
from steersman_control.store.mvcc import Budget, Mvcc, Version

log = logging.getLogger("control.store.etcd")

PAGE: Final = 1000  # keys asked for at once while loading: 1 MB of documents
RETRY_S: Final = 0.2  # the delay before reopening a broken watch; an etcd election takes about a second
DECODE_RETRY_S: Final = 5.0  # the retry delay if etcd's content cannot be decoded
STUCK_WATCH_S: Final = 1.0  # a watch counts as stalled if it does not deliver a committed revision in this time

EXTERNAL_CAUSE: Final = Cause(0, "etcd")  # for changes that were written to etcd directly


class WrittenKey(NamedTuple):
    """A put that the etcd watch reported."""

    key: str
    header: Header
    value: bytes
    splice: int


class Revision(NamedTuple):
    """The changes to the store in one etcd revision."""

    number: int
    record: TxnRecord | None
    changes: Sequence[WrittenKey | str]  # in order; a string is a removed key


class Mirror(Mvcc):
    """The store's state machine, driven by etcd's revisions."""

    def __init__(self, budget: Budget | None = None) -> None:
        super().__init__(budget)
        self._oldest_change = 0  # no earlier retained revision changed this store

    def load(self, base: Iterable[tuple[KeyValue, Header]], revision: int) -> None:
        """Begin with the state as of `revision`, whose history is not known."""
        for kv, header in base:
            self._latest[kv.key] = Version(kv, False, header.cause, header.time, None)
            self.live_bytes += len(kv.key) + len(kv.value)
            self.time = max(self.time, header.time)
        self._live = SortedKeys(self._latest)
        self.revision = self.compacted = revision

    def begin(self, revision: int) -> None:
        """Start with an empty state and an empty history at `revision`."""
        self._skip_to(revision + 1)
        self.revision = revision

    def advance(self, revision: Revision) -> list[str]:
        """Apply one revision, and return the keys that changed."""
        self._skip_to(revision.number)
        record = revision.record
        if record is not None:
            self._set_time(record.time)
        last_states = {} if record is None else {removed.key: removed for removed in record.removed}
        digits = b"%d" % revision.number
        changed: list[Version] = []
        for change in revision.changes:
            if isinstance(change, str):
                state = last_states.get(change, RemovedKey(change, b"", -1))
                op = Delete(change, None, state.value, state.splice)
                tombstone = self._delete(
                    op, revision.number, digits, EXTERNAL_CAUSE if record is None else record.cause
                )
                if tombstone is not None:
                    changed.append(tombstone)
            else:
                cause = change.header.cause
                changed.append(self._put(Put(change.key, change.value, change.splice), revision.number, digits, cause))
        self.revision = revision.number
        self._changes.append(tuple(changed))
        self._compact_to_budget()
        return [version.kv.key for version in changed]

    def _skip_to(self, revision: int) -> None:
        """Add empty history slots for the revisions before `revision`, which changed only other keys in etcd."""
        gap = revision - self.revision - 1
        if gap <= self.budget.changes:
            self._changes += [()] * gap
            return
        while self.compacted < self.revision:
            self._compact_oldest()
        self.compacted = revision - 1
        self._changes, self._head = [], 0

    def _expired(self, horizon: int) -> bool:
        """Return whether the oldest retained change is older than `horizon`.

        Revisions without changes count as having the age of the next revision with changes.
        """
        self._oldest_change = max(self._oldest_change, self.compacted + 1)
        first = self._head - self.compacted - 1
        while self._oldest_change < self.revision and not self._changes[first + self._oldest_change]:
            self._oldest_change += 1
        versions = self._changes[first + self._oldest_change]
        return bool(versions) and versions[0].time < horizon

    def replace_state(self, fresh: Mirror) -> None:
        """Replace this mirror's state in place, so that existing references to it see the new state."""
        fresh.conflicts = self.conflicts
        self.__dict__.update(fresh.__dict__)


class CompactedAway(Exception):  # noqa: N818 - control flow, not a failure
    """A watch started before `revision`, up to which etcd has compacted."""

    def __init__(self, revision: int) -> None:
        super().__init__(revision)
        self.revision = revision


def revisions(events: Sequence[mvcc_pb2.Event], layout: Layout) -> list[Revision]:
    """The changes of the store in a watch's events, revision by revision. Raises LayoutError."""
    parsed: list[Revision] = []
    changes: list[WrittenKey | str] = []
    for event in events:
        kv = event.kv
        if not parsed or parsed[-1].number != kv.mod_revision:
            changes = []
            parsed.append(Revision(kv.mod_revision, None, changes))
        name = layout.name(kv.key)
        if name is not None:
            if event.type == mvcc_pb2.Event.DELETE:
                changes.append(name)
            else:
                header, value = decode_value(kv.value)
                changes.append(WrittenKey(name, header, *layout.decrypted(name, value, header.splice)))
        elif kv.key == layout.record and event.type == mvcc_pb2.Event.PUT:
            record = decode_record(kv.value)
            removed = tuple(RemovedKey(r.key, *layout.decrypted(r.key, r.value, r.splice)) for r in record.removed)
            parsed[-1] = parsed[-1]._replace(record=msgspec.structs.replace(record, removed=removed))
    return parsed


class Follower:
    """Keeps a `Mirror` in sync with etcd.

    Args:
        on_record: called with each transaction and its revision, before the waiters for that revision are woken.
    """

    def __init__(
        self,
        client: EtcdClient,
        layout: Layout,
        applied: AppliedState,
        on_record: Callable[[TxnRecord, int], None],
        metrics: StoreMetrics,
        clock: Clock,
    ) -> None:
        assert isinstance(applied.state, Mirror)
        self._client = client
        self._layout = layout
        self._applied = applied
        self._mirror: Mirror = applied.state
        self._on_record = on_record
        self._metrics = metrics
        self._clock = clock
        self._position = 0  # the etcd revision up to which the mirror is complete
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._count = 0
        self._following: asyncio.Task[None] | None = None
        self.loaded = asyncio.Event()
        self._since = 0  # where the history that was loaded began
        self.losses = 0  # how often the state was reloaded with a part of the history missing
        self.problem = ""

    async def run(self) -> None:
        """Load the mirror and watch etcd until cancelled, retrying after errors."""
        while True:
            self._following = asyncio.ensure_future(self._follow())
            try:
                await asyncio.wait((self._following,))
                if not self._following.cancelled():
                    self._following.result()
                continue
            except CompactedAway as error:
                log.warning("etcd was compacted to revision %d: reloading the state", error.revision)
                self.loaded.clear()
                continue
            except EtcdUnsureError as error:
                self.problem = str(error)
                pause = RETRY_S
            except StoreError as error:
                log.error("cannot watch etcd: %s", error)  # noqa: TRY400 - the message says it all
                self.problem = str(error)
                pause = DECODE_RETRY_S
            except Exception as error:
                log.exception("the etcd watch failed")
                self.problem = f"the etcd watch failed: {error!r}"
                self.loaded.clear()
                pause = DECODE_RETRY_S
            finally:
                self._following.cancel()
            await asyncio.sleep(pause)

    async def reached(self, revision: int) -> None:
        """Wait until the mirror has come to `revision`; a watch that does not get there in time is reopened."""
        while self._mirror.revision < revision or not self.loaded.is_set():
            future = asyncio.get_running_loop().create_future()
            self._count += 1
            heapq.heappush(self._waiting, (revision, self._count, future))
            try:
                async with asyncio.timeout(STUCK_WATCH_S):
                    await future
            except TimeoutError:
                self.restart_watch()

    def complete_to(self, record: int, revision: int) -> None:
        """Advance the position to `revision` if the mirror has `record`, the newest transaction at that time."""
        if self._mirror.revision == record and self.loaded.is_set():
            self._position = max(self._position, revision)

    def restart_watch(self) -> None:
        """Cancel the current watch, and resume on another etcd member."""
        if self._following is not None and self.loaded.is_set():
            self._client.mark_failed(self._client.endpoint)
            self._following.cancel()

    def reload(self) -> None:
        """Reload the state, decrypting what can be decrypted now."""
        self.loaded.clear()
        if self._following is not None:
            self._following.cancel()

    async def head(self) -> tuple[mvcc_pb2.KeyValue | None, int]:
        """Read the newest transaction record and etcd's revision, linearizably."""
        answer = await self._client.range(rpc.RangeRequest(key=self._layout.record))
        return (answer.kvs[0] if answer.kvs else None), answer.header.revision

    # Following

    async def _follow(self) -> None:
        if not self.loaded.is_set():
            await self._load()
        store = self._layout.store
        async with self._client.watch(store, end_of(store), self._position + 1) as next_response:
            while True:
                response = _checked(await next_response())
                self.problem = ""
                if response.events:
                    self._apply_events(response)

    def _apply_events(self, response: rpc.WatchResponse) -> None:
        started = self._clock.monotonic()
        applied, mirror = self._applied, self._mirror
        for revision in revisions(response.events, self._layout):
            before = mirror.revision
            for key in mirror.advance(revision):
                applied.index.mark(key)
            # Publish each revision immediately, before a small history budget can compact it.
            applied.hub.publish(max(before, mirror.compacted))
            self._position = max(self._position, revision.number)
            if revision.record is not None:
                self._on_record(revision.record, revision.number)
        self._metrics.apply_seconds.observe(self._clock.monotonic() - started)
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        while self._waiting and self._waiting[0][0] <= self._mirror.revision:
            future = heapq.heappop(self._waiting)[2]
            if not future.done():
                future.set_result(None)

    # Loading

    async def _load(self) -> None:
        """Reload the state from etcd, and replace the mirror's contents."""
        while True:
            try:
                fresh, position = await self._build_mirror()
                break
            except EtcdRefusedError as error:
                if "compacted" not in str(error):
                    raise
        self._mirror.replace_state(fresh)
        self._position = position
        if fresh.compacted > self._since:
            self.losses += 1
        self._since = fresh.compacted
        self._applied.index.reset()
        self._applied.hub.reset()
        self.loaded.set()
        self.problem = ""
        log.info(
            "loaded %d keys from etcd at revision %d, history from %d", len(fresh), fresh.revision, fresh.compacted + 1
        )
        self._wake_waiters()

    async def _build_mirror(self) -> tuple[Mirror, int]:
        """Return an up-to-date mirror, and the etcd revision up to which it is complete."""
        head, etcd_revision = await self.head()
        fresh = Mirror(self._mirror.budget)
        if head is None:  # nothing was ever written
            fresh.begin(etcd_revision)
            return fresh, etcd_revision
        newest, before_first_txn = head.mod_revision, head.create_revision - 1
        fresh.begin(before_first_txn)
        position = before_first_txn
        while fresh.revision < newest:
            try:
                await self._replay(fresh, newest)
                position = fresh.revision
            except CompactedAway as error:
                position = error.revision if error.revision < newest else etcd_revision
                fresh = Mirror(self._mirror.budget)
                fresh.load(await self._list_at(position), min(position, newest))
        return fresh, position

    async def _replay(self, fresh: Mirror, newest: int) -> None:
        store = self._layout.store
        async with self._client.watch(store, end_of(store), fresh.revision + 1) as next_response:
            while fresh.revision < newest:
                for revision in revisions(_checked(await next_response()).events, self._layout):
                    fresh.advance(revision)
                    if revision.record is not None:
                        self._on_record(revision.record, revision.number)

    async def _list_at(self, revision: int) -> list[tuple[KeyValue, Header]]:
        """Every object as of a revision."""
        objects: list[tuple[KeyValue, Header]] = []
        key, end = self._layout.data, end_of(self._layout.data)
        while True:
            page = await self._client.range(rpc.RangeRequest(key=key, range_end=end, limit=PAGE, revision=revision))
            for kv in page.kvs:
                objects.append(key_value(self._layout, self._layout.name(kv.key) or "", kv))
            if not page.more:
                return objects
            key = page.kvs[-1].key + b"\0"

    async def close(self, error: StoreError) -> None:
        """Fail all waiters with `error`, and stop watching etcd."""
        while self._waiting:
            future = self._waiting.pop()[2]
            if not future.done():
                future.set_exception(error)
        if self._following is not None:
            with contextlib.suppress(StoreError, CompactedAway):
                await cancel_and_wait(self._following)


def _checked(response: rpc.WatchResponse) -> rpc.WatchResponse:
    """Check a watch response. Raises CompactedAway, EtcdUnsureError for a watch that etcd ended."""
    if response.compact_revision:
        raise CompactedAway(response.compact_revision)
    if response.canceled:
        raise EtcdUnsureError(f"etcd cancelled a watch: {response.cancel_reason or 'no reason given'}")
    return response
