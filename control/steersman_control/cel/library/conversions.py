"""Sizes, and conversions between types, with Go's messages for a string that is not a number."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from steersman_control.cel.library.overloads import NUMBERS, add, method
from steersman_control.cel.times import SECOND_NS, Timestamp, parse_date_or_timestamp, parse_duration, parse_timestamp
from steersman_control.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    UINT,
    K,
    T,
    Type,
    V,
    list_of,
    map_of,
    type_of,
)
from steersman_control.cel.values import INT_MAX, INT_MIN, EvaluationError, UInt, checked_int, checked_uint

_INTEGER: Final = re.compile(r"([+-]?)([0-9]+)")
_DECIMAL: Final = re.compile(r"[+-]?[0-9_.][-+0-9_.eE]*")
_HEXADECIMAL: Final = re.compile(r"[+-]?0[xX][0-9a-fA-F.]+[pP][+-]?[0-9]+")
_NON_FINITE: Final = re.compile(r"nan|[+-]?inf(inity)?", re.IGNORECASE | re.ASCII)
_DIGIT_LIMIT: Final = 21  # more than a uint64 has, and few enough for `int`

for _type in (STRING, BYTES, list_of(T), map_of(K, V)):
    add("size", (_type,), INT, len)
    method("size", (_type,), INT, len)


def _identity(value: Any) -> Any:
    return value


def _int_of_double(value: float) -> int:
    if not math.isfinite(value) or not INT_MIN < value < INT_MAX:
        raise EvaluationError("integer overflow")
    return int(value)


def _uint_of_double(value: float) -> UInt:
    if not math.isfinite(value) or value < 0:
        raise EvaluationError("unsigned integer overflow")
    return checked_uint(int(value))


def _int_of_text(text: str) -> int:
    match = _INTEGER.fullmatch(text)
    if match is None:
        raise EvaluationError(f'strconv.ParseInt: parsing "{text[:60]}": invalid syntax')
    return checked_int(int(match[1] + (match[2].lstrip("0")[:_DIGIT_LIMIT] or "0")))


def _uint_of_text(text: str) -> UInt:
    if not (text.isascii() and text.isdigit()):
        raise EvaluationError(f'strconv.ParseUint: parsing "{text[:60]}": invalid syntax')
    return checked_uint(int(text.lstrip("0")[:_DIGIT_LIMIT] or "0"))


def _double_of_text(text: str) -> float:
    if _NON_FINITE.fullmatch(text):
        return float(text)
    with suppress(ValueError, OverflowError):
        if _HEXADECIMAL.fullmatch(text):
            return float.fromhex(text)
        if _DECIMAL.fullmatch(text) and math.isfinite(value := float(text)):
            return value
    raise EvaluationError(f'strconv.ParseFloat: parsing "{text[:60]}": invalid syntax')


def text_of_double(value: float) -> str:
    """Format a double as Go's `%g` does: with the fewest digits, and with an exponent from one million on."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else f"{value:+}".title()
    shortest = Decimal(repr(value)).normalize()
    exponent = shortest.adjusted()
    if -4 <= exponent < 6:
        return f"{shortest:f}"
    return f"{shortest.scaleb(-exponent):f}e{exponent:+03d}"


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


add("int", (INT,), INT, _identity)
add("int", (UINT,), INT, lambda a: checked_int(int(a)))
add("int", (DOUBLE,), INT, _int_of_double)
add("int", (STRING,), INT, _int_of_text)
add("int", (TIMESTAMP,), INT, lambda a: a.nanoseconds // SECOND_NS)
add("int", (DURATION,), INT, lambda a: a.nanoseconds)
add("uint", (UINT,), UINT, _identity)
add("uint", (INT,), UINT, checked_uint)
add("uint", (DOUBLE,), UINT, _uint_of_double)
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
add("string", (TIMESTAMP,), STRING, str)
add("string", (DURATION,), STRING, str)
add("bytes", (BYTES,), BYTES, _identity)
add("bytes", (STRING,), BYTES, lambda a: a.encode())
add("bool", (BOOL,), BOOL, _identity)
add("bool", (STRING,), BOOL, _bool_of_text)
add("dyn", (T,), DYN, _identity)
add("type", (T,), Type("type", (T,)), type_of)
add("timestamp", (STRING,), TIMESTAMP, parse_date_or_timestamp, stored_only=True)
add("timestamp", (STRING,), TIMESTAMP, parse_timestamp)
add("timestamp", (TIMESTAMP,), TIMESTAMP, _identity)
add("timestamp", (INT,), TIMESTAMP, lambda seconds: Timestamp(seconds * SECOND_NS))
add("duration", (STRING,), DURATION, parse_duration)
add("duration", (DURATION,), DURATION, _identity)
