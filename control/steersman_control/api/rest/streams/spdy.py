"""SPDY/3.1 framing, the server's side, without I/O: bytes in, events out, and the bytes that are to be sent.

Kubernetes' clients speak SPDY for exec, attach and port-forward (kubectl up to 1.30 always, later ones when WebSocket
is refused, and inside a WebSocket for port-forward). Source: draft-mbelshe-httpbis-spdy-00 with 3.1's session window.

Protocol rules
--------------
- Headers are compressed in one zlib stream for each direction, so every header block must be read, even in ignored
  frames. A block that is not valid zlib, or decompresses to more than `MAX_HEADERS`, ends the connection.
- A stream is opened by the client with an odd, rising number. Data for a stream that was never opened is answered with
  RST_STREAM; data for one that has ended is ignored, since it was in flight at the time.
- The client library of Kubernetes (Go's spdystream) has no flow-control windows: it neither sends nor heeds
  WINDOW_UPDATE. So a peer's window binds us only once the peer has shown that it keeps one; until then, and for what we
  receive, TCP does the flow control. A peer that has overrun our window gets no more WINDOW_UPDATE frames.
- A malformed frame is a `SpdyError`: the caller sends what is left in `take()` (a GOAWAY) and closes.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from steersman_control.api.rest.streams.spdy_dictionary import DICTIONARY

VERSION: Final = 3
SYN_STREAM, SYN_REPLY, RST_STREAM, SETTINGS, PING, GOAWAY, HEADERS, WINDOW_UPDATE = 1, 2, 3, 4, 6, 7, 8, 9
FIN, UNIDIRECTIONAL = 1, 2
PROTOCOL_ERROR, INVALID_STREAM, REFUSED_STREAM, CANCEL = 1, 2, 3, 5  # RST_STREAM status codes
INITIAL_WINDOW_SETTING: Final = 7
FIRST_WINDOW: Final = 64 << 10  # the initial flow control window, in bytes
MAX_CONTROL: Final = 16 << 10  # bytes in one control frame; Kubernetes' clients send only a few headers
MAX_HEADERS: Final = 64 << 10  # bytes of one header block, unpacked
MAX_STREAMS: Final = 1_024  # the most open streams, enough for 512 connections of one port-forward
DATA_CHUNK: Final = 512 << 10  # bytes of one frame that we send; as much as an agent's frame holds


class SpdyError(Exception):
    """The peer broke the protocol; the connection cannot go on."""


@dataclass(frozen=True, slots=True)
class Opened:
    """The client opened a stream. `fin` means that it will send no data."""

    stream: int
    headers: Mapping[str, str]
    fin: bool


@dataclass(frozen=True, slots=True)
class Data:
    """Data from a stream, which may be empty. `fin` marks the end of the data."""

    stream: int
    data: bytes
    fin: bool


@dataclass(frozen=True, slots=True)
class Reset:
    """The client reset a stream."""

    stream: int


@dataclass(frozen=True, slots=True)
class Window:
    """The peer's window grew: for one stream, or (0) for the whole connection."""

    stream: int


@dataclass(frozen=True, slots=True)
class GoAway:
    """The client will open no more streams."""


Event = Opened | Data | Reset | Window | GoAway


@dataclass(slots=True)
class _StreamState:
    """A stream's send window, and which of its directions are still open."""

    window: int
    reading: bool
    writing: bool = True


class Spdy:
    """The protocol state of one connection."""

    def __init__(self) -> None:
        self._inflate = zlib.decompressobj(zdict=DICTIONARY)
        self._deflate = zlib.compressobj(zdict=DICTIONARY)
        self._in = bytearray()
        self._out: list[bytes | memoryview] = []
        self._streams: dict[int, _StreamState] = {}
        self._last_stream = 0  # the highest stream that the client opened
        self._data: tuple[int, int, int] | None = None  # an incomplete data frame: stream, flags, remaining bytes
        self._first_window = FIRST_WINDOW
        self._session_window = FIRST_WINDOW
        self._windowed = False  # whether the peer uses flow control
        self._receive_window = FIRST_WINDOW  # stays negative once the peer has overrun it

    # --- from the peer ---

    def receive(self, data: bytes) -> list[Event]:
        """Parse received bytes into events. Raises SpdyError."""
        self._in += data
        events: list[Event] = []
        try:
            while self._step(events):
                pass
        except SpdyError:
            self.go_away(PROTOCOL_ERROR)
            raise
        return events

    def _step(self, events: list[Event]) -> bool:
        """Parse one frame, or the available part of a data frame. Return False if more bytes are needed."""
        if self._data is not None:
            return self._more_data(events)
        if len(self._in) < 8:
            return False
        flags, length = self._in[4], int.from_bytes(self._in[5:8], "big")
        if not self._in[0] & 0x80:
            self._data = int.from_bytes(self._in[:4], "big"), flags, length
            del self._in[:8]
            return self._more_data(events)
        version, kind = int.from_bytes(self._in[:2], "big") & 0x7FFF, int.from_bytes(self._in[2:4], "big")
        if version != VERSION:
            raise SpdyError(f"unsupported SPDY version {version}: this server supports version {VERSION}")
        if length > MAX_CONTROL:
            raise SpdyError(f"a control frame of {length} bytes exceeds the limit of {MAX_CONTROL}")
        if len(self._in) < 8 + length:
            return False
        body = bytes(self._in[8 : 8 + length])
        del self._in[: 8 + length]
        self._control(kind, flags, body, events)
        return True

    def _more_data(self, events: list[Event]) -> bool:
        assert self._data is not None
        number, flags, remaining = self._data
        if remaining and not self._in:
            return False
        part = bytes(self._in[:remaining])
        del self._in[:remaining]
        remaining -= len(part)
        self._receive_window -= len(part)
        self._data = (number, flags, remaining) if remaining else None
        stream = self._streams.get(number)
        if stream is None or not stream.reading:
            if stream is None and (number > self._last_stream or number % 2 == 0) and not remaining:
                self._reset(number, INVALID_STREAM)
            return not remaining or bool(self._in)
        fin = not remaining and bool(flags & FIN)
        if fin:
            self._end_reading(number)
        if part or fin:
            events.append(Data(number, part, fin))
        return True

    def _control(self, kind: int, flags: int, body: bytes, events: list[Event]) -> None:
        match kind:
            case 1:  # SYN_STREAM
                self._open(flags, body, events)
            case 2 | 8:  # SYN_REPLY, HEADERS: unused, but they advance the compression state
                _require_length(body, 4)
                self._headers(body[4:])
            case 3:  # RST_STREAM
                _require_length(body, 8)
                number = _number(body)
                if self._streams.pop(number, None) is not None:
                    events.append(Reset(number))
            case 4:  # SETTINGS
                self._settings(body, events)
            case 6:  # PING: the client's have odd numbers; an even one answers ours
                _require_length(body, 4)
                if int.from_bytes(body[:4], "big") % 2:
                    self._out.append(_control_frame(PING, 0, body[:4]))
            case 7:  # GOAWAY
                events.append(GoAway())
            case 9:  # WINDOW_UPDATE
                _require_length(body, 8)
                self._grow_window(_number(body), int.from_bytes(body[4:8], "big") & 0x7FFFFFFF, events)
            case _:
                pass  # unknown frames are ignored, as the protocol asks

    def _open(self, flags: int, body: bytes, events: list[Event]) -> None:
        _require_length(body, 10)
        number = _number(body)
        headers = self._headers(body[10:])
        if number % 2 == 0 or number <= self._last_stream:
            raise SpdyError(f"stream {number} cannot be opened after stream {self._last_stream}")
        self._last_stream = number
        if len(self._streams) >= MAX_STREAMS:
            self._reset(number, REFUSED_STREAM)
            return
        fin = bool(flags & FIN)
        self._streams[number] = _StreamState(self._first_window, reading=not fin, writing=not flags & UNIDIRECTIONAL)
        if not flags & UNIDIRECTIONAL:
            self._out.append(_control_frame(SYN_REPLY, 0, number.to_bytes(4, "big") + self._packed({})))
        events.append(Opened(number, headers, fin))

    def _headers(self, block: bytes) -> dict[str, str]:
        try:
            data = self._inflate.decompress(block, MAX_HEADERS + 1)
        except zlib.error as error:
            raise SpdyError(f"cannot decompress the headers: {error}") from None
        if len(data) > MAX_HEADERS or self._inflate.unconsumed_tail:
            raise SpdyError(f"the headers are larger than {MAX_HEADERS} bytes")
        offset = 0

        def field() -> bytes:
            nonlocal offset
            length = int.from_bytes(data[offset : offset + 4], "big")
            if offset + 4 + length > len(data):
                raise SpdyError("a header is longer than its block")
            offset += 4 + length
            return data[offset - length : offset]

        if len(data) < 4:
            raise SpdyError("the header block has no header count")
        count, offset = int.from_bytes(data[:4], "big"), 4
        if count > len(data) // 8:
            raise SpdyError(f"{count} headers do not fit into {len(data)} bytes")
        return {field().decode("latin-1").lower(): field().decode("latin-1") for _ in range(count)}

    def _settings(self, body: bytes, events: list[Event]) -> None:
        _require_length(body, 4)
        count = int.from_bytes(body[:4], "big")
        if len(body) != 4 + 8 * count:
            raise SpdyError(f"{count} settings do not fit into {len(body)} bytes")
        for offset in range(4, len(body), 8):
            if int.from_bytes(body[offset + 1 : offset + 4], "big") == INITIAL_WINDOW_SETTING:
                size = int.from_bytes(body[offset + 4 : offset + 8], "big") & 0x7FFFFFFF
                self._windowed = True
                for number, stream in self._streams.items():
                    stream.window += size - self._first_window
                    events.append(Window(number))
                self._first_window = size

    def _grow_window(self, number: int, delta: int, events: list[Event]) -> None:
        self._windowed = True
        if number == 0:
            self._session_window += delta
        elif number in self._streams:
            self._streams[number].window += delta
        else:
            return
        events.append(Window(number))

    # --- to the peer ---

    @property
    def unsent_pieces(self) -> int:
        """About how many frames `take` would return."""
        return len(self._out)

    def take(self) -> bytes:
        """Remove and return the bytes to send."""
        out = b"".join(self._out)
        self._out.clear()
        return out

    def writable(self, number: int) -> int:
        """Return how many bytes a stream may send now: 0 if it has ended or its window is full."""
        stream = self._streams.get(number)
        if stream is None or not stream.writing:
            return 0
        if not self._windowed:
            return DATA_CHUNK
        return max(0, min(DATA_CHUNK, stream.window, self._session_window))

    def is_open(self, number: int) -> bool:
        """Whether something can still be sent on a stream."""
        stream = self._streams.get(number)
        return stream is not None and stream.writing

    def send(self, number: int, data: bytes | memoryview, *, fin: bool = False) -> None:
        """Send at most `writable` bytes, and half-close the stream if `fin` is set.

        Data for an ended stream is discarded.
        """
        stream = self._streams.get(number)
        if stream is None or not stream.writing:
            return
        stream.window -= len(data)
        self._session_window -= len(data)
        head = number.to_bytes(4, "big") + bytes((FIN if fin else 0,)) + len(data).to_bytes(3, "big")
        self._out.extend((head, data))
        if fin:
            stream.writing = False
            if not stream.reading:
                del self._streams[number]

    def consumed(self, number: int, count: int) -> None:
        """Notify the peer that bytes of a stream were consumed."""
        if not count or (self._receive_window < 0 and not self._windowed):
            return
        self._receive_window += count
        if number in self._streams:
            self._out.append(_control_frame(WINDOW_UPDATE, 0, number.to_bytes(4, "big") + count.to_bytes(4, "big")))
        self._out.append(_control_frame(WINDOW_UPDATE, 0, bytes(4) + count.to_bytes(4, "big")))

    def cancel(self, number: int) -> None:
        """Reset a stream."""
        if self._streams.pop(number, None) is not None:
            self._reset(number, CANCEL)

    def ping(self, number: int) -> None:
        """Send a ping; `number` is even."""
        self._out.append(_control_frame(PING, 0, number.to_bytes(4, "big")))

    def go_away(self, status: int = 0) -> None:
        self._out.append(_control_frame(GOAWAY, 0, self._last_stream.to_bytes(4, "big") + status.to_bytes(4, "big")))

    def _reset(self, number: int, status: int) -> None:
        self._out.append(_control_frame(RST_STREAM, 0, number.to_bytes(4, "big") + status.to_bytes(4, "big")))

    def _end_reading(self, number: int) -> None:
        stream = self._streams[number]
        stream.reading = False
        if not stream.writing:
            del self._streams[number]

    def _packed(self, headers: Mapping[str, str]) -> bytes:
        return self._deflate.compress(header_block(headers.items())) + self._deflate.flush(zlib.Z_SYNC_FLUSH)


def header_block(headers: Iterable[tuple[str, str]]) -> bytes:
    """Encode names and values as SPDY/3 writes them, before compression."""
    pairs = [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in headers]
    parts = [len(pairs).to_bytes(4, "big")]
    for pair in pairs:
        parts += [part for word in pair for part in (len(word).to_bytes(4, "big"), word)]
    return b"".join(parts)


def _control_frame(kind: int, flags: int, body: bytes) -> bytes:
    head = (0x8000 | VERSION).to_bytes(2, "big") + kind.to_bytes(2, "big")
    return head + bytes((flags,)) + len(body).to_bytes(3, "big") + body


def _require_length(body: bytes, count: int) -> None:
    if len(body) < count:
        raise SpdyError(f"the control frame has {len(body)} bytes, expected {count}")


def _number(body: bytes) -> int:
    return int.from_bytes(body[:4], "big") & 0x7FFFFFFF
