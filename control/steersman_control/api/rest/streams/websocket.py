"""The server's side of a WebSocket (RFC 6455) for exec, attach and port forwarding.

aiohttp's WebSocket holds each message in memory, and some clients send a whole file as one message. Here a long message
is passed on in pieces while it arrives, so its size needs no limit. All that a client has sent can still be received
after its connection has ended.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from aiohttp import WSCloseCode, WSMsgType, web
from aiohttp._websocket.helpers import websocket_mask
from aiohttp.http import WS_KEY

from steersman.errors import bad_request
from steersman_control.api.rest.streams.connections import UpgradedConnection, choose_subprotocol

FINAL, RESERVED_BITS, OPCODE_BITS = 0x80, 0x70, 0x0F  # in a frame's first byte
MASKED, LENGTH_BITS = 0x80, 0x7F  # in its second byte
EXTENDED_LENGTH_BYTES: Final = {126: 2, 127: 8}
MAX_CONTROL_BYTES: Final = 125
WHOLE_BYTES: Final = 64 << 10  # a message up to this size is never split
# Some clients read no output until they have sent a whole message, so this much of one is buffered for a blocked
# command. It is the largest message that Kubernetes accepts.
READ_AHEAD_BYTES: Final = 32 << 20
CLOSE_S: Final = 1.0  # how long to wait for the client's reply to a close frame
# A client that pings is waited for until it replies or misses a ping. It may still be reading output, which the reset
# of a closed socket could discard. kubectl pings every 5 seconds.
PING_INTERVAL_S: Final = 10.0

_CONTROL_OPCODES: Final = (WSMsgType.CLOSE, WSMsgType.PING, WSMsgType.PONG)


class ProtocolError(Exception):
    """The client broke the protocol."""


class Piece(NamedTuple):
    """A message, or a part of a long one."""

    data: bytes
    first: bool = True
    last: bool = True


class Control(NamedTuple):
    """A close, ping or pong frame."""

    opcode: int
    data: bytes


def frame_header(opcode: int, length: int) -> bytes:
    """Return the header of a server's unfragmented message.

    >>> [frame_header(WSMsgType.BINARY, length).hex() for length in (125, 126, 65_535, 65_536)]
    ['827d', '827e007e', '827effff', '827f0000000000010000']
    """
    kind = FINAL | opcode
    if length >= 1 << 16:
        return bytes((kind, 127)) + length.to_bytes(8, "big")
    return bytes((kind, length)) if length < 126 else bytes((kind, 126)) + length.to_bytes(2, "big")


class FrameParser:
    """Splits a client's bytes into pieces of messages and control frames. No I/O."""

    def __init__(self) -> None:
        self._input = bytearray()
        self._message = bytearray()  # the part of the current message that has not been passed on
        self._in_message = False
        self._first_piece = True
        self._remaining: int | None = None  # bytes of the current data frame, or None between frames
        self._final = False
        self._mask = b""

    @property
    def awaited_bytes(self) -> int:
        """How much of the current frame has yet to be parsed."""
        return self._remaining or 0

    def receive(self, data: bytes) -> Iterator[Piece | Control]:
        """Parse received bytes. Raises ProtocolError, after it has yielded all that came before the error."""
        self._input += data
        while True:
            if self._remaining is None:
                header = self._header()
                if header is None:
                    return
                opcode, length = header
                if opcode in _CONTROL_OPCODES:
                    yield Control(opcode, bytes(self._payload(length)))
                    continue
                self._remaining = length
            payload = self._payload(self._remaining)
            self._message += payload
            self._remaining = self._remaining - len(payload) or None
            last = self._remaining is None and self._final
            if last or len(self._message) > WHOLE_BYTES:
                yield self._piece(last=last)
            if self._remaining:
                return

    def _header(self) -> tuple[int, int] | None:
        """Consume a frame's header, and return its opcode and length. A control frame must have arrived in full."""
        data = self._input
        if len(data) < 2:
            return None
        opcode = data[0] & OPCODE_BITS
        length = data[1] & LENGTH_BITS
        self._check(data[0], length)
        mask_at = 2 + EXTENDED_LENGTH_BYTES.get(length, 0)
        payload_at = mask_at + (4 if data[1] & MASKED else 0)
        is_control = opcode in _CONTROL_OPCODES
        if len(data) < payload_at + (length if is_control else 0):
            return None
        if length in EXTENDED_LENGTH_BYTES:
            length = int.from_bytes(data[2:mask_at], "big")
        self._mask = bytes(data[mask_at:payload_at])
        if not is_control:
            self._in_message = True
            self._final = bool(data[0] & FINAL)
        del data[:payload_at]
        return opcode, length

    def _check(self, first_byte: int, length: int) -> None:
        opcode = first_byte & OPCODE_BITS
        if first_byte & RESERVED_BITS:
            raise ProtocolError("a frame has reserved bits set")
        if opcode in _CONTROL_OPCODES:
            if length > MAX_CONTROL_BYTES or not first_byte & FINAL:
                raise ProtocolError("a control frame is fragmented or too long")
        elif opcode not in ((WSMsgType.CONTINUATION,) if self._in_message else (WSMsgType.TEXT, WSMsgType.BINARY)):
            raise ProtocolError(f"unexpected opcode {opcode}")

    def _payload(self, at_most: int) -> bytearray:
        count = min(at_most, len(self._input))
        payload = self._input[:count]
        del self._input[:count]
        if self._mask:
            websocket_mask(self._mask, payload)
            self._mask = self._mask[count % 4 :] + self._mask[: count % 4]
        return payload

    def _piece(self, *, last: bool) -> Piece:
        piece = Piece(bytes(self._message), self._first_piece, last)
        self._message.clear()
        self._first_piece = last
        self._in_message = not last
        return piece


class WebSocket:
    """An accepted WebSocket. It is also a `ByteStream` of its messages' bytes."""

    def __init__(self, connection: UpgradedConnection, protocol: str) -> None:
        self.protocol = protocol
        self._connection = connection
        self._parser = FrameParser()
        self._events: Iterator[Piece | Control] = iter(())
        self._input_ended = False
        self._close_sent = False
        self._pings = 0

    @classmethod
    async def accept(cls, request: web.Request, served: tuple[str, ...]) -> tuple[web.StreamResponse, WebSocket]:
        """Answer a handshake. Raises ApiError."""
        protocol = choose_subprotocol(request, served)
        if not web.WebSocketResponse(protocols=served).can_prepare(request):
            raise bad_request("unable to upgrade: the header Sec-WebSocket-Version or Sec-WebSocket-Key is invalid")
        digest = hashlib.sha1(request.headers["Sec-WebSocket-Key"].encode() + WS_KEY, usedforsecurity=False).digest()
        headers = {"Upgrade": "websocket", "Sec-WebSocket-Accept": base64.b64encode(digest).decode()}
        if protocol:
            headers["Sec-WebSocket-Protocol"] = protocol
        response, connection = await UpgradedConnection.take_over(request, headers)
        return response, cls(connection, protocol)

    @property
    def backlogged(self) -> bool:
        return self._connection.backlogged

    async def receive(self) -> Piece | None:
        """Return the next piece, or None once the client has closed, disconnected or broken the protocol."""
        while not self._input_ended:
            try:
                event = next(self._events, None)
            except ProtocolError as error:
                await self.fail(error)
                break
            if isinstance(event, Piece):
                self._connection.read_ahead(min(self._parser.awaited_bytes, READ_AHEAD_BYTES))
                return event
            if event is None:
                data = await self._connection.read()
                self._input_ended = not data
                self._events = self._parser.receive(data)
            elif event.opcode == WSMsgType.CLOSE:
                self._input_ended = True
            elif event.opcode == WSMsgType.PING:
                self._pings += 1
                await self.send_control(WSMsgType.PONG, event.data)
        return None

    async def send(self, frames: bytes) -> None:
        """Send encoded frames. They are discarded if the client is gone."""
        with suppress(ConnectionError):
            await self._write(frames)

    async def send_control(self, opcode: int, data: bytes = b"") -> None:
        await self.send(frame_header(opcode, len(data)) + data)

    async def fail(self, error: ProtocolError) -> None:
        """Tell the client what it did wrong, and receive nothing more."""
        self._input_ended = True
        await self._send_close(WSCloseCode.PROTOCOL_ERROR, str(error).encode()[: MAX_CONTROL_BYTES - 2])

    async def close(self) -> None:
        """Complete the closing handshake, and close the connection. No other task may be receiving."""
        try:
            await self._send_close(WSCloseCode.OK)
            pings = -1
            while pings != self._pings and not self._input_ended:
                pings = self._pings
                with suppress(TimeoutError):
                    async with asyncio.timeout(PING_INTERVAL_S if pings else CLOSE_S):
                        while await self.receive() is not None:
                            pass
        finally:
            await self._connection.close()

    async def read(self) -> bytes:
        while (piece := await self.receive()) is not None:
            if piece.data:
                return piece.data
        return b""

    async def write(self, data: bytes) -> None:
        await self._write(frame_header(WSMsgType.BINARY, len(data)), data)

    async def _write(self, *parts: bytes) -> None:
        if self._close_sent or self._input_ended:
            raise ConnectionResetError("the WebSocket is closed")
        await self._connection.write(*parts)

    async def _send_close(self, code: int, reason: bytes = b"") -> None:
        if not self._close_sent:
            self._close_sent = True
            with suppress(ConnectionError):
                await self._connection.write(frame_header(WSMsgType.CLOSE, 2 + len(reason)), code.to_bytes(2) + reason)
