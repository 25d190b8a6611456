"""Parses cron schedules and computes their run times.

The syntax is that of robfig/cron's standard parser: five fields (minute, hour, day of month, month, day of week), names
such as `@daily`, and `@every DURATION`. If both day fields are restricted, a day must match either of them. Otherwise
it must match both (crontab(5)).

The caller supplies the time zone. Times that daylight saving skips do not run, and times that it repeats run twice.

The libraries differ from Kubernetes: croniter 8.0 runs in the hour that daylight saving skips, and cronsim 2.9 rejects
`@hourly`.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from steersman_common.text.durations import parse_duration

_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
# name, lowest, highest, names of numbers
_FIELDS: Final[tuple[tuple[str, int, int, dict[str, int]], ...]] = (
    ("minute", 0, 59, {}),
    ("hour", 0, 23, {}),
    ("day of month", 1, 31, {}),
    ("month", 1, 12, {name: number for number, name in enumerate(_MONTHS, 1)}),
    ("day of week", 0, 6, {name: number for number, name in enumerate(_DAYS)}),
)
NAMED: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
CHANGED: Final = "steersman.io/schedule-changed"  # annotation of a CronJob: when its schedule or zone last changed
LINE_LIMIT: Final = 1024  # characters; a line that lists every number of every field has 400
SEARCH_YEARS: Final = 5  # a schedule without a run in this time, such as 30 February, never runs


@dataclass(frozen=True, slots=True)
class Schedule:
    """A parsed cron line.

    For `@every`, `every` is the interval in seconds. Otherwise, `fields` holds the allowed values of each field.
    """

    fields: tuple[frozenset[int], ...] = ()
    starred: tuple[bool, bool] = (False, False)  # whether day of month and day of week are unrestricted
    every: int = 0

    def after(self, when: dt.datetime) -> dt.datetime | None:
        """Return the next run time after `when`, in the same time zone, or None if there is none within five years."""
        if self.every:
            return when.replace(microsecond=0) + dt.timedelta(seconds=self.every)
        months = self.fields[3]
        day, start_timestamp = when.date(), when.timestamp()
        last = day + dt.timedelta(days=366 * SEARCH_YEARS)
        while day <= last:
            if day.month in months and self._matches_day(day):
                for run_time in self._times(day, when.tzinfo):
                    if run_time.timestamp() > start_timestamp:
                        return run_time
            day += dt.timedelta(days=1)
        return None

    def latest(self, now: dt.datetime, since: dt.datetime) -> dt.datetime | None:
        """Return the latest run time after `since` and up to `now`, or None.

        The search window before `now` doubles at each step, so the search is fast even if `since` is long ago.
        """
        span = dt.timedelta(minutes=1)
        while True:
            start = max(since, now - span)
            if (run_time := self.after(start)) is not None and run_time <= now:
                break
            if start == since:
                return None
            span *= 2
        if self.every:  # `@every` counts from the previous run
            run_time = self.after(since)
            assert run_time is not None
            return run_time + dt.timedelta(seconds=(now - run_time).total_seconds() // self.every * self.every)
        while (following := self.after(run_time)) is not None and following <= now:
            run_time = following
        return run_time

    def _times(self, day: dt.date, zone: dt.tzinfo | None) -> Iterator[dt.datetime]:
        """The scheduled times of a day, in order."""
        run_times = (
            dt.datetime(day.year, day.month, day.day, hour, minute, tzinfo=zone)
            for hour in sorted(self.fields[1])
            for minute in sorted(self.fields[0])
        )
        midnight = dt.datetime(day.year, day.month, day.day, tzinfo=zone)
        if midnight.utcoffset() == (midnight + dt.timedelta(days=1)).utcoffset():
            return run_times
        # The UTC offset changes on this day: drop skipped times, and include repeated times twice.
        by_timestamp = {
            occurrence.timestamp(): occurrence
            for run_time in run_times
            for occurrence in (run_time.replace(fold=1), run_time)
            if _exists(occurrence)
        }
        return iter([by_timestamp[timestamp] for timestamp in sorted(by_timestamp)])

    def _matches_day(self, day: dt.date) -> bool:
        in_month, in_week = day.day in self.fields[2], day.isoweekday() % 7 in self.fields[4]
        return (in_month and in_week) if any(self.starred) else (in_month or in_week)


def _exists(when: dt.datetime) -> bool:
    """Whether this local time exists. A daylight saving change can skip it."""
    back = when.astimezone(dt.UTC).astimezone(when.tzinfo)
    return back.replace(tzinfo=None) == when.replace(tzinfo=None)


def parse(line: str) -> Schedule:
    """Read a cron line.

    Raises:
        ValueError: The line is invalid. The message names the field.
    """
    if len(line) > LINE_LIMIT:
        raise ValueError(f"the schedule has {len(line)} characters: at most {LINE_LIMIT} are accepted")
    line = line.strip()
    if not line:
        raise ValueError("empty spec string")
    if line.startswith("@every "):
        return Schedule(every=max(1, int(parse_duration(line.removeprefix("@every ").strip()))))
    if line.startswith("@"):
        if line not in NAMED:
            raise ValueError(f"unrecognized descriptor: {line}: use {', '.join(NAMED)} or @every DURATION")
        line = NAMED[line]
    words = line.split()
    if len(words) != len(_FIELDS):
        raise ValueError(
            f"expected exactly 5 fields (minute, hour, day of month, month, day of week), found {len(words)}: {line!r}"
        )
    sets = tuple(_field(word, *field) for word, field in zip(words, _FIELDS, strict=True))
    return Schedule(sets, (_is_starred(words[2]), _is_starred(words[4])))


def _is_starred(text: str) -> bool:
    """Whether a day field is unrestricted. `*/2` counts as restricted."""
    return any(part in ("*", "?", "*/1", "?/1") for part in text.split(","))


def _field(text: str, name: str, low: int, high: int, names: dict[str, int]) -> frozenset[int]:
    values: set[int] = set()
    for part in text.split(","):
        span, slash, step_text = part.partition("/")
        first_text, dash, last_text = span.partition("-")
        if span in ("*", "?"):
            first, last = low, high
        else:
            first = _number(first_text, names, name)
            last = _number(last_text, names, name) if dash else (high if slash else first)
        step = _number(step_text, {}, name) if slash else 1
        if step == 0:
            raise ValueError(f"{name}: a step must be at least 1: {part!r}")
        if first < low or last > high:
            raise ValueError(f"{name}: {part!r} is outside the range {low}-{high}")
        if first > last:
            raise ValueError(f"{name}: the start of the range {part!r} is after its end")
        values.update(range(first, last + 1, step))
    return frozenset(values)


def _number(text: str, names: dict[str, int], name: str) -> int:
    if text.lower() in names:
        return names[text.lower()]
    if not text.isascii() or not text.isdecimal() or len(text) > 9:
        raise ValueError(f"{name}: failed to parse {text!r}: not a number")
    return int(text)


def zone_problem(name: str) -> str | None:
    """Return an error message for an invalid time zone name, or None."""
    if name.lower() == "local":
        return "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
    try:
        ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError, TypeError, RecursionError):  # the last two: from tzdata
        return f"unknown time zone {name}"
    return None
