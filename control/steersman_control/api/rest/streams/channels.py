"""Kubernetes' channel protocols over WebSocket, where each message begins with its stream's number. No I/O.

    [v5.|v4.|]channel.k8s.io             one byte, then the data
    [v5.|v4.|]base64.channel.k8s.io      one digit, then the data in Base64

In exec and attach, channel 0 is stdin, 1 is stdout, 2 is stderr, 3 is the exit status and 4 is the terminal size. With
v5 a message on channel 255 closes the stream that its one byte names. Before v4 channel 3 reports an error as text, and
sends nothing on success. A message for a channel that a client may not write to is ignored, as it is in Kubernetes. So is
an empty message.
"""

from __future__ import annotations

import base64
import binascii
from dataclasses import dataclass
from typing import Final

import msgspec
from aiohttp import WSMsgType

from steersman._streamframes import FRAME_BYTES
from steersman.v1.streams_pb2 import StreamFrame, TerminalSize
from steersman_control.api.rest.streams.websocket import Piece, ProtocolError, frame_header

STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
PROTOCOLS: Final = (
    "v5.channel.k8s.io",
    "v4.channel.k8s.io",
    "v5.base64.channel.k8s.io",
    "v4.base64.channel.k8s.io",
    "channel.k8s.io",
    "base64.channel.k8s.io",
)
MESSAGE_BYTES: Final = 32 << 10  # the data per message, as in Kubernetes: some clients refuse larger messages

MAX_SIZE_BYTES: Final = 4 << 10  # of the JSON document with one terminal size


@dataclass(frozen=True, slots=True)
class Channels:
    """Encodes and decodes one version of the protocol. "" selects the oldest binary version."""

    protocol: str

    @property
    def textual(self) -> bool:
        """Whether data travels as Base64."""
        return "base64" in self.protocol

    @property
    def closes(self) -> bool:
        """Whether the client can end its input."""
        return self.protocol.startswith("v5")

    @property
    def sends_status(self) -> bool:
        """Whether the outcome is sent as a Status."""
        return self.protocol.startswith(("v4", "v5"))

    def encode(self, channel: int, data: bytes) -> bytes:
        """Encode data as one or more complete WebSocket messages that can be written together."""
        view = memoryview(data)
        parts: list[bytes | memoryview] = []
        for offset in range(0, len(data) or 1, MESSAGE_BYTES):
            piece = view[offset : offset + MESSAGE_BYTES]
            if self.textual:
                text = b"%d%b" % (channel, base64.b64encode(piece))
                parts += frame_header(WSMsgType.TEXT, len(text)), text
            else:
                parts += frame_header(WSMsgType.BINARY, 1 + len(piece)), bytes((channel,)), piece
        return b"".join(parts)


class ChannelDecoder:
    """Decodes the messages of one client, which may arrive in pieces."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels
        self._channel: int | None = None  # of the current message
        self._undecoded = b""  # an incomplete group of Base64 characters
        self._sizes = SizeDecoder()

    def decode(self, piece: Piece) -> tuple[int | None, bytes]:
        """Return the channel and the data of a piece. An empty message has no channel. Raises ProtocolError."""
        data = piece.data
        if piece.first:
            self._channel = self._channel_of(data) if data else None
            data = data[1:]
        if not self._channels.textual:
            return self._channel, data
        data = self._undecoded + data.translate(None, b"\r\n")
        whole = len(data) if piece.last else len(data) - len(data) % 4
        self._undecoded = data[whole:]
        try:
            return self._channel, base64.b64decode(data[:whole], validate=True)
        except binascii.Error as error:
            raise ProtocolError(f"invalid Base64: {error}") from None

    def _channel_of(self, message: bytes) -> int:
        if not self._channels.textual:
            return message[0]
        if not message[:1].isdigit():
            raise ProtocolError(f"{message[:1]!r} is not a valid channel number")
        return int(message[:1])

    def frames(self, piece: Piece) -> list[StreamFrame]:
        """Translate a piece of an exec or attach client's message into frames for the agent. Raises ProtocolError."""
        channel, data = self.decode(piece)
        if channel == STDIN:
            return input_frames(data)
        if channel == RESIZE:
            return self._sizes.frames(data)
        if channel == CLOSE and self._channels.closes:
            if len(data) != 1:
                raise ProtocolError(
                    f"a close message must contain one byte with the stream number, not {len(data)} bytes"
                )
            return [StreamFrame(close_stdin=True)] if data[0] == STDIN else []
        return []


def input_frames(data: bytes) -> list[StreamFrame]:
    """Return the frames that carry a message's data to the agent."""
    return [StreamFrame(stdin=data[offset : offset + FRAME_BYTES]) for offset in range(0, len(data), FRAME_BYTES)]


class SizeDecoder:
    """Decodes a stream of JSON documents with terminal sizes. As in Go, keys match in any case. Errors are ignored."""

    def __init__(self) -> None:
        self._incomplete = b""

    def frames(self, data: bytes) -> list[StreamFrame]:
        *documents, rest = (self._incomplete + data).lower().split(b"}")
        self._incomplete = rest[-MAX_SIZE_BYTES:]
        frames = []
        for document in documents:
            try:
                size = _size.decode(b"{%b}" % document.rpartition(b"{")[2])
            except (msgspec.DecodeError, UnicodeDecodeError):
                continue
            if 0 < size.width < 65536 and 0 < size.height < 65536:
                frames.append(StreamFrame(resize=TerminalSize(width=size.width, height=size.height)))
        return frames


class _Size(msgspec.Struct):
    width: int = 0
    height: int = 0


_size = msgspec.json.Decoder(_Size)
