"""Loads libnghttp2, and declares the part of its interface that `session` uses."""

from __future__ import annotations

import ctypes
import struct
from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_int32, c_size_t, c_ssize_t, c_uint8, c_uint32, c_uint64
from ctypes import c_void_p as pointer
from ctypes import py_object as user_data
from functools import cache
from typing import Any, Final

from steersman_common.transport import http2library


class FrameHeader(ctypes.Structure):
    """`nghttp2_frame_hd`, with which every `nghttp2_frame` starts."""

    _fields_ = (
        ("length", c_size_t),
        ("stream_id", c_int32),
        ("type", c_uint8),
        ("flags", c_uint8),
    )


# Arrays of these are packed with `struct`, which is several times faster than filling ctypes structures.
NAME_VALUE: Final = struct.Struct("PPNNB0P")  # nghttp2_nv: name, value, their lengths, flags
SETTING: Final = struct.Struct("iI")  # nghttp2_settings_entry
PRIORITY: Final = struct.Struct("Ii")  # nghttp2_extpri: urgency, whether it is incremental
DATA_PROVIDER: Final = struct.Struct("PP")  # nghttp2_data_provider: source, read callback

ON_BEGIN_HEADERS: Final = CFUNCTYPE(c_int, pointer, pointer, user_data)
# Names and values end with a null byte, and libnghttp2 refuses those that contain one.
ON_HEADER: Final = CFUNCTYPE(c_int, pointer, pointer, c_char_p, c_size_t, c_char_p, c_size_t, c_uint8, user_data)
ON_FRAME: Final = CFUNCTYPE(c_int, pointer, POINTER(FrameHeader), user_data)
ON_INVALID_FRAME: Final = CFUNCTYPE(c_int, pointer, pointer, c_int, user_data)
ON_DATA_CHUNK: Final = CFUNCTYPE(c_int, pointer, c_uint8, c_int32, pointer, c_size_t, user_data)
ON_STREAM_CLOSE: Final = CFUNCTYPE(c_int, pointer, c_int32, c_uint32, user_data)
READ_DATA: Final = CFUNCTYPE(c_ssize_t, pointer, c_int32, pointer, c_size_t, POINTER(c_uint32), pointer, user_data)

# Each function's result and arguments.
_FUNCTIONS: Final[dict[str, tuple[Any, tuple[Any, ...]]]] = {
    "option_new": (c_int, (pointer,)),
    "option_set_max_send_header_block_length": (None, (pointer, c_size_t)),
    "option_set_no_auto_window_update": (None, (pointer, c_int)),
    "option_set_no_closed_streams": (None, (pointer, c_int)),
    "session_callbacks_new": (c_int, (pointer,)),
    "session_callbacks_set_on_begin_headers_callback": (None, (pointer, ON_BEGIN_HEADERS)),
    "session_callbacks_set_on_data_chunk_recv_callback": (None, (pointer, ON_DATA_CHUNK)),
    "session_callbacks_set_on_frame_recv_callback": (None, (pointer, ON_FRAME)),
    "session_callbacks_set_on_header_callback": (None, (pointer, ON_HEADER)),
    "session_callbacks_set_on_invalid_frame_recv_callback": (None, (pointer, ON_INVALID_FRAME)),
    "session_callbacks_set_on_stream_close_callback": (None, (pointer, ON_STREAM_CLOSE)),
    "session_consume_connection": (c_int, (pointer, c_size_t)),
    "session_consume_stream": (c_int, (pointer, c_int32, c_size_t)),
    "session_del": (None, (pointer,)),
    "session_get_last_proc_stream_id": (c_int32, (pointer,)),
    "session_get_outbound_queue_size": (c_size_t, (pointer,)),
    "session_get_stream_remote_window_size": (c_int32, (pointer, c_int32)),
    "session_mem_recv": (c_ssize_t, (pointer, c_char_p, c_size_t)),
    "session_mem_send": (c_ssize_t, (pointer, pointer)),
    "session_resume_data": (c_int, (pointer, c_int32)),
    "session_server_new2": (c_int, (pointer, pointer, user_data, pointer)),
    "session_set_local_window_size": (c_int, (pointer, c_uint8, c_int32, c_int32)),
    "session_want_read": (c_int, (pointer,)),
    "submit_goaway": (c_int, (pointer, c_uint8, c_int32, c_uint32, c_char_p, c_size_t)),
    "submit_response": (c_int, (pointer, c_int32, c_char_p, c_size_t, c_char_p)),
    "submit_rst_stream": (c_int, (pointer, c_uint8, c_int32, c_uint32)),
    "submit_settings": (c_int, (pointer, c_uint8, c_char_p, c_size_t)),
}
# These turn off rules of newer versions. A version that lacks the function also lacks the rule.
_NEWER_FUNCTIONS: Final[dict[str, tuple[Any, tuple[Any, ...]]]] = {
    "option_set_glitch_rate_limit": (None, (pointer, c_uint64, c_uint64)),
    "option_set_max_continuations": (None, (pointer, c_size_t)),
    "option_set_max_outbound_queue_size": (None, (pointer, c_size_t)),
    "option_set_no_rfc9113_leading_and_trailing_ws_validation": (None, (pointer, c_int)),
    "option_set_stream_reset_rate_limit": (None, (pointer, c_uint64, c_uint64)),
    "session_change_extpri_stream_priority": (c_int, (pointer, c_int32, c_char_p, c_int)),
}


@cache
def load() -> Any:
    """Return the library with its functions declared, or None if it is not installed."""
    library = http2library.find()
    if library is None:
        return None
    for name, (result, arguments) in (_FUNCTIONS | _NEWER_FUNCTIONS).items():
        function = getattr(library, f"nghttp2_{name}", None)
        if function is not None:
            function.restype = result
            function.argtypes = arguments
    return library
