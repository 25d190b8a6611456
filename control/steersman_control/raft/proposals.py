"""Queues this member's proposals for the Raft core, and tracks each one until its log index is applied.

A proposal's outcome is certain only when its index is applied. If the entry at that index has the proposal's term, the
proposal succeeded. Otherwise, a new leader has overwritten it, and it will never be applied. If this member loses
leadership first, the proposer is told immediately that the outcome is uncertain, because electing the next leader can
take arbitrarily long.
"""

from __future__ import annotations

import asyncio

from steersman.clock import Clock
from steersman_control.raft.core import Core
from steersman_control.raft.interface import BusyError, NotLeaderError
from steersman_control.raft.messages import Entry
from steersman_control.raft.metrics import RaftMetrics

Outcome = asyncio.Future[object]


class Proposals:
    """The proposals of this member that have no outcome yet."""

    def __init__(self, clock: Clock, metrics: RaftMetrics) -> None:
        self.term = 0  # the term of the tracked proposals, or 0 if there are none
        self._clock = clock
        self._metrics = metrics
        # Cached, because it is called for every write.
        self._count_applied = metrics.proposals.labels("applied").inc
        self._waiting: list[tuple[bytes, Outcome, float]] = []
        # Log index -> (term, outcome, time of the proposal).
        self._tracked: dict[int, tuple[int, Outcome, float]] = {}

    def add(self, data: bytes, loop: asyncio.AbstractEventLoop) -> Outcome:
        """Queue a proposal for the next `offer`."""
        outcome: Outcome = loop.create_future()
        self._waiting.append((data, outcome, self._clock.monotonic()))
        return outcome

    def track(self, index: int, term: int, loop: asyncio.AbstractEventLoop) -> Outcome:
        """Track an entry that was proposed directly to the core."""
        outcome: Outcome = loop.create_future()
        self.term = term
        self._tracked[index] = (term, outcome, self._clock.monotonic())
        return outcome

    def offer(self, core: Core) -> None:
        """Propose all queued entries to the core in one call."""
        if not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        try:
            index = core.propose([data for data, _, _ in waiting])
        except (NotLeaderError, BusyError) as error:
            self._metrics.proposals.labels("refused").inc(len(waiting))
            for _, outcome, _ in waiting:
                if not outcome.done():
                    outcome.set_exception(error)
            return
        self.term = core.term
        for offset, (_, outcome, started) in enumerate(waiting):
            self._tracked[index + offset] = (core.term, outcome, started)

    def resolve(self, entry: Entry, result: object) -> None:
        """Resolve the proposal, if any, at the index of an entry that was just applied."""
        tracked = self._tracked.pop(entry.index, None)
        if tracked is None:
            return
        term, outcome, started = tracked
        if outcome.done():
            return
        if term == entry.term:
            self._count_applied()
            self._metrics.commit_seconds.observe(self._clock.monotonic() - started)
            outcome.set_result(result)
        else:
            self._metrics.proposals.labels("refused").inc()
            outcome.set_exception(NotLeaderError("the proposal was overwritten by an entry from a new leader"))

    def fail(self, why: str, leader: str) -> None:
        """Fail all proposals, because this member is no longer the leader."""
        waiting, self._waiting = self._waiting, []
        tracked, self._tracked = self._tracked, {}
        self.term = 0
        self._metrics.proposals.labels("refused").inc(len(waiting))
        self._metrics.proposals.labels("uncertain").inc(len(tracked))
        for _, outcome, _ in waiting:
            if not outcome.done():
                outcome.set_exception(NotLeaderError(why, leader=leader))
        for _, outcome, _ in tracked.values():
            if not outcome.done():
                outcome.set_exception(
                    NotLeaderError(f"{why}: the proposal may still be committed", leader=leader, uncertain=True)
                )
