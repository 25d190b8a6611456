"""Measures the agent's own stalls: how late its event loop runs, and how long it waits for its disk.

The loop's lag is the delay of a periodic timer. A paused process or virtual machine therefore counts as a stalled loop.
All times are on the monotonic clock. A stall that has not ended yet counts with its duration so far.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, TypeVar

from steersman.clock import Clock
from steersman_node.host.isolation import Sleep, in_thread

log = logging.getLogger(__name__)
T = TypeVar("T")

TICK_S: Final = 0.5  # a stall of the loop is underestimated by at most this; each tick wakes an idle agent
MIN_STALL_S: Final = 1.0  # shorter delays are neither logged nor remembered
MAX_REMEMBERED: Final = 100  # stalls of each kind


class Stall(NamedTuple):
    """A stall that has ended."""

    ended: float
    seconds: float


class Stalls:
    """The recent stalls of the event loop and of the disk that holds the data directory."""

    def __init__(self, clock: Clock, observe_lag: Callable[[float], None], sleep: Sleep = asyncio.sleep) -> None:
        self._clock = clock
        self._observe_lag = observe_lag
        self._sleep = sleep
        self._tick_due = math.inf
        self._disk_calls: list[float] = []  # when each unfinished call began
        self._loop_stalls: deque[Stall] = deque(maxlen=MAX_REMEMBERED)
        self._disk_stalls: deque[Stall] = deque(maxlen=MAX_REMEMBERED)

    async def run(self) -> None:
        """Measure the loop's lag, until cancelled."""
        while True:
            self._tick_due = self._clock.monotonic() + TICK_S
            await self._sleep(TICK_S)
            lag_s = self._lag_s()
            self._observe_lag(lag_s)
            if lag_s >= MIN_STALL_S:
                self._loop_stalls.append(Stall(self._clock.monotonic(), lag_s))
                log.warning("the agent did not run for %.1f s: it was paused, starved of CPU or blocked", lag_s)

    @contextmanager
    def waiting_for_disk(self) -> Iterator[None]:
        """Measure a disk operation that should take milliseconds. Any thread may use this."""
        began = self._clock.monotonic()
        self._disk_calls.append(began)
        try:
            yield
        finally:
            ended = self._clock.monotonic()
            if ended - began >= MIN_STALL_S:
                self._disk_stalls.append(Stall(ended, ended - began))
                log.warning("the agent waited %.1f s for its disk", ended - began)
            self._disk_calls.remove(began)

    async def on_disk(self, function: Callable[..., T], *args: Any) -> T:
        """Call a short disk operation in a thread, and measure it."""

        def measured() -> T:
            with self.waiting_for_disk():
                return function(*args)

        return await in_thread(measured)

    def disk_wait_s(self) -> float:
        """How long the oldest unfinished disk operation has been waiting; 0 if there is none."""
        now = self._clock.monotonic()
        return now - min([now, *self._disk_calls])

    def longest_loop_stall_s(self, since: float) -> float:
        """The full duration of the longest stall of the loop that had not ended at `since`; 0 if there was none."""
        return _longest_s(self._lag_s(), self._loop_stalls, since)

    def longest_disk_wait_s(self, since: float) -> float:
        """The full duration of the longest wait for the disk that had not ended at `since`; 0 if there was none."""
        return _longest_s(self.disk_wait_s(), self._disk_stalls, since)

    def _lag_s(self) -> float:
        return max(0.0, self._clock.monotonic() - self._tick_due)


def _longest_s(current_s: float, past: deque[Stall], since: float) -> float:
    durations = [stall.seconds for stall in past.copy() if stall.ended >= since]  # a thread may append meanwhile
    longest_s = max([current_s, *durations])
    return longest_s if longest_s >= MIN_STALL_S else 0.0
