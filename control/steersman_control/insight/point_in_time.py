"""Parses a point in time, and resolves it to the revision that was current then.

A point in time is a revision (`1234`), a timestamp (`2026-01-31T12:00:00Z`) or an age (`90s`, `10m`, `1h30m`, `2d`).
Times are compared with the timestamps of log entries, which come from the proposing members' clocks and never decrease.
"""

from __future__ import annotations

import datetime as dt
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from steersman.clock import parse_time, rfc3339_micro
from steersman_control.store.history import History
from steersman_control.store.interface import CompactedError

_AGE = re.compile(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+(?:\.\d+)?)s)?")
_UNITS_S: Final = (86400, 3600, 60, 1)
SKEW_S: Final = 1.0  # how far a client's clock may be ahead before its "now" is rejected as the future


@dataclass(frozen=True, slots=True)
class PointInTime:
    """A point in time, resolved to a revision.

    Attributes:
        revision: the newest revision at that time.
        text: an absolute form, which always resolves to the same state.
        time: the requested time, or the time of the requested revision. None if it is unknown.
    """

    revision: int
    text: str
    time: dt.datetime | None


class TooEarlyError(Exception):
    """The point in time is before the retained history, or before the first write."""


def parse(text: str, now: dt.datetime) -> int | dt.datetime:
    """Parse a revision, an age or a timestamp. Raise ValueError if it is invalid or in the future."""
    if text.isdecimal() and int(text) > 0:
        return int(text)
    age = _AGE.fullmatch(text)
    if age is not None and text:
        ago = sum(float(part) * unit for part, unit in zip(age.groups(), _UNITS_S, strict=True) if part)
        try:
            return now - dt.timedelta(seconds=ago)
        except OverflowError:
            raise ValueError(f"{text!r} is too far in the past") from None
    try:
        time = parse_time(text)
    except ValueError:
        raise ValueError(
            f"{text!r} is not a point in time: use a revision (1234), a duration (10m, 1h30m, 2d) or a timestamp "
            "(2026-01-31T12:00:00Z)"
        ) from None
    time = time if time.tzinfo is not None else time.replace(tzinfo=dt.UTC)
    if (time - now).total_seconds() > SKEW_S:
        raise ValueError(f"{text} is in the future")
    return time


def present(history: History, newest: int, now: dt.datetime) -> PointInTime:
    """Return the `newest` revision, even if it was written by a clock that is ahead of `now`."""
    with suppress(TooEarlyError):
        if (point := resolve(history, now)).revision == newest:
            return point
    return PointInTime(newest, str(newest), now)


def resolve(history: History, at: int | dt.datetime) -> PointInTime:
    """Return the revision that was current at a point in time.

    Raises:
        CompactedError: the revision was compacted.
        KeyError: this member does not have the revision yet.
        TooEarlyError: the time is before the retained history.
    """
    if isinstance(at, int):
        _, time, _ = history.cause_of(at)
        return PointInTime(at, str(at), time)
    try:
        revision = history.at(at)
    except CompactedError:
        revision = 0
    if not revision:
        raise TooEarlyError
    return PointInTime(revision, rfc3339_micro(at), at)
