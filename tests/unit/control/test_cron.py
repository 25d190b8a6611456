"""Cron lines are read as crontab(5) and Kubernetes' parser read them."""

from __future__ import annotations

import datetime as dt
from zoneinfo import ZoneInfo

import pytest

from steersman_control import cron

START = dt.datetime(2026, 2, 27, 23, 59, 30, tzinfo=dt.UTC)  # a Friday


@pytest.mark.parametrize(
    ("line", "next_one"),
    [
        ("* * * * *", "2026-02-28T00:00"),
        ("@hourly", "2026-02-28T00:00"),
        ("@yearly", "2027-01-01T00:00"),
        ("*/15 3 * * *", "2026-02-28T03:00"),
        ("5-10/2,40 12 1 * *", "2026-03-01T12:05"),
        ("0 0 29 2 *", "2028-02-29T00:00"),
        ("0 9 * * mon-fri", "2026-03-02T09:00"),
        ("0 9 * JUL SUN", "2026-07-05T09:00"),
        ("0 0 1 * 1", "2026-03-01T00:00"),  # either day, when neither is a star
        ("0 0 ? * 1", "2026-03-02T00:00"),
        ("0 0 */10 * 2", "2026-03-01T00:00"),  # a step names days: it is no star
        ("0 0 */1 * 2", "2026-03-03T00:00"),
        ("30/10 * * * *", "2026-02-28T00:30"),
        ("0 0 * * 0", "2026-03-01T00:00"),  # 0 is Sunday
        ("@weekly", "2026-03-01T00:00"),
        ("*/120 4-22 * * *", "2026-02-28T04:00"),  # a step may be larger than its range
        ("0 1 */32,1-7 * 3", "2026-03-01T01:00"),
    ],
)
def test_the_next_time_of_a_line(line: str, next_one: str) -> None:
    found = cron.parse(line).after(START)
    assert found is not None
    assert found.strftime("%Y-%m-%dT%H:%M") == next_one


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("", "empty"),
        ("* * * *", "exactly 5 fields"),
        ("60 * * * *", "minute"),
        ("* 24 * * *", "hour"),
        ("* * 0 * *", "day of month"),
        ("* * * 13 *", "month"),
        ("* * * * 7", "day of week"),
        ("*/0 * * * *", "step"),
        ("10-5 * * * *", "after its end"),
        ("a * * * *", "not a number"),
        ("@never", "unrecognized descriptor"),
        ("TZ=0", "exactly 5 fields"),
        ("@every soon", "duration"),
        ("9999999999 * * * *", "not a number"),
    ],
)
def test_a_line_that_is_none_is_refused_with_its_field(line: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        cron.parse(line)


def test_every_counts_from_the_given_time() -> None:
    assert cron.parse("@every 1h30m").after(START) == START + dt.timedelta(minutes=90)


def test_there_is_no_next_time_for_a_day_that_never_comes() -> None:
    assert cron.parse("0 0 30 2 *").after(START) is None


def test_an_hour_that_a_zone_skips_does_not_happen() -> None:
    before = dt.datetime(2026, 3, 28, 12, 0, tzinfo=ZoneInfo("Europe/Berlin"))
    found = cron.parse("30 2 * * *").after(before)
    assert found is not None
    assert found.date() == dt.date(2026, 3, 30)  # on the 29th, clocks go from 2 to 3


def test_zones_are_named_as_by_iana() -> None:
    assert cron.zone_problem("Europe/Berlin") is None
    assert cron.zone_problem("Etc/UTC") is None
    for name in ("Local", "Mars/Base", "../etc/passwd"):
        assert cron.zone_problem(name)


def test_an_hour_that_a_zone_repeats_happens_twice() -> None:
    when = dt.datetime(2026, 10, 25, 1, 0, tzinfo=ZoneInfo("Europe/Berlin"))  # clocks go from 3 to 2
    schedule, found = cron.parse("30 2 * * *"), []
    for _ in range(3):
        following = schedule.after(when)
        assert following is not None
        found.append((when := following).astimezone(dt.UTC).strftime("%dT%H:%M"))
    assert found == ["25T00:30", "25T01:30", "26T01:30"]


@pytest.mark.parametrize(
    ("line", "since", "last"),
    [
        ("* * * * *", "2020-01-01T00:00:00", "2026-02-27T23:59"),
        ("0 3 * * *", "2020-01-01T00:00:00", "2026-02-27T03:00"),
        ("0 0 29 2 *", "2020-01-01T00:00:00", "2024-02-29T00:00"),
        ("@every 1h", "2026-02-27T12:30:00", "2026-02-27T23:30"),
        ("@hourly", "2026-02-27T23:00:00", None),
        ("@yearly", "2026-02-27T23:00:00", None),
    ],
)
def test_the_last_time_that_was_due(line: str, since: str, last: str | None) -> None:
    found = cron.parse(line).latest(START, dt.datetime.fromisoformat(since).replace(tzinfo=dt.UTC))
    assert (found and found.strftime("%Y-%m-%dT%H:%M")) == last


@pytest.mark.parametrize("name", ["__init__/x", "a/" * 400 + "b"], ids=["module", "deep"])
def test_a_name_that_trips_the_search_of_tzdata_is_an_unknown_zone(name: str) -> None:
    assert cron.zone_problem(name) == f"unknown time zone {name}"
