"""A watch cache: one kind's objects kept current in memory, with indexes, as client-go's informers.

The cache lists and watches in one stream, and resumes a broken stream. If the revision to resume from has been compacted,
or the kind's definition has changed, it lists again and sends the differences to its subscribers.
Reads come from memory and show the state at `revision`.
All readers share the cached objects, so copy a model before you change it.

If an object cannot be decoded or indexed, the error is logged and the object's previous state is kept. A subscriber's error
is logged too, and does not affect other subscribers.
"""

from __future__ import annotations

import asyncio
import builtins
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Generic, Self, TypeVar

from steersman._client.watches import Backoff
from steersman._decoding import decode
from steersman._objects import Typed
from steersman._timeouts import time_limit
from steersman.client import AsyncClient
from steersman.clock import Entropy, SystemEntropy
from steersman.errors import ApiError
from steersman.selectors import EVERYTHING, Selector
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger(__name__)

# How long a cache with `skip` pauses between batches. Larger batches cost less CPU time, and the readers of such a
# cache can tolerate the delay.
GATHER_S = 0.02
_START_TIMEOUT_S = 120.0  # for the initial list in `async with`
_LABELS = "metadata.labels"  # the name of the label index

K = TypeVar("K", bound=Typed)
Index = Callable[[K], Iterable[str]]
Subscriber = Callable[[K | None, K | None], None]
_Change = tuple[K | None, K | None, int]  # old, new, and the revision of the write, or 0 if it is not known


class Cache(Generic[K]):
    """An in-memory copy of the objects of one kind that match the selectors, kept current by a watch.

    Args:
        client: the client to read from.
        kind: the class of the cached objects.
        resource: the name of the kind to watch, if the class does not determine it, as with PartialObject.
        indexes: for each index name, a function that returns the values to index an object under.
        skip: returns True for raw objects that should not be cached. Subscribers are still notified of their deletion.
            Changes are then processed at most every `GATHER_S` seconds.
        by_pages: publish the initial list page by page, so that a large list does not block other tasks.

    `async with` starts the cache, waits for its initial list, and stops it on exit. Alternatively, start `run` as a task.
    """

    def __init__(
        self,
        client: AsyncClient,
        kind: type[K],
        *,
        resource: str = "",
        namespace: str = "",
        labels: str = "",
        fields: str = "",
        indexes: Mapping[str, Index[K]] | None = None,
        skip: Callable[[pb.Object], bool] | None = None,
        entropy: Entropy | None = None,
        by_pages: bool = False,
    ) -> None:
        if hasattr(type(client), "__enter__") and not hasattr(client, "__aenter__"):
            raise TypeError("a Cache needs an AsyncClient: use AsyncClient.connect(), or Client.watch without asyncio")
        if not hasattr(kind, "KIND"):
            raise TypeError(
                f"a Cache needs a class, such as Pod or a subclass of steersman.models.Resource, not {kind!r}. "
                f"To cache only metadata, use Cache(client, PartialObject, resource={kind!r})"
            )
        self.kind = kind
        self.revision = 0
        self._change_revision = 0
        self.skip = skip
        self._by_pages = by_pages
        self._client = client
        self._target: type[K] | str = resource or kind
        self._selection = {"namespace": namespace, "labels": labels, "fields": fields}
        self._objects: dict[str, K] = {}
        self._functions = dict(indexes or {})
        self._indexes: dict[str, dict[str, dict[str, K]]] = {name: {} for name in self._functions}
        self._namespaces: dict[str, dict[str, K]] = {}
        self._subscribers: builtins.list[Subscriber[K]] = []
        self._gap_callbacks: builtins.list[Callable[[], None]] = []
        # Waiters, each with the revision that it waits for.
        self._progress: builtins.list[tuple[int, asyncio.Future[None]]] = []
        self._is_synced = False
        self._error: Exception | None = None  # the error that ended `run`
        self._entropy = entropy or SystemEntropy()

    async def __aenter__(self) -> Self:
        self._error = None
        self._task = asyncio.create_task(self.run())
        try:
            await self.synced(timeout=_START_TIMEOUT_S)
        except BaseException as error:
            await self.__aexit__(type(error))
            raise
        return self

    async def __aexit__(self, error_type: object, *_: object) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        if self._error is not None and error_type is None:
            raise self._error

    def add_index(self, name: str, function: Index[K]) -> None:
        """Add an index, as client-go's AddIndexers does. If the name is already in use, the existing index is kept."""
        if name in self._functions:
            return
        self._functions[name], self._indexes[name] = function, {}
        for key, obj in self._objects.items():
            for value in function(obj):
                self._indexes[name].setdefault(value, {})[key] = obj

    def index_labels(self) -> None:
        """Index objects by label, to speed up `list` in one namespace with an equality selector."""
        self.add_index(_LABELS, lambda obj: _label_index_values(obj.metadata.namespace, obj.metadata.labels))

    # --- reading ---

    def get(self, namespace: str, name: str) -> K | None:
        """Return an object, or None. The namespace is "" for cluster-scoped kinds."""
        return self._objects.get(f"{namespace}/{name}" if namespace else name)

    def list(self, namespace: str = "", selector: Selector = EVERYTHING) -> list[K]:
        """Return the matching objects of one namespace, or of all, in no particular order."""
        candidates: Iterable[K] = self._namespaces.get(namespace, {}).values() if namespace else self._objects.values()
        if namespace and _LABELS in self._indexes and (labels := _label_index_values(namespace, selector.equalities())):
            candidates = min((self._indexes[_LABELS].get(label, {}) for label in labels), key=len).values()
        return [obj for obj in candidates if selector.matches(obj.metadata.labels)] if selector else list(candidates)

    def by_index(self, index: str, value: str) -> builtins.list[K]:
        """Return the objects that an index has under `value`."""
        return list(self._indexes[index].get(value, {}).values())

    def __len__(self) -> int:
        return len(self._objects)

    @property
    def is_synced(self) -> bool:
        """Whether the initial list has been loaded."""
        return self._is_synced

    @property
    def change_revision(self) -> int:
        """While a subscriber runs: the revision of the write that it is told about, including a deletion.

        `revision` can be that of a later, unrelated write. This is 0 outside subscribers, and for a deletion that the
        cache missed and noticed only when it listed again.
        """
        return self._change_revision

    async def synced(self, *, timeout: float | None = None) -> None:
        """Wait until the initial list has been loaded. Raises the error that ended `run`, or TimeoutError."""
        if not self._is_synced:
            await self._wait_for(0, timeout)

    async def reached(self, revision: int, *, timeout: float | None = None) -> None:
        """Wait until the cache includes all changes up to `revision`, such as the caller's own writes.

        If the kind has no changes, this takes until the server's next bookmark. Errors are as in `synced`.
        """
        if self.revision < revision:
            await self._wait_for(revision, timeout)

    async def _wait_for(self, revision: int, timeout: float | None) -> None:
        if self._error is not None:
            raise self._error
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._progress.append((revision, waiter))
        if timeout is None:  # a fast path, because controllers wait here after every write
            await waiter
        else:
            async with time_limit(timeout, lambda: f"the cache of {self.kind.KIND or self._target}"):
                await waiter

    # --- following ---

    def subscribe(self, subscriber: Subscriber[K]) -> None:
        """Call `subscriber(old, new)` on every change, and at once with (None, object) for each cached object.

        `old` is None for a new object, `new` is None for one that is gone or no longer matches. The subscriber is
        called once all changes of a revision are in the cache. It must not block.
        """
        self._subscribers.append(subscriber)
        for obj in list(self._objects.values()):
            self._deliver(len(self._subscribers) - 1, (None, obj, obj.metadata.revision))

    def on_gap(self, callback: Callable[[], None]) -> None:
        """Call `callback` when skipped objects may have been deleted unnoticed: the resume revision was compacted."""
        self._gap_callbacks.append(callback)

    async def run(self) -> None:
        """Keep the cache current until cancelled. Raises ApiError only for permanent errors, such as Forbidden."""
        self._error = None
        try:
            await self._follow()
        except Exception as error:
            self._report_failure(error)
            raise

    def _report_failure(self, error: Exception) -> None:
        """Pass the error to all waiters. It is also logged, because the task of `run` may never be awaited."""
        self._error = error
        log.error("the cache of %s has stopped: %s", self.kind.KIND or self._target, error)
        for _, waiter in self._progress:
            if not waiter.done():
                waiter.set_exception(error)
        self._progress = []

    async def _follow(self) -> None:
        """List and watch. A broken stream is resumed, and a compacted revision causes a new list."""
        backoff = Backoff(self._entropy)
        while True:
            listed: dict[str, K] | None = {} if self.revision == 0 else None
            try:
                async for response in self._client.watch_batches(
                    self._target, **self._selection, revision=self.revision
                ):
                    backoff.failures = 0
                    if listed is None:
                        self._apply(response)
                        if self.skip is not None:
                            await asyncio.sleep(GATHER_S)
                        continue
                    page = self._page(response)
                    listed |= page
                    if self._by_pages and not (self.is_synced or response.synced):
                        self._notify(self._put_all(page))
                    if response.synced:
                        self._replace(listed, response.revision)
                        listed = None
            except ApiError as error:
                if error.reason == "Expired":
                    self.revision = 0
                elif not backoff.can_resume(error, was_open=self._is_synced):
                    raise
                else:
                    self._report_interruption(error)
            await backoff.pause()

    def _report_interruption(self, error: ApiError) -> None:
        """Tell a subclass about an error after which the cache tries again."""

    def _page(self, response: pb.WatchResponse) -> dict[str, K]:
        """Process one page of a watch's initial state."""
        objects = (event.object for event in response.events if event.kind != pb.WatchEvent.BOOKMARK)
        decoded = (self._decode(message) for message in objects if not (self.skip and self.skip(message)))
        return {obj.key: obj for obj in decoded if obj is not None}

    def _put_all(self, objects: dict[str, K]) -> builtins.list[_Change[K]]:
        """Store the objects that changed; return the changes."""
        changes: builtins.list[_Change[K]] = []
        for key, obj in objects.items():
            old = self._objects.get(key)
            if not self._is_same(old, obj) and self._put(key, old, obj):
                changes.append((old, obj, obj.metadata.revision))
        return changes

    def _is_same(self, old: K | None, new: K) -> bool:
        """Compare the content, because a new definition changes objects without changing their revisions."""
        if old is None or old.metadata.resource_version != new.metadata.resource_version:
            return False
        if old is new:
            return True
        return old.to_dict() == new.to_dict() if self._client.lossless else old == new

    def _replace(self, fresh: dict[str, K], revision: int) -> None:
        """Replace the cached objects with a complete list, and notify subscribers of the differences."""
        deleted = [key for key in self._objects if key not in fresh]
        changes = [*((self._remove(key), None, 0) for key in deleted), *self._put_all(fresh)]
        self._advance(revision)
        gap = self._is_synced and self.skip is not None
        self._is_synced = True
        self._notify(changes)
        if not gap:
            return
        for callback in self._gap_callbacks:
            callback()

    def _apply(self, response: pb.WatchResponse) -> None:
        """Apply one batch of watch events, and then notify subscribers."""
        changes: builtins.list[_Change[K]] = []
        for event in response.events:
            if event.kind == pb.WatchEvent.BOOKMARK:
                continue
            skipped = self.skip is not None and self.skip(event.object)
            if skipped and event.kind != pb.WatchEvent.DELETED and _key(event.object) not in self._objects:
                continue
            obj = self._decode(event.object)
            if obj is None:
                continue
            key = obj.key
            old = self._objects.get(key)
            if event.kind == pb.WatchEvent.DELETED:
                if old is not None:
                    self._remove(key)
                    changes.append((old, None, event.object.revision))
                elif self.skip is not None:
                    changes.append((obj, None, event.object.revision))
            elif skipped:
                self._remove(key)
                changes.append((old, obj, event.object.revision))
            elif self._put(key, old, obj):
                changes.append((old, obj, event.object.revision))
        self._advance(response.revision)
        self._notify(changes)

    def _decode(self, message: pb.Object) -> K | None:
        try:
            return decode(self.kind, message.json, self._client.lossless)
        except Exception:
            log.exception("skipping %s %s: it cannot be decoded", self.kind.KIND, _key(message))
            return None

    def _put(self, key: str, old: K | None, obj: K) -> bool:
        """Store an object. Return False, and skip the object, if an index function fails."""
        try:
            index_values = self._index_values(obj)
        except Exception:
            log.exception("skipping %s %s: it cannot be indexed", self.kind.KIND, key)
            return False
        self._objects[key] = obj
        self._namespaces.setdefault(obj.metadata.namespace, {})[key] = obj
        for name, values in index_values:
            index = self._indexes[name]
            if old is not None:
                for value in self._functions[name](old):
                    if value not in values:
                        _discard(index, value, key)
            for value in values:
                index.setdefault(value, {})[key] = obj
        return True

    def _index_values(self, obj: K) -> builtins.list[tuple[str, tuple[str, ...]]]:
        return [(name, tuple(function(obj))) for name, function in self._functions.items()]

    def _remove(self, key: str) -> K:
        obj = self._objects.pop(key)
        _discard(self._namespaces, obj.namespace, key)
        for name, function in self._functions.items():
            for value in function(obj):
                _discard(self._indexes[name], value, key)
        return obj

    def _advance(self, revision: int) -> None:
        """Record the cache's new revision, and wake the waiters that it satisfies."""
        self.revision = max(self.revision, revision)
        if self._progress:
            waiting, self._progress = self._progress, []
            for awaited, waiter in waiting:
                if awaited <= self.revision:
                    if not waiter.done():
                        waiter.set_result(None)
                else:
                    self._progress.append((awaited, waiter))

    def _notify(self, changes: builtins.list[_Change[K]]) -> None:
        for change in changes:
            for number in range(len(self._subscribers)):
                try:
                    self._deliver(number, change)
                except Exception:
                    key = (change[1] or change[0]).key  # type: ignore[union-attr]
                    log.exception("a subscriber failed to handle a change to %s %s", self.kind.KIND, key)

    def _deliver(self, number: int, change: _Change[K]) -> None:
        outer = self._change_revision  # calls can nest, because a subscriber may add another subscriber
        old, new, self._change_revision = change
        try:
            self._call_subscriber(number, old, new)
        finally:
            self._change_revision = outer

    def _call_subscriber(self, number: int, old: K | None, new: K | None) -> None:
        self._subscribers[number](old, new)


def _label_index_values(namespace: str, labels: Mapping[str, str]) -> list[str]:
    return [f"{namespace}/{key}={value}" for key, value in labels.items()]


def _key(obj: pb.Object) -> str:
    return f"{obj.namespace}/{obj.name}" if obj.namespace else obj.name


def _discard(groups: dict[str, dict[str, K]], name: str, key: str) -> None:
    group = groups.get(name)
    if group is not None:
        group.pop(key, None)
        if not group:
            del groups[name]
