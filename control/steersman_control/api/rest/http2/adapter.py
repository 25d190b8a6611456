"""Answers a stream's request with the router, as the two HTTP/1.1 servers do.

An ordinary request gets one complete response. For all others, the stream is presented as an aiohttp request, so that
watches, logs, proxies and the image registry have one implementation for both versions of HTTP.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any, Final

from aiohttp import HttpVersion11, hdrs
from aiohttp.abc import AbstractStreamWriter
from aiohttp.http import RawRequestMessage
from aiohttp.streams import EMPTY_PAYLOAD
from multidict import CIMultiDict, CIMultiDictProxy, istr
from yarl import URL

from steersman_control.api.rest.bodies import BODY_LIMIT
from steersman_control.api.rest.connection import BODILESS, Handle, current_date
from steersman_control.api.rest.http2.stream import Stream
from steersman_control.api.rest.request import LongRunningError, Request, StreamedRequest
from steersman_control.api.rest.responses import Response

log = logging.getLogger("control.api")

# These describe an HTTP/1.1 connection, and make an HTTP/2 response malformed.
CONNECTION_HEADERS: Final = (
    hdrs.CONNECTION,
    hdrs.KEEP_ALIVE,
    istr("Proxy-Connection"),
    hdrs.TRANSFER_ENCODING,
    hdrs.UPGRADE,
)


async def answer(stream: Stream, handle: Handle) -> None:
    """Handle a request, and write its response. If that fails halfway, reset the stream."""
    try:
        response = await _response(stream, handle)
        if isinstance(response, Response):
            if response.needs_compression:
                await response.compress()
            send(stream, response)
    except ConnectionError:
        stream.abort()
    except asyncio.CancelledError as cancellation:
        stream.abort()
        cancellation.__traceback__ = None  # its frames refer to it, so a closed watch would wait for the collector
        raise
    except Exception:
        log.exception("cannot send the response to %s %s", stream.method, stream.target)
        stream.abort()


def send(stream: Stream, response: Response) -> None:
    """Write a complete response."""
    headers = response.headers
    headers[hdrs.DATE] = current_date(int(asyncio.get_running_loop().time()))
    if response.status not in BODILESS:
        headers[hdrs.CONTENT_LENGTH] = str(len(response.body))
    has_body = bool(response.body) and stream.method != "HEAD"
    stream.respond(response.status, headers, has_body=has_body)
    if has_body:
        stream.write(response.body, is_last=True)


async def _response(stream: Stream, handle: Handle) -> Response | None:
    """Return a complete response, or None if the response has been streamed."""
    if stream.is_complete and "watch=" not in stream.target:  # a watch would only be handled twice
        stream.request = Request(stream.method, stream.target, stream.headers, stream, stream.whole_body())
        try:
            response = await handle(stream.request)
        except LongRunningError:
            pass
        else:
            assert isinstance(response, Response)  # all others need the request's stream
            return response
    http = _aiohttp_request(stream)
    stream.request = http.router_request = Request(stream.method, stream.target, stream.headers, stream, None, http)
    try:
        response = await handle(stream.request)
        if isinstance(response, Response):
            return response
        await response.prepare(http)
        await response.write_eof()
    finally:
        http.router_request = None
    return None


def _aiohttp_request(stream: Stream) -> StreamedRequest:
    path, _, query = stream.target.partition("?")
    message = RawRequestMessage(
        method=stream.method,
        path=stream.target,
        version=HttpVersion11,  # aiohttp refuses to stream a response in any other
        headers=CIMultiDictProxy(stream.headers),
        raw_headers=(),
        should_close=False,
        compression=None,
        upgrade=False,
        chunked=False,
        url=URL.build(path=path, query_string=query, encoded=True),
    )
    payload = EMPTY_PAYLOAD if stream.is_complete and not stream.whole_body() else stream.reader()
    protocol: Any = _Protocol(stream)
    task: Any = stream.task
    loop = asyncio.get_running_loop()
    return StreamedRequest(message, payload, protocol, StreamWriter(stream), task, loop, client_max_size=BODY_LIMIT)


class _Protocol:
    """What an aiohttp request reads from its connection."""

    __slots__ = ("_stream", "peername", "sockname", "ssl_context")

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self.peername = stream.get_extra_info("peername")
        self.sockname = stream.get_extra_info("sockname")
        self.ssl_context = stream.get_extra_info("sslcontext")

    @property
    def transport(self) -> Stream | None:
        return self._stream.transport


class StreamWriter(AbstractStreamWriter):
    """Writes an aiohttp response to a stream."""

    length: int | None = None

    def __init__(self, stream: Stream) -> None:
        self._stream = stream

    async def write_headers(self, status_line: str, headers: CIMultiDict[str]) -> None:
        """Send the status and the headers."""
        status = int(status_line.split(" ", 2)[1])
        if status < 200:
            raise ConnectionError("an HTTP/2 stream cannot be upgraded")
        for name in CONNECTION_HEADERS:
            headers.popall(name, None)
        self._stream.respond(status, headers, has_body=status not in BODILESS and self._stream.method != "HEAD")
        self.output_size += len(status_line)

    async def write(self, chunk: bytes | bytearray | memoryview) -> None:
        """Wait until the client has caught up, and add to the body."""
        await self._stream.drain()
        self._stream.write(bytes(chunk))
        self.output_size += len(chunk)

    async def write_eof(self, chunk: bytes = b"") -> None:
        """End the body."""
        self._stream.require_open()
        self._stream.write(bytes(chunk), is_last=True)
        self.output_size += len(chunk)

    async def drain(self) -> None:
        """Wait until the client has caught up."""
        await self._stream.drain()

    def enable_chunking(self) -> None:
        """Do nothing, because HTTP/2 has frames instead."""

    def enable_compression(self, encoding: str = "deflate", strategy: int | None = None) -> None:
        """Refuse, because only complete responses are compressed (`Response.compress`)."""
        raise NotImplementedError
