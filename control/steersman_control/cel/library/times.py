"""Arithmetic on timestamps and durations, and their parts, also in a time zone."""

from __future__ import annotations

import datetime as dt
import operator
import re
import zoneinfo
from collections.abc import Callable
from functools import partial
from typing import Final

from steersman_control.cel.library.overloads import add, method
from steersman_control.cel.times import SECOND_NS, Duration, Timestamp
from steersman_control.cel.types import DURATION, INT, STRING, TIMESTAMP
from steersman_control.cel.values import EvaluationError, checked_int

_OFFSET: Final = re.compile(r"([+-]?)([0-9]{1,4}):([0-9]{1,4})")
_MILLISECOND_NS: Final = 10**6


def _zone(name: str) -> dt.tzinfo | int:
    """Parse an IANA time zone, or an offset such as "+02:00" into seconds."""
    if name in ("", "Local"):  # all members must give the same answer, whatever their hosts' zones are
        return 0
    if offset := _OFFSET.fullmatch(name):
        seconds = int(offset[2]) * 3600 + int(offset[3]) * 60
        return -seconds if offset[1] == "-" else seconds
    try:
        return zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError, TypeError, RecursionError):
        raise EvaluationError(f"unknown time zone {name[:60]}") from None


def _year(time: Timestamp, zone: str = "") -> int:
    year, _ = time.local(_zone(zone))
    return year


def _part(part_of: Callable[[dt.datetime], int], time: Timestamp, zone: str = "") -> int:
    _, moment = time.local(_zone(zone))
    return part_of(moment)


def _milliseconds(time: Timestamp, zone: str = "") -> int:
    _zone(zone)  # an unknown zone is an error
    return time.nanoseconds % SECOND_NS // _MILLISECOND_NS


def _whole_units(unit_ns: int, duration: Duration) -> int:
    count = abs(duration.nanoseconds) // unit_ns
    return -count if duration.nanoseconds < 0 else count


for _name, _function in (
    ("getFullYear", _year),
    ("getMonth", partial(_part, lambda moment: moment.month - 1)),
    ("getDate", partial(_part, lambda moment: moment.day)),
    ("getDayOfMonth", partial(_part, lambda moment: moment.day - 1)),
    ("getDayOfWeek", partial(_part, lambda moment: moment.isoweekday() % 7)),
    ("getDayOfYear", partial(_part, lambda moment: moment.timetuple().tm_yday - 1)),
    ("getHours", partial(_part, lambda moment: moment.hour)),
    ("getMinutes", partial(_part, lambda moment: moment.minute)),
    ("getSeconds", partial(_part, lambda moment: moment.second)),
    ("getMilliseconds", _milliseconds),
):
    method(_name, (TIMESTAMP,), INT, _function)
    method(_name, (TIMESTAMP, STRING), INT, _function)
for _name, _unit_ns in (
    ("getHours", 3600 * SECOND_NS),
    ("getMinutes", 60 * SECOND_NS),
    ("getSeconds", SECOND_NS),
    ("getMilliseconds", _MILLISECOND_NS),
):
    method(_name, (DURATION,), INT, partial(_whole_units, _unit_ns))

add("_+_", (TIMESTAMP, DURATION), TIMESTAMP, lambda time, duration: time.shifted(duration.nanoseconds))
add("_+_", (DURATION, TIMESTAMP), TIMESTAMP, lambda duration, time: time.shifted(duration.nanoseconds))
add("_+_", (DURATION, DURATION), DURATION, operator.add)
add("_-_", (TIMESTAMP, TIMESTAMP), DURATION, lambda a, b: Duration(checked_int(a.nanoseconds - b.nanoseconds)))
add("_-_", (TIMESTAMP, DURATION), TIMESTAMP, lambda time, duration: time.shifted(-duration.nanoseconds))
add("_-_", (DURATION, DURATION), DURATION, operator.sub)
