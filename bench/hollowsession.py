"""The session of a hollow node (`bench.hollow`), and the record of its heartbeats and of why it ended.

A handover is not a loss. The leader serves a growing cluster's first nodes itself, and later ends those sessions on
purpose, to move them to followers (see `steersman_control.sessions.coordinator`).
"""

from __future__ import annotations

import asyncio
import math
import re
from collections import Counter
from dataclasses import dataclass, field

import grpc.aio

from steersman_control.sessions.coordinator import AT_ONCE_S
from steersman_node.controlplane.session import ControlPlane, Handler


@dataclass(slots=True)
class Record:
    """The heartbeat and session statistics of all hollow nodes in this process."""

    heartbeats: int = 0
    worst_s: float = 0.0  # the longest time from sending a heartbeat to its acknowledgement
    late_s: float = 0.0  # the scheduling delay in this process, which is included in `worst_s`
    begun: int = 0  # sessions that were established
    handed_over: int = 0  # sessions that the leader moved to a follower
    handover_s: float = 0.0  # the longest time that such a node had no session
    losses: Counter[str] = field(default_factory=Counter)  # all other sessions that ended, by reason

    @property
    def lost(self) -> int:
        return self.losses.total()

    def reset(self) -> None:
        self.heartbeats = self.begun = self.handed_over = 0
        self.worst_s = self.late_s = self.handover_s = 0.0
        self.losses.clear()

    def observe(self, seconds: float) -> None:
        self.heartbeats += 1
        self.worst_s = max(self.worst_s, seconds)


class HollowSession(ControlPlane):
    """A hollow node's session.

    The shared semaphore `dialling` limits concurrent TLS handshakes. Thousands at once would all time out on one CPU.
    """

    dialling: asyncio.Semaphore
    record: Record
    _dials = False
    _handed_over_at: float | None = None

    async def dial(self) -> tuple[str, grpc.aio.Channel]:
        if not self._dials:
            self._dials = await self.dialling.acquire()
        return await super().dial()

    def dialled(self) -> None:
        self._dials = False
        self.dialling.release()
        if self._handed_over_at is not None:
            self.record.handover_s = max(self.record.handover_s, self._clock.monotonic() - self._handed_over_at)
            self._handed_over_at = None

    async def _session(self, target: str, channel: grpc.aio.Channel, handler: Handler) -> tuple[bool, str, str, float]:
        """Record why a session ended."""
        welcomed, referral, problem, retry_after = await super()._session(target, channel, handler)
        # The last acknowledgement announces a handover. Its reason is no proof: gRPC drops it if a write was under way.
        if welcomed and math.isclose(self._spread_s, AT_ONCE_S, rel_tol=1e-6):
            self.record.handed_over += 1
            self._handed_over_at = self._clock.monotonic()
        elif welcomed:
            self.record.losses[re.sub(r"\d[\d.]*", "N", problem)] += 1  # without names, addresses and durations
        return welcomed, referral, problem, retry_after

    def unpack(self, packed: bytes, handler: Handler) -> None:
        """Skip decoding the changes that all nodes receive. Real nodes decode them on their own CPUs."""
