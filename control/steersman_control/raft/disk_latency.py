"""Lengthens the election timeout while this member's disk or CPU is slow.

An election needs three consecutive syncs: the candidate's vote, the voter's vote, and the leader's first entry. If a
sync takes as long as the election timeout, candidates campaign again before their votes are durable, and leaders step
down before anyone can respond. A member therefore measures its syncs and lengthens its timeout to fit. A late tick
counts as an equally slow sync, because everything is slow on an overloaded host.

A longer timeout costs availability only: a lost leader is noticed later. Safety never depends on time.
"""

from __future__ import annotations

import math

from steersman_control.raft.disk_stall import HUNG_PERIODS, PERIOD_S

WRITES_IN_TURN = 3  # an election's sequential syncs: the candidate's vote, a voter's vote and the first entry
DECAY_FACTOR = 0.9  # applied at each sync, so a slow sync is forgotten after about twenty fast ones
# Applied to the recorded delay at each tick, so a pause at startup is forgotten in seconds, even without writes.
FORGET_LATE = 0.98
# A multiple of the configured timeout. An even slower disk counts as failed, and must not delay the other members.
MAX_TIMEOUT_FACTOR = 10
# A large state lengthens the timeouts as a slow disk does, because its leader has longer pauses and a new leader needs
# a minute to read it. Above 85 MiB, the timeouts grow by one second per 170 MiB.
STATE_BYTES_PER_S = 512 << 20


class DiskLatency:
    """The slowest recent sync, and the longest recent delay of a tick."""

    def __init__(self) -> None:
        self.slowest_s = 0.0
        self._late_s = 0.0

    def observe(self, seconds: float) -> None:
        """Record the duration of a sync."""
        if self.slowest_s >= HUNG_PERIODS * PERIOD_S:
            self.slowest_s = 0.0  # a hang says nothing about later syncs, and would slow down failover for minutes
        self.slowest_s = max(seconds, self.slowest_s * DECAY_FACTOR)

    def ticked(self, late_s: float, tick_s: float) -> bool:
        """Record the delay of a tick, and return whether the timeout may have changed."""
        before, late_s = self._late_s, max(late_s, self._late_s * FORGET_LATE)
        self._late_s = late_s if late_s > tick_s else 0.0
        return self._late_s != before

    def election_ticks(self, configured: int, tick_s: float) -> int:
        """Return the minimum election timeout in ticks, which is at least the configured value."""
        needed = math.ceil(WRITES_IN_TURN * max(self.slowest_s, self._late_s) / tick_s)
        return min(max(configured, needed), MAX_TIMEOUT_FACTOR * configured)
