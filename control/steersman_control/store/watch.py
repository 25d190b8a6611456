"""Watches: delivers each change to the watchers whose prefix matches its key.

A watcher is a cursor on the store's history. While it is behind, it reads the history in steps of limited size. Once it
has caught up, it becomes *live*, and the hub registers it under the directory of its prefix. The hub offers each change
only to the watchers that are registered under a directory of the changed key. For `/core/pods/default/web`, the
directories are `/`, `/core/`, `/core/pods/` and `/core/pods/default/`. Watchers of other directories cost nothing. Each
event is built once and shared by all watchers. `Watcher.forward` can deliver it without waking the reader's task.

Invariants:
- A watcher receives every event under its prefix after its start revision, exactly once and in order.
- The events of one revision are never split between batches.
- After a batch with revision N, the watcher has received every event up to N.

A live watcher's buffer is bounded. If it overflows, the watcher discards it and reads from the history again, so a slow
reader uses no extra memory. The watch ends with TooSlowError only if that part of the history has been compacted.
Restoring a snapshot (`WatchHub.reset`) sends every watcher back to the history in the same way.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from functools import lru_cache

from steersman_control.store.interface import CompactedError, Event, EventBatch, KeyValue, StoreError, TooSlowError
from steersman_control.store.mvcc import Mvcc, Version, read_all

BUFFER_EVENTS = 4096  # the limit per live watcher; a reader that lags further reads from the history
STEP_REVISIONS = 2000  # revisions read per step while catching up; a step takes a few milliseconds
STEP_BYTES = 4 << 20  # a step also ends when it must decompress this much, which takes about 1 ms
FORWARDED_AT_ONCE = 100  # watchers flushed per turn of the event loop; each may write to a socket


class Watcher:
    """An asynchronous iterator over batches of events. `WatchHub.watch` creates it."""

    def __init__(self, hub: WatchHub, prefix: str, after: int) -> None:
        self._hub = hub
        self._prefix = prefix
        self._directory = prefix[: prefix.rfind("/") + 1]
        self._matches_whole_directory = self._directory == prefix  # every key in the directory matches the prefix
        self._started = False
        self._live = False
        self._position = after  # the last revision that was read from the history
        self._delivered = after  # the latest revision that the reader has received
        self._buffer: list[Event] = []
        self._waiter: asyncio.Future[None] | None = None
        self._forward: Callable[[Sequence[Event]], bool] | None = None
        self._wants_progress = False
        self._error: StoreError | None = None
        self._closed = False

    def __aiter__(self) -> Watcher:
        return self

    async def __anext__(self) -> EventBatch:
        if self._started and not self._live:
            await asyncio.sleep(0)  # let other tasks run between two steps of the history
        while True:
            if self._error is not None:
                raise self._error
            if self._closed:
                raise StopAsyncIteration
            batch = self._take() if self._live else self._catch_up()
            self._started = True
            if batch is not None:
                if self._hub.check is not None:
                    self._hub.check(batch.events)
                self._delivered = batch.revision
                return batch
            if self._live:
                self._waiter = asyncio.get_running_loop().create_future()
                try:
                    await self._waiter
                finally:
                    self._waiter = None
            else:
                await asyncio.sleep(0)  # this step of the history had no match; let other tasks run

    def drain(self) -> tuple[Event, ...] | None:
        """Return the events since the last call, without waiting.

        Returns None if the watcher has fallen behind. The caller must then start again from the current state.
        """
        if self._error is not None:
            raise self._error
        if not self._live:
            if self._started or self._closed or self._position < self._hub.state.revision:
                return None
            self._catch_up()  # there is no history to read, so this only makes the watcher live
            self._started = True
        if not self._buffer:
            return ()
        events, self._buffer = tuple(self._buffer), []
        if self._hub.check is not None:
            self._hub.check(events)
        self._delivered = events[-1].revision
        return events

    def forward(self, take: Callable[[Sequence[Event]], bool]) -> None:
        """Pass events to `take` while the reader is waiting. If `take` returns False, the reader gets them."""
        self._forward = take

    def flush(self) -> None:
        """Forward the buffered events, or wake the reader if they are declined."""
        events = self._buffer
        if self._forward is None or not events or self._waiter is None or self._waiter.done():
            return  # a busy reader checks the buffer before it waits again
        try:
            if self._hub.check is not None:
                self._hub.check(events)
            taken = self._forward(events)
        except Exception:
            taken = False  # the reader will get the same error, and other watchers are not affected
        if taken:
            self._buffer = []  # the reader learns the revision through `progress`
        else:
            self.wake()

    async def aclose(self) -> None:
        """End the watch. A reader that is waiting for a batch stops iterating."""
        self._end(None)

    def _take(self) -> EventBatch | None:
        revision = self._hub.state.revision
        if self._buffer:
            events, self._buffer = tuple(self._buffer), []
        elif self._wants_progress and revision > self._delivered:
            events = ()
        else:
            return None
        self._wants_progress = False
        return EventBatch(events, max(revision, self._delivered))

    def _catch_up(self) -> EventBatch | None:
        """Read one step of the history, and become live if that was the last step."""
        state = self._hub.state
        events: list[Event] = []
        if self._position < state.revision or self._position < state.compacted:
            try:
                changes = state.changes(self._position, STEP_REVISIONS)
            except CompactedError as error:
                if not self._started:
                    raise
                message = f"the watch of {self._prefix!r} stopped at revision {self._position}, {error}: list again"
                raise TooSlowError(message) from error
            events = self._read(changes)
        if self._position >= state.revision:
            self._hub.enter(self)
            self._live = True
        return EventBatch(tuple(events), self._position) if events else None

    def _read(self, changes: Sequence[tuple[Version, ...]]) -> list[Event]:
        """Return the matching events of as many revisions as STEP_BYTES allows, and advance past those revisions."""
        pairs: list[Version] = []  # each version, and then the one that it replaced, or itself
        blocks, size = set(), 0
        for changed in changes:
            for version in changed:
                if version.kv.key.startswith(self._prefix):
                    for needed in (version, version.previous or version):
                        pairs.append(needed)
                        if (block := needed.block) is not None and block not in blocks:
                            blocks.add(block)
                            size += block.size
            self._position += 1
            if size >= STEP_BYTES:
                break
        kvs = read_all(pairs)
        return list(map(_event, pairs[::2], kvs[::2], kvs[1::2]))

    def offer(self, change: Event) -> None:
        """Buffer an event from the watcher's directory if it is new and matches the prefix."""
        if change.revision <= self._position or not (
            self._matches_whole_directory or change.key.startswith(self._prefix)
        ):
            return
        self._buffer.append(change)
        if len(self._buffer) > BUFFER_EVENTS:
            self._hub.overflowing[self] = None
        elif len(self._buffer) > 1:
            pass  # the first buffered event has already scheduled the delivery
        elif self._forward is None:
            self.wake()
        else:
            self._hub.flush_soon(self)

    def retreat(self) -> None:
        """Stop being live and discard the buffer. The reader will get those events from the history."""
        if self._live:
            self._hub.leave(self)
            self._live = False
            if self._buffer:
                self._position = self._buffer[0].revision - 1
                self._buffer = []
            else:
                self._position = max(self._position, self._hub.published)
            self.wake()

    def progress(self) -> None:
        """Send the reader an empty batch with the latest revision, unless it already knows that revision."""
        self._wants_progress = True
        self.wake()

    def wake(self) -> None:
        """Wake the reader if it is waiting."""
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _end(self, error: StoreError | None) -> None:
        if self._live:
            self._hub.leave(self)
            self._live = False
        self._buffer = []
        self._error = self._error or error
        self._closed = True
        self.wake()

    fail = _end

    @property
    def directory(self) -> str:
        """The directory under which the hub registers this watcher while it is live."""
        return self._directory


class WatchHub:
    """Tracks the live watchers of one store, and offers each change to those that match."""

    def __init__(self, state: Mvcc, *, check: Callable[[Sequence[Event]], None] | None = None) -> None:
        self.state = state
        self.published = state.revision  # live watchers have been offered all events up to this revision
        self._directories: dict[str, dict[Watcher, None]] = {}  # live watchers by directory, in order of arrival
        self._count = 0
        # These retreat when `publish` ends, so that no revision is split.
        self.overflowing: dict[Watcher, None] = {}
        self._unflushed: deque[Watcher] = deque()
        self._closed: StoreError | None = None
        # Called before each delivery; it can raise StoreError to stop the delivery.
        self.check = check

    def __len__(self) -> int:
        """Return the number of live watchers."""
        return self._count

    def watch(self, prefix: str, after: int) -> Watcher:
        """Watch `prefix` for revisions later than `after`. See `Store.watch`."""
        watcher = Watcher(self, prefix, after)
        if self._closed is not None:
            watcher.fail(self._closed)
        return watcher

    def publish(self, after: int) -> None:
        """Offer the changes since revision `after` to the live watchers. Call this after every apply."""
        self.published = self.state.revision
        if not self._count:
            return
        directories = self._directories
        for changed in self.state.changes(after):
            for version in changed:
                shared_event: Event | None = None
                key = version.kv.key
                for directory in _directories(key[: key.rfind("/") + 1]):
                    watchers = directories.get(directory)
                    if watchers:
                        shared_event = shared_event or event(version)
                        for watcher in watchers:
                            watcher.offer(shared_event)
        while self.overflowing:
            self.overflowing.popitem()[0].retreat()

    def flush_soon(self, watcher: Watcher) -> None:
        """Flush a watcher in the next turn of the event loop, so that this turn's events go out together."""
        if not self._unflushed:
            asyncio.get_running_loop().call_soon(self._flush)
        self._unflushed.append(watcher)

    def _flush(self) -> None:
        for _ in range(min(FORWARDED_AT_ONCE, len(self._unflushed))):
            self._unflushed.popleft().flush()
        if self._unflushed:
            asyncio.get_running_loop().call_soon(self._flush)

    def progress(self) -> None:
        """Request a progress notification for every live watcher. See `Watcher.progress`."""
        for watcher in self._live():
            watcher.progress()

    def reset(self) -> None:
        """Send all watchers back to the history, because a snapshot has replaced the state."""
        for watcher in self._live():
            watcher.retreat()
        self.published = self.state.revision

    def close(self, error: StoreError) -> None:
        """End all live and future watches with `error`."""
        self._closed = error
        for watcher in self._live():
            watcher.fail(error)

    def _live(self) -> list[Watcher]:
        return [watcher for watchers in self._directories.values() for watcher in watchers]

    def enter(self, watcher: Watcher) -> None:
        """Register `watcher` as live."""
        self._directories.setdefault(watcher.directory, {})[watcher] = None
        self._count += 1

    def leave(self, watcher: Watcher) -> None:
        """Unregister a live watcher."""
        watchers = self._directories[watcher.directory]
        del watchers[watcher]
        self._count -= 1
        if not watchers:
            del self._directories[watcher.directory]


def event(version: Version) -> Event:
    """Convert a stored version to a watch event."""
    return _event(version, version.read(), (version.previous or version).read())


def _event(version: Version, kv: KeyValue, previous: KeyValue) -> Event:
    old = version.previous
    return Event(
        kv.key,
        (kv.value or None) if version.deleted else kv.value,
        None if old is None or old.deleted else previous,
        kv.mod_revision,
        kv.create_revision,
        version.cause,
        version.deleted,
    )


@lru_cache(maxsize=1024)
def _directories(directory: str) -> tuple[str, ...]:
    """Return `directory` and all its ancestors, starting with "" for watchers of the whole store."""
    ancestors = [""]
    slash = directory.find("/")
    while slash >= 0:
        ancestors.append(directory[: slash + 1])
        slash = directory.find("/", slash + 1)
    return tuple(ancestors)
