"""Sends the request of an httpGet probe or hook, and follows redirects on the same host.

httptools parses the response, because aiohttp would cost the agent 6 MB. Both reject responses that Go's client accepts,
such as those with a repeated Content-Length or a space in a header's name. So the parser sees only the headers that
decide where the body ends.
"""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import dataclass, field
from functools import cache
from typing import Final
from urllib.parse import urlsplit

import httptools

from steersman_common.network.ipfamilies import host_port
from steersman_common.transport import networkerrors
from steersman_node.pods.httprequest import Request

MAX_BODY: Final = 10 << 10  # bytes of a response that are read, as by the kubelet
MAX_HEAD: Final = 1 << 20  # bytes of status lines and headers
MAX_REQUESTS: Final = 10  # as Go's client
REDIRECTS: Final = (301, 302, 303, 307, 308)


class RequestError(Exception):
    """No response arrived."""


class DialError(RequestError):
    """No connection could be made."""


class NotTLSError(DialError):
    """The server answered a TLS handshake in plain text."""


@dataclass(slots=True)
class Response:
    """`body_error` says why the body ended early. The `on_` methods are the parser's callbacks."""

    status: int = 0
    location: str = ""
    body: bytearray = field(default_factory=bytearray)
    body_error: str = ""
    is_complete: bool = False

    def on_body(self, data: bytes) -> None:
        if not self.is_complete:
            self.body += data[: MAX_BODY - len(self.body)]
            self.is_complete = len(self.body) == MAX_BODY

    def on_message_complete(self) -> None:
        self.is_complete = True


async def get(request: Request, timeout_s: float | None) -> Response:
    """Return the last response. Raises RequestError."""
    deadline = None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
    for _ in range(MAX_REQUESTS):
        try:
            response = await _exchange(request, deadline)
            if (
                not response.location
                or (redirected := request.redirected(response.location)).hostname != request.hostname
            ):
                return response
        except TimeoutError:
            message = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
            raise RequestError(f'Get "{request.url}": {message}') from None
        except (OSError, EOFError, ValueError, httptools.HttpParserError) as error:
            raise RequestError(f'Get "{request.url}": {networkerrors.describe(error)}') from error
        request = redirected
    raise RequestError(f'Get "{request.url}": stopped after {MAX_REQUESTS} redirects')


def dial_error(host: str, port: int, error: OSError) -> str:
    step = "" if isinstance(error, ssl.SSLError) else "connect: "
    return f"dial tcp {host_port(host, port)}: {step}{networkerrors.describe(error)}"


class _Reader(asyncio.StreamReader):
    """Keeps what arrived before a reset. A server that closes without reading the request causes one."""

    def set_exception(self, _error: Exception) -> None:
        self.feed_eof()


@cache
def _unverified_tls_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # like the kubelet, do not verify the certificate
    return context


async def _connect(request: Request, reader: _Reader) -> asyncio.Transport:
    if request.scheme not in ("http", "https"):
        raise ValueError(f'unsupported protocol scheme "{request.scheme}"')
    tls = _unverified_tls_context() if request.scheme == "https" else None
    host, port = request.hostname, urlsplit(f"//{request.server}").port or (443 if tls else 80)
    try:
        transport, _ = await asyncio.get_running_loop().create_connection(
            lambda: asyncio.StreamReaderProtocol(reader), host, port, ssl=tls
        )
    except OSError as error:
        if isinstance(error, ssl.SSLError) and error.reason in networkerrors.NOT_TLS:
            raise NotTLSError(f'Get "{request.url}": http: server gave HTTP response to HTTPS client') from error
        raise DialError(f'Get "{request.url}": {dial_error(host, port, error)}') from error
    return transport


async def _exchange(request: Request, deadline: float | None) -> Response:
    message, reader = request.encode(), _Reader(limit=MAX_HEAD)
    async with asyncio.timeout_at(deadline):
        transport = await _connect(request, reader)
    try:
        transport.write(message)
        async with asyncio.timeout_at(deadline):
            head = await _read_head(reader)
        response = Response(head.status)
        if head.status in REDIRECTS:
            response.location = head.headers.get(b"location", b"").decode(errors="replace")
        if response.location and request.redirected(response.location).hostname == request.hostname:
            return response
        await _read_body(reader, head, response, deadline)
        return response
    finally:
        transport.close()


@dataclass(slots=True)
class _Head:
    """A response's status line, and the first value of each header by its name in lower case."""

    version: bytes
    status: int
    headers: dict[bytes, bytes] = field(default_factory=dict)

    def framing(self) -> bytes:
        """Return the header that says where the body ends, or nothing if it ends with the connection."""
        if self.version != b"HTTP/1.0" and self.headers.get(b"transfer-encoding", b"").lower() == b"chunked":
            return b"Transfer-Encoding: chunked\r\n"
        length = self.headers.get(b"content-length")
        return b"Content-Length: %s\r\n" % length if length else b""


async def _read_head(reader: _Reader) -> _Head:
    """Read up to the body of the final response, past informational ones such as 103 Early Hints."""
    head, size = None, 0
    while line := await reader.readline():
        if (size := size + len(line)) > MAX_HEAD:
            raise ValueError(f"server response headers exceeded {MAX_HEAD} bytes")
        if head is None:
            head = _status_line(line)
        elif line.strip(b"\r\n"):
            name, _, value = line.partition(b":")
            head.headers.setdefault(name.lower(), value.strip())
        elif 100 <= head.status < 200 and head.status != 101:
            head = None
        else:
            return head
    raise EOFError("unexpected EOF" if size else "EOF")


def _status_line(line: bytes) -> _Head:
    words = line.split(None, 2)
    if len(words) < 2 or not words[0].startswith(b"HTTP/") or not (words[1].isdigit() and len(words[1]) == 3):
        raise ValueError(f"malformed HTTP response {line[:80].strip().decode(errors='replace')!r}")
    return _Head(words[0], int(words[1]))


async def _read_body(reader: _Reader, head: _Head, response: Response, deadline: float | None) -> None:
    if head.status in (101, 204, 304):
        return
    parser = httptools.HttpResponseParser(response)
    parser.set_dangerous_leniencies(lenient_spaces_after_chunk_size=True, lenient_optional_cr_before_lf=True)
    parser.feed_data(b"HTTP/1.1 200 OK\r\n%s\r\n" % head.framing())
    try:
        async with asyncio.timeout_at(deadline):
            while not response.is_complete and (data := await reader.read(MAX_BODY)):
                parser.feed_data(data)
        problem = "unexpected EOF" if head.framing() else ""
    except TimeoutError:
        problem = "context deadline exceeded (Client.Timeout or context cancellation while reading body)"
    except httptools.HttpParserError as error:
        problem = f"malformed chunked encoding: {error}"
    if not response.is_complete:  # what follows a complete body does not matter
        response.body_error = problem
