"""One client's HTTP/2 connection.

    data_received → session → events → a task for each request → its stream's buffer → session → one write

No request can hold up another. The connection is read whatever the handlers do, so pings and window updates always
arrive. A stream that is not read keeps its bytes in its own buffer, and only its own handler waits. Reading, starting
requests and writing each do a bounded amount of work in one turn of the event loop.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from steersman._validity import validity_of
from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman_control.api.authentication import peer_certificate
from steersman_control.api.limits import ALL_HEADERS_BYTES, HEADER_BYTES
from steersman_control.api.rest import responses
from steersman_control.api.rest.connection import HEADERS_LIMIT, WRITE_CHUNK_BYTES, Handle
from steersman_control.api.rest.grpc_bridge import Filters
from steersman_control.api.rest.http2 import adapter, handover, limits
from steersman_control.api.rest.http2.session import Closed, Data, Ended, ErrorCode, Headers, ProtocolError, Session
from steersman_control.api.rest.http2.starter import Starter
from steersman_control.api.rest.http2.stream import Stream
from steersman_control.api.rest.streams.tcp import ReadProgress, keepalive
from steersman_control.watchdog.timeslice import SLICE_S

CONNECTION_WINDOW_BYTES: Final = 16 << 20  # the streams' windows limit memory, so this one need not
READ_BYTES: Final = 16 << 10  # the time slice is checked after this many bytes
RECOUNT_BYTES: Final = 1 << 20  # the memory of unauthenticated requests is counted after this many new bytes
CHECKS_PER_IDLE_PERIOD: Final = 6  # how often a connection looks for unread responses
CLOSE_TIMEOUT_S: Final = 5.0  # for a client that does not read the last frames

_CLOCK: Final = SystemClock()  # the same clock as in a TLS handshake


class Http2Connection(asyncio.Protocol):
    """A connection on which the client has started HTTP/2.

    Args:
        handle: answers a request.
        grpc: creates the protocol that takes over if the first request is a gRPC call.
        connections: the set of open connections. This connection adds and removes itself.
        idle_s: seconds without a request after which the connection is closed. A complete response that is not read
            for this long is reset.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        handle: Handle,
        grpc: Callable[[Filters], asyncio.Protocol],
        connections: set[Http2Connection],
        idle_s: float,
    ) -> None:
        self._loop = loop
        self._grpc = grpc
        self._connections = connections
        self._idle_s = idle_s
        self._active_at = loop.time()
        self._streams: dict[int, Stream] = {}
        self._starter = Starter(loop, handle, self.flush_soon)
        self._resets: list[tuple[int, ErrorCode]] = []
        self._budget = limits.ResetBudget(loop.time())
        self._authenticated = False  # whether any request has been authenticated
        self._uncounted_bytes = 0
        self._sent_at_last_check = 0  # bytes of response bodies
        self._progress = ReadProgress()
        self._opening: handover.Opening | None = handover.Opening()  # until the first request
        self._unread = b""  # what did not fit into a time slice
        self._flush_is_due = False
        self._writable = True
        self._goaway_reason = ""  # while a GOAWAY waits to be written
        self.transport: Any = None
        self.certificate: bytes | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the session. The client certificate applies to all requests of the connection."""
        self.transport = transport
        self.certificate = peer_certificate(transport)
        self.session = Session(self._streams)
        self.supervising = self._loop.create_task(self._supervise())  # ends with the connection
        self._connections.add(self)

    def connection_lost(self, _exc: Exception | None) -> None:
        """Cancel all requests."""
        self._detach()

    def pause_writing(self) -> None:
        """Keep the frames in the session, because the client reads too slowly."""
        self._writable = False

    def resume_writing(self) -> None:
        """Write again, because the client has caught up."""
        self._writable = True
        self.flush_soon()

    def finish(self, reason: str = "the member is stopping") -> None:
        """Send GOAWAY, and close the connection when the requests that have arrived are answered."""
        self._goaway_reason = reason
        self._flush()

    # --- reading ---

    def data_received(self, data: bytes) -> None:
        """Process frames for one time slice, and leave the rest for the next turn."""
        if self.transport is None:
            return
        if self._opening is not None and not self._opening.add_received(data):
            self._close(ErrorCode.ENHANCE_YOUR_CALM, "too many bytes before the first request")
            return
        if self._unread:
            self._unread += data
        else:
            self._receive(data)

    def _receive(self, data: bytes) -> None:
        deadline = _CLOCK.monotonic() + SLICE_S  # uvloop's time does not advance within a turn
        for start in range(0, len(data), READ_BYTES):
            if start and self._opening is None and _CLOCK.monotonic() > deadline:
                self.transport.pause_reading()
                self._unread = data[start:]
                self._loop.call_soon(self._receive_unread)
                break
            try:
                self.session.receive(data[start : start + READ_BYTES])
            except ProtocolError:
                self._close(ErrorCode.PROTOCOL_ERROR, "invalid frames, or far too many headers")
                return
            self._dispatch()
            if self.transport is None:
                return
        if not self._writable and self.session.unsent_frames > limits.MAX_UNSENT_FRAMES:
            self._close(ErrorCode.ENHANCE_YOUR_CALM, "the client does not read")
            return
        self._starter.start()
        if not self._flush_is_due:
            self._flush()

    def _receive_unread(self) -> None:
        data, self._unread = self._unread, b""
        if self.transport is not None:
            self.transport.resume_reading()  # takes effect in the next turn
            self._receive(data)

    def _dispatch(self) -> None:
        """Act on the session's events."""
        for event in self.session.events():
            if self.transport is None:
                return
            if isinstance(event, Headers):
                self._on_headers(event)
            elif isinstance(event, Ended):
                self._on_ended(event)
            elif isinstance(event, Closed):
                self._on_closed(event)
            elif isinstance(event, Data):
                self._on_data(event)
            else:
                self._choose_rest()
                self._count_reset()

    def _on_headers(self, event: Headers) -> None:
        if event.stream_id in self._streams:  # trailers
            return
        if self._opening is not None:
            if handover.is_grpc(event.fields):
                self._hand_over(self._opening)
                return
            self._choose_rest()
        stream = self._streams[event.stream_id] = Stream(self, event)
        self._active_at = self._loop.time()
        if (error := _refusal(stream, event)) is not None:
            adapter.send(stream, responses.of_error(error))
            self._count_reset()
        else:
            self._starter.add(stream)
        self.charge(event.size)

    def _on_data(self, event: Data) -> None:
        self.session.consume(0, len(event.data))  # at once, so that an unread body does not block other streams
        if (stream := self._streams.get(event.stream_id)) is not None:
            stream.feed(event.data)
            self.charge(len(event.data))

    def _on_ended(self, event: Ended) -> None:
        if (stream := self._streams.get(event.stream_id)) is not None:
            stream.feed_eof()
            self._starter.stop_waiting(stream)

    def _on_closed(self, event: Closed) -> None:
        if (stream := self._streams.pop(event.stream_id, None)) is None:
            return
        self._starter.stop_waiting(stream)
        self._authenticated = self._authenticated or stream.is_authenticated
        self._active_at = self._loop.time()
        # A reset is the ordinary way to stop a watch, which has passed flow control like any other request.
        is_ordinary = stream.is_finished or (stream.is_answered and stream.is_authenticated)
        stream.closed()
        if not is_ordinary:
            self._count_reset()

    def _choose_rest(self) -> None:
        if self._opening is not None:
            self._opening = None
            self.session.set_window(0, CONNECTION_WINDOW_BYTES)

    def _hand_over(self, opening: handover.Opening) -> None:
        transport = self.transport
        self._detach()
        transport.write(handover.UNLIMITED_STREAMS)
        successor = self._grpc(handover.filters_after(bytes(opening.sent) + handover.UNLIMITED_STREAMS))
        transport.set_protocol(successor)
        successor.connection_made(transport)
        if not self._writable:
            successor.pause_writing()
        successor.data_received(bytes(opening.received))

    # --- writing ---

    def flush_soon(self) -> None:
        """Write the session's frames after the work that is ready to run, so that responses share a write."""
        if not self._flush_is_due:
            self._flush_is_due = True
            self._loop.call_soon(self._flush)

    def reset_soon(self, stream_id: int, code: ErrorCode) -> None:
        """Reset a stream after the next write. A reset would discard the frames that are still in the session."""
        self._resets.append((stream_id, code))

    def _flush(self) -> None:
        self._flush_is_due = False
        if self.transport is None or not self._writable:
            return
        if self._goaway_reason:  # not earlier, because the library accepts requests until it has sent the frame
            self.session.go_away(ErrorCode.NO_ERROR, self._goaway_reason)
            self._goaway_reason = ""
        data = self.session.send(WRITE_CHUNK_BYTES)
        if len(data) >= WRITE_CHUNK_BYTES or self._resets:
            self.flush_soon()
        if data:
            self.transport.write(data)
            if self._opening is not None:
                self._opening.sent += data
        self._dispatch()
        if self.transport is None:
            return
        resets, self._resets = self._resets, []
        for stream_id, code in resets:
            if stream_id in self._streams:
                self.session.reset(stream_id, code)
        if len(data) < WRITE_CHUNK_BYTES and self.session.is_finished:
            self._disconnect()

    # --- limits ---

    def charge(self, size: int) -> None:
        """Note that a stream holds more bytes. Close the connection if unauthenticated requests hold too many."""
        self._uncounted_bytes += size
        if self._uncounted_bytes >= RECOUNT_BYTES:
            self._uncounted_bytes = 0
            unproven = [stream.held_bytes for stream in self._streams.values() if not stream.is_authenticated]
            self._authenticated = self._authenticated or len(unproven) < len(self._streams)
            if sum(unproven) > (limits.WAITING_BYTES if self._authenticated else limits.UNAUTHENTICATED_BYTES):
                self._close(ErrorCode.ENHANCE_YOUR_CALM, "unauthenticated requests use too much memory")

    def _count_reset(self) -> None:
        if not self._budget.spend(self._loop.time(), authenticated=self._authenticated):
            self._close(ErrorCode.ENHANCE_YOUR_CALM, "too many cancelled or malformed requests")

    def reset_unread_responses(self, now: float) -> None:
        """Free the complete responses that the client does not read. No handler is left to limit their time.

        A response that only waits for its turn on a slow connection stays.
        """
        is_reading = self.session.sent_body_bytes > self._sent_at_last_check
        self._sent_at_last_check = self.session.sent_body_bytes
        if self._progress.is_catching_up(self.transport):
            is_reading = True
            if self._authenticated:  # the end of a closed stream's response may still be in the buffers
                self._active_at = self._loop.time()
        for stream in list(self._streams.values()):
            if is_reading and self.session.has_window(stream.id):
                stream.mark_read()
            if stream.unread_s(now) >= self._idle_s:
                del self._streams[stream.id]  # at once, because a blocked connection cannot send the reset
                stream.closed()
                self.session.reset(stream.id, ErrorCode.INTERNAL_ERROR)
                self.flush_soon()

    async def _supervise(self) -> None:
        """Close the connection when it has been idle for too long, or when the client's host is gone.

        Only a handshake checks that a certificate is valid, and a connection with watches is never idle. So when the
        certificate expires, the client is sent to a new connection.
        """
        expiry = validity_of(self.certificate).not_after if self.certificate else None
        async with keepalive(self):
            while (remaining_s := self._active_at + self._idle_s - self._loop.time()) > 0:
                valid_s = (expiry - _CLOCK.now()).total_seconds() if expiry else math.inf
                if valid_s <= 0:
                    expiry = None
                    self.finish("the client certificate has expired")
                await asyncio.sleep(min(remaining_s, valid_s, self._idle_s / CHECKS_PER_IDLE_PERIOD))
                self.reset_unread_responses(self._loop.time())
                if any(stream.is_authenticated for stream in self._streams.values()):
                    self._active_at = self._loop.time()
            self._close(ErrorCode.NO_ERROR, "the connection is idle")

    # --- closing ---

    def _close(self, code: ErrorCode, reason: str) -> None:
        """Send GOAWAY, and end all requests."""
        if self.transport is not None:
            self.session.go_away(code, reason)
            self.transport.write(self.session.send(WRITE_CHUNK_BYTES))
            self._disconnect()

    def _disconnect(self) -> None:
        transport = self.transport
        self._detach()
        transport.close()
        self._loop.call_later(CLOSE_TIMEOUT_S, abort, transport)

    def _detach(self) -> None:
        """Give up ownership of the connection."""
        if self.transport is None:
            return
        self.transport = None
        for stream in self._streams.values():
            self._starter.stop_waiting(stream)
            stream.closed()
        self._streams.clear()
        self.session.close()
        self.supervising.cancel()
        self._connections.discard(self)


def abort(transport: Any) -> None:
    """Drop a connection that may already be closed."""
    with suppress(AttributeError):  # raised by asyncio when a TLS transport is closed twice
        transport.abort()


def _refusal(stream: Stream, event: Headers) -> ApiError | None:
    """Return the error for a request that the router must not get."""
    if event.too_large:
        message = (
            f"the request's headers are too large: the limits are {HEADERS_LIMIT} headers, "
            f"{HEADER_BYTES} bytes in one, and {ALL_HEADERS_BYTES} bytes in all"
        )
        return ApiError("BadRequest", message, code=431)
    if stream.method == "POST" and handover.is_grpc(event.fields):
        return ApiError("BadRequest", "this connection serves REST: open another one for gRPC", code=421)
    return None
