"""Watch: the store's events, filtered by selectors.

A watch from revision 0 first gets the current state as ADDED events, followed by `synced`. Any other watch starts after
its revision. Changes arrive in order, and those of one revision share a response. An object that starts to match the
selector is ADDED, and one that stops matching is DELETED.

This module buffers nothing. The store's watcher buffers a limited number of events for a slow client, and then falls
back to the history. The watch ends with Expired only if that history has been compacted.

When a custom kind's definition changes, its watches deliver the earlier changes and end. As in Kubernetes, they cannot
be resumed from before the change, so clients list again and replace the copies that the old definition gave them.
A gRPC cache could not list a version that is no longer served, so its watch continues until that version returns.
After a deletion, a gRPC watch with bookmarks ends only when the kind is defined again.

`follow` yields the stored bytes, which REST sends directly. `watch` wraps them in gRPC's messages.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Sequence
from contextlib import aclosing
from typing import Any, NamedTuple

from steersman.errors import ApiError, bad_request, expired
from steersman.v1 import objects_pb2 as pb
from steersman_control.api import conversion
from steersman_control.api.authorization import denied
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import from_store
from steersman_control.api.messages import describe, restamped
from steersman_control.api.reads.incarnation import first_visible_revision
from steersman_control.api.reads.objects import ObjectReader
from steersman_control.api.reads.openwatches import OpenWatch, OpenWatches
from steersman_control.api.selection import Selection
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.store.interface import Cause, Event, EventBatch, KeyValue, StoreError

ADDED, MODIFIED, DELETED, BOOKMARK = (
    pb.WatchEvent.ADDED,
    pb.WatchEvent.MODIFIED,
    pb.WatchEvent.DELETED,
    pb.WatchEvent.BOOKMARK,
)


# Messages are cached for other watchers of the same change, which wake at the same time. The cache is small and
# short-lived, because a message may be large.
CACHED_MESSAGES, CACHED_S = 8, 0.1

# A response ends once it has this size. A client then decodes one response while the next is sent, and a backlog does
# not exceed its message limit.
RESPONSE_BYTES = 256 << 10


class WatchReader:
    """The watch method of `Objects`."""

    def __init__(self, context: ApiContext, reads: ObjectReader) -> None:
        self._context = context
        self._reads = reads
        self.open = OpenWatches(context)
        self._messages: dict[tuple[str, str, int], tuple[Sequence[Change], pb.WatchResponse]] = {}

    async def watch(self, request: pb.WatchRequest, caller: Caller) -> AsyncGenerator[pb.WatchResponse, None]:
        """Stream the changes of the matching objects."""
        resource = self._context.resource(request.type)
        selection = Selection(resource, request.label_selector, request.field_selector)
        tables = self._reads if request.as_table else None
        stream = await self.follow(
            resource, request.namespace, caller, selection, after=request.revision, initial=not request.revision
        )
        if request.bookmarks:  # a cache, which lists again at once. Up to SDK 0.7, NotFound stops its program.
            stream.may_expire = lambda: self._is_served(request.type)
        async with aclosing(stream):
            async for batch in stream:
                if batch.changes or batch.initial is not None or request.bookmarks:
                    for part in _split(batch):
                        yield self._response(resource, part) if tables is None else _response(resource, part, tables)
            if stream.is_outdated:
                raise _definition_changed(resource)

    def _is_served(self, type_ref: pb.Type) -> bool:
        try:
            self._context.resource(type_ref)
        except ApiError:
            return False
        return True

    def _response(self, resource: Resource, batch: Batch) -> pb.WatchResponse:
        """Build the message for a batch. Watchers that get the same batch share the message, so it must not be modified."""
        if not batch.changes or batch.initial is not None:
            return _response(resource, batch, None)
        cache_key = (resource.api_version, batch.changes[0].key, batch.revision)
        cached = self._messages.get(cache_key)
        if cached is not None and cached[0] == batch.changes:  # cheap: both hold the same bytes objects
            return cached[1]
        if len(self._messages) >= CACHED_MESSAGES:
            self._messages.clear()
        if not self._messages:
            asyncio.get_running_loop().call_later(CACHED_S, self._messages.clear)
        response = _response(resource, batch, None)
        self._messages[cache_key] = batch.changes, response
        return response

    async def follow(
        self,
        resource: Resource,
        namespace: str,
        caller: Caller,
        selection: Selection,
        *,
        after: int = 0,
        initial: bool = False,
    ) -> WatchStream:
        """Start a watch after revision `after`, or from now if it is 0. Close the stream when done.

        With `initial`, the stream begins with the current state, which is no older than `after`. Batches without
        changes report the store's progress. Raises ApiError, as does iterating.
        """
        context = self._context
        if after < 0:
            raise bad_request(f"revision must not be negative: {after}")
        if resource.virtual or "watch" not in resource.verbs:
            raise ApiError("MethodNotAllowed", f"{resource.qualified} cannot be watched")
        access = context.require(caller, "watch", resource, namespace, selection.name, selection=selection)
        if after and not initial:
            first = first_visible_revision(context, caller, "watch", resource, namespace, selection.name)
            if after + 1 < first:  # skipping ahead would hide deletions from a client that has cached the old objects
                raise expired(f"too old resource version: {after} ({first}): the namespace was created after it")
        prefix = resource.namespace_prefix(namespace)
        try:
            if initial:
                await self._reads.prepare_index(resource, prefix, selection)
            revision = await self._start(after, initial=initial)
            resource = context.registry.current(resource)
            # The store's watch begins before the state is read, so that nothing in between can be forgotten.
            changes: Any = context.store.watch(prefix, revision)
        except StoreError as error:
            raise from_store(error) from None
        initial_state = self._initial(resource, prefix, selection, revision) if initial else None
        stream = WatchStream(resource, changes, initial_state, selection, self.open.release)
        if resource.lifetime is not None and revision < resource.lifetime.start:
            await stream.end(_definition_changed(resource))
        elif not caller.is_member and not caller.node:
            self.open.hold(stream, OpenWatch(caller, access, stream.end))
            if (reason := context.authorizer.refusal(caller, access)) is not None:  # roles changed while it started
                await stream.end(denied(caller, access, reason))
        return stream

    async def _start(self, revision: int, *, initial: bool) -> int:
        """Return the revision after which events follow; a member that lags catches up with its client first."""
        store = self._context.store
        if revision:
            await self._reads.reached(revision)
        else:
            await self._context.barrier.wait()
        return store.revision if initial or not revision else revision

    async def _initial(
        self, resource: Resource, prefix: str, selection: Selection, revision: int
    ) -> AsyncIterator[Batch]:
        # Stay one page behind, so that the last page can be marked.
        page: Sequence[KeyValue] | None = None
        async for kvs in self._reads.pages(resource, prefix, selection, revision):
            if page is not None:
                yield Batch(_present(page), revision, initial=False)
            page = kvs
        yield Batch(_present(page or ()), revision, initial=True)


class Change(NamedTuple):
    """One change as a selector sees it. `value` is the stored object, or its last state if `kind` is DELETED."""

    kind: pb.WatchEvent.Kind.ValueType
    key: str
    value: bytes
    revision: int
    cause: Cause | None


class Batch(NamedTuple):
    """The changes of whole revisions, or one page of a watch's initial state.

    `initial` is None for changes, True for the last page of the initial state, and False for its earlier pages. Unless
    it is False, everything up to `revision` has been delivered.
    """

    changes: Sequence[Change]
    revision: int
    initial: bool | None = None


class WatchStream:
    """An open watch, which yields batches.

    Attributes:
        is_outdated: whether the watch has ended because its kind's definition changed.
        may_expire: while this returns False, the watch continues with its old definition.
    """

    def __init__(
        self,
        resource: Resource,
        changes: Any,
        initial_state: AsyncIterator[Batch] | None,
        selection: Selection,
        on_close: Callable[[WatchStream], None],
    ) -> None:
        self._on_close = on_close
        self._error: ApiError | None = None
        self._resource = resource
        self._changes = changes
        self._present = initial_state
        self._selection = selection
        self.is_outdated = False
        self.may_expire: Callable[[], bool] = lambda: True
        self._revision = 0  # of the last batch that was delivered in full
        if resource.lifetime is not None:
            resource.lifetime.on_end[self] = changes.progress  # wakes the reader

    async def __aiter__(self) -> AsyncGenerator[Batch, None]:
        """Iterate over the watch's events. Raises ApiError."""
        try:
            if self._present is not None:
                async for page in self._present:
                    yield page
            async for stored in self._changes:
                if self._resource.served_as_stored:
                    batch = stored
                else:
                    batch = await conversion.batch(self._resource, self._within_lifetime(stored))
                yield Batch(changes_of(batch, self._selection), batch.revision)
                if self.is_outdated:
                    break
        except StoreError as error:
            raise from_store(error) from None
        if self._error is not None:
            raise self._error

    def _within_lifetime(self, batch: EventBatch) -> EventBatch:
        """Return the part of a batch that precedes a change of the kind's definition."""
        lifetime = self._resource.lifetime
        end = lifetime.ended_at() if lifetime is not None else 0
        if not end or batch.revision < end or not self.may_expire():
            self._revision = batch.revision
            return batch
        self.is_outdated = True
        return EventBatch(tuple(event for event in batch.events if event.revision < end), max(end - 1, self._revision))

    def forward(self, take: Callable[[Sequence[Event]], bool]) -> None:
        """Deliver events directly. See `Watcher.forward`: the store's own events, neither converted nor selected."""
        self._changes.forward(take)

    async def end(self, error: ApiError) -> None:
        """End the watch, so that its reader gets an error instead of further changes."""
        self._error = error
        await self.aclose()

    async def aclose(self) -> None:
        """Close the watch."""
        self._on_close(self)
        if self._resource.lifetime is not None:
            self._resource.lifetime.on_end.pop(self, None)
        await self._changes.aclose()


def _definition_changed(resource: Resource) -> ApiError:
    return expired(f"too old resource version: the definition of {resource.qualified} has changed: list again")


def _present(kvs: Sequence[KeyValue]) -> list[Change]:
    return [Change(ADDED, kv.key, kv.value, kv.mod_revision, None) for kv in kvs]


def changes_of(batch: EventBatch, selection: Selection) -> list[Change]:
    """Return the changes of a batch as the selector sees them."""
    return [change for event in batch.events if (change := _as_selected(event, selection)) is not None]


def _as_selected(event: Event, selection: Selection) -> Change | None:
    """Return an event as a watch with this selection sees it, or None if the watch does not see it."""
    previous = event.previous
    if event.deleted and previous is None:
        return None  # it was created and deleted within one batch
    kind: pb.WatchEvent.Kind.ValueType
    value: bytes | None = event.value
    if not selection:
        kind = DELETED if event.deleted else MODIFIED if previous is not None else ADDED
    else:
        matched = previous is not None and selection.matches(event.key, previous.value)
        matches = not event.deleted and value is not None and selection.matches(event.key, value)
        if not matched and not matches:
            return None
        kind = DELETED if not matches else MODIFIED if matched else ADDED
        if kind == DELETED and not event.deleted:
            value = None  # report the last state that matched
    if value is None:
        assert previous is not None
        value = restamped(previous.value, event.revision)
    return Change(kind, event.key, value, event.revision, event.cause)


def _split(batch: Batch) -> Iterator[Batch]:
    """Split a batch into parts of about RESPONSE_BYTES. The changes of one revision stay together."""
    changes, start, size = batch.changes, 0, 0
    for index, change in enumerate(changes):
        if size >= RESPONSE_BYTES and change.revision != changes[index - 1].revision:
            if batch.initial is None:
                yield Batch(changes[start:index], changes[index - 1].revision)
            else:
                yield Batch(changes[start:index], batch.revision, initial=False)
            start, size = index, 0
        size += len(change.value)
    yield batch._replace(changes=changes[start:]) if start else batch


def _response(resource: Resource, batch: Batch, tables: ObjectReader | None) -> pb.WatchResponse:
    """Convert a batch to a gRPC message. An empty batch outside the initial state becomes a bookmark."""
    response = pb.WatchResponse(revision=batch.revision, synced=batch.initial is not False)
    for kind, key, value, revision, cause in batch.changes:
        event = response.events.add()
        event.kind = kind
        describe(event.object, resource, key, value, revision, cause)
        if tables is not None:
            event.object.json = tables.table(resource, (value,), revision=revision)
    if not batch.changes and batch.initial is None:
        response.events.add(kind=BOOKMARK).object.revision = batch.revision
    return response
