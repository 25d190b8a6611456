"""Sizes, and conversions between types, with Go's messages for a string that is not a number."""

from __future__ import annotations

import datetime as dt
import math
from typing import Any

from control.cel.library.overloads import NUMBERS, add, method
from control.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    TYPE,
    UINT,
    K,
    T,
    V,
    list_of,
    map_of,
    type_of,
)
from control.cel.values import (
    INT_MAX,
    INT_MIN,
    EvaluationError,
    UInt,
    checked_int,
    checked_uint,
    duration_text,
    parse_duration,
    parse_timestamp,
    timestamp_text,
)

for _type in (STRING, BYTES, list_of(T), map_of(K, V)):
    add("size", (_type,), INT, len)
    method("size", (_type,), INT, len)


def _identity(value: Any) -> Any:
    return value


def _int_of_double(value: float) -> int:
    if not math.isfinite(value) or not INT_MIN < value < INT_MAX:
        raise EvaluationError("integer overflow")
    return int(value)


def _int_of_text(text: str) -> int:
    digits = text.removeprefix("-").removeprefix("+")
    if not (digits.isascii() and digits.isdigit()) or len(digits) > 25:
        raise EvaluationError(f'strconv.ParseInt: parsing "{text[:60]}": invalid syntax')
    return checked_int(int(text))


def _uint_of_text(text: str) -> UInt:
    if not (text.isascii() and text.isdigit()) or len(text) > 25:
        raise EvaluationError(f'strconv.ParseUint: parsing "{text[:60]}": invalid syntax')
    return checked_uint(int(text))


def _double_of_text(text: str) -> float:
    try:
        if "_" in text or text != text.strip():
            raise ValueError
        return float(text)
    except ValueError:
        raise EvaluationError(f'strconv.ParseFloat: parsing "{text[:60]}": invalid syntax') from None


def text_of_double(value: float) -> str:
    if math.isfinite(value) and value == int(value) and abs(value) < 1e21:
        return str(int(value))
    return repr(value).replace("inf", "+Inf" if value > 0 else "Inf").replace("nan", "NaN")


def text_of_bytes(value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise EvaluationError("invalid UTF-8 in bytes, cannot convert to string") from None


_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def _bool_of_text(text: str) -> bool:
    if text not in _BOOLEANS:
        raise EvaluationError(f'strconv.ParseBool: parsing "{text[:60]}": invalid syntax')
    return _BOOLEANS[text]


def _time_of(seconds: int) -> dt.datetime:
    try:
        return dt.datetime.fromtimestamp(seconds, dt.UTC)
    except (OverflowError, ValueError, OSError):
        raise EvaluationError("timestamp overflow") from None


add("int", (INT,), INT, _identity)
add("int", (UINT,), INT, lambda a: checked_int(int(a)))
add("int", (DOUBLE,), INT, _int_of_double)
add("int", (STRING,), INT, _int_of_text)
add("int", (TIMESTAMP,), INT, lambda a: int(a.timestamp()))
add("uint", (UINT,), UINT, _identity)
add("uint", (INT,), UINT, checked_uint)
add("uint", (DOUBLE,), UINT, lambda a: checked_uint(_int_of_double(a)))
add("uint", (STRING,), UINT, _uint_of_text)
for _type in NUMBERS:
    add("double", (_type,), DOUBLE, float)
add("double", (STRING,), DOUBLE, _double_of_text)
add("string", (STRING,), STRING, _identity)
add("string", (BOOL,), STRING, lambda a: "true" if a else "false")
add("string", (INT,), STRING, str)
add("string", (UINT,), STRING, lambda a: str(int(a)))
add("string", (DOUBLE,), STRING, text_of_double)
add("string", (BYTES,), STRING, text_of_bytes)
add("string", (TIMESTAMP,), STRING, timestamp_text)
add("string", (DURATION,), STRING, duration_text)
add("bytes", (BYTES,), BYTES, _identity)
add("bytes", (STRING,), BYTES, lambda a: a.encode())
add("bool", (BOOL,), BOOL, _identity)
add("bool", (STRING,), BOOL, _bool_of_text)
add("dyn", (T,), DYN, _identity)
add("type", (T,), TYPE, type_of)
add("timestamp", (STRING,), TIMESTAMP, parse_timestamp)
add("timestamp", (TIMESTAMP,), TIMESTAMP, _identity)
add("timestamp", (INT,), TIMESTAMP, _time_of)
add("duration", (STRING,), DURATION, parse_duration)
add("duration", (DURATION,), DURATION, _identity)
