"""Timestamps and durations, with Go's precision (nanoseconds), ranges and syntax."""

from __future__ import annotations

import datetime as dt
import re
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final

from steersman_common.text import durations
from steersman_control.cel.values import INT_MAX, INT_MIN, EvaluationError, checked_int

SECOND_NS: Final = 10**9
EPOCH: Final = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)
FIRST_NS: Final = -62_135_596_800 * SECOND_NS  # the start of the year 1
END_NS: Final = 253_402_300_800 * SECOND_NS  # the start of the year 10000
_CYCLE_YEARS, _CYCLE_S = 400, 146_097 * 86_400  # the calendar repeats after this time


@dataclass(frozen=True, slots=True, order=True)
class Duration:
    nanoseconds: int
    CEL = "duration"

    def __bool__(self) -> bool:
        return self.nanoseconds != 0

    def __add__(self, other: Duration) -> Duration:
        return Duration(checked_int(self.nanoseconds + other.nanoseconds))

    def __sub__(self, other: Duration) -> Duration:
        return Duration(checked_int(self.nanoseconds - other.nanoseconds))

    def __str__(self) -> str:
        seconds = Decimal(repr(self.nanoseconds / SECOND_NS))
        return f"{seconds.normalize():f}s"


@dataclass(frozen=True, slots=True, order=True)
class Timestamp:
    """Nanoseconds since 1970. The offset from UTC affects only how the timestamp is printed."""

    nanoseconds: int
    offset_s: int = field(default=0, compare=False)
    CEL = "timestamp"

    def __post_init__(self) -> None:
        if not FIRST_NS <= self.nanoseconds < END_NS:
            raise EvaluationError("timestamp overflow")

    def __bool__(self) -> bool:
        return self.nanoseconds != FIRST_NS

    def shifted(self, nanoseconds: int) -> Timestamp:
        return Timestamp(self.nanoseconds + nanoseconds, self.offset_s)

    def local(self, zone: dt.tzinfo | int) -> tuple[int, dt.datetime]:
        """Return the year and the local time in a zone, or at an offset in seconds.

        The local year can be 0 or 10000, which `datetime` lacks. So the second result may have another year, with
        the same calendar.
        """
        seconds = self.nanoseconds // SECOND_NS
        cycles = 1 if seconds < FIRST_NS // SECOND_NS + _CYCLE_S else 0
        if seconds > END_NS // SECOND_NS - _CYCLE_S:
            cycles = -1
        moment = EPOCH + dt.timedelta(seconds=seconds + cycles * _CYCLE_S)
        moment = moment + dt.timedelta(seconds=zone) if isinstance(zone, int) else moment.astimezone(zone)
        return moment.year - cycles * _CYCLE_YEARS, moment

    def __str__(self) -> str:
        year, moment = self.local(self.offset_s)
        fraction = f".{self.nanoseconds % SECOND_NS:09d}".rstrip("0").rstrip(".")
        hours, minutes = divmod(abs(self.offset_s) // 60, 60)
        zone = f"{'-' if self.offset_s < 0 else '+'}{hours:02d}:{minutes:02d}" if self.offset_s else "Z"
        return f"{year:04d}-{moment:%m-%dT%H:%M:%S}{fraction}{zone}"


_TIMESTAMP: Final = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T(\d\d?):(\d\d):(\d\d)(?:[.,](\d+))?(?:Z|([+-])([01]\d|2[0-4]):([0-5]\d|60))", re.ASCII
)
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
_TIME_OF_DAY: Final = re.compile(r"([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d+)?(z|[+-]\d\d:\d\d)", re.ASCII)


def parse_timestamp(text: str) -> Timestamp:
    """Parse an RFC 3339 time as Go does. Raises EvaluationError."""
    invalid = EvaluationError(f'parsing time "{text[:60]}": it is not an RFC 3339 time')
    match = _TIMESTAMP.fullmatch(text)
    if match is None:
        raise invalid
    year, month, day, hour, minute, second = map(int, match.groups()[:6])
    fraction, sign, offset_hours, offset_minutes = match.groups("0")[6:]
    try:
        moment = dt.datetime(year, month, day, hour, minute, second, tzinfo=dt.UTC)
    except ValueError:
        raise invalid from None
    offset_s = (int(offset_hours) * 3600 + int(offset_minutes) * 60) * (-1 if sign == "-" else 1)
    seconds = (moment - EPOCH) // dt.timedelta(seconds=1) - offset_s
    return Timestamp(seconds * SECOND_NS + int(fraction[:9].ljust(9, "0")), offset_s)


def parse_date_or_timestamp(text: str) -> Timestamp:
    """Parse OpenAPI's formats "date" and "date-time". Raises EvaluationError."""
    return parse_timestamp(f"{text}T00:00:00Z" if _DATE.fullmatch(text) else text)


def is_date(text: str) -> bool:
    """Whether a string has OpenAPI's format "date"."""
    try:
        dt.date.fromisoformat(text)
    except ValueError:
        return False
    return _DATE.fullmatch(text) is not None


def is_date_time(text: str) -> bool:
    """Whether a string has OpenAPI's format "date-time"."""
    date, _, time = text.lower().partition("t")
    return is_date(date) and _TIME_OF_DAY.fullmatch(time) is not None


def parse_duration(text: str) -> Duration:
    """Parse a Go duration, such as "1h30m". Raises EvaluationError."""
    try:
        nanoseconds = durations.parse_nanoseconds(text)
        if INT_MIN <= nanoseconds <= INT_MAX:
            return Duration(nanoseconds)
    except ValueError:
        pass
    raise EvaluationError(f'time: invalid duration "{text[:60]}"')


_NUMBER_AND_UNIT: Final = re.compile(r"(?<!\d)(\d+)\s*([A-Za-zµ]+)")
# Each unit's length in nanoseconds, its abbreviations, and the prefix of its longer spellings.
_UNITS: Final = (
    (1, ("ns",), "nano"),
    (10**3, ("us", "µs"), "micro"),
    (10**6, ("ms",), "milli"),
    (SECOND_NS, ("s",), "sec"),
    (60 * SECOND_NS, ("m",), "min"),
    (3600 * SECOND_NS, ("h", "hr"), "hour"),
    (86400 * SECOND_NS, ("d",), "day"),
    (604800 * SECOND_NS, ("w", "wk"), "week"),
)


def parse_duration_format(text: str) -> Duration:
    """Parse OpenAPI's "duration" format: a Go duration, or words such as "30d" and "2 weeks". Raises EvaluationError."""
    try:
        return parse_duration(text)
    except EvaluationError:
        if len(text) > durations.LENGTH_LIMIT:
            raise
    terms = []
    for number, unit in _NUMBER_AND_UNIT.findall(text):
        for nanoseconds, abbreviations, prefix in _UNITS:
            if unit.lower() in abbreviations or unit.lower().startswith(prefix):
                terms.append(int(number) * nanoseconds)
    if not terms:
        raise EvaluationError(f"unable to parse {text[:60]} as duration")
    return Duration(sum(terms))
