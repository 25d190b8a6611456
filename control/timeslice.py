"""Splits long work into time slices, so that it does not delay heartbeats, Raft and health checks on the event loop.

A task with much to do gives the loop back after a slice, and waits until it is resumed: one such task in each
turn of the loop, however many there are. So a turn takes a slice and what short work there is.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final
from weakref import WeakKeyDictionary

from steersman.clock import Clock, SystemClock

SLICE_S: Final = 0.005  # of the event loop, for one task in one turn

_waiting: WeakKeyDictionary[asyncio.AbstractEventLoop, deque[asyncio.Future[None]]] = WeakKeyDictionary()


class TimeSlice:
    """`await turn.over()` between pieces of work that together may take long."""

    def __init__(self, clock: Clock | None = None) -> None:
        self._now = (clock or SystemClock()).monotonic
        self._ends = self._now() + SLICE_S

    async def over(self) -> None:
        """Yield to other tasks if this slice is used up."""
        if self._now() >= self._ends:
            await _called_up()
            self._ends = self._now() + SLICE_S


async def _called_up() -> None:
    loop = asyncio.get_running_loop()
    queue = _waiting.setdefault(loop, deque())
    queue.append(loop.create_future())
    if len(queue) == 1:
        loop.call_soon(_call_up, loop, queue)
    await queue[-1]


def _call_up(loop: asyncio.AbstractEventLoop, queue: deque[asyncio.Future[None]]) -> None:
    """Resume the next task, and run again in the next turn while others wait."""
    while queue:
        waiter = queue.popleft()
        if not waiter.done():  # else it was cancelled
            waiter.set_result(None)
            break
    if queue:
        loop.call_soon(_call_up, loop, queue)
