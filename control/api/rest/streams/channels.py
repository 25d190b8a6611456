"""Kubernetes' channel protocols over WebSocket, where each message begins with its stream's number. No I/O.

    [v5.|v4.|]channel.k8s.io             one byte, then the data
    [v5.|v4.|]base64.channel.k8s.io      one digit, then the data in Base64

In exec and attach, channel 0 is stdin, 1 is stdout, 2 is stderr, 3 is the exit status and 4 is the terminal size. With
v5 a message on channel 255 closes the stream that its one byte names. Before v4 channel 3 reports an error as text, and
sends nothing on success. A message for a channel that a client may not write to is ignored, as it is in Kubernetes.
"""

from __future__ import annotations

import base64
import binascii
from dataclasses import dataclass
from typing import Final

import msgspec

from steersman._streamframes import FRAME_BYTES
from steersman.v1.streams_pb2 import StreamFrame, TerminalSize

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

TEXT_MESSAGE, BINARY_MESSAGE = 0x81, 0x82  # the first byte of an unfragmented WebSocket message


class ChannelError(Exception):
    """A message that violates the protocol."""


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
                parts += message_header(TEXT_MESSAGE, len(text)), text
            else:
                parts += message_header(BINARY_MESSAGE, 1 + len(piece)), bytes((channel,)), piece
        return b"".join(parts)

    def decode(self, message: bytes | str) -> tuple[int, bytes]:
        """Return the channel and the data of a client's message. Raises ChannelError."""
        if not message:
            raise ChannelError("the message has no channel number")
        # Clients send text in binary protocols too (the official Python one does): its bytes are what counts.
        data = message.encode() if isinstance(message, str) else message
        if not self.textual:
            return data[0], data[1:]
        if not data[:1].isdigit():
            raise ChannelError(f"{data[:1]!r} is not a valid channel number")
        try:
            return int(data[:1]), base64.b64decode(data[1:], validate=True)
        except (binascii.Error, ValueError) as error:
            raise ChannelError(f"invalid Base64: {error}") from None

    def frames(self, message: bytes | str) -> list[StreamFrame]:
        """Translate a client's message into frames for the agent. Raises ChannelError."""
        channel, data = self.decode(message)
        if channel == STDIN:
            return input_frames(data)
        if channel == RESIZE:
            return sizes(data)
        if channel == CLOSE and self.closes:
            if len(data) != 1:
                raise ChannelError(
                    f"a close message must contain one byte with the stream number, not {len(data)} bytes"
                )
            return [StreamFrame(close_stdin=True)] if data[0] == STDIN else []
        return []


def message_header(kind: int, length: int) -> bytes:
    """Return the header of a server's WebSocket message (RFC 6455, section 5.2).

    >>> [message_header(BINARY_MESSAGE, length).hex() for length in (125, 126, 65_535, 65_536)]
    ['827d', '827e007e', '827effff', '827f0000000000010000']
    """
    if length >= 1 << 16:
        return bytes((kind, 127)) + length.to_bytes(8, "big")
    return bytes((kind, length)) if length < 126 else bytes((kind, 126)) + length.to_bytes(2, "big")


def input_frames(data: bytes) -> list[StreamFrame]:
    """Return the frames that carry a message's data to the agent."""
    return [StreamFrame(stdin=data[offset : offset + FRAME_BYTES]) for offset in range(0, len(data), FRAME_BYTES)]


class _Size(msgspec.Struct):
    Width: int = 0
    Height: int = 0


_size = msgspec.json.Decoder(_Size)


def sizes(data: bytes) -> list[StreamFrame]:
    """Return the terminal sizes in a sequence of JSON documents; anything else is ignored."""
    frames = []
    for part in data.replace(b"}", b"}\n").split(b"\n"):
        if not part.strip():
            continue
        try:
            size = _size.decode(part)
        except msgspec.DecodeError:
            continue
        if 0 < size.Width < 65536 and 0 < size.Height < 65536:
            frames.append(StreamFrame(resize=TerminalSize(width=size.Width, height=size.Height)))
    return frames
