"""Tells the leader, in each Hello, what the agent has measured since they were last in contact.

Nothing is stored on the node. The leader decides whether this was a silence, and why
(`control/steersman_control/sessions/returns.py`).
"""

from __future__ import annotations

from steersman.clock import Clock
from steersman.v1 import node_pb2
from steersman_node.host.stalls import Stalls


class Absence:
    """The time since the last acknowledged heartbeat. `lock_wait_s` is how long the first write to the disk took."""

    def __init__(self, clock: Clock, stalls: Stalls, lock_wait_s: float = 0.0) -> None:
        self._lock_wait_s = lock_wait_s
        self._clock = clock
        self._stalls = stalls
        self._started = self._searching_since = clock.monotonic()
        self._heard: float | None = None

    def begin_search(self) -> None:
        """Note that the agent has finished starting, and looks for the leader from now on."""
        self._searching_since = self._clock.monotonic()

    def heard(self, sent: float) -> None:
        """Note when an acknowledged heartbeat was sent. Its answer may have waited in a buffer during a pause."""
        self._heard = sent
        self._lock_wait_s = 0.0

    def report(self) -> node_pb2.Absence:
        away_since = self._searching_since if self._heard is None else self._heard
        stalls_since = self._started if self._heard is None else self._heard
        return node_pb2.Absence(
            seconds=self._clock.monotonic() - away_since,
            restarted=self._heard is None,
            paused_seconds=self._stalls.longest_loop_stall_s(stalls_since),
            disk_seconds=max(self._lock_wait_s, self._stalls.longest_disk_wait_s(stalls_since)),
        )
