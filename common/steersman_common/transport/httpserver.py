"""A small HTTP/1.1 server: one request for each connection, optionally over TLS.

It serves the agent's endpoints and the health checks of Services. `steer ui` shares its parser and its responses.

Any pod can connect to a port of its node, so clients can hold only a bounded amount of the server's memory and file
descriptors. The server accepts connections itself, which lets it count them before their TLS handshake. At the limit, the
oldest connection is closed. Real requests take milliseconds, so idle connections cannot keep them out.
A connection that receives a `Stream` is exempt, so the handler must limit their number.
"""

from __future__ import annotations

import asyncio
import logging
import re
import socket
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from http import HTTPStatus
from typing import Any, Final, NamedTuple

log = logging.getLogger(__name__)

PLAIN: Final = "text/plain; charset=utf-8"
MAX_CONNECTIONS: Final = 64  # a TLS connection has buffers of about 300 KiB
MAX_HEAD_BYTES: Final = 64 << 10  # OIDC tokens with many groups are tens of kilobytes
MAX_HEADERS: Final = 200
REQUEST_TIMEOUT_S: Final = 10.0  # for the handshake and the request's head
RESPONSE_TIMEOUT_S: Final = 60.0  # for a response, or for each chunk of a stream
# A bare LF also ends a line, because hand-written health checks send one.
_REQUEST_LINE: Final = re.compile(r"([A-Z]+) ([^\0- ]+) HTTP/1\.[01]\r?\n")
_HEADER_LINE: Final = re.compile(r"([!-9;-~]+):([^\0\r\n]*)\r?\n")
_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}


class Head(NamedTuple):
    """A request's line and headers. Header names are in lower case."""

    method: str
    target: str
    headers: Sequence[tuple[str, str]]

    def get(self, name: str) -> str:
        """Return a header's first value, or "" if it is missing."""
        return next((value for header, value in self.headers if header == name), "")


class Request(NamedTuple):
    """A request without its body.

    `path` has no leading or trailing slash. `certificate` is the client's verified certificate in DER, or empty.
    """

    method: str
    path: str
    query: str = ""
    authorization: str = ""
    certificate: bytes = b""


class Stream(NamedTuple):
    """A body that is too large for memory. If `chunks` ends early, the client sees an incomplete response.

    Without a `length`, the body ends with the connection, and must have its own end marker.
    """

    length: int | None
    chunks: AsyncGenerator[bytes, None]


class Response(NamedTuple):
    status: int
    content_type: str
    body: bytes
    headers: Sequence[str] = ()  # each as "Name: value"
    stream: Stream | None = None  # instead of `body`

    def encode(self, *, with_body: bool = True) -> bytes:
        length = self.stream.length if self.stream else len(self.body)
        lines = (
            f"HTTP/1.1 {self.status} {_PHRASES.get(self.status, '')}",
            f"Content-Type: {self.content_type}",
            *([] if length is None else [f"Content-Length: {length}"]),
            "X-Content-Type-Options: nosniff",
            "Connection: close",
        )
        return "\r\n".join((*lines, *self.headers, "", "")).encode() + (self.body if with_body else b"")


NOT_FOUND: Final = Response(404, PLAIN, b"404 page not found\n")

Handler = Callable[[Request], Awaitable[Response]]


def listen(host: str, port: int, *, reuse_port: bool = False) -> socket.socket:
    """A listening socket for `serve`. An empty host means all addresses. Raises OSError."""
    is_ipv6 = ":" in host or (not host and socket.has_dualstack_ipv6())
    family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
    listener = socket.create_server(
        (host, port), family=family, dualstack_ipv6=is_ipv6 and not host, reuse_port=reuse_port
    )
    listener.setblocking(False)
    return listener


async def serve(listener: socket.socket, handle: Handler, tls: Callable[[], ssl.SSLContext] | None = None) -> None:
    """Serve requests until cancelled. `tls` is called for each connection, so that certificates can be replaced."""
    loop = asyncio.get_running_loop()
    connections: list[asyncio.Task[None]] = []  # the oldest first
    streaming: set[asyncio.Task[Any] | None] = set()
    try:
        while True:
            try:
                client, _ = await loop.sock_accept(listener)
            except OSError as error:  # for example, no free file descriptor
                log.warning("cannot accept a connection on port %d: %s", listener.getsockname()[1], error)
                await asyncio.sleep(1)
                continue
            connections = [task for task in connections if not task.done()]
            if len(others := [task for task in connections if task not in streaming]) >= MAX_CONNECTIONS:
                connections.remove(others[0])
                others[0].cancel()
            connections.append(
                asyncio.ensure_future(_serve_connection(client, handle, tls() if tls else None, streaming))
            )
            await asyncio.sleep(0)  # accepting does not yield while connections are waiting
    finally:
        for task in connections:
            task.cancel()


async def _serve_connection(
    client: socket.socket, handle: Handler, tls: ssl.SSLContext | None, streaming: set[asyncio.Task[Any] | None]
) -> None:
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    with suppress(OSError, EOFError, ValueError):  # the client disconnected, is too slow or does not speak HTTP
        async with asyncio.timeout(REQUEST_TIMEOUT_S) as timeout:
            transport, _ = await loop.connect_accepted_socket(lambda: protocol, client, ssl=tls)
            try:
                head = await read_head(reader)
                path, _, query = head.target.partition("?")
                request = Request(head.method, path.strip("/"), query, head.get("authorization"))
                if session := transport.get_extra_info("ssl_object"):
                    request = request._replace(certificate=session.getpeercert(binary_form=True) or b"")
                timeout.reschedule(loop.time() + RESPONSE_TIMEOUT_S)
                writer = asyncio.StreamWriter(transport, protocol, reader, loop)
                response = await _respond(request, handle)
                writer.write(response.encode(with_body=request.method != "HEAD"))
                if response.stream and request.method != "HEAD":
                    streaming.add(asyncio.current_task())
                    await _send(response.stream, writer, timeout)
                    streaming.discard(asyncio.current_task())
                if not writer.is_closing():  # a TLS transport that is closed twice cannot be aborted
                    writer.close()
                await writer.wait_closed()
            finally:
                streaming.discard(asyncio.current_task())
                transport.abort()


async def _send(stream: Stream, writer: asyncio.StreamWriter, timeout: asyncio.Timeout) -> None:
    async with aclosing(stream.chunks):
        async for chunk in stream.chunks:
            writer.write(chunk)
            await writer.drain()
            timeout.reschedule(asyncio.get_running_loop().time() + RESPONSE_TIMEOUT_S)


async def _respond(request: Request, handle: Handler) -> Response:
    try:
        return await handle(request)
    except Exception:
        log.exception("cannot serve /%s", request.path)
        return Response(500, PLAIN, b"internal error: see the node's log\n")


async def read_head(reader: asyncio.StreamReader) -> Head:
    """Read a request up to its body. Raises EOFError if it is incomplete, and ValueError if it is malformed or too large."""
    request, size = None, 0
    headers: list[tuple[str, str]] = []
    while True:
        line = (await reader.readline()).decode("latin-1")
        if not line.endswith("\n"):
            raise EOFError
        if request and line in ("\r\n", "\n"):
            return Head(request[1], request[2], headers)
        size += len(line)
        match = (_HEADER_LINE if request else _REQUEST_LINE).fullmatch(line)
        if not match or size > MAX_HEAD_BYTES or len(headers) >= MAX_HEADERS:
            raise ValueError("the request is malformed or too large")
        if request:
            headers.append((match[1].lower(), match[2].strip()))
        else:
            request = match
