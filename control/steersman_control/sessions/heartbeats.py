"""The time of each node's last heartbeat. It is kept in the leader's memory and never written to the Raft log.

An acknowledged heartbeat renews the node's lease, so only the leader acknowledges. A leader that loses its majority
steps down within an election timeout (about a second). A new leader counts a node's silence from the start of its term
at the earliest, and adds a longer margin than that to the lease. The old leader's last lease therefore expires before
the new leader marks the node as lost.

Silence counts only while this member can receive heartbeats. If its event loop stalled, or it heard from no node at all
(which points to its own network), every node gets a full lease when it recovers. The same applies to the nodes of a
follower that has stopped relaying, but for one lease at most, in which they can move to another member. These rules can
only lengthen a lease.

Entries are never removed. Those from earlier terms are harmless, because the start of the current term is later. Those
from this term must survive a restart of the session service, or nodes with a valid lease would be marked as lost.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from steersman.clock import Clock

log = logging.getLogger(__name__)

FORGET_AFTER_S = 3600.0  # a node without a Node object is forgotten after being silent for this long
TICK_S: Final = 0.25  # how precisely a stall of this member is detected
STALL_S: Final = 1.0  # a longer gap between ticks counts as a stall, because a heartbeat may have been missed
# This long without any node's heartbeat suggests a fault of this member. In a cluster with one node, two missed
# heartbeats are not enough evidence.
DEAF_S: Final = 4.0


@dataclass(slots=True)
class _Relay:
    """The time of a follower's last message, and how long its silence is not counted against its nodes."""

    heard: float
    patience_s: float
    resumed: float = -math.inf  # when the follower's last stall ended

    def listening_since(self, now: float) -> float:
        """Return the earliest time from which the silence of this follower's nodes counts."""
        return min(now, self.heard + self.patience_s) if now - self.heard > STALL_S else self.resumed


class Heartbeats:
    """Tracks each node's last heartbeat, in monotonic seconds of this member's clock."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last: dict[str, float] = {}
        self._latest = -math.inf
        self._listening_since = -math.inf
        self._watching_since = -math.inf
        self._deaf_period = (-math.inf, -math.inf)  # when all nodes last fell silent, and when one returned
        self._tick: float | None = None  # the time of the last tick; None while `watch` is not running
        self._relays: dict[str, _Relay] = {}  # by the follower's name
        self._followers: dict[str, str] = {}  # by node: the follower that relayed its last heartbeat
        self._waiting: Counter[str] = Counter()  # by node: the sessions that wait for their Welcome

    def relayed(self, follower: str, patience_s: float) -> None:
        """Record a message from a follower that serves sessions."""
        now, before = self._clock.monotonic(), self._relays.get(follower)
        self._relays[follower] = _Relay(now, patience_s, before.listening_since(now) if before else -math.inf)

    def is_relaying(self, follower: str) -> bool:
        """Whether a follower was heard from lately."""
        relay = self._relays.get(follower)
        return relay is not None and self._clock.monotonic() - relay.heard < DEAF_S

    def beat(self, node: str, follower: str = "") -> float:
        """Record a heartbeat, and return the seconds for which the node was silent (0.0 the first time)."""
        now = self._clock.monotonic()
        if self._latest > -math.inf and now - self._latest > DEAF_S:
            self._listening_since = now
            recently = max(self._latest - DEAF_S, self._watching_since)
            if sum(heard >= recently for heard in self._last.values()) > 1:
                self._deaf_period = (self._latest, now)
        before = self.last(node)
        self._last[node] = self._latest = now
        self._followers[node] = follower
        return now - before if before is not None else 0.0

    @contextmanager
    def waiting(self, node: str) -> Iterator[None]:
        """Count a node as alive after a `beat`, while its Welcome waits for a write. It sends no heartbeat until then."""
        self._waiting[node] += 1
        try:
            yield
        finally:
            self._waiting[node] -= 1
            if not self._waiting[node]:
                del self._waiting[node]
            if node in self._last:
                self._last[node] = self._clock.monotonic()

    def last(self, node_name: str) -> float | None:
        """Return the time from which a node's silence counts, or None if it has never sent a heartbeat."""
        now = self._clock.monotonic()
        if self._tick is not None and now - self._tick > STALL_S:
            log.warning("this member was stalled for %.1f s: restarting the lease of every node", now - self._tick)
            self._listening_since = self._tick = now
        last_heartbeat = self._last.get(node_name)
        if last_heartbeat is None:
            return None
        if node_name in self._waiting:
            return now
        relay = self._relays.get(self._followers[node_name])
        return max(last_heartbeat, self._listening_since, relay.listening_since(now) if relay else -math.inf)

    def forget_deleted(self, exists: Callable[[str], bool]) -> None:
        """Forget the nodes that are long silent and no longer exist."""
        oldest = self._clock.monotonic() - FORGET_AFTER_S
        for node in [node for node, heard in self._last.items() if heard < oldest and not exists(node)]:
            del self._last[node], self._followers[node]

    @property
    def deaf(self) -> bool:
        """Whether no node has sent a heartbeat within the last `DEAF_S`."""
        return self._clock.monotonic() - self._latest > DEAF_S

    def deaf_s(self, window_s: float) -> float:
        """Return for how many of the last `window_s` seconds all nodes were silent together. One node does not count."""
        began, ended = self._deaf_period
        return max(0.0, ended - max(began, self._clock.monotonic() - window_s))

    async def watch(self, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Notice when this member is stalled, until cancelled."""
        self._watching_since = self._clock.monotonic()
        try:
            while True:
                self.last("")  # called only for its stall detection
                self._tick = self._clock.monotonic()
                await sleep(TICK_S)
        finally:
            self._tick = None
