"""Daily, weekly and monthly backups among failed ones and wrong clocks. An integration test compares with restic."""

from __future__ import annotations

import datetime as dt
import random
from zoneinfo import ZoneInfo

import pytest
from click.testing import CliRunner

from steersman.clock import parse_time, rfc3339
from steersman_cli.commands.admin.backup import backup as backup_command
from steersman_common.backups.retention import Retention
from steersman_storage.backup.contents import expiry
from steersman_storage.backup.contents.catalog import Summary

NOW = dt.datetime(2026, 12, 1, tzinfo=dt.UTC)


def backup(time: str, status: str = "Complete", uid: str = "first") -> Summary:
    return Summary(time, "prod", rfc3339(parse_time(f"{time}Z")), status, 1, 1, time, uid)


def kept(
    retention: Retention, backups: list[Summary], now: dt.datetime = NOW, zone: dt.tzinfo | None = None
) -> set[str]:
    snapshots = [{"id": each.snapshot, "time": each.time} for each in backups]
    return expiry.kept_for_periods(snapshots, backups, retention, now, zone)


@pytest.mark.parametrize("seed", range(20))
def test_failed_future_and_foreign_backups_never_displace_a_good_one(seed: int) -> None:
    rng = random.Random(seed)

    def times(first_day: int, last_day: int) -> list[str]:
        return [f"{NOW + dt.timedelta(days=rng.uniform(first_day, last_day)):%FT%T}" for _ in range(30)]

    retention = Retention(0, rng.randrange(8), rng.randrange(5), rng.randrange(1, 4))
    good = [backup(time) for time in times(-100, 0)]
    others = [backup(time, rng.choice(["Partial", "Damaged"])) for time in times(-100, 0)]
    others += [backup(time) for time in times(1, 100)]
    others += [backup(time, uid="second") for time in times(-100, 0)]
    assert kept(retention, good + others) >= kept(retention, good) != set()


@pytest.mark.parametrize("status", ["Partial", "Damaged"])
def test_a_month_without_a_complete_backup_keeps_its_last_failed_one(status: str) -> None:
    backups = [backup("2026-10-01T03:00", status), backup("2026-10-31T03:00", status), backup("2026-11-01T03:00")]
    assert kept(Retention(monthly=2), backups) == {"2026-10-31T03:00", "2026-11-01T03:00"}


def test_a_clock_that_went_back_deletes_no_monthly_backup() -> None:
    months = [backup(f"2026-{month:02d}-28T03:00") for month in range(1, 12)]
    behind = backup("2020-01-01T00:00")
    assert kept(Retention(monthly=11), [*months, behind], parse_time(behind.time)) >= {each.id for each in months}


def test_a_schedules_time_zone_decides_where_a_day_ends() -> None:
    backups = [backup("2026-11-01T12:00"), backup("2026-11-01T22:30"), backup("2026-11-01T23:30")]
    assert kept(Retention(daily=2), backups) == {"2026-11-01T12:00", "2026-11-01T23:30"}
    assert kept(Retention(daily=2), backups, zone=ZoneInfo("Europe/Berlin")) == {"2026-11-01T22:30", "2026-11-01T23:30"}


def test_the_hour_that_daylight_saving_time_repeats_keeps_its_order() -> None:
    backups = [backup("2026-10-25T00:45"), backup("2026-10-25T01:15")]
    assert kept(Retention(daily=1), backups, zone=ZoneInfo("Europe/Berlin")) == {"2026-10-25T01:15"}


@pytest.mark.parametrize("flags", [[], ["--keep-daily=0"], ["--keep=0", "--keep-daily=1"], ["--keep-monthly=-1"]])
def test_counts_that_keep_nothing_or_are_negative_are_refused(flags: list[str]) -> None:
    result = CliRunner().invoke(backup_command, ["prune", *flags])
    assert result.exit_code == 2
    assert "--keep" in result.stderr
