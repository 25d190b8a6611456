"""One request and its response on an HTTP/2 connection.

To the router and the handlers, a stream looks like a connection of its own: it has the client's certificate, and a
transport whose `abort` resets only this stream.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any, Final, Protocol

from aiohttp import StreamReader, hdrs
from multidict import CIMultiDict

from steersman_control.api.rest.http2.session import ErrorCode, Field, Headers, Session
from steersman_control.api.rest.request import Request

SEND_BUFFER_BYTES: Final = 64 << 10  # a handler waits while more than this is unsent
READ_BUFFER_BYTES: Final = 64 << 10  # the client's window closes while about twice this is unread
# A stream starts with the protocol's window of 64 KiB, and gets this one when its handler reads the body.
UPLOAD_WINDOW_BYTES: Final = 1 << 20
# How long a handler may run after its response is complete. One that streams in answer to HEAD might never return.
CLEANUP_S: Final = 5.0

_PSEUDO_HEADERS: Final = frozenset((b":authority", b":method", b":path", b":scheme"))  # the library refuses all others
# Converting a name's case costs more than the rest of its header. These are the names that client-go sends.
_COMMON_NAMES: Final = {
    name.lower().encode(): name
    for name in (
        hdrs.ACCEPT,
        hdrs.ACCEPT_ENCODING,
        hdrs.AUTHORIZATION,
        hdrs.CONTENT_LENGTH,
        hdrs.CONTENT_TYPE,
        hdrs.USER_AGENT,
    )
}


class Owner(Protocol):
    """What a stream needs from its connection."""

    session: Session
    transport: Any
    certificate: bytes | None

    def flush_soon(self) -> None:
        """Write the session's frames after the work that is ready to run."""

    def reset_soon(self, stream_id: int, code: ErrorCode) -> None:
        """Reset a stream after the next write."""

    def charge(self, size: int) -> None:
        """Note that a stream holds `size` more bytes."""


class Stream:
    """A request's headers and unread body, and the unsent part of its response.

    Attributes:
        request: the router's state, once the request has started.
        task: runs the handler.
        is_complete: whether the whole request has arrived.
        is_answered: whether the response has started.
        is_open: whether a response can still be sent.
        is_finished: whether we have sent the whole response, or reset the stream.
    """

    __slots__ = (
        "_body",
        "_deferred",
        "_drained",
        "_ending",
        "_held_back",
        "_owner",
        "_reader",
        "_received_bytes",
        "_unread_since",
        "_unsent",
        "_unsent_bytes",
        "_window_is_open",
        "certificate",
        "headers",
        "id",
        "is_answered",
        "is_complete",
        "is_finished",
        "is_open",
        "method",
        "request",
        "target",
        "task",
    )

    def __init__(self, owner: Owner, event: Headers) -> None:
        self._owner = owner
        self.id = event.stream_id
        self.certificate = owner.certificate
        self.method, self.target, self.headers = _request_of(event.fields)
        self.request: Request | None = None
        self.task: asyncio.Task[None] | None = None
        self.is_complete = False
        self.is_answered = False
        self.is_open = True
        self.is_finished = False
        self._received_bytes = event.size
        self._body = bytearray()  # until there is a reader
        self._reader: StreamReader | None = None
        self._held_back: int | None = None  # bytes that are not yet returned to the window, while the reader is full
        self._window_is_open = False
        self._unsent: deque[bytes | memoryview] = deque()
        self._unsent_bytes = 0
        self._unread_since: float | None = None  # the first check after the client last took a part of the response
        self._ending = False  # whether the last part of the response has been written
        self._deferred = False  # whether the session has found the buffer empty, and waits to be resumed
        self._drained: asyncio.Future[None] | None = None

    @property
    def is_authenticated(self) -> bool:
        """Whether the router has accepted the request's credentials."""
        return self.request is not None and self.request.is_authenticated

    @property
    def is_running(self) -> bool:
        """Whether the handler has been started, and has neither returned nor been cancelled."""
        return self.task is not None and not self.task.done()

    @property
    def held_bytes(self) -> int:
        """An upper bound for the memory of the request and its unsent response."""
        return self._received_bytes + self._unsent_bytes

    def unread_s(self, now: float) -> float:
        """Return for how long repeated calls have seen a complete response of which the client takes nothing."""
        if not self._ending:
            return 0.0
        if self._unread_since is None:
            self._unread_since = now
        return now - self._unread_since

    def mark_read(self) -> None:
        """Restart the time that `unread_s` measures."""
        self._unread_since = None

    def closed(self) -> None:
        """Stop the handler, and free the buffers."""
        self.is_open = False
        self._body.clear()
        self._unsent.clear()
        self._unsent_bytes = 0
        if self.task is not None and not self.task.done():
            self.task.get_loop().call_later(CLEANUP_S if self._ending else 0, self.task.cancel)
        self.request = self.task = self._reader = None  # they refer to the stream, so it would wait for the collector

    # --- the request's body ---

    def feed(self, data: bytes) -> None:
        """Add a part of the body."""
        self._received_bytes += len(data)
        if self._reader is None:
            self._body += data
            return
        self._reader.feed_data(data)
        if self._held_back is None:
            self._owner.session.consume(self.id, len(data))
        else:
            self._held_back += len(data)

    def feed_eof(self) -> None:
        """Mark the end of the body."""
        self.is_complete = True
        if self._reader is not None:
            self._reader.feed_eof()

    def whole_body(self) -> bytes:
        """Return the body of a complete request that has no reader. Raises ConnectionResetError."""
        self.require_open()  # a reset has discarded the body, and a delete would run without its options
        return bytes(self._body)

    def reader(self) -> StreamReader:
        """Create the reader of the body."""
        protocol: Any = self
        self._reader = StreamReader(protocol, READ_BUFFER_BYTES, loop=asyncio.get_running_loop())
        self._reader.feed_data(bytes(self._body))
        if self.is_complete:
            self._reader.feed_eof()
        self._held_back = len(self._body) or None  # until the handler reads
        self._body.clear()
        return self._reader

    @property
    def connected(self) -> bool:
        """Whether more of the body can arrive. For the reader."""
        return self.is_open

    def pause_reading(self) -> None:
        """Stop extending the client's window. For the reader."""
        self._held_back = self._held_back or 0

    def resume_reading(self, resume_parser: bool = True) -> None:  # noqa: ARG002 - aiohttp passes it by name
        """Extend the client's window again. For the reader."""
        if self.is_complete or not self.is_open:
            return
        if self._held_back:
            self._owner.session.consume(self.id, self._held_back)
        self._held_back = None
        if not self._window_is_open:
            self._window_is_open = True
            self._owner.session.set_window(self.id, UPLOAD_WINDOW_BYTES)
        self._owner.flush_soon()

    # --- the response ---

    def respond(self, status: int, headers: CIMultiDict[str], *, has_body: bool) -> None:
        """Send the response's headers. Raises ConnectionResetError."""
        self.require_open()
        self.is_answered = True
        self._owner.session.respond(self.id, [(":status", str(status)), *headers.items()], has_body=has_body)
        self._owner.flush_soon()
        if not has_body:
            self._ending = True
            self._finish()

    def write(self, data: bytes, *, is_last: bool = False) -> None:
        """Add to the response's body without waiting. A response that has ended ignores this."""
        if self._ending or not self.is_open:
            return
        self._ending = is_last
        if data:
            self._unsent.append(data)
            self._unsent_bytes += len(data)
        if self._deferred:
            self._deferred = False
            self._owner.session.resume(self.id)
        self._owner.flush_soon()
        self._owner.charge(len(data))

    async def drain(self) -> None:
        """Wait until the buffer has room. Raises ConnectionResetError."""
        if self._unsent_bytes > SEND_BUFFER_BYTES and not self._ending:
            self._drained = asyncio.get_running_loop().create_future()
            await self._drained
        self.require_open()

    def require_open(self) -> None:
        """Raise ConnectionResetError if the stream has been reset."""
        if not self.is_open and not self._ending:
            raise ConnectionResetError("the stream has been reset")

    def take(self, limit: int) -> tuple[bytes, bool]:
        """Remove up to `limit` bytes of the response for the session. Return them, and whether they are the last."""
        parts = []
        while self._unsent and limit:
            part = self._unsent.popleft()
            if len(part) > limit:
                view = memoryview(part)
                self._unsent.appendleft(view[limit:])
                part = view[:limit]
            parts.append(part)
            limit -= len(part)
        data = b"".join(parts)
        self._unsent_bytes -= len(data)
        self.mark_read()
        if self._drained is not None and self._unsent_bytes <= SEND_BUFFER_BYTES:
            if not self._drained.done():
                self._drained.set_result(None)
            self._drained = None
        is_last = self._ending and not self._unsent
        if is_last:
            self._finish()
        self._deferred = not data
        return data, is_last

    def _finish(self) -> None:
        self.is_finished = True
        if not self.is_complete:  # tell the client that the rest of its body is not needed
            self._owner.reset_soon(self.id, ErrorCode.NO_ERROR)

    # --- the transport ---

    @property
    def transport(self) -> Stream | None:
        """The stream itself, while it is open."""
        return self if self.is_open else None

    def abort(self) -> None:
        """Reset the stream and cancel its handler. The client gets what has been written, if it has room for it."""
        if self.is_open:
            self.is_open = False
            self.is_finished = True
            self._owner.reset_soon(self.id, ErrorCode.INTERNAL_ERROR)
            self._owner.flush_soon()
            if self.task is not None:
                self.task.get_loop().call_soon(self.task.cancel)  # as after the loss of a connection

    def is_closing(self) -> bool:
        """Return whether nothing more can be written."""
        return not self.is_open

    def get_write_buffer_size(self) -> int:
        """Return how far the client is behind, in bytes beyond what is buffered without waiting."""
        return max(0, self._unsent_bytes - SEND_BUFFER_BYTES)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return a property of the connection, such as its "peername"."""
        transport = self._owner.transport
        return transport.get_extra_info(name, default) if transport is not None else default


def _request_of(fields: list[Field]) -> tuple[str, str, CIMultiDict[str]]:
    """Return a request's method, target and headers as HTTP/1.1 gives them, because proxies pass them on."""
    pseudo_headers = {}
    headers: CIMultiDict[str] = CIMultiDict()
    for name, value in fields:
        text = value.strip(b" \t").decode("utf-8", "surrogateescape")
        if name in _PSEUDO_HEADERS:
            pseudo_headers[name] = text
        else:
            headers.add(_COMMON_NAMES.get(name) or name.decode().title(), text)
    if b":authority" in pseudo_headers:
        headers[hdrs.HOST] = pseudo_headers[b":authority"]
    if hdrs.COOKIE in headers:
        headers[hdrs.COOKIE] = "; ".join(headers.getall(hdrs.COOKIE))
    return pseudo_headers.get(b":method", ""), pseudo_headers.get(b":path", ""), headers
