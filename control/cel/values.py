"""The CEL value types that JSON lacks, and the equality of values.

Unlike in Python, booleans are not numbers. Numbers of different types compare by value. Values of unrelated types are
unequal, and comparing them is not an error.

The class attribute `CEL` is the name of a value's CEL type (see `types.kind_of`).
"""

from __future__ import annotations

import base64
import datetime as dt
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final
from urllib.parse import SplitResult

from steersman_common import durations

INT_MIN, INT_MAX, UINT_MAX = -(1 << 63), (1 << 63) - 1, (1 << 64) - 1


class EvaluationError(Exception):
    """An expression cannot be evaluated, for example because of a missing key or a division by zero."""


class CostError(EvaluationError):
    """An evaluation exceeded its budget of steps."""

    def __init__(self) -> None:
        super().__init__("operation cancelled: actual cost limit exceeded")


class UInt(int):
    """An unsigned integer."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Optional:
    """An optional value."""

    present: bool
    value: Any = None
    CEL = "optional"


NONE: Final = Optional(False)


@dataclass(frozen=True, slots=True)
class Quantity:
    """A resource.Quantity."""

    value: Decimal
    CEL = "quantity"


@dataclass(frozen=True, slots=True)
class Url:
    """A parsed URL."""

    parts: SplitResult
    CEL = "url"


@dataclass(frozen=True, slots=True)
class Ip:
    """An IP address."""

    address: Any
    CEL = "ip"


@dataclass(frozen=True, slots=True)
class Cidr:
    """A CIDR network, and its address before masking."""

    network: Any
    address: Any
    CEL = "cidr"


@dataclass(frozen=True, slots=True, order=True)
class Semver:
    """A semantic version, compared by semver.org's rules: build metadata does not count."""

    numbers: tuple[int, int, int]
    order: tuple[Any, ...]  # pre-release sort key; a release sorts last
    CEL = "semver"


_SEMVER: Final = re.compile(
    r"(0|[1-9]\d{0,18})\.(0|[1-9]\d{0,18})\.(0|[1-9]\d{0,18})(?:-([0-9A-Za-z.-]+))?(?:\+[0-9A-Za-z.-]+)?"
)


def parse_semver(text: str, *, normalize: bool = False) -> Semver:
    """Parse a version. `normalize` accepts a leading "v", leading zeros and missing parts. Raises EvaluationError."""
    if normalize:
        core, mark, rest = re.match(r"v?([^-+]*)([-+]?)(.*)", text, re.DOTALL).groups()  # type: ignore[union-attr]
        parts = [part.lstrip("0") or "0" if part else "" for part in core.split(".")]
        text = ".".join([*parts, "0", "0"][: max(3, len(parts))]) + mark + rest
    match = _SEMVER.fullmatch(text)
    if match is None or (match[4] is not None and "" in match[4].split(".")):
        raise EvaluationError(f'"{text[:60]}" is not a semantic version')
    pre_release = [
        (0, int(part), "") if part.isdecimal() else (1, 0, part) for part in (match[4] or "").split(".") if part
    ]
    return Semver((int(match[1]), int(match[2]), int(match[3])), (not pre_release, pre_release))


_NUMBERS: Final = (int, float)


def equal(left: Any, right: Any) -> bool:
    """CEL's equality."""
    kind = type(left)
    if kind is type(right):
        if kind is list:
            return len(left) == len(right) and all(map(equal, left, right))
        if kind is dict:
            return len(left) == len(right) and all(
                key in right and equal(value, right[key]) for key, value in left.items()
            )
        if kind is Optional:
            return left.present == right.present and equal(left.value, right.value)
        return bool(left == right)
    if kind is bool or type(right) is bool:
        return False
    if isinstance(left, _NUMBERS) and isinstance(right, _NUMBERS):
        return left == right
    return False


def checked_int(value: int) -> int:
    """Return the value, or raise EvaluationError if it overflows an int64."""
    if not INT_MIN <= value <= INT_MAX:
        raise EvaluationError("integer overflow")
    return value


def checked_uint(value: int) -> UInt:
    """Return the value as a UInt, or raise EvaluationError if it overflows a uint64."""
    if not 0 <= value <= UINT_MAX:
        raise EvaluationError("unsigned integer overflow")
    return UInt(value)


_TIME: Final = re.compile(r"^(\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2})(\.\d{1,9})?(Z|[+-]\d{2}:\d{2})$")


def parse_timestamp(text: str) -> dt.datetime:
    """Parse an RFC 3339 time or a date, truncating to microseconds. Raises EvaluationError."""
    match = _TIME.match(text)
    try:
        if match is None:
            return dt.datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=dt.UTC)
        fraction = (match.group(2) or ".0")[:7]
        return dt.datetime.fromisoformat(
            match.group(1) + fraction.ljust(7, "0") + match.group(3).replace("Z", "+00:00")
        )
    except ValueError:
        raise EvaluationError(f'parsing time "{text[:60]}": it is not an RFC 3339 time') from None


def parse_duration(text: str) -> dt.timedelta:
    """Parse a Go duration, such as "1h30m". Raises EvaluationError."""
    try:
        return dt.timedelta(seconds=durations.parse_duration(text, signed=True))
    except ValueError:
        raise EvaluationError(f'time: invalid duration "{text[:60]}"') from None


_IN_WORDS: Final = re.compile(r"\s*(?:\d+\s*[A-Za-zµ]+\s*)+")
_NUMBER_AND_UNIT: Final = re.compile(r"(?<!\d)(\d+)\s*([A-Za-zµ]+)")
# Each unit's length in seconds, its abbreviations, and the prefix of its longer spellings.
_UNITS: Final = (
    (1e-9, ("ns",), "nano"),
    (1e-6, ("us", "µs"), "micro"),
    (1e-3, ("ms",), "milli"),
    (1.0, ("s",), "sec"),
    (60.0, ("m",), "min"),
    (3600.0, ("h", "hr"), "hour"),
    (86400.0, ("d",), "day"),
    (604800.0, ("w", "wk"), "week"),
)


def parse_duration_format(text: str) -> dt.timedelta:
    """Parse OpenAPI's "duration" format: a Go duration, or words such as "30d" and "2 weeks". Raises EvaluationError."""
    try:
        return parse_duration(text)
    except EvaluationError:
        if len(text) > 100 or not _IN_WORDS.fullmatch(text):
            raise
    terms = [
        float(number) * seconds
        for number, unit in _NUMBER_AND_UNIT.findall(text)
        for seconds, abbreviations, prefix in _UNITS
        if unit.lower() in abbreviations or unit.lower().startswith(prefix)
    ]
    try:
        if terms:
            return dt.timedelta(seconds=sum(terms))
    except OverflowError:
        pass
    raise EvaluationError(f"unable to parse {text[:60]} as duration")


def duration_text(value: dt.timedelta) -> str:
    """Format a duration in seconds, as CEL's `string()` does."""
    seconds = value.total_seconds()
    return f"{int(seconds)}s" if seconds == int(seconds) else f"{seconds:.9f}".rstrip("0") + "s"


def timestamp_text(value: dt.datetime) -> str:
    """Format a timestamp as CEL's `string()` does."""
    text = value.astimezone(dt.UTC).strftime("%Y-%m-%dT%H:%M:%S")
    return text + (f".{value.microsecond:06d}".rstrip("0") if value.microsecond else "") + "Z"


def to_json(value: Any) -> Any:
    """Convert a CEL value to JSON. Raises EvaluationError if it has no JSON representation."""
    match value:
        case dict():
            return {str(key): to_json(item) for key, item in value.items()}
        case list():
            return [to_json(item) for item in value]
        case dt.datetime():
            return timestamp_text(value)
        case dt.timedelta():
            return duration_text(value)
        case bytes():
            return base64.b64encode(value).decode()
        case UInt():
            return int(value)
        case None | bool() | int() | float() | str():
            return value
    raise EvaluationError(
        f"a value of type {getattr(value, 'CEL', type(value).__name__)} cannot be stored in an object"
    )
