"""Decides what a failover copy's node reports about a volume's node that does not answer it.

That node normally reports its copy's age itself, but it cannot while its disk hangs. So the copy's node reports the age
after a minute without an answer. That alone may be a broken link. It is a stalled disk only if a request has timed out
and the node then accepts the next one without answering: its agent and the link work, and a snapshot's writes do not.

An idle volume's node answers at once. The volume's node replaces either report as soon as it can check the volume again.
"""

from __future__ import annotations

import math
from typing import Final

from steersman_common.volumes import failover, local
from steersman_common.volumes.failover import FailoverCopy
from steersman_node.state.persistentvolumes import PersistentVolume

CONFIRM_S: Final = 5.0  # after a link has healed, the next request is answered sooner


class Silence:
    """What the requests for one volume have shown. Times are monotonic."""

    def __init__(self, now: float) -> None:
        self._answered_at = now
        self._has_timed_out = False
        self._reconnected_at = math.inf  # the first connection after a timeout

    def answered(self, now: float) -> None:
        self._answered_at = now
        self._has_timed_out = False
        self._reconnected_at = math.inf

    def timed_out(self) -> None:
        self._has_timed_out = True

    def connected(self, now: float) -> None:
        if self._has_timed_out:
            self._reconnected_at = min(self._reconnected_at, now)

    def unreachable(self) -> None:
        self._has_timed_out = False
        self._reconnected_at = math.inf

    def news(self, volume: PersistentVolume, copy: FailoverCopy | None, now: float) -> str:
        """Return the failover problem that the PersistentVolume should show and does not, or ""."""
        if now - self._reconnected_at > CONFIRM_S:
            return "" if failover.is_stalled(volume) else failover.stalled_message(volume)
        if copy is None or failover.problem_of(volume) or now - self._answered_at <= failover.MAX_AGE_S:
            return ""
        node = failover.node_of(volume)
        return failover.outdated_message(node, copy.time, f"{node} gets no answer from {local.node_of(volume)}")
