"""Splits long work into time slices, so that it does not delay heartbeats, Raft and health checks on the event loop.

A long task yields after each slice and joins a queue. Only one queued task is resumed per turn of the event loop, so a
turn contains one slice plus any short work, however many long tasks there are.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final
from weakref import WeakKeyDictionary

from steersman.clock import Clock, SystemClock

SLICE_S: Final = 0.005  # how long a task may run in one turn of the event loop

_waiting: WeakKeyDictionary[asyncio.AbstractEventLoop, deque[asyncio.Future[None]]] = WeakKeyDictionary()


class TimeSlice:
    """Limits how long a task blocks the event loop. Await `yield_if_due` between the steps of long work."""

    def __init__(self, clock: Clock | None = None) -> None:
        self._now = (clock or SystemClock()).monotonic
        self._deadline = self._now() + SLICE_S

    async def yield_if_due(self) -> None:
        """Yield to other tasks if this slice is used up."""
        if self._now() >= self._deadline:
            await _wait_for_turn()
            self._deadline = self._now() + SLICE_S


async def _wait_for_turn() -> None:
    loop = asyncio.get_running_loop()
    queue = _waiting.setdefault(loop, deque())
    queue.append(loop.create_future())
    if len(queue) == 1:
        loop.call_soon(_resume_next, loop, queue)
    await queue[-1]


def _resume_next(loop: asyncio.AbstractEventLoop, queue: deque[asyncio.Future[None]]) -> None:
    """Resume the next task, and run again in the next turn while others wait."""
    while queue:
        waiter = queue.popleft()
        if not waiter.done():  # else it was cancelled
            waiter.set_result(None)
            break
    if queue:
        loop.call_soon(_resume_next, loop, queue)
