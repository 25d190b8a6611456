"""Which backup schedules are accepted, and when their backups are due, retried and reported."""

from __future__ import annotations

import datetime as dt

import grpc.aio
import pytest

from steersman.clock import parse_time, rfc3339
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.results import schedule_problem
from steersman_control.member.backupjobs import settings, timing

NOW = dt.datetime(2026, 1, 1, 3, 5, tzinfo=dt.UTC)
HOUR, DAY = dt.timedelta(hours=1), dt.timedelta(days=1)
VALID = {
    "cron": "0 3 * * *",
    "time_zone": "UTC",
    "repository": "/mnt/b",
    "keep": 2,
    "cluster_name": "c",
    "timeout_seconds": 60,
}


def succeeded(duration_s: float = 0, **changes) -> pb.BackupScheduleStatus:
    status = pb.BackupScheduleStatus(schedule=VALID | changes, updated=rfc3339(NOW))
    timing.record(status, pb.BackupJobResult(backup="first"), NOW, duration_s)
    return status


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"cron": "daily"}, "expected exactly 5 fields"),
        ({"cron": "0 0 30 2 *"}, "matches no date"),
        ({"cron": "@every 5s"}, "a minute apart"),
        ({"time_zone": "Mars/Base"}, "unknown time zone"),
        ({"keep": 0}, "--keep"),
        ({"retention": {}}, "--keep-daily"),
        ({"timeout_seconds": 0}, "--max-duration"),
        ({"repository": "backups"}, "absolute path"),
        ({"repository": "//mnt/../tmp/backups"}, "is temporary"),
        ({"repository": "rclone:remote:backups"}, "--repo must be"),
        ({"repository": "sftp:-v@host:/backups"}, "--repo must be"),
        ({"repository": "sftp:user@host -v:/backups"}, "--repo must be"),
        ({"repository": "s3:https://key:secret@host/bucket"}, "--repo must be"),
        ({"repository": "s3:https://host"}, "--repo must be"),
        ({"repository": "s3:https://host:9000/bucket/prefix"}, "AWS_ACCESS_KEY_ID"),
        ({"repository": "sftp:user@host:/backups"}, "--ssh-key"),
    ],
)
def test_a_schedule_that_cannot_work_is_refused(changes, message):
    request = pb.SetBackupScheduleRequest(schedule=VALID | changes, credentials={"password": "p"})
    with pytest.raises(ValueError, match=message):
        settings.validate(request, NOW)


def test_the_next_run_is_in_the_schedules_time_zone():
    assert succeeded(time_zone="America/New_York").next_run == "2026-01-01T08:00:00Z"


def test_a_cluster_that_was_off_makes_one_backup():
    status, later = succeeded(), NOW + 30 * DAY
    assert timing.seconds_until_due(status, later) == 0
    timing.record(status, pb.BackupJobResult(), later, 0)
    assert status.next_run == "2026-02-01T03:00:00Z"


def test_a_clock_that_was_ahead_does_not_postpone_backups():
    assert timing.seconds_until_due(succeeded(), NOW - 365 * DAY) == 0
    assert timing.seconds_until_due(succeeded(), NOW - dt.timedelta(seconds=10)) > 0


def test_a_failure_is_retried_four_times_and_does_not_move_the_deadline():
    status, delays = succeeded(), []
    for _ in range(5):
        now = parse_time(status.next_run)
        timing.record(status, pb.BackupJobResult(error="no space"), now, 0)
        delays.append(timing.seconds_until_due(status, now))
    assert delays[:4] == [30, 300, 1800, 7200]
    assert (status.next_run, status.overdue_at) == ("2026-01-03T03:00:00Z", "2026-01-02T04:00:00Z")
    assert status.last_backup == "first"
    assert "no space" in schedule_problem(status, now).message


def test_a_slow_backup_gets_more_time_before_it_is_overdue():
    assert schedule_problem(succeeded(), NOW + DAY) is None
    assert "overdue" in schedule_problem(succeeded(), NOW + DAY + HOUR).message
    assert schedule_problem(succeeded(3600), NOW + DAY + 2 * HOUR) is None


def test_pruning_is_a_problem_only_if_it_keeps_failing():
    status, reported = succeeded(), []
    for day, error in enumerate(("locked", "locked", "", "locked")):
        timing.record(status, pb.BackupJobResult(prune_error=error), NOW + day * DAY, 0)
        reported.append(schedule_problem(status, NOW + day * DAY) is not None)
    assert reported == [False, True, False, False]


UNAVAILABLE = grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata())
