from __future__ import annotations

import datetime as dt

import pytest

from steersman_control.controllers.cleanup.eventexpiry import MIN_PAUSE_S, View, reconcile, remaining_s
from steersman_control.views.kinds import EventAge

NOW = dt.datetime(2026, 1, 1, 12, 0, tzinfo=dt.UTC)


@pytest.mark.parametrize(
    ("created", "last_seen", "seconds"),
    [
        ("2026-01-01T09:00:00Z", "2026-01-01T11:30:00Z", 1800),
        ("2026-01-01T09:00:00Z", "2026-01-01T10:59:00Z", -60),
        ("2026-01-01T10:59:00Z", None, -60),
        ("2026-01-01T11:59:00Z", "2020-01-01T00:00:00Z", 3540),
        ("2026-01-01T11:59:00Z", "0000-01-01T00:00:00Z", 3540),
    ],
)
def test_an_event_expires_an_hour_after_its_latest_timestamp(created: str, last_seen: str | None, seconds: int) -> None:
    event = EventAge.from_dict({"metadata": {"creationTimestamp": created}, "lastTimestamp": last_seen})
    assert remaining_s(event, NOW, 3600) == seconds
    assert remaining_s(event, NOW, 86400) == seconds + 23 * 3600


def test_events_are_listed_again_when_the_next_is_due_but_not_constantly() -> None:
    assert reconcile(View((), 1800, 10, 3600), NOW).requeue_after == 1800
    assert reconcile(View((), 1, 10, 3600), NOW).requeue_after == MIN_PAUSE_S
    assert reconcile(View((), 1, 10, 5), NOW).requeue_after == 5
    assert reconcile(View((), 1, 1_000_000, 3600), NOW).requeue_after == 1000
