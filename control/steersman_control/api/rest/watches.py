"""Watches over HTTP.

Events are JSON lines in a chunked response, which ends on a disconnect, a timeout or an error. Browsers use a
WebSocket, with one message for each event. In protobuf, each event is prefixed with its length.

A watch with resourceVersion N starts with the changes after N. Without a resourceVersion, or with 0, it starts with the
current state as ADDED events. With sendInitialEvents, a bookmark marks the end of these events (KEP 3157). An error
before the first event becomes the response's status. A later error is sent as a final ERROR event.

While a slow client accepts no bytes, nothing is read from the store for it. The store buffers its events up to a limit.
Then the watch ends with an ERROR event 410, and the client lists again. A client that reads nothing for `STALLED_S` is
disconnected.

Identical watches that have caught up share their encoded bytes, which are written directly to their connections
(`SharedChunks`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, suppress
from functools import partial as bound
from typing import Any, Final
from weakref import WeakValueDictionary

import msgspec
from aiohttp import HttpVersion11, hdrs, web

from steersman.clock import Entropy
from steersman.errors import ApiError
from steersman_control import watchdog
from steersman_control.api.handlers import Handlers
from steersman_control.api.reads.guard import guarded
from steersman_control.api.reads.objects import Listing
from steersman_control.api.reads.watches import ADDED, DELETED, MODIFIED, Batch, Change, WatchStream, changes_of
from steersman_control.api.requestinfo import Target
from steersman_control.api.rest import negotiation, protobuf, responses, summaries
from steersman_control.api.rest.http2.stream import Stream
from steersman_control.api.rest.negotiation import JSON_TYPE, PROTOBUF_TYPE, Representation
from steersman_control.api.rest.query import ListOptions, Query, list_options
from steersman_control.api.rest.reads import ReadHandlers, included, partial, selection_of
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import CACHE_CONTROL
from steersman_control.api.rest.streams.connections import accept_websocket, requests_upgrade, subprotocols, while_open
from steersman_control.api.selection import Selection
from steersman_control.store.interface import Event, EventBatch
from steersman_control.transport import metrics

# A watch without a timeout ends after a random time between this and twice this, so watches do not all end together.
MIN_TIMEOUT_S: Final = 1800.0
STALLED_S: Final = 60.0  # a client that reads nothing for this long is disconnected
CHUNK: Final = 256 << 10  # bytes of events written at once
INITIAL_END: Final = "k8s.io/initial-events-end"

_TYPES: Final[dict[int, bytes]] = {ADDED: b"ADDED", MODIFIED: b"MODIFIED", DELETED: b"DELETED"}


class WatchHandlers:
    """Serves watch requests."""

    def __init__(self, handlers: Handlers, reads: ReadHandlers, entropy: Entropy) -> None:
        self._handlers = handlers
        self._reads = reads
        self._entropy = entropy
        self._shared = WeakValueDictionary[tuple[object, ...], SharedChunks]()  # one for each set of identical watches

    async def watch(
        self, request: Request, target: Target, query: Query, representation: Representation
    ) -> web.StreamResponse:
        """Stream the changes of the matching objects."""
        options = list_options(query, watch=True)
        is_websocket = requests_upgrade(request.stream(), "websocket")
        if is_websocket:  # its messages are text, so protobuf is not available
            representation = negotiation.representation_of(request.headers.get("Accept", ""), stream=True)
        representation = summaries.negotiate(target.resource, query, representation)
        if representation.kind is negotiation.TABLE:
            included(query)  # refuse an unknown value before anything is sent
        selection = selection_of(target, options)
        revision = options.revision or 0
        initial = options.initial_events if options.initial_events is not None else not revision
        stream = await self._handlers.watching.follow(
            target.resource, target.namespace, target.caller, selection, after=revision, initial=initial
        )
        open_watches = metrics.STREAMS.labels("watch")
        open_watches.inc()
        try:
            async with aclosing(stream):
                encoder = EventEncoder(target, representation, query, self._reads, options)
                if is_websocket:
                    return await self._send_over_websocket(request.stream(), options, stream, encoder)
                resource, connection = target.resource, request.stream()
                # If possible, let the store's events go straight to the connection, encoded once for identical watches.
                direct = connection.transport is not None and connection.version >= HttpVersion11
                if direct and resource.served_as_stored and representation.kind is not negotiation.TABLE:
                    key = resource.prefix, target.namespace, selection.labels, selection.fields, representation
                    shared = self._shared.setdefault(key, SharedChunks(selection, encoder))
                    chunked = not isinstance(connection.transport, Stream)  # HTTP/2 has frames instead
                    stream.forward(bound(shared.send, connection.transport, chunked))
                warnings = selection.warnings()
                if resource.deprecation:
                    warnings.append(resource.deprecation)
                return await self._send(connection, options, stream, encoder, warnings)
        finally:
            open_watches.dec()

    async def _send(
        self,
        request: web.Request,
        options: ListOptions,
        stream: WatchStream,
        encoder: EventEncoder,
        warnings: list[str],
    ) -> web.StreamResponse:
        headers = {hdrs.CONTENT_TYPE: encoder.content_type, hdrs.CACHE_CONTROL: CACHE_CONTROL}
        response = web.StreamResponse(headers=headers)
        if warnings:
            responses.add_warnings(response.headers, warnings)
        if request.version >= HttpVersion11:
            response.enable_chunked_encoding()
        # The headers confirm to the client that its watch has started, though nothing may happen for hours.
        await response.prepare(request)
        try:
            await self._send_events(options, stream, encoder, bound(_write, request, response))
        except StalledError:
            response.force_close()
            if request.transport is not None:
                request.transport.abort()
            return response
        await response.write_eof()
        return response

    async def _send_over_websocket(
        self, request: web.Request, options: ListOptions, stream: WatchStream, encoder: EventEncoder
    ) -> web.StreamResponse:
        websocket = await accept_websocket(request, tuple(subprotocols(request)))  # the subprotocol has no effect

        async def write(data: bytes) -> None:
            for line in data.splitlines():
                await websocket.send_str(line.decode())

        await while_open(websocket, self._send_events(options, stream, encoder, write))
        await websocket.close()
        return websocket

    async def _send_events(
        self,
        options: ListOptions,
        stream: WatchStream,
        encoder: EventEncoder,
        write: Callable[[bytes], Awaitable[None]],
    ) -> None:
        """Write events until the time is up, or until an error, which is sent too."""

        async def send() -> None:
            async for batch in stream:
                for data in encoder.of(batch):
                    await write(data)

        seconds = options.timeout_s or MIN_TIMEOUT_S * (1 + self._entropy.jitter())
        try:
            async with asyncio.timeout(seconds):
                await guarded(send())
        except TimeoutError:
            pass
        except ApiError as error:
            if error.reason != "ServiceUnavailable":  # on shutdown, the client resumes on another member
                await write(encoder.event(b"ERROR", msgspec.json.encode(error.to_document())))


def _line(kind: bytes, document: bytes) -> bytes:
    """Encode an event as a JSON line."""
    return b'{"type":"%b","object":%b}\n' % (kind, document)


class StalledError(Exception):
    """The client has read nothing for STALLED_S."""


async def _write(request: web.Request, response: web.StreamResponse, data: bytes) -> None:
    """Write, and wait while the send buffer is full. Raises StalledError."""
    transport = request.transport
    if transport is None or not transport.get_write_buffer_size():
        await response.write(data)
        return
    timer = asyncio.timeout(STALLED_S)
    try:
        async with timer:
            await response.write(data)
    except TimeoutError:
        if timer.expired():
            raise StalledError from None
        raise


class SharedChunks:
    """Filters events and encodes them, once for all identical watches."""

    def __init__(self, selection: Selection, encoder: EventEncoder) -> None:
        self._selection = selection
        self._encoder = encoder
        self._revisions = 0, 0  # the first and the last revision in `_data`
        self._data: bytes | None = None
        self._chunk = b""  # `_data` as a chunk of HTTP/1.1, once a watch has needed it

    def send(self, transport: Any, chunked: bool, events: Sequence[Event]) -> bool:
        """Send the events of whole revisions without waiting. Return False if they are too large or the client is slow."""
        revisions = events[0].revision, events[-1].revision
        if revisions != self._revisions:
            self._revisions = revisions
            self._chunk = b""
            self._data = None  # if the watchdog interrupts, each watch retries and fails on its own
            with suppress(watchdog.StalledError):
                self._data = watchdog.WATCHDOG.call(None, self._encoded, events)
        if self._data is None or transport.get_write_buffer_size() or transport.is_closing():
            return False
        if self._data and chunked:
            self._chunk = self._chunk or b"%x\r\n%b\r\n" % (len(self._data), self._data)
            transport.write(self._chunk)
        elif self._data:
            transport.write(self._data)
        return True

    def _encoded(self, events: Sequence[Event]) -> bytes | None:
        """Encode the matching events. Return b"" if none matches, and None if they are too large."""
        revision = events[-1].revision
        changes = changes_of(EventBatch(tuple(events), revision), self._selection)
        if not changes:
            return b""
        if sum(len(change.value) for change in changes) > CHUNK:
            return None
        return b"".join(self._encoder.of(Batch(changes, revision)))


class EventEncoder:
    """Encodes events in one client's representation."""

    def __init__(
        self, target: Target, representation: Representation, query: Query, reads: ReadHandlers, options: ListOptions
    ) -> None:
        self._resource = target.resource
        self._representation = representation
        self._query = query
        self._reads = reads
        self._bookmarks = options.bookmarks
        self._marks_initial_end = bool(options.initial_events)
        self._columns_sent = False  # whether a Table with the columns' definitions was sent
        in_protobuf = representation.media == PROTOBUF_TYPE
        self.content_type = f"{PROTOBUF_TYPE};stream=watch" if in_protobuf else JSON_TYPE
        self.event: Callable[[bytes, bytes], bytes] = protobuf.event if in_protobuf else _line

    def of(self, batch: Batch) -> Iterator[bytes]:
        """Yield a batch's encoded events, in chunks."""
        portion: list[bytes] = []
        size = 0
        for change in batch.changes:
            line = self.event(_TYPES[change.kind], self._object(change))
            portion.append(line)
            size += len(line)
            if size >= CHUNK:
                yield b"".join(portion)
                portion, size = [], 0
        if batch.initial and self._marks_initial_end:
            portion.append(self._bookmark(batch.revision, ended=True))
        elif not batch.changes and batch.initial is None and self._bookmarks:
            portion.append(self._bookmark(batch.revision))
        if portion:
            yield b"".join(portion)

    def _object(self, change: Change) -> bytes:
        match self._representation.kind:
            case negotiation.TABLE:
                headers, self._columns_sent = not self._columns_sent, True
                return self._reads.table(
                    self._resource,
                    Listing((), change.revision),
                    (change.value,),
                    self._representation,
                    self._query,
                    headers=headers,
                )
            case summaries.SUMMARIZED.kind:
                return summaries.with_summary(self._resource, change.value)
            case negotiation.METADATA:
                return partial(change.value, self._representation)
        return self._reads.serialized.whole(self._resource, change.value)

    def _bookmark(self, revision: int, *, ended: bool = False) -> bytes:
        """Encode a bookmark. `ended` marks the end of the initial events."""
        metadata: dict[str, object] = {"resourceVersion": str(revision)}
        if ended:
            metadata["annotations"] = {INITIAL_END: "true"}
        resource, representation = self._resource, self._representation
        value = msgspec.json.encode({"kind": resource.kind, "apiVersion": resource.api_version, "metadata": metadata})
        if representation.kind is not negotiation.TABLE:
            return self.event(b"BOOKMARK", self._reads.represent_one(resource, value, representation, self._query))
        listing = Listing((), revision)
        table = msgspec.json.decode(
            self._reads.table(resource, listing, (), representation, self._query, headers=not self._columns_sent)
        )
        if ended:  # a Table has no annotations, so a row carries them
            row_object = msgspec.Raw(partial(value, representation))
            table["rows"] = [{"cells": [""] * len(resource.columns), "object": row_object}]
        return self.event(b"BOOKMARK", msgspec.json.encode(table))
