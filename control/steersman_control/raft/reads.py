"""Queues reads until the leader has confirmed its leadership (dissertation §6.4).

A read may use the leader's commit index once a majority has responded *after* the read arrived. That proves that no
newer leader had committed anything before the read.

Reads share rounds of confirmation. One round is in flight at a time, and later reads wait for the next round.
Heartbeats carry the round's number, so the next regular heartbeat completes a round whose messages were lost.
"""

from __future__ import annotations


class ReadQueue:
    """The leader's pending reads. They are discarded when its term ends."""

    def __init__(self) -> None:
        self.round = 0
        self.waiting: list[tuple[str, int]] = []  # (the requester, its number for the read), not yet part of a round
        self._confirming: list[tuple[str, int]] = []
        self._index = 0
        self._acknowledged: set[str] = set()

    @property
    def confirming(self) -> bool:
        """Whether a round is under way."""
        return bool(self._confirming)

    def add(self, asker: str, context: int) -> None:
        """Queue a read for the next round."""
        self.waiting.append((asker, context))

    def begin(self, commit: int) -> None:
        """Start a round for all waiting reads, with `commit` as their read index."""
        self.round += 1
        self._index = commit
        self._confirming, self.waiting = self.waiting, []
        self._acknowledged.clear()

    def acknowledge(self, name: str, number: int) -> None:
        """Record a member's heartbeat response for round `number`."""
        if number == self.round:
            self._acknowledged.add(name)

    def acknowledged(self, name: str) -> bool:
        """Whether the member has confirmed the round under way."""
        return name in self._acknowledged

    def finish(self) -> tuple[int, list[tuple[str, int]]]:
        """End the round, and return its read index and its reads."""
        reads, self._confirming = self._confirming, []
        return self._index, reads
