"""Waits for wall-clock times, and reads stored timestamps, on machines whose clock cannot be trusted.

Timers run on the monotonic clock, which stops during a suspend and ignores a corrected date. So every delay that is
computed from the wall clock must be awaited with an `Alarm`.

A clock that was ahead leaves timestamps in the future. So code that waits for a stored time must check `is_future`, or
it may wait for years. The current clock may be the wrong one instead, so never delete a user's data for that reason.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from steersman.clock import Clock, ManualClock, SystemClock, parse_time

CHECK_S: Final = 5.0  # a jump is noticed within this time; each check wakes an idle process
STEP_S: Final = 2.0  # a harmless step, such as time daemons occasionally make
MAX_SKEW: Final = dt.timedelta(minutes=5)  # the tolerated difference between the clocks of two hosts


class Alarm:
    """Waits that end early after a clock jump or a suspend, so that the caller can compute its delay again.

    Create the alarm before the loop that uses it. It then also notices a jump between two waits.
    """

    def __init__(self, clock: Clock, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        self._clock = clock
        self._sleep = sleep
        self._check_s = math.inf if isinstance(clock, ManualClock) else CHECK_S  # simulated time never jumps
        self._offset, self._steady_since = self._read_offset(), clock.monotonic()

    def has_jumped(self) -> bool:
        """Whether the clock has jumped, or the machine was suspended. Each jump is reported once."""
        offset = self._read_offset()
        if abs(offset - self._offset) <= STEP_S:
            return False
        self._offset, self._steady_since = offset, self._clock.monotonic()
        return True

    def steady_s(self) -> float:
        """Return the seconds for which this alarm has seen no jump. A member's wrong timestamp is at least that old."""
        self.has_jumped()
        return self._clock.monotonic() - self._steady_since

    async def wait(self, seconds: float, wake: Callable[[], Awaitable[object]] | None = None) -> bool:
        """Wait until `seconds` have passed, `wake()` returns, or the clock jumps. Return whether it jumped.

        `wake`, such as an Event's `wait`, is cancelled and called again at each check of the clock.
        """
        deadline = self._clock.monotonic() + seconds
        while not self.has_jumped():
            step_s = min(seconds, self._check_s)
            if wake is None:
                await self._sleep(step_s)
            else:
                with suppress(TimeoutError):
                    async with asyncio.timeout(step_s if step_s < math.inf else None):
                        await wake()
                    return False
            if step_s == seconds:
                return False
            seconds = deadline - self._clock.monotonic()
        return True

    def _read_offset(self) -> float:
        return self._clock.now().timestamp() - self._clock.monotonic()


def uptime(clock: Clock) -> float:
    """Return monotonic seconds that include suspends. Setting the clock does not change them."""
    return clock.uptime() if isinstance(clock, SystemClock) else clock.monotonic()


def is_future(moment: dt.datetime | str | None, now: dt.datetime) -> bool:
    """Whether the recorded time of something that has happened is too far ahead to be true."""
    if not moment:
        return False
    return (parse_time(moment) if isinstance(moment, str) else moment) > now + MAX_SKEW


def elapsed_s(since: str, now: dt.datetime, if_future: float = math.inf) -> float:
    """Return the seconds since a timestamp. The default for a future one suits delays that are safe to skip."""
    moment = parse_time(since)
    return if_future if is_future(moment, now) else (now - moment).total_seconds()
