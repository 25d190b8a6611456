"""Notices that a write to this member's log does not return, and decides whether a leader hands over.

The rules depend on the age of the write in progress, counted in periods of one second:

- After one period, the disk is *stalled*, and the member does not stand for election. The disk counts as *slow* until
  `SLOW_PERIODS` after the stall. A member with a slow disk applies committed entries before it has written them, which
  is safe because a majority has. So it keeps serving its clients, as a leader or as a follower. It still acknowledges
  only durable entries, and tells the leader its commit index instead, so that more entries come.
- After two periods, the disk is *hung*. The member reports that, and a leader looks for a successor once per period.

A leader hands over only if a majority without it responds and keeps up with the log, because the election would fail
otherwise. The successor's disk must not be slow, so leadership does not circle among slow disks. Waiting for such a
successor delays no write.

An idle member writes nothing, so it notices a hung disk only at the next write.

With 64 MiB unwritten, or when it needs a snapshot, the member halts, so that clients use another one. It resumes when
the disk does. A member that must read its code or certificates from a hung disk stops responding, and is treated like a
dead one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman_control.raft.log import Log
from steersman_control.raft.quorum import has_majority
from steersman_control.raft.tracker import Progress

STALLED: Final = "disk stalled"  # begins the problem that a member with a hung disk reports
PERIOD_S: Final = 1.0  # how long a stall delays clients; far above the sync of a working disk
HUNG_PERIODS: Final = 2  # a shorter stall is not worth restarting the leader's tasks
SLOW_PERIODS: Final = 30  # a member is handed the leadership at most once in this time, if its disk keeps stalling


class DiskStall:
    """The state of this member's disk, in ticks."""

    def __init__(self, period_ticks: int) -> None:
        self.write_ticks = 0  # the age of the write in progress
        self.responsive: set[str] = set()  # on the leader, the peers that answered a heartbeat in this period
        self._period_ticks = period_ticks
        self._slow_ticks = 0  # until the disk no longer counts as slow
        self._last_index = 0  # on the leader, the end of the log when this period began

    @property
    def is_stalled(self) -> bool:
        return self.write_ticks >= self._period_ticks

    @property
    def is_hung(self) -> bool:
        return self.write_ticks >= HUNG_PERIODS * self._period_ticks

    @property
    def is_slow(self) -> bool:
        return self._slow_ticks > 0

    def tick(self, *, is_writing: bool) -> None:
        if is_writing:
            self.write_ticks += 1
        if self.is_stalled:
            self._slow_ticks = SLOW_PERIODS * self._period_ticks
        elif self._slow_ticks:
            self._slow_ticks -= 1

    def choose_successor(self, log: Log, voters: frozenset[str], progress: Mapping[str, Progress]) -> str:
        """Return the voter that should take over now, or "". The leader calls this after each tick."""
        if not self.is_stalled or self.write_ticks % self._period_ticks:
            return ""
        working = {name for name in self.responsive & voters if progress[name].match >= self._last_index}
        self.responsive = set()
        self._last_index = log.last_index
        if not self.is_hung or not has_majority(voters, lambda name: name in working):
            return ""
        candidates = [(progress[name].match, name) for name in working if not progress[name].slow_disk]
        return max(candidates)[1] if candidates else ""
