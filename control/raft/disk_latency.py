"""Lengthens the election timeout while this member's disk or CPU is slow.

A vote counts only when it is on a disk: the candidate's own, then the voter's, and the leader's first entry after them. Where a
sync takes as long as an election time-out, members would stand again before the votes for them are written, and leaders step
down before anybody could have answered them. So a member measures its syncs and stretches its time-outs to fit. A tick
that comes late counts as a sync that took as long: on a host that others keep busy, everything is slow.

A stretched time-out costs availability only: a lost leader is noticed later. Safety never depends on time.
"""

from __future__ import annotations

import math

WRITES_IN_TURN = 3  # candidate's vote, voter's vote, first entry
DECAY_FACTOR = 0.9  # per sync: after some twenty quick ones a slow one is forgotten
FORGET_LATE = 0.98  # per tick: the pause of a member that starts is forgotten in seconds, also when nothing is written
# times the configured time-out: beyond, a disk is down rather than slow, and must not hold the others up
MAX_TIMEOUT_FACTOR = 10
# A large state counts as a slow disk: its leader has longer pauses, and a new one takes a minute to read it. From 85 MiB on this
# stretches time-outs, by a second for each 170 MiB.
STATE_BYTES_PER_S = 512 << 20


class DiskLatency:
    """The slowest recent sync, and the longest recent delay of a tick."""

    def __init__(self) -> None:
        self.slowest_s = 0.0
        self._late_s = 0.0

    def observe(self, seconds: float) -> None:
        """A sync took this long."""
        self.slowest_s = max(seconds, self.slowest_s * DECAY_FACTOR)

    def ticked(self, late_s: float, tick_s: float) -> bool:
        """A tick came this much too late; returns whether that may change the time-out."""
        before, late_s = self._late_s, max(late_s, self._late_s * FORGET_LATE)
        self._late_s = late_s if late_s > tick_s else 0.0
        return self._late_s != before

    def election_ticks(self, configured: int, tick_s: float) -> int:
        """The least election time-out to use instead of the configured one; never less than that."""
        needed = math.ceil(WRITES_IN_TURN * max(self.slowest_s, self._late_s) / tick_s)
        return min(max(configured, needed), MAX_TIMEOUT_FACTOR * configured)
