"""A small HTTP/1.1 server for the agent's endpoints: one request for each connection, optionally over TLS.

Any pod can connect to a port of its node, so clients can hold only a bounded amount of the agent's memory and file
descriptors. The server accepts connections itself, which lets it count them before their TLS handshake. At the limit, the
oldest connection is closed. Real requests take milliseconds, so idle connections cannot keep them out.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from http import HTTPStatus
from typing import Final, NamedTuple

import httptools

log = logging.getLogger(__name__)

PLAIN: Final = "text/plain; charset=utf-8"
MAX_CONNECTIONS: Final = 64  # a TLS connection has buffers of about 300 KiB
MAX_HEAD_BYTES: Final = 64 << 10  # OIDC tokens with many groups are tens of kilobytes
REQUEST_TIMEOUT_S: Final = 10.0  # for the handshake and the request's head
RESPONSE_TIMEOUT_S: Final = 60.0


class Request(NamedTuple):
    """`path` has no slashes around it. `certificate` is the client's verified certificate in DER, or empty."""

    method: str
    path: str
    query: str = ""
    authorization: str = ""
    certificate: bytes = b""


class Response(NamedTuple):
    status: int
    content_type: str
    body: bytes


NOT_FOUND: Final = Response(404, PLAIN, b"404 page not found\n")

Handler = Callable[[Request], Awaitable[Response]]


def listen(host: str, port: int) -> socket.socket:
    """A listening socket for `serve`. An empty host means all addresses. Raises OSError."""
    is_ipv6 = ":" in host or (not host and socket.has_dualstack_ipv6())
    family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
    listener = socket.create_server((host, port), family=family, dualstack_ipv6=is_ipv6 and not host)
    listener.setblocking(False)
    return listener


async def serve(listener: socket.socket, handle: Handler, tls: Callable[[], ssl.SSLContext] | None = None) -> None:
    """Serve requests until cancelled. `tls` is called for each connection, so that certificates can be replaced."""
    loop = asyncio.get_running_loop()
    connections: list[asyncio.Task[None]] = []  # the oldest first
    try:
        while True:
            client, _ = await loop.sock_accept(listener)
            connections = [task for task in connections if not task.done()]
            if len(connections) >= MAX_CONNECTIONS:
                connections.pop(0).cancel()
            connections.append(asyncio.ensure_future(_serve_connection(client, handle, tls() if tls else None)))
            await asyncio.sleep(0)  # accepting does not yield while connections are waiting
    finally:
        for task in connections:
            task.cancel()


async def _serve_connection(client: socket.socket, handle: Handler, tls: ssl.SSLContext | None) -> None:
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    with suppress(OSError, EOFError, httptools.HttpParserError):  # gone, slow or not HTTP
        async with asyncio.timeout(REQUEST_TIMEOUT_S) as timeout:
            transport, _ = await loop.connect_accepted_socket(lambda: protocol, client, ssl=tls)
            try:
                request = await _read_request(reader)
                if session := transport.get_extra_info("ssl_object"):
                    request = request._replace(certificate=session.getpeercert(binary_form=True) or b"")
                timeout.reschedule(loop.time() + RESPONSE_TIMEOUT_S)
                with closing(asyncio.StreamWriter(transport, protocol, reader, loop)) as writer:
                    writer.write(await _respond(request, handle))
                await writer.wait_closed()
            finally:
                transport.abort()


async def _respond(request: Request, handle: Handler) -> bytes:
    try:
        response = await handle(request)
    except Exception:
        log.exception("cannot serve /%s", request.path)
        response = Response(500, PLAIN, b"internal error: see the agent's log\n")
    head = (
        f"HTTP/1.1 {response.status} {HTTPStatus(response.status).phrase}\r\nContent-Type: {response.content_type}\r\n"
        f"Content-Length: {len(response.body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + (b"" if request.method == "HEAD" else response.body)


class _Head:
    """Collects what httptools' parser finds."""

    def __init__(self) -> None:
        self.url = self.authorization = b""
        self.is_complete = False

    def on_url(self, part: bytes) -> None:
        self.url += part

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"authorization":
            self.authorization = value

    def on_headers_complete(self) -> None:
        self.is_complete = True


async def _read_request(reader: asyncio.StreamReader) -> Request:
    """Raises EOFError if the head is incomplete or too large, and httptools' errors."""
    head, remaining = _Head(), MAX_HEAD_BYTES
    parser = httptools.HttpRequestParser(head)
    while not head.is_complete:
        data = await reader.read(remaining)
        if not data:
            raise EOFError
        remaining -= len(data)
        with suppress(httptools.HttpParserUpgrade):  # the request is answered without an upgrade
            parser.feed_data(data)
    path, _, query = head.url.decode("latin-1").partition("?")
    return Request(parser.get_method().decode(), path.strip("/"), query, head.authorization.decode("latin-1"))
