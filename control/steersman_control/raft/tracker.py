"""The leader's replication progress and flow control for one follower.

A peer is in one of three states:

- PROBE: the leader does not know where the logs agree. It sends one Append and waits for the response. If the Append is
  lost, the next heartbeat response ends the wait.
- REPLICATE: the logs agree. Appends are pipelined: `next` moves on as they are sent, without waiting, as long as the
  bytes under way stay under a limit.
- SNAPSHOT: the peer needs entries that were compacted. Nothing is sent until its snapshot has arrived or failed.

Invariant: match < next. `match` only grows within a term, because acknowledged entries stay durable.
"""

from __future__ import annotations

from collections import deque
from enum import Enum


class ProgressState(Enum):
    """How the leader sends to a peer."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    """The leader's record of one peer's replication progress. It is discarded when the term ends."""

    __slots__ = (
        "_inflight",
        "_inflight_bytes",
        "active",
        "commit_sent",
        "match",
        "max_inflight_bytes",
        "next",
        "paused",
        "poked",
        "received",
        "slow_disk",
        "snapshot_index",
        "state",
    )

    def __init__(self, next_index: int, max_inflight_bytes: int) -> None:
        self.match = 0
        self.next = next_index
        self.state = ProgressState.PROBE
        self.paused = False  # PROBE: an Append is under way
        self.poked = True  # send an Append even without new entries, because the response reveals lost messages
        self.active = True  # the peer has responded since the last quorum check, or is new
        self.slow_disk = False  # see `disk_stall`
        self.received = 0  # with a slow disk: the peer has these entries in memory, which never counts for a commit
        self.commit_sent = 0  # the newest commit index sent to the peer
        self.snapshot_index = 0  # SNAPSHOT: the index of the snapshot being sent
        self.max_inflight_bytes = max_inflight_bytes
        self._inflight: deque[tuple[int, int]] = deque()  # (last index, bytes) of Appends without an answer yet
        self._inflight_bytes = 0

    @property
    def full(self) -> bool:
        """Whether no more entries may be sent before an answer comes."""
        return self._inflight_bytes >= self.max_inflight_bytes

    def sent(self, last_index: int, size_bytes: int) -> None:
        """Record that the entries up to `last_index` were sent."""
        if self.state is ProgressState.REPLICATE:
            self.next = last_index + 1
            self._inflight.append((last_index, size_bytes))
            self._inflight_bytes += size_bytes
        else:
            self.paused = True

    def accepted(self, index: int) -> bool:
        """Record that the peer has stored the entries up to `index`, and return whether `match` advanced."""
        self._release(index)
        self.paused = False
        if index <= self.match:
            return False
        self.match = index
        self.next = max(self.next, index + 1)
        return True

    def note_disk(self, *, is_slow: bool, received: int) -> None:
        """Record the state of the peer's disk. If it is slow, continue after `received` without an acknowledgement."""
        self.slow_disk = is_slow
        self.received = received
        self._release(received)
        if received > self.match and self.state is ProgressState.PROBE:
            self.replicate()

    @property
    def first_missing(self) -> int:
        """The first index that the peer is not known to have."""
        return max(self.match, self.received) + 1

    def _release(self, index: int) -> None:
        while self._inflight and self._inflight[0][0] <= index:
            self._inflight_bytes -= self._inflight.popleft()[1]

    def rejected(self, index: int, retry_at: int) -> bool:
        """Handle a rejected Append that followed `index`, by probing at `retry_at` or earlier.

        Return False for a stale or duplicate response. Entries up to `match` cannot be missing, and a probe has exactly
        one Append in flight.
        """
        if self.state is ProgressState.REPLICATE:
            if index <= self.match:
                return False
            self.probe(self.first_missing)
            return True
        if self.state is ProgressState.SNAPSHOT or index != self.next - 1:
            return False
        self.received = 0  # the peer may have restarted
        self.next = max(min(index, retry_at), self.match + 1)
        self.paused = False
        return True

    def probe(self, next_index: int) -> None:
        """Enter PROBE, to search from `next_index` for the point where the logs agree."""
        self._become(ProgressState.PROBE, next_index)

    def replicate(self) -> None:
        """Enter REPLICATE, to pipeline the entries that the peer lacks."""
        self._become(ProgressState.REPLICATE, self.first_missing)

    def install(self, snapshot_index: int) -> None:
        """Enter SNAPSHOT, while a snapshot is being sent."""
        self._become(ProgressState.SNAPSHOT, self.next)
        self.snapshot_index = snapshot_index

    def _become(self, state: ProgressState, next_index: int) -> None:
        self.state = state
        self.next = next_index
        self.paused = False
        self.poked = state is ProgressState.PROBE
        self.snapshot_index = 0
        self._inflight.clear()
        self._inflight_bytes = 0
