"""Worlds whose only faults are stalled or slow disks, so that the checks of liveness can have deadlines.

Checked, besides everything that `simulator` checks:

- While a minority is stalled, every member applies new writes and answers reads at least every five seconds.
- A stalled leader hands over within five seconds, with one election. A stalled member is not elected.
- While a majority is stalled, or all disks are slow, there is no election.
- The end of a stall causes no election.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.sim.raft.member import Member
from tests.sim.raft.simulator import RaftSimulation

RESUME_MS = 5000.0
STALL_MS = 3 * RESUME_MS
SCENARIOS = ("leader", "followers", "follower_and_election", "majority", "all_slow", "in_turn")


class StallWorld(RaftSimulation):
    """One scenario, which the seed selects."""

    def __init__(self, seed: int, **more: Any) -> None:
        super().__init__(
            seed,
            loss=0.0,
            slow=0.0,
            vote_crash=0.0,
            trailing_entries=100,
            max_append_bytes=400,
            client_pause_ms=300,
            **more,
        )

    def run(self) -> None:
        for member in self.members.values():
            member.start()
        self.after(5, self._client)
        self._wait(self.random.uniform(4000, 5000))
        leader = self._leader()
        assert leader is not None
        followers = [member for member in self.members.values() if member is not leader]
        self.random.shuffle(followers)
        getattr(self, f"_stall_{SCENARIOS[self.seed % len(SCENARIOS)]}")(leader, followers)
        term = self._term()
        self._heal()
        self._expect_service()
        self._expect_elections(term, at_most=0)

    def _readers(self, members: list[Member]) -> list[Member]:
        """All members, because each must answer by a deadline, and a random choice can miss one for that long."""
        return members

    # --- scenarios

    def _stall_leader(self, leader: Member, followers: Sequence[Member]) -> None:
        term = self._term()
        self._stall(leader, *followers[: self.size // 2 - 1])
        for _ in range(3):
            self._expect_service()
            self._expect_working_leader()
        self._expect_elections(term, at_most=1)

    def _stall_followers(self, _: Member, followers: Sequence[Member]) -> None:
        term = self._term()
        self._stall(*followers[: self.size // 2])
        for _round in range(3):
            self._expect_service()
        self._expect_elections(term, at_most=0)

    def _stall_follower_and_election(self, leader: Member, followers: Sequence[Member]) -> None:
        self._stall(followers[0])
        self._wait(self.random.choice((0, 2000)))
        self.crash_member(leader, down_ms=1000)
        self._wait(2000)
        for _ in range(2):
            self._expect_service()
            self._expect_working_leader()

    def _stall_majority(self, leader: Member, followers: Sequence[Member]) -> None:
        term = self._term()
        count = self.random.randint(self.size // 2 + 1, self.size)
        for member in self.random.sample([leader, *followers], count):
            self._stall(member)
            self._wait(self.random.uniform(0, 200))
        self._wait(STALL_MS)
        self._expect_elections(term, at_most=0)

    def _stall_all_slow(self, _leader: Member, _followers: Sequence[Member]) -> None:
        term = self._term()
        acknowledged = self.acknowledged
        self.sync_range_ms = (1500.0, 5000.0)
        self._wait(2 * STALL_MS)
        self.sync_range_ms = None
        self._wait(RESUME_MS)
        self.check(self.acknowledged > acknowledged, "slow disks acknowledged no write")
        self._expect_elections(term, at_most=0)

    def _stall_in_turn(self, _leader: Member, _followers: Sequence[Member]) -> None:
        """Leading is what overloads a disk, so the stall follows the leadership. It must not go round."""
        term = self._term()
        for _ in range(6):
            if leader := self._leader():
                self.stall_disk(leader, 3500)
            self._wait(4000)
        self._expect_elections(term, at_most=self.size - 1)

    # --- steps and checks

    def _stall(self, *members: Member) -> None:
        for member in members:
            self.stall_disk(member, 2 * STALL_MS)

    def _wait(self, duration_ms: float) -> None:
        self._run_until(self.now_ms + duration_ms, lambda: False)

    def _term(self) -> int:
        return max(member.core.term for member in self.members.values() if member.core is not None)

    def _expect_service(self) -> None:
        newest = max(member.core.log.last_index for member in self.members.values() if member.core is not None)
        self._wait(RESUME_MS)
        self.check(self.acknowledged_index > newest, "no new write was acknowledged for five seconds")
        for member in self.members.values():
            self.check(len(member.applied) > newest, f"{member.name} applied no new write for five seconds")
            self.check(member.read_index > newest, f"{member.name} answered no read for five seconds")

    def _expect_working_leader(self) -> None:
        leader = self._leader()
        self.check(leader is not None and not leader.is_stalled, "no member with a working disk leads")

    def _expect_elections(self, since_term: int, *, at_most: int) -> None:
        elections = self._term() - since_term
        self.check(elections <= at_most, f"{elections} elections, where {at_most} are enough")
