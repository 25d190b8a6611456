"""When a scheduled backup is due, retried and overdue.

Only the next run's time is stored. So runs never overlap or queue up, and a cluster that was switched off makes one
backup, however many it missed.
"""

from __future__ import annotations

import datetime as dt
from typing import Final
from zoneinfo import ZoneInfo

from steersman._wallclock import is_future
from steersman.clock import parse_time, rfc3339
from steersman.v1 import cluster_pb2 as pb
from steersman_control import cron

# Few retries, because each one freezes the volumes again. Together they outlast a dead restic's lock (30 minutes).
RETRY_DELAYS_S: Final = (30, 300, 1800, 7200)
GRACE: Final = dt.timedelta(hours=1)  # a backup is overdue after this time plus twice the last backup's duration


def seconds_until_due(status: pb.BackupScheduleStatus, now: dt.datetime) -> float:
    if is_future(status.updated, now):  # the next run was computed with a wrong clock
        return 0.0
    return max(0.0, (parse_time(status.next_run) - now).total_seconds())


def record(status: pb.BackupScheduleStatus, result: pb.BackupJobResult, now: dt.datetime, duration_s: float) -> None:
    """Update the status with the result of a run that has just ended."""
    next_run = following_run(status.schedule, now)
    status.running_on = ""
    status.runs += 1
    status.last_result.CopyFrom(result)
    if result.error:
        if status.failures < len(RETRY_DELAYS_S):
            next_run = min(next_run, now + dt.timedelta(seconds=RETRY_DELAYS_S[status.failures]))
        status.failures += 1
    else:
        status.failures = 0
        status.last_backup, status.last_success = result.backup, rfc3339(now)
        status.overdue_at = rfc3339(next_run + GRACE + dt.timedelta(seconds=2 * duration_s))
        status.prune_failing_since = (status.prune_failing_since or rfc3339(now)) if result.prune_error else ""
    status.next_run = rfc3339(next_run)


def following_run(schedule: pb.BackupSchedule, now: dt.datetime) -> dt.datetime:
    times = cron.parse(schedule.cron)
    next_time = times.after(now if times.every else now.astimezone(ZoneInfo(schedule.time_zone)))
    assert next_time is not None, "a schedule that matches no date is refused"
    return next_time.astimezone(dt.UTC)
