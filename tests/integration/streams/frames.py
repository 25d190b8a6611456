"""Encodes the WebSocket and SPDY frames that a client sends, including malformed ones."""

from __future__ import annotations

import zlib

from steersman_control.api.rest.streams import spdy
from steersman_control.api.rest.streams.spdy_dictionary import DICTIONARY

FINAL, RESERVED_BITS = 0x80, 0x70  # the flags in a WebSocket frame's first byte
BINARY, UNKNOWN_OPCODE = 0x2, 0x3
MASKED = 0x80  # the flag in its second byte
ZERO_MASK = bytes(4)  # leaves the payload unchanged
SPDY_CONTROL = 0x8000


def websocket_handshake(protocol: str) -> dict[str, str]:
    return {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
        "Sec-WebSocket-Protocol": protocol,
    }


def spdy_handshake(protocol: str) -> dict[str, str]:
    return {"Connection": "Upgrade", "Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": protocol}


def websocket_frame(payload: bytes = b"", *, opcode: int = BINARY, flags: int = FINAL, length: int = 0) -> bytes:
    """Encode a frame. `length` overrides the length that its header claims."""
    length = length or len(payload)
    if length < 126:
        encoded_length = bytes([MASKED | length])
    elif length < 1 << 16:
        encoded_length = bytes([MASKED | 126]) + length.to_bytes(2)
    else:
        encoded_length = bytes([MASKED | 127]) + length.to_bytes(8)
    return bytes([flags | opcode]) + encoded_length + ZERO_MASK + payload


def spdy_control_prefix(frame_type: int) -> bytes:
    return (SPDY_CONTROL | spdy.VERSION).to_bytes(2) + frame_type.to_bytes(2)


def spdy_control(frame_type: int, body: bytes) -> bytes:
    no_flags = bytes(1)
    return spdy_control_prefix(frame_type) + no_flags + len(body).to_bytes(3) + body


def spdy_data(stream: int, payload: bytes, flags: int = 0) -> bytes:
    return stream.to_bytes(4) + bytes([flags]) + len(payload).to_bytes(3) + payload


class SpdyStreams:
    """Encodes the frames that open streams. All headers of one connection share a compression context."""

    def __init__(self) -> None:
        self._deflate = zlib.compressobj(zdict=DICTIONARY)

    def open(self, stream: int, **headers: str) -> bytes:
        block = self._deflate.compress(spdy.header_block(headers.items())) + self._deflate.flush(zlib.Z_SYNC_FLUSH)
        no_parent_or_priority = bytes(6)
        return spdy_control(spdy.SYN_STREAM, stream.to_bytes(4) + no_parent_or_priority + block)
