"""The time of each node's last heartbeat. It is kept in the leader's memory and never written to the Raft log.

An acknowledged heartbeat renews the node's lease, so it must not be given by a member that no longer leads: the new
leader would not know of it. Only a leader acknowledges heartbeats, and a member that lost its majority stops leading within
an election time-out (about a second); a new leader counts a node's silence from the start of its own term at the
earliest and grants a margin on top of the lease that is longer than that. So whatever the old leader acknowledged last
is over before the new one calls a node lost.

Silence counts only while this member is able to listen. When this member's event loop was stalled for a while, or heard
from no node at all (its own network, then, rather than all of theirs), every node has a whole lease from the time when
this member hears again. The same holds for the nodes of a follower that has stopped relaying their heartbeats, but for
one lease at most, in which they can move to another member. All this can only lengthen what a node is granted.

Nothing is ever forgotten here. What was heard in an earlier term is older than the start of the present one, which counts
instead; and what was heard in this one must outlive a session service that fails and is started again, or nodes that hold a
good lease would be called lost.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from steersman.clock import Clock

log = logging.getLogger(__name__)

TICK_S: Final = 0.25  # how precisely a stall of this member is detected
STALL_S: Final = 1.0  # without a tick: as long as a heartbeat's period, so that one may have been missed
DEAF_S: Final = 4.0  # without a heartbeat from any node; two missed heartbeats of the only one are no sign yet


@dataclass(slots=True)
class _Relay:
    """When a follower last sent anything, and for how long its silence excuses its nodes."""

    heard: float
    patience_s: float
    resumed: float = -math.inf  # after its last stall

    def listening_since(self, now: float) -> float:
        return min(now, self.heard + self.patience_s) if now - self.heard > STALL_S else self.resumed


class Heartbeats:
    """Times are monotonic seconds of this member's clock."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last: dict[str, float] = {}
        self._latest = -math.inf
        self._listening_since = -math.inf
        self._tick: float | None = None  # None: stalls of this member are not watched for
        self._relays: dict[str, _Relay] = {}  # by the follower's name
        self._followers: dict[str, str] = {}  # through which each node was last heard

    def relayed(self, follower: str, patience_s: float) -> None:
        """A follower that serves sessions was heard from just now."""
        now, before = self._clock.monotonic(), self._relays.get(follower)
        self._relays[follower] = _Relay(now, patience_s, before.listening_since(now) if before else -math.inf)

    def is_relaying(self, follower: str) -> bool:
        """Whether a follower was heard from lately."""
        relay = self._relays.get(follower)
        return relay is not None and self._clock.monotonic() - relay.heard < DEAF_S

    def beat(self, node: str, follower: str = "") -> float:
        """The node was heard from just now; returns how many seconds it had been silent (0.0 the first time)."""
        now = self._clock.monotonic()
        if self._latest > -math.inf and now - self._latest > DEAF_S:
            self._listening_since = now
        before = self.last(node)
        self._last[node] = self._latest = now
        self._followers[node] = follower
        return now - before if before is not None else 0.0

    def last(self, node_name: str) -> float | None:
        """When this leader last heard from the node, or began to listen since; None: it never did."""
        now = self._clock.monotonic()
        if self._tick is not None and now - self._tick > STALL_S:
            log.warning("this member was stalled for %.1f s: restarting the lease of every node", now - self._tick)
            self._listening_since = self._tick = now
        last_heartbeat = self._last.get(node_name)
        if last_heartbeat is None:
            return None
        relay = self._relays.get(self._followers[node_name])
        return max(last_heartbeat, self._listening_since, relay.listening_since(now) if relay else -math.inf)

    @property
    def deaf(self) -> bool:
        """Whether no node at all was heard from lately."""
        return self._clock.monotonic() - self._latest > DEAF_S

    async def watch(self, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Notice when this member is stalled, until cancelled."""
        try:
            while True:
                self.last("")
                self._tick = self._clock.monotonic()
                await sleep(TICK_S)
        finally:
            self._tick = None
