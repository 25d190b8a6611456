"""The server's side of the HTTP/2 protocol, without I/O: bytes become events, and responses become bytes.

libnghttp2 does the framing, HPACK, the validation of requests and flow control. An exception cannot pass through it,
so its callbacks only record events, and the caller acts on them after the library has returned.
"""

from __future__ import annotations

import ctypes
from array import array
from collections.abc import Mapping, Sequence
from enum import IntEnum
from functools import cache
from itertools import accumulate, chain, repeat
from typing import Any, Final, Protocol

import msgspec

from steersman_control.api.limits import ALL_HEADERS_BYTES, HEADER_BYTES
from steersman_control.api.rest.connection import HEADERS_LIMIT
from steersman_control.api.rest.http2 import library
from steersman_control.api.rest.http2.limits import MAX_STREAMS

DATA: Final = 0  # frame types
HEADERS: Final = 1
SETTINGS: Final = 4
PING: Final = 6
END_STREAM: Final = 1  # a flag of DATA and HEADERS
MAX_CONCURRENT_STREAMS: Final = 3  # settings
MAX_HEADER_LIST_SIZE: Final = 6
NO_RFC7540_PRIORITIES: Final = 9
FIELD_OVERHEAD: Final = 32  # bytes that each header counts beside its name and value (RFC 9113, section 6.5.2)
MAX_FIELDS: Final = HEADERS_LIMIT + 4  # with the method, scheme, authority and path
ABORT_HEADER_BYTES: Final = 2 * ALL_HEADERS_BYTES  # ends the connection, because one byte can repeat a long header
RESPONSE_HEADER_BYTES: Final = 2 << 20  # more than the proxies accept from a pod

_DEFERRED: Final = -508  # results of callbacks
_CALLBACK_FAILURE: Final = -902
_EOF: Final = 1
_UNLIMITED: Final = 1 << 30
# Responses with this priority (RFC 9218) take turns. By default, version 1.65 and later send one after the other, so
# that a download would delay the watches on its connection.
_INCREMENTAL: Final = library.PRIORITY.pack(3, True)

Field = tuple[bytes, bytes]  # a header's name and value


class ErrorCode(IntEnum):
    """Why a stream or a connection ends."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    INTERNAL_ERROR = 2
    ENHANCE_YOUR_CALM = 11


class ProtocolError(Exception):
    """The client broke the protocol so badly that the session cannot continue."""


class Headers(msgspec.Struct, frozen=True):
    """A request has started, or its trailers have arrived. If `too_large`, some fields are left out."""

    stream_id: int
    fields: list[Field]
    size: int
    too_large: bool


class Data(msgspec.Struct, frozen=True):
    """A part of a request's body has arrived."""

    stream_id: int
    data: bytes


class Ended(msgspec.Struct, frozen=True):
    """A request is complete."""

    stream_id: int


class Closed(msgspec.Struct, frozen=True):
    """A stream has been completed in both directions, or either side has reset it."""

    stream_id: int


class Refused(msgspec.Struct, frozen=True):
    """A frame was malformed, or would have opened too many streams."""


Event = Headers | Data | Ended | Closed | Refused


class Body(Protocol):
    """The source of a response's body."""

    def take(self, limit: int) -> tuple[bytes, bool]:
        """Remove up to `limit` bytes. Return them, and whether they are the last. Must not raise."""


class Session:
    """One connection's protocol state. `close` must be called, and no other method after it.

    Args:
        bodies: the sources of the responses' bodies, by stream.
    """

    def __init__(self, bodies: Mapping[int, Body]) -> None:
        self._library = library.load()
        self._bodies = bodies
        self._events: list[Event] = []
        self._fields: list[Field] = []  # of the header block that is being read
        self._size = 0
        self._too_large = False
        self.sent_body_bytes = 0
        self._session = ctypes.c_void_p()
        self._output: Any = ctypes.POINTER(ctypes.c_char)()  # its slices are bytes
        self._output_address = ctypes.addressof(self._output)
        if self._library.nghttp2_session_server_new2(ctypes.byref(self._session), _callbacks(), self, _options()):
            raise MemoryError
        # The windows keep their default sizes, because the connection may still be handed over to gRPC.
        settings = library.SETTING.pack(MAX_CONCURRENT_STREAMS, MAX_STREAMS)
        settings += library.SETTING.pack(MAX_HEADER_LIST_SIZE, ALL_HEADERS_BYTES)
        self._set_priority = getattr(self._library, "nghttp2_session_change_extpri_stream_priority", None)
        if self._set_priority is not None:  # it has no effect without this setting
            settings += library.SETTING.pack(NO_RFC7540_PRIORITIES, 1)
        self._library.nghttp2_submit_settings(self._session, 0, settings, len(settings) // library.SETTING.size)

    def close(self) -> None:
        """Free the library's memory."""
        self._library.nghttp2_session_del(self._session)
        self._library = None

    def receive(self, data: bytes) -> None:
        """Process bytes from the client. Raises ProtocolError."""
        if self._library.nghttp2_session_mem_recv(self._session, data, len(data)) < 0:
            raise ProtocolError

    def events(self) -> list[Event]:
        """Return what has happened in `receive` and `send` since the last call."""
        events, self._events = self._events, []
        return events

    def send(self, limit: int) -> bytes:
        """Return the whole frames that can be sent now, stopping once they reach `limit` bytes."""
        frames = []
        mem_send = self._library.nghttp2_session_mem_send
        while limit > 0 and (length := mem_send(self._session, self._output_address)) > 0:
            frames.append(self._output[:length])
            limit -= length
        return b"".join(frames)

    @property
    def unsent_frames(self) -> int:
        """The number of frames that wait for `send`, apart from DATA."""
        return int(self._library.nghttp2_session_get_outbound_queue_size(self._session))

    @property
    def is_finished(self) -> bool:
        """Whether a GOAWAY has been sent or received, and no stream remains to be served."""
        return not self._library.nghttp2_session_want_read(self._session)

    def has_window(self, stream_id: int) -> bool:
        """Return whether the client has room for more of a stream's response."""
        return bool(self._library.nghttp2_session_get_stream_remote_window_size(self._session, stream_id) > 0)

    def respond(self, stream_id: int, fields: Sequence[tuple[str, str]], *, has_body: bool) -> None:
        """Queue a response's headers. The library copies them, and converts their names to lower case."""
        text, sizes = _encoded(list(chain.from_iterable(fields)))  # names and values in turns
        addresses = list(accumulate(sizes, initial=text.buffer_info()[0]))
        entries = map(library.NAME_VALUE.pack, addresses[::2], addresses[1::2], sizes[::2], sizes[1::2], repeat(0))
        provider = _DATA_PROVIDER if has_body else None
        if self._set_priority is not None:
            self._set_priority(self._session, stream_id, _INCREMENTAL, True)  # overrides the client's priority
        self._library.nghttp2_submit_response(self._session, stream_id, b"".join(entries), len(fields), provider)

    def resume(self, stream_id: int) -> None:
        """Take from a response's body again, after it was empty."""
        self._library.nghttp2_session_resume_data(self._session, stream_id)

    def consume(self, stream_id: int, size: int) -> None:
        """Let the client send `size` more bytes on a stream, or on the connection if `stream_id` is 0."""
        if stream_id:
            self._library.nghttp2_session_consume_stream(self._session, stream_id, size)
        else:
            self._library.nghttp2_session_consume_connection(self._session, size)

    def set_window(self, stream_id: int, size: int) -> None:
        """Set how many bytes the client may send ahead on a stream, or on the connection if `stream_id` is 0."""
        self._library.nghttp2_session_set_local_window_size(self._session, 0, stream_id, size)

    def reset(self, stream_id: int, code: ErrorCode) -> None:
        """End one stream, and discard what it has not sent."""
        self._library.nghttp2_submit_rst_stream(self._session, 0, stream_id, code)

    def go_away(self, code: ErrorCode, reason: str) -> None:
        """Accept no more requests. The client may repeat elsewhere those that have not arrived yet."""
        last = self._library.nghttp2_session_get_last_proc_stream_id(self._session)
        self._library.nghttp2_submit_goaway(self._session, 0, last, code, reason.encode(), len(reason.encode()))


def _encoded(parts: list[str]) -> tuple[array[int], list[int]]:
    """Return the parts in one buffer, and the size of each in bytes."""
    text = "".join(parts)
    if text.isascii():
        return array("B", text.encode()), list(map(len, parts))
    encoded = [part.encode("utf-8", "surrogateescape") for part in parts]
    return array("B", b"".join(encoded)), list(map(len, encoded))


# The library's callbacks. Their last argument is the Session.


def _on_begin_headers(_session: int, _frame: int, session: Session) -> int:
    session._fields = []
    session._size = 0
    session._too_large = False
    return 0


def _on_header(
    _session: int, _frame: int, name: bytes, name_size: int, value: bytes, size: int, _flags: int, session: Session
) -> int:
    session._size += name_size + size + FIELD_OVERHEAD
    if size > HEADER_BYTES or session._size > ALL_HEADERS_BYTES or len(session._fields) >= MAX_FIELDS:
        session._too_large = True
        if session._size > ABORT_HEADER_BYTES:
            return _CALLBACK_FAILURE
        if name != b"content-type" or len(session._fields) > MAX_FIELDS:  # the type tells whether this is a gRPC call
            return 0
    session._fields.append((name, value))
    return 0


def _on_frame(_session: int, frame: Any, session: Session) -> int:
    header = frame[0]
    if header.type == HEADERS:
        session._events.append(Headers(header.stream_id, session._fields, session._size, session._too_large))
    elif header.type != DATA:
        return 0
    if header.flags & END_STREAM:
        session._events.append(Ended(header.stream_id))
    return 0


def _on_invalid_frame(_session: int, _frame: int, _error: int, session: Session) -> int:
    session._events.append(Refused())
    return 0


def _on_data_chunk(_session: int, _flags: int, stream_id: int, data: int, size: int, session: Session) -> int:
    session._events.append(Data(stream_id, ctypes.string_at(data, size)))
    return 0


def _on_stream_close(_session: int, stream_id: int, _code: int, session: Session) -> int:
    session._events.append(Closed(stream_id))
    return 0


def _read_data(
    _session: int, stream_id: int, buffer: int, size: int, flags: Any, _source: int, session: Session
) -> int:
    body = session._bodies.get(stream_id)
    if body is None:
        return _DEFERRED
    data, is_last = body.take(size)
    if is_last:
        flags[0] = _EOF
    elif not data:
        return _DEFERRED
    ctypes.memmove(buffer, data, len(data))
    session.sent_body_bytes += len(data)
    return len(data)


_CALLBACKS: Final = {
    "on_begin_headers": library.ON_BEGIN_HEADERS(_on_begin_headers),
    "on_header": library.ON_HEADER(_on_header),
    "on_frame_recv": library.ON_FRAME(_on_frame),
    "on_invalid_frame_recv": library.ON_INVALID_FRAME(_on_invalid_frame),
    "on_data_chunk_recv": library.ON_DATA_CHUNK(_on_data_chunk),
    "on_stream_close": library.ON_STREAM_CLOSE(_on_stream_close),
}
_READ_DATA: Final = library.READ_DATA(_read_data)
_DATA_PROVIDER: Final = library.DATA_PROVIDER.pack(0, ctypes.cast(_READ_DATA, ctypes.c_void_p).value)


@cache
def _callbacks() -> ctypes.c_void_p:
    """Return the table of callbacks that all sessions share."""
    nghttp2 = library.load()
    table = ctypes.c_void_p()
    nghttp2.nghttp2_session_callbacks_new(ctypes.byref(table))
    for name, callback in _CALLBACKS.items():
        getattr(nghttp2, f"nghttp2_session_callbacks_set_{name}_callback")(table, callback)
    return table


@cache
def _options() -> ctypes.c_void_p:
    """Return the options that all sessions share."""
    nghttp2 = library.load()
    options = ctypes.c_void_p()
    nghttp2.nghttp2_option_new(ctypes.byref(options))
    values = {
        "no_auto_window_update": (1,),  # a body arrives no faster than its handler reads it
        "no_closed_streams": (1,),  # they would be kept only for priorities
        "max_send_header_block_length": (RESPONSE_HEADER_BYTES,),
        "no_rfc9113_leading_and_trailing_ws_validation": (1,),  # Go's clients send such values
        # Our own limits replace these, so that they are the same with every version of the library.
        "glitch_rate_limit": (_UNLIMITED, _UNLIMITED),  # it counts the rest of each upload that was answered early
        "max_outbound_queue_size": (_UNLIMITED,),
        "max_continuations": (_UNLIMITED,),
        "stream_reset_rate_limit": (_UNLIMITED, _UNLIMITED),
    }
    for name, arguments in values.items():
        if (setter := getattr(nghttp2, f"nghttp2_option_set_{name}", None)) is not None:
            setter(options, *arguments)
    return options
