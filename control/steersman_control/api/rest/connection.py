"""The fast path for ordinary HTTP requests, which are short, arrive at once and get one complete response.

Nearly all requests are like that, and a parser (httptools) with this module costs little more than half of what aiohttp
does. aiohttp handles the others: long or slow bodies, upgrades, malformed requests and everything long-running
(watches, logs, proxies). The connection is then handed over permanently, with the bytes of the unanswered request.

    data_received → parse → handle → write          ordinary
                  ↘ hand over → aiohttp             otherwise

One request over TLS costs 35 µs of CPU time here, and 60 µs with aiohttp and a trivial handler. Both servers call the
same router, so each verb has one implementation.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Final

import httptools
from aiohttp import web
from multidict import CIMultiDict

from steersman_control.api.authentication import peer_certificate
from steersman_control.api.rest.outbox import Outbox
from steersman_control.api.rest.request import LongRunningError, Request
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.streams.tcp import ReadProgress

log = logging.getLogger("control.api")

HEADERS_LIMIT: Final = 256
# The size limit of an ordinary request, and of pipelined requests that are waiting.
REQUEST_BUFFER_BYTES: Final = 64 << 10
SLOW_REQUEST_S: Final = 1.0  # the time in which all parts of an ordinary request must arrive
INLINE_BODY_BYTES: Final = 16 << 10  # a body up to this size is sent in one write with its headers
WRITE_CHUNK_BYTES: Final = 256 << 10  # a long body is encrypted and sent at this many bytes per event loop iteration
METHODS: Final = frozenset((b"GET", b"POST", b"PUT", b"PATCH", b"DELETE"))
HTTP2_START: Final = b"PRI "
BODILESS: Final = frozenset((204, 304))

_STATUS_LINES: Final = {status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n" for status in HTTPStatus}

Handle = Callable[[Request], Awaitable[web.StreamResponse | Response]]


class ParsedRequest:
    """Collects the parts of one request from httptools' callbacks.

    Attributes:
        ordinary: whether the request can take the fast path. None until all headers have arrived.
        complete: how many requests have arrived in full: more than one where a client pipelines them.
    """

    __slots__ = ("begun", "body", "complete", "headers", "ordinary", "parser", "target")

    def __init__(self) -> None:
        self.parser = httptools.HttpRequestParser(self)
        self.begin()

    def begin(self) -> None:
        """Reset for the next request."""
        self.target = self.body = b""
        self.headers: CIMultiDict[str] = CIMultiDict()
        self.ordinary: bool | None = None
        self.begun = self.complete = 0

    def on_message_begin(self) -> None:
        self.begun += 1

    def on_url(self, url: bytes) -> None:
        self.target += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers.add(name.decode(), value.decode("utf-8", "surrogateescape"))

    def on_headers_complete(self) -> None:
        parser, headers = self.parser, self.headers
        self.ordinary = (
            parser.get_method() in METHODS
            and parser.should_keep_alive()
            and parser.get_http_version() == "1.1"
            and "Expect" not in headers
            and "Transfer-Encoding" not in headers
            and int(headers.get("Content-Length", 0)) <= REQUEST_BUFFER_BYTES
            and len(headers) <= HEADERS_LIMIT
        )

    def on_body(self, body: bytes) -> None:
        self.body += body

    def on_message_complete(self) -> None:
        self.complete += 1


class Connection(asyncio.Protocol):
    """An accepted connection.

    Args:
        handle: answers a request, or raises LongRunningError if it needs aiohttp.
        aiohttp: creates the protocol that takes over the connection.
        http2: creates the protocol for a client that starts HTTP/2.
        connections: the set of open connections. This connection adds and removes itself.
        outbox: sends the short responses.
        idle_s: seconds without a request after which the connection is closed. A client that stops reading a response
            is disconnected after at most twice that time.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        handle: Handle,
        aiohttp: Callable[[], asyncio.Protocol],
        http2: Callable[[], asyncio.Protocol],
        connections: set[Connection],
        outbox: Outbox,
        idle_s: float,
    ) -> None:
        self._loop = loop
        self._message = ParsedRequest()
        self._handle = handle
        self._aiohttp = aiohttp
        self._http2 = http2
        self._connections = connections
        self._outbox = outbox
        self._idle_s = idle_s
        self._active_at = loop.time()
        self._progress = ReadProgress()
        self._timer: asyncio.TimerHandle | None = None
        self._received = b""  # the raw bytes of the current request
        self._slow_timer: asyncio.TimerHandle | None = None  # set while a request is incomplete
        self._pipelined = b""  # bytes that arrived while a request was being handled
        self.under_way = False
        self._next_request: asyncio.Future[Request] = loop.create_future()
        self.serving: asyncio.Task[None] | None = None
        self._finishing = False
        self._may_be_http2 = False  # until the client's first bytes have arrived
        self._drained: asyncio.Future[None] | None = None  # while the client is not reading
        self.transport: Any = None
        self.certificate: bytes | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start serving after the TLS handshake. The client certificate applies to all requests of the connection."""
        tls = transport.get_extra_info("ssl_object")
        self._may_be_http2 = tls is not None and tls.selected_alpn_protocol() == "h2"
        self.transport = transport
        self.certificate = peer_certificate(transport)
        self._timer = self._loop.call_later(self._idle_s, self._close_if_idle)
        # One task serves all requests, because creating a task costs more than parsing a request.
        self.serving = self._loop.create_task(self._serve())
        self._connections.add(self)

    def connection_lost(self, _exc: Exception | None) -> None:
        """Cancel the current request, because the client has disconnected."""
        self._detach()

    def pause_writing(self) -> None:
        """Pause the response, because the client reads it too slowly."""
        self._drained = self._loop.create_future()
        self._active_at = self._loop.time()

    def resume_writing(self) -> None:
        """Resume the response, because the client has caught up."""
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)
        self._drained = None
        self._active_at = self._loop.time()

    def data_received(self, data: bytes) -> None:
        """Start handling a request, or buffer data that arrived while another one is being handled."""
        if self._may_be_http2:
            self._choose_version(data)
            return
        if self.under_way:
            self._pipelined += data
            if len(self._pipelined) > REQUEST_BUFFER_BYTES:
                self.transport.pause_reading()
            return
        message = self._message
        if not self._received:
            message.begin()
            self._active_at = self._loop.time()
        self._received += data
        try:
            message.parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            message.ordinary = False
        if message.ordinary is False or message.begun > 1 or len(self._received) > REQUEST_BUFFER_BYTES:
            self._hand_over(self._aiohttp)
        elif not message.complete:
            self._slow_timer = self._slow_timer or self._loop.call_later(SLOW_REQUEST_S, self._hand_over, self._aiohttp)
        else:
            if self._slow_timer is not None:
                self._slow_timer.cancel()
                self._slow_timer = None
            method, target = message.parser.get_method().decode(), message.target.decode("utf-8", "surrogateescape")
            self.under_way = True
            self._next_request.set_result(Request(method, target, message.headers, self, message.body))
            self._outbox.hold()

    def _choose_version(self, data: bytes) -> None:
        """Go by the first bytes, because a client may offer HTTP/2 and then send HTTP/1.1."""
        self._received += data
        if self._received.startswith(HTTP2_START):
            self._hand_over(self._http2)
        elif not HTTP2_START.startswith(self._received):
            self._may_be_http2 = False
            data, self._received = self._received, b""
            self.data_received(data)

    def finish(self) -> None:
        """Close the connection after the current request has been answered."""
        self._finishing = True
        if not self.under_way:
            self._close()

    def _write(self, data: bytes) -> None:
        if self.transport is not None:  # the client may have disconnected while the response was held
            self.transport.write(data)

    def _close(self) -> None:
        self._outbox.flush()
        if self.transport is not None:
            self.transport.close()

    async def _serve(self) -> None:
        """Answer one request after the other."""
        while True:
            request = await self._next_request
            self._next_request = self._loop.create_future()
            try:
                await self._answer(request)
            except LongRunningError:
                self._received += self._pipelined
                self._hand_over(self._aiohttp)
                return
            except ConnectionError:
                self._close()
                return
            # Close even if only an awaited task was cancelled, because no further requests would be answered.
            except asyncio.CancelledError:
                self._close()
                raise
            except Exception:
                log.exception("cannot send the response to %s %s", request.method, request.target)
                self._close()
                return
            del request  # free the request while the connection is idle
            self.under_way = False
            self._received = b""
            if self._finishing:
                self._close()
                return
            if self._pipelined:
                data, self._pipelined = self._pipelined, b""
                self.transport.resume_reading()
                self.data_received(data)

    async def _answer(self, request: Request) -> None:
        response = await self._handle(request)
        assert isinstance(response, Response)  # all others need the request's stream
        if response.needs_compression:
            await response.compress()
        head, body = _head(response, int(self._loop.time())), response.body
        if len(body) <= INLINE_BODY_BYTES:
            self._outbox.send(self._write, head + body)
        else:
            view = memoryview(body)
            self.transport.writelines((head, view[:WRITE_CHUNK_BYTES]))
            for start in range(WRITE_CHUNK_BYTES, len(body), WRITE_CHUNK_BYTES):
                await (self._drained or asyncio.sleep(0))
                self.transport.write(view[start : start + WRITE_CHUNK_BYTES])
        if self._drained is not None:
            await self._drained

    def _hand_over(self, protocol: Callable[[], asyncio.Protocol]) -> None:
        """Hand the connection to another protocol, from the start of the current request."""
        transport, successor = self.transport, protocol()
        if transport is None:
            return
        self._outbox.flush()
        self._detach()
        transport.resume_reading()  # before the handover, because aiohttp may pause reading again
        transport.set_protocol(successor)
        successor.connection_made(transport)
        successor.data_received(self._received)

    def _detach(self) -> None:
        """Give up ownership of the connection."""
        self.transport = None
        for running in (self._timer, self._slow_timer, self.serving):
            if running is not None:
                running.cancel()
        self._connections.discard(self)

    def _close_if_idle(self) -> None:
        """Close the connection if the client has neither sent a request nor read its response for too long."""
        if self._progress.is_catching_up(self.transport):
            self._active_at = self._loop.time()
        is_unread = self._drained is not None
        idle = 0.0 if self.under_way and not is_unread else self._loop.time() - self._active_at
        if idle < self._idle_s:
            self._timer = self._loop.call_later(self._idle_s - idle, self._close_if_idle)
        elif is_unread:
            self.transport.abort()  # closing would wait for the client to read the buffer
        else:
            self._close()


@lru_cache(maxsize=1)
def current_date(_second: int) -> str:
    """Return the current time for the Date header. The argument makes the cache expire every second."""
    return formatdate(usegmt=True)


def _head(response: Response, second: int) -> bytes:
    """Return the status line and headers. `second` is the event loop's time."""
    body, headers = response.body, response.headers
    lines = "\r\n".join(map(": ".join, headers.items())) + "\r\n"  # a Response always has a header
    if lines.count("\n") != len(headers) or lines.count("\r") != len(headers):
        raise ValueError(f"a response header contains a line break: {lines!r}")
    line = (
        _STATUS_LINES.get(response.status) or f"HTTP/1.1 {response.status} \r\n"
    )  # webhooks refuse with codes of their own
    length = "" if response.status in BODILESS else f"Content-Length: {len(body)}\r\n"
    return f"{line}{lines}{length}Date: {current_date(second)}\r\n\r\n".encode()
