"""Decides which of a repository's old data a scheduled backup reads back. Pure functions.

restic stores data in pack files, and `restic check --read-data-subset` divides them into turns by their IDs. Each day
belongs to one turn. A turn is due if it has not been read since its last day began. So an hourly schedule reads no more
than a daily one, and the run after missed days reads their turns too. A turn is also due if it would be too old at the
following run.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Final

from steersman_storage.backup.contents.expiry import MAX_CLOCK_SKEW

TURNS: Final = 20  # fewer than the days of MAX_AGE, so that runs can be missed
MAX_AGE: Final = dt.timedelta(days=30)
RUN_TIME: Final = dt.timedelta(days=2)  # how long the following run may take until it has read a turn
DAY: Final = dt.timedelta(days=1)
EPOCH: Final = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)


def turn_of(pack_id: str) -> int:
    """Return a pack file's turn by restic's rule. Turns count from 1."""
    return int(pack_id[:2], 16) % TURNS + 1


def due(last_read: Mapping[int, dt.datetime], now: dt.datetime, following_run: dt.datetime) -> list[int]:
    """Return the turns to read now."""
    today = (now - EPOCH).days
    turns = []
    for turn in range(1, TURNS + 1):
        own_day = EPOCH + (today - (today - turn) % TURNS) * DAY
        read_at = last_read.get(turn, EPOCH)
        had_wrong_clock = read_at > now + MAX_CLOCK_SKEW
        if read_at < own_day or read_at + MAX_AGE < following_run + RUN_TIME or had_wrong_clock:
            turns.append(turn)
    return turns
