"""Which backups a retention keeps, and how a schedule stores it. Pure functions.

The daily, weekly and monthly counts mean what they do for `restic forget` since version 0.16. Each keeps the last backup
of that many periods, and skips periods without a backup. Weeks start on Monday. A count that is not used up also keeps
the oldest backup. One backup can serve several counts.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from steersman.v1 import cluster_pb2 as pb

# The `keep` of a stored schedule that has periods.
KEEP_ALL: Final = 2**32 - 1
NO_COUNT: Final = "--keep, --keep-daily, --keep-weekly or --keep-monthly must be at least 1"


class Retention(NamedTuple):
    """How many complete backups to keep: the newest ones, and the last of each day, week and month."""

    last: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0

    @classmethod
    def of(cls, schedule: pb.BackupSchedule) -> Retention:
        if not schedule.HasField("retention"):
            return cls(schedule.keep)
        stored = schedule.retention
        return cls(stored.last, stored.daily, stored.weekly, stored.monthly)

    def __str__(self) -> str:
        if not self.has_periods:
            return str(self.last)
        return ", ".join(f"{count} {name}" for name, count in self._asdict().items() if count)

    @property
    def has_periods(self) -> bool:
        return bool(self.daily or self.weekly or self.monthly)

    @property
    def newest(self) -> int:
        """How many of the newest backups stay. Every count keeps the newest one."""
        return max(self.last, 1)

    def kept_for_periods(self, times: Mapping[str, dt.datetime]) -> set[str]:
        """Return the backups that the daily, weekly and monthly counts keep.

        `times` has each backup's local time, in the order in which they were made.
        """
        newest_first = sorted(times, key=times.__getitem__)[::-1]
        rules: list[tuple[int, Callable[[dt.datetime], object]]] = [
            (self.daily, lambda time: time.date()),
            (self.weekly, lambda time: time.isocalendar()[:2]),
            (self.monthly, lambda time: (time.year, time.month)),
        ]
        kept = set()
        for count, period_of in rules:
            candidates = []
            previous = None
            for backup in newest_first:
                period = period_of(times[backup])
                if period != previous or backup == newest_first[-1]:
                    candidates.append(backup)
                previous = period
            kept.update(candidates[:count])
        return kept
