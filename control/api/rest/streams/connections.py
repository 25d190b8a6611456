"""The transports of streams: an upgraded HTTP connection, or a WebSocket that carries bytes.

aiohttp hands the bytes after a request to whatever parser its connection is given: here an `InputBuffer`, which keeps a
bounded amount and stops reading beyond that.

A slow client, such as a stopped terminal, is waited for without a time limit, but a lost client must be detected. The
kernel reports a client that closed its connection; while reading is paused, that shows at the next ping of the layer
above. A client whose host is gone sends nothing, so `keepalive` ends a connection whose retransmissions or window
probes stay unanswered. (TCP_USER_TIMEOUT won't do: it also ends connections to slow clients.)
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, TypeVar

import aiohttp
from aiohttp import WSMsgType, web

from control.api.authentication.authenticator import SUBPROTOCOL_PREFIX
from control.api.rest.streams.channels import BINARY_MESSAGE, Channels, message_header
from steersman.errors import ApiError, bad_request
from steersman_common.cancellation import cancel_all

READ_BUFFER_BYTES: Final = 256 << 10  # bytes that wait for a reader before the transport is paused
MAX_RETRANSMISSIONS: Final = 8  # the kernel doubles the delay each time, so this takes almost a minute
RESET: Final = 7  # the TCP_CLOSE state, which an event loop does not notice unless it reads or writes
TCP_STATE_POLL_S: Final = 5.0  # the interval between checks of a connection's TCP state
KEEPALIVE: Final = {
    "TCP_KEEPIDLE": 30,  # seconds
    "TCP_KEEPALIVE": 30,  # the same option on macOS
    "TCP_KEEPINTVL": 10,  # seconds
    "TCP_KEEPCNT": 3,  # tries
}
MAX_MESSAGE: Final = 8 << 20  # bytes of one WebSocket message: some clients send a whole standard input as one

T = TypeVar("T")


class InputBuffer:
    """Buffers the input of an upgraded connection. aiohttp uses it as the connection's parser."""

    def __init__(self, transport: asyncio.Transport | None) -> None:
        self._transport = transport
        self._data = bytearray()
        self._paused = False
        self._changed = asyncio.Event()
        self._ended = self._transport is None  # the other side has closed, or the connection broke

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        """Buffer received bytes. Called by aiohttp."""
        self._data += data
        if len(self._data) > READ_BUFFER_BYTES and not self._paused:
            self._pause(True)
        self._changed.set()
        return False, b""

    def feed_eof(self) -> None:
        """Mark the end of the input. Called by aiohttp."""
        self._ended = True
        self._changed.set()

    async def read(self) -> bytes:
        """Read some bytes; empty at the end."""
        while not self._data:
            if self._ended:
                return b""
            self._changed.clear()
            await self._changed.wait()
        data = bytes(self._data)
        self._data.clear()
        if self._paused:
            self._pause(False)
        return data

    def _pause(self, paused: bool) -> None:
        """Pause the transport directly: aiohttp's flow control only covers HTTP bodies."""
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

    async def read(self) -> bytes:
        return await self._input.read()

    async def write(self, data: bytes) -> None:
        await _write(self._protocol, self._peer, data)

    async def close(self) -> None:
        if self._protocol.transport is not None:
            self._protocol.transport.close()


async def _write(protocol: Any, peer: str, *pieces: bytes) -> None:
    """Write to one of aiohttp's connections, and wait until the peer keeps up. Raises ConnectionError."""
    transport = protocol.transport
    if transport is None or transport.is_closing():
        raise ConnectionResetError(f"the {peer} disconnected")
    transport.writelines(pieces)
    await protocol._drain_helper()  # noqa: SLF001 - as aiohttp's own writers do


class ChannelWriter:
    """Sends data on the channels of a WebSocket.

    It bypasses aiohttp, which would make a system call for each of the many messages of a large frame.
    """

    def __init__(self, request: web.Request, websocket: web.WebSocketResponse) -> None:
        self._protocol = request.protocol
        self._websocket = websocket
        self.channels = Channels(websocket.ws_protocol or "")

    async def send(self, channel: int, data: bytes) -> None:
        """Send data. It is discarded if the client is gone, which the reader of the WebSocket notices."""
        if not self._websocket.closed:
            with suppress(ConnectionError):
                await _write(self._protocol, "client", self.channels.encode(channel, data))


class WebSocketConnection:
    """Bytes in the binary messages of a WebSocket.

    Writing bypasses aiohttp, which would send a large message's header separately, and so wake the client twice.
    """

    def __init__(self, request: web.Request, websocket: web.WebSocketResponse) -> None:
        self._protocol = request.protocol
        self._websocket = websocket

    async def read(self) -> bytes:
        while True:
            message = await self._websocket.receive()
            if message.type is WSMsgType.BINARY:
                if message.data:
                    return bytes(message.data)
            elif message.type is not WSMsgType.TEXT:
                return b""

    async def write(self, data: bytes) -> None:
        if self._websocket.closed:
            raise ConnectionResetError("the client disconnected")
        await _write(self._protocol, "client", message_header(BINARY_MESSAGE, len(data)), data)

    async def close(self) -> None:
        with suppress(ConnectionError):
            await self._websocket.close()


@asynccontextmanager
async def keepalive(request: web.BaseRequest) -> AsyncIterator[None]:
    """While this runs, end the request's connection when its client's host stops responding."""
    transport = request.transport
    sock = transport.get_extra_info("socket") if transport is not None else None
    if sock is None or sock.family not in (socket.AF_INET, socket.AF_INET6):
        yield
        return
    with suppress(OSError):  # macOS refuses options for a connection that has just been reset
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in KEEPALIVE.items():
            if hasattr(socket, option):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
    monitor = asyncio.create_task(_abort_when_dead(transport, sock))
    try:
        yield
    finally:
        await cancel_all(monitor)


async def _abort_when_dead(transport: Any, sock: socket.socket) -> None:
    if not hasattr(socket, "TCP_INFO"):  # macOS, where only the kernel's own time limits apply
        return
    while not transport.is_closing():
        await asyncio.sleep(TCP_STATE_POLL_S)
        # struct tcp_info: state, ca_state, retransmits, probes, one byte each; an answer sets both counts to 0.
        state, _, retransmits, probes = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
        if state == RESET or max(retransmits, probes) >= MAX_RETRANSMISSIONS:
            transport.abort()


async def accept_websocket(request: web.Request, served: tuple[str, ...]) -> web.WebSocketResponse:
    """Answer a WebSocket handshake, with the first of the client's subprotocols that is served.

    Raises:
        ApiError: 400 if none of the client's subprotocols is served.
    """
    offered = subprotocols(request)
    if offered and not set(offered) & set(served):
        raise bad_request(
            f"unable to upgrade: client supports the subprotocols {', '.join(offered)}, server accepts "
            f"{', '.join(served)}"
        )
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
