"""Hands a connection over to the gRPC bridge if its first request is a gRPC call.

gRPC clients send no request until the server's SETTINGS have arrived, and may ping an idle connection. So our session
has already answered some frames. The gRPC server gets the client's bytes from the start, and answers them again. Both
sides treat an acknowledgement that they did not ask for as an error, so these frames are left out:

    to the gRPC server    the pings that we have answered, and the acknowledgements of our SETTINGS
    to the client         as many acknowledgements of SETTINGS as we have already sent

Until the first request, our session sends no headers and changes no window, so HPACK and flow control are not affected.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Sequence
from typing import Final

from steersman_control.api.rest.grpc_bridge import Filters
from steersman_control.api.rest.http2.session import ABORT_HEADER_BYTES, MAX_CONCURRENT_STREAMS, PING, SETTINGS, Field

PREFACE_BYTES: Final = 24  # what a client sends before its first frame
FRAME_HEADER_BYTES: Final = 9
ACK: Final = 1  # a flag of SETTINGS and PING
# Withdraws our limit. The gRPC server's SETTINGS follow, with its own limits.
UNLIMITED_STREAMS: Final = struct.pack(">xHBBIHI", 6, SETTINGS, 0, 0, MAX_CONCURRENT_STREAMS, 2**31 - 1)

FrameKind = tuple[int, int]  # the type, and the ACK flag


def is_grpc(fields: Sequence[Field]) -> bool:
    """Return whether a request is a gRPC call. One with a longer path is a REST request that a proxy passes on."""
    headers = dict(fields)
    has_grpc_type = headers.get(b"content-type", b"").startswith(b"application/grpc")
    return has_grpc_type and headers.get(b":path", b"").count(b"/") == 2


class Opening:
    """The bytes of a connection before its first request."""

    def __init__(self) -> None:
        self.received = bytearray()
        self.sent = bytearray()

    def add_received(self, data: bytes) -> bool:
        """Record bytes from the client. Return False if too many have arrived without a request."""
        if len(self.received) > ABORT_HEADER_BYTES:
            return False
        self.received += data
        return True


def filters_after(sent: bytes) -> Filters:
    """Return the filters for a connection on which we have sent these frames."""
    counts = Counter[FrameKind]()
    rest = memoryview(sent)
    while rest:
        kind, size = _frame_at(rest)
        counts[kind] += 1
        rest = rest[size:]
    to_server = Counter({(SETTINGS, ACK): counts[SETTINGS, 0], (PING, 0): counts[PING, ACK]})
    to_client = Counter({(SETTINGS, ACK): counts[SETTINGS, ACK]})
    return Filters(FrameFilter(to_server, skip=PREFACE_BYTES), FrameFilter(to_client))


class FrameFilter:
    """Removes the first frames of some kinds from a byte stream. After the last of them, it parses nothing.

    Args:
        unwanted: how many frames of each kind to remove.
        skip: the number of bytes before the first frame.
    """

    def __init__(self, unwanted: Counter[FrameKind], skip: int = 0) -> None:
        self._unwanted = +unwanted  # without the kinds whose count is 0
        self._remaining = skip  # bytes of the current frame
        self._keeping = True  # whether the current frame is passed on
        self._partial_header = b""

    def __call__(self, data: bytes) -> bytes:
        """Return the part of the next bytes that is passed on."""
        if self._keeping and not self._unwanted:
            return data
        rest = memoryview(self._partial_header + data)
        self._partial_header = b""
        kept = []
        while rest:
            if not self._remaining:
                if not self._unwanted:
                    self._keeping = True
                    kept.append(rest)
                    break
                if len(rest) < FRAME_HEADER_BYTES:
                    self._partial_header = bytes(rest)
                    break
                kind, self._remaining = _frame_at(rest)
                self._keeping = kind not in self._unwanted
                if not self._keeping:
                    self._unwanted -= Counter((kind,))
            part, rest = rest[: self._remaining], rest[self._remaining :]
            self._remaining -= len(part)
            if self._keeping:
                kept.append(part)
        return b"".join(kept)


def _frame_at(data: memoryview) -> tuple[FrameKind, int]:
    """Return the kind and the whole size of the frame with which `data` starts."""
    return (data[3], data[4] & ACK), FRAME_HEADER_BYTES + int.from_bytes(data[:3])
