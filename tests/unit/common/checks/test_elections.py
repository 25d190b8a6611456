"""Which elections `steer doctor` reports."""

import datetime as dt

from steersman.clock import rfc3339
from steersman_common.checks import elections

NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


def events(*ages_min):
    return [{"lastTimestamp": rfc3339(NOW - dt.timedelta(minutes=age)), "message": f"age {age}"} for age in ages_min]


def test_three_elections_in_an_hour_are_reported_with_the_last_cause():
    (finding,) = elections.judge(events(59, 1, 30), NOW)
    assert finding.message == "3 unplanned leader elections in the last hour. The last one: age 1"


def test_older_elections_do_not_count():
    assert elections.judge(events(61, 1, 30), NOW) == []
