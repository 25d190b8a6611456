"""Read barriers on this member. Concurrent barriers share one ReadIndex request to the leader.

One request is in flight at a time, and serves all callers that were waiting when it was sent. Later callers wait for
the next request, because the leader may have answered the current request before they called. A request or its response
can be lost, so it is sent again after a few ticks, under another number.
"""

from __future__ import annotations

import asyncio

from steersman.clock import Entropy
from steersman_control.raft.core import Core
from steersman_control.raft.interface import NotLeaderError
from steersman_control.raft.metrics import RaftMetrics

ASK_AGAIN_TICKS = 4  # two heartbeat intervals; the leader repeats its read round with each heartbeat
CONTEXT_RANGE = 1 << 48


class Barriers:
    """The callers that are waiting for a read index."""

    def __init__(self, entropy: Entropy, metrics: RaftMetrics) -> None:
        # Start at a random number, so that a stale response to the previous process cannot match a new request.
        self._context = int(entropy.jitter() * CONTEXT_RANGE)
        self._metrics = metrics
        self._waiting: list[asyncio.Future[int]] = []  # callers for the next request
        self._asking: list[asyncio.Future[int]] = []  # callers that the current request serves
        self._asked = False  # the request for `_asking` is in flight
        self._age = 0
        self._confirmed: list[tuple[int, list[asyncio.Future[int]]]] = []

    @property
    def due(self) -> bool:
        """Whether `ask` has something to do."""
        return bool(self._waiting or self._asking) and not self._asked

    def add(self, loop: asyncio.AbstractEventLoop) -> asyncio.Future[int]:
        """Add a waiting caller. The future resolves to the applied index."""
        future: asyncio.Future[int] = loop.create_future()
        self._waiting.append(future)
        return future

    def ask(self, core: Core) -> None:
        """Ask the leader, unless a request is under way or no leader is known."""
        if not self.due:
            return
        self._asking = [future for future in self._asking + self._waiting if not future.done()]
        self._waiting = []
        if self._asking:
            self._context += 1
            self._age = 0
            self._asked = core.read_index(self._context)

    def tick(self) -> None:
        """Advance the timer by one tick, and mark a request that has timed out for resending."""
        self._age += 1
        if self._asked and self._age >= ASK_AGAIN_TICKS:
            self._asked = False

    def ask_again(self) -> None:
        """Mark the current request for resending, because the leader has changed and will not respond."""
        self._asked = False

    def confirmed(self, context: int, index: int, applied: int) -> None:
        """Handle the leader's response. The waiting callers may read once `index` is applied."""
        if context != self._context or not self._asked:
            return
        futures, self._asking, self._asked = self._asking, [], False
        if index <= applied:
            self._release(futures, applied)
        else:
            self._confirmed.append((index, futures))

    def applied(self, applied: int) -> None:
        """Release the callers whose read index is now applied."""
        if not self._confirmed:
            return
        remaining = []
        for index, futures in self._confirmed:
            if index <= applied:
                self._release(futures, applied)
            else:
                remaining.append((index, futures))
        self._confirmed = remaining

    def fail(self, why: str) -> None:
        """Fail all waiting callers."""
        futures = self._waiting + self._asking + [future for _, waiting in self._confirmed for future in waiting]
        self._waiting, self._asking, self._confirmed, self._asked = [], [], [], False
        for future in futures:
            if not future.done():
                self._metrics.barriers.labels("refused").inc()
                future.set_exception(NotLeaderError(why))

    def _release(self, futures: list[asyncio.Future[int]], applied: int) -> None:
        for future in futures:
            if not future.done():
                self._metrics.barriers.labels("confirmed").inc()
                future.set_result(applied)
