"""The leader's wall clock, as an agent knows it from the answers to its heartbeats.

Members issue and verify the node's certificates and its pods' tokens, so their clock decides when these must be renewed.
"""

from __future__ import annotations

import datetime as dt
from typing import Final

from steersman.clock import Clock

TOLERANCE_S: Final = 20.0  # a smaller difference may be a delayed message, and every credential tolerates it


class ClusterClock:
    """The host's clock, corrected by its last known difference from the leader's."""

    def __init__(self, host: Clock) -> None:
        self._host = host
        self.monotonic = host.monotonic
        self._ahead_s = 0.0

    def now(self) -> dt.datetime:
        return self._host.now() + dt.timedelta(seconds=self._ahead_s)

    def follow(self, leader_time: float) -> None:
        """Take the leader's Unix time."""
        ahead_s = leader_time - self._host.now().timestamp()
        if abs(ahead_s - self._ahead_s) > TOLERANCE_S:
            self._ahead_s = ahead_s
