"""The transport of streams: an upgraded HTTP connection.

aiohttp hands the bytes after a request to whatever parser its connection is given: here an `InputBuffer`, which keeps a
bounded amount and stops reading beyond that.

Input that arrived before a client closed must not be lost. It can be in three buffers:

- The kernel's. A failed write would close the socket, so nothing is written to a client that has hung up. The rest of
  its input is then read regardless of the limit.
- That of TLS, which uvloop abandons if the connection ends while reading is paused. `InputBuffer` fetches it.
- The `InputBuffer`. aiohttp cancels the handler of a lost connection, which `outlast_connection` prevents.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, Final, TypeVar

import aiohttp
from aiohttp import web

from steersman._streamframes import FRAME_BYTES
from steersman.errors import ApiError, bad_request
from steersman_common.process.cancellation import cancel_all, is_cancelled
from steersman_control.api.authentication.authenticator import SUBPROTOCOL_PREFIX
from steersman_control.api.rest.streams import tcp

READ_BUFFER_BYTES: Final = 256 << 10  # bytes that wait for a reader before the transport is paused
UNSENT_POLL_S: Final = 0.05  # the interval between checks whether a client has received all output
MAX_MESSAGE: Final = 8 << 20  # bytes of a message that a client sends to a watch or a log, where it is ignored

T = TypeVar("T")


class InputBuffer:
    """Buffers the input of an upgraded connection. aiohttp uses it as the connection's parser."""

    def __init__(self, transport: asyncio.Transport | None) -> None:
        self._transport = transport
        self._tls = transport.get_extra_info("ssl_object") if transport is not None else None
        self._data = bytearray()
        self._paused = False
        self._limit = READ_BUFFER_BYTES
        self._unlimited = False
        self._changed = asyncio.Event()
        self._ended = self._transport is None  # the other side has closed, or the connection broke

    @property
    def backlogged(self) -> bool:
        """Whether the other side's input has to wait."""
        return self._paused and not self._ended

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        """Buffer received bytes. Called by aiohttp."""
        self._data += data
        self._regulate()
        self._changed.set()
        return False, b""

    def feed_eof(self) -> None:
        """Mark the end of the input. Called by aiohttp."""
        if self._tls is not None:
            with suppress(OSError):  # ssl.SSLError, when nothing is left
                while data := self._tls.read(READ_BUFFER_BYTES):
                    self._data += data
        self._ended = True
        self._changed.set()

    async def read(self) -> bytes:
        """Read some bytes; empty at the end."""
        while not self._data:
            if self._ended:
                return b""
            self._changed.clear()
            await self._changed.wait()
        data = bytes(self._data[:FRAME_BYTES])
        del self._data[:FRAME_BYTES]
        self._regulate()
        return data

    def discard(self) -> None:
        self._data.clear()
        self._regulate()

    def read_ahead(self, count: int) -> None:
        """Buffer `count` bytes more than usual."""
        self._limit = READ_BUFFER_BYTES + count
        self._regulate()

    def read_rest(self) -> None:
        """Read without a limit, because the other side has hung up."""
        self._unlimited = True
        self._regulate()

    def _regulate(self) -> None:
        """Pause or resume the transport directly: aiohttp's flow control only covers HTTP bodies."""
        paused = len(self._data) > self._limit and not self._unlimited
        if paused == self._paused or self._ended:
            return
        self._paused = paused
        transport: Any = self._transport  # asyncio's and uvloop's transports have no common class
        if transport.is_closing():
            return
        if paused:
            transport.pause_reading()
        else:
            transport.resume_reading()


class UpgradedConnection:
    """A byte stream over an upgraded HTTP connection. `peer` ("client" or "server") names the other end in errors."""

    def __init__(self, protocol: Any, peer: str, *body: aiohttp.StreamReader) -> None:
        """For a connection to a server, `body` is the response's stream reader, which aiohttp requires."""
        self._protocol = protocol
        self._peer = peer
        self._input = InputBuffer(protocol.transport)
        self._socket = tcp.socket_of(protocol.transport) if peer == "client" else None
        protocol.set_parser(self._input, *body)

    @classmethod
    async def take_over(
        cls, request: web.Request, headers: dict[str, str]
    ) -> tuple[web.StreamResponse, UpgradedConnection]:
        """Send 101 Switching Protocols to a client, and take its connection over from aiohttp."""
        response = web.StreamResponse(status=101, headers={"Connection": "Upgrade", **headers})
        response.force_close()
        response.headers["Connection"] = "Upgrade"
        await response.prepare(request)
        return response, cls(request.protocol, "client")

    @classmethod
    def answered(cls, response: aiohttp.ClientResponse) -> UpgradedConnection:
        """Take over the connection on which a server has answered 101."""
        connection: Any = response.connection
        return cls(connection.protocol, "server", response.content)

    @property
    def backlogged(self) -> bool:
        return self._input.backlogged

    async def read(self) -> bytes:
        return await self._input.read()

    def read_ahead(self, count: int) -> None:
        self._input.read_ahead(count)

    async def write(self, *parts: bytes) -> None:
        """Send, and wait until the peer keeps up. Raises ConnectionError."""
        transport = self._protocol.transport
        if transport is None or transport.is_closing():
            raise ConnectionResetError(f"the {self._peer} disconnected")
        if self._socket is not None and tcp.has_hung_up(self._socket):
            self._input.read_rest()
            raise ConnectionResetError(f"the {self._peer} hung up")
        transport.writelines(parts)
        await self._protocol._drain_helper()  # noqa: SLF001 - as aiohttp's own writers do

    async def close(self) -> None:
        """Close once the client has all output. Its next ping would reset a closed socket, which discards the rest."""
        try:
            while self._has_unsent_output() and not is_cancelled():
                self._input.discard()
                await asyncio.sleep(UNSENT_POLL_S)
        finally:
            if self._protocol.transport is not None:
                self._protocol.transport.close()

    def _has_unsent_output(self) -> bool:
        return self._protocol.transport is not None and self._socket is not None and tcp.has_unsent_output(self._socket)


async def outlast_connection(request: web.Request, work: Coroutine[Any, Any, T], limit_s: float | None = None) -> None:
    """Run `work`, and let it continue for `limit_s` after the request's connection has ended. None means no limit."""
    task = asyncio.create_task(work)
    try:
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            handler = asyncio.current_task()
            if request.transport is not None or handler is None or handler.uncancel():
                raise  # the cancellation has another cause
            await asyncio.wait({task}, timeout=limit_s)
            if task.done():
                task.result()
    finally:
        await cancel_all(task)


def choose_subprotocol(request: web.Request, served: tuple[str, ...]) -> str:
    """Return the first of the client's subprotocols that is served, or "" if it offers none. Raises ApiError 400."""
    offered = subprotocols(request)
    shared = [protocol for protocol in offered if protocol in served]
    if offered and not shared:
        raise bad_request(
            f"unable to upgrade: client supports the subprotocols {', '.join(offered)}, server accepts "
            f"{', '.join(served)}"
        )
    return shared[0] if shared else ""


async def accept_websocket(request: web.Request, served: tuple[str, ...]) -> web.WebSocketResponse:
    """Answer the handshake of a WebSocket on which only the server sends. Raises ApiError."""
    choose_subprotocol(request, served)
    websocket = web.WebSocketResponse(protocols=served, max_msg_size=MAX_MESSAGE, compress=False, timeout=1.0)
    try:
        await websocket.prepare(request)
    except web.HTTPBadRequest as error:
        raise ApiError("BadRequest", f"unable to upgrade: {error.text}") from None
    return websocket


async def while_open(websocket: web.WebSocketResponse, work: Coroutine[Any, Any, T]) -> T | None:
    """Run send-only work until it is done or the client closes (then return None). Messages from the client are ignored."""
    work_task = asyncio.ensure_future(work)
    closed = asyncio.ensure_future(_wait_for_close(websocket))
    try:
        await asyncio.wait((work_task, closed), return_when=asyncio.FIRST_COMPLETED)
        return work_task.result() if work_task.done() else None
    finally:
        await cancel_all(work_task, closed)


async def _wait_for_close(websocket: web.WebSocketResponse) -> None:
    async for _ in websocket:
        pass


def subprotocols(request: web.Request) -> list[str]:
    """Return the WebSocket subprotocols that a client offers, in its order.

    A bearer token that is sent as a subprotocol is left out.
    """
    return [
        word.strip()
        for line in request.headers.getall("Sec-WebSocket-Protocol", ())
        for word in line.split(",")
        if word.strip() and not word.strip().startswith(SUBPROTOCOL_PREFIX)
    ]


def requests_upgrade(request: web.Request, protocol: str) -> bool:
    """Whether a request asks to be upgraded to a protocol."""
    connection = ",".join(request.headers.getall("Connection", ())).lower()
    return "upgrade" in connection and request.headers.get("Upgrade", "").lower() == protocol
