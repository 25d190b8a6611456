"""Which turns a schedule reads, over generated sequences of runs."""

from __future__ import annotations

import datetime as dt
import random

import pytest

from steersman_storage.backup.verifying import turns
from steersman_storage.backup.verifying.turns import DAY, MAX_AGE, TURNS

START = dt.datetime(2026, 1, 1, 3, 17, tzinfo=dt.UTC)


def all_read_at(time: dt.datetime) -> dict[int, dt.datetime]:
    return dict.fromkeys(range(1, TURNS + 1), time)


def run(last_read: dict[int, dt.datetime], now: dt.datetime, interval: dt.timedelta) -> list[int]:
    due = turns.due(last_read, now, now + interval)
    last_read.update(dict.fromkeys(due, now))
    return due


@pytest.mark.parametrize("runs_per_day", [1, 24])
def test_each_day_reads_one_turn(runs_per_day: int) -> None:
    last_read, interval = all_read_at(START), DAY / runs_per_day
    read = [run(last_read, START + number * interval, interval) for number in range(1, 60 * runs_per_day + 1)]
    assert max(map(len, read)) == 1
    assert sorted(turn for due in read for turn in due) == sorted(3 * list(last_read))


@pytest.mark.parametrize("days", range(1, 31))
def test_no_data_gets_too_old_between_two_runs(days: int) -> None:
    last_read = all_read_at(START)
    for number in range(1, 50):
        now = START + number * days * DAY
        assert now - min(last_read.values()) <= MAX_AGE
        run(last_read, now, days * DAY)


@pytest.mark.parametrize("seed", range(10))
def test_a_run_makes_up_for_missed_ones(seed: int) -> None:
    rng = random.Random(seed)
    last_read, now = all_read_at(START), START
    for _ in range(100):
        days = rng.choice((1, 1, 1, 2, 5, 10, 45))
        now += days * DAY
        assert days > 10 or now - min(last_read.values()) <= MAX_AGE
        assert len(run(last_read, now, DAY)) == min(days, TURNS)
        assert now - min(last_read.values()) < TURNS * DAY


def test_a_clock_that_was_ahead_does_not_postpone_a_turn() -> None:
    assert len(run(all_read_at(START + 365 * DAY), START, DAY)) == TURNS
