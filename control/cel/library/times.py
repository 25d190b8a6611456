"""Parts of timestamps and durations, also in a time zone."""

from __future__ import annotations

import datetime as dt
import zoneinfo

from control.cel.library.overloads import method
from control.cel.types import DURATION, INT, STRING, TIMESTAMP
from control.cel.values import EvaluationError


def _zone(name: str) -> dt.tzinfo:
    """Parse a time zone: an offset such as "+02:00", or an IANA name."""
    if name[:1] in "+-" or name[:2].isdigit():
        sign = -1 if name.startswith("-") else 1
        hours, _, minutes = name.lstrip("+-").partition(":")
        if hours.isdigit() and minutes.isdigit() and int(hours) < 24:
            return dt.timezone(sign * dt.timedelta(hours=int(hours), minutes=int(minutes)))
    try:
        return zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError, TypeError, RecursionError):
        raise EvaluationError(f"unknown time zone {name[:60]}") from None


for _name, _part in (
    ("getFullYear", lambda t: t.year),
    ("getMonth", lambda t: t.month - 1),
    ("getDate", lambda t: t.day),
    ("getDayOfMonth", lambda t: t.day - 1),
    ("getDayOfWeek", lambda t: t.isoweekday() % 7),
    ("getDayOfYear", lambda t: t.timetuple().tm_yday - 1),
    ("getHours", lambda t: t.hour),
    ("getMinutes", lambda t: t.minute),
    ("getSeconds", lambda t: t.second),
    ("getMilliseconds", lambda t: t.microsecond // 1000),
):
    method(_name, (TIMESTAMP,), INT, lambda t, part=_part: part(t.astimezone(dt.UTC)))
    method(_name, (TIMESTAMP, STRING), INT, lambda t, zone, part=_part: part(t.astimezone(_zone(zone))))
for _name, _unit in (("getHours", 3600), ("getMinutes", 60), ("getSeconds", 1)):
    method(_name, (DURATION,), INT, lambda d, unit=_unit: int(d.total_seconds() / unit))
method("getMilliseconds", (DURATION,), INT, lambda d: d // dt.timedelta(milliseconds=1))
