from __future__ import annotations

import datetime as dt

import pytest

from control.controllers.cleanup.eventexpiry import EVENT_TTL_S, SLACK_S, View, reconcile
from control.views.kinds import EventAge

NOW = dt.datetime(2026, 1, 1, 12, 0, tzinfo=dt.UTC)


def event(created: str, last: str = "") -> View:
    timestamps = {"lastTimestamp": last} if last else {}
    return View(EventAge.from_dict({"metadata": {"name": "e", "creationTimestamp": created}, **timestamps}))


def test_an_event_goes_an_hour_after_it_was_last_seen() -> None:
    seen = reconcile(event("2026-01-01T09:00:00Z", "2026-01-01T11:30:00Z"), NOW)
    assert (seen.intents, seen.requeue_after) == ((), pytest.approx(EVENT_TTL_S / 2 + SLACK_S))
    assert len(reconcile(event("2026-01-01T09:00:00Z", "2026-01-01T10:59:00Z"), NOW).intents) == 1
    assert len(reconcile(event("2026-01-01T10:59:00Z"), NOW).intents) == 1


def test_an_event_with_an_old_timestamp_stays_for_an_hour_after_it_was_written() -> None:
    result = reconcile(event("2026-01-01T11:59:00Z", "2020-01-01T00:00:00Z"), NOW)
    assert result.intents == ()
    assert result.requeue_after == pytest.approx(EVENT_TTL_S - 60.0 + SLACK_S)
