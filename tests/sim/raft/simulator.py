"""A faulty world for Raft, decided by one seed.

The real core and the real write-ahead log run on simulated time, disks and network. A nemesis crashes members (losing
everything not synced, or keeping a torn part of it), cuts links (also one way), fails and stalls disks, moves leadership,
changes the membership. Clients propose and read all the while. What must never happen is checked as it would happen:

- election safety: one leader in a term
- leader completeness: a new leader's log has every committed entry
- log matching: logs that agree somewhere agree everywhere before it
- state machine safety: every member applies the same entry at an index, now and after any restart
- durability: what was acknowledged to a client is what is applied at that index
- linearizable reads: a read point is not older than anything acknowledged before it was asked for
- liveness: when the faults end, a leader comes, everyone catches up, and writes and reads go through

The same seed gives the same run. A planted bug (`Bug`) shows that the checks find what they are for.
"""

from __future__ import annotations

import errno
import heapq
import random
from collections.abc import Callable

from steersman_control.raft import membership as changes
from steersman_control.raft.core import Core, Role
from steersman_control.raft.files import MemoryFiles
from steersman_control.raft.interface import MembershipError, NotLeaderError
from steersman_control.raft.messages import (
    InstallSnapshot,
    Membership,
    Message,
    TimeoutNow,
)
from tests.sim.raft.bugs import Bug
from tests.sim.raft.member import TRAILING_ENTRIES, Member

HEAL_LIMIT_MS = 30_000.0


class ViolationError(AssertionError):
    """A promise was broken."""


class RaftSimulation:
    """Everything there is, until `run` returns or a promise is broken."""

    def __init__(
        self,
        seed: int,
        *,
        bug: Bug = Bug.NONE,
        duration_ms: float = 8000.0,
        keep_trace: bool = False,
        **severity: float,
    ) -> None:
        """Make a world; `severity` overrides what the seed would choose (see the attributes below)."""
        self.seed = seed
        self.random = random.Random(seed)
        self.bug = bug
        self.duration_ms = duration_ms
        self.now_ms = 0.0
        self.lines: list[str] | None = [] if keep_trace else None
        self.leaders: dict[int, str] = {}
        self.committed: list[tuple[int, bytes]] = []  # by index, from 1: what any member ever applied
        self.acknowledged_index = 0
        self.acknowledged = 0
        self.reads = 0
        self.healed = False
        self.broken: Exception | None = None  # the first promise that was; whoever runs inside the world may swallow it
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._sequence = 0
        self._cut: set[tuple[str, str]] = set()
        dice = self.random
        self.loss = dice.choice((0.0, 0.02, 0.1))
        self.duplication = dice.choice((0.0, 0.05))
        self.slow = dice.choice((0.0, 0.02, 0.1))  # share of messages that take very long, and so arrive out of order
        self.crashiness = dice.choice((1, 1, 4))  # weight of crashes among the faults
        self.churn = dice.choice((1, 1, 5))  # weight of membership changes
        self.contests = dice.choice((1, 1, 5))  # weight of elections that nobody needs
        self.vote_crash = dice.choice((0.0, 0.0, 0.5))  # how likely a member dies right after it voted
        self.max_append_bytes = dice.choice((40, 400, 4000))  # 40: one entry in a message
        self.pause_ms = dice.choice((100.0, 300.0, 900.0))  # between faults, on average
        self.size = dice.choice((3, 3, 5))
        self.client_pause_ms = 60.0  # between writes, at most
        self.stalls = 1  # weight of stalled disks
        self.trailing_entries = TRAILING_ENTRIES
        self.sync_range_ms: tuple[float, float] | None = None  # what every sync takes; None: most are fast
        for name, value in severity.items():
            assert hasattr(self, name)
            setattr(self, name, value)
        voters = [f"m{number}" for number in range(1, self.size + 1)]
        first = Membership(frozenset(voters), frozenset(), {name: name for name in voters}, "sim")
        self.members = {name: self.make_member(name, first) for name in voters}
        self.spare = [f"m{number}" for number in range(len(voters) + 1, len(voters) + 3)]

    def make_member(self, name: str, first: Membership) -> Member:
        """A member of this world; other worlds make others."""
        return Member(self, name, first)

    # --- time

    def after(self, delay_ms: float, action: Callable[[], None]) -> None:
        self._sequence += 1
        heapq.heappush(self._events, (self.now_ms + delay_ms, self._sequence, action))

    def run(self) -> None:
        """Live through the faults and the healing. Raises ViolationError."""
        for member in self.members.values():
            member.start()
        self.after(self.random.expovariate(1 / self.pause_ms), self._fault)
        self.after(5, self._client)
        self._run_until(self.duration_ms, lambda: False)
        self._heal()
        target = self.committed_count
        self._run_until(self.now_ms + HEAL_LIMIT_MS, lambda: self._converged(target))
        self.check(self._converged(target), "after healing, not everyone caught up and wrote again")
        self._check_log_matching()
        reads = self.reads
        self._run_until(self.now_ms + HEAL_LIMIT_MS, lambda: self.reads > reads)
        self.check(self.reads > reads, "after healing, no read was answered")

    @property
    def committed_count(self) -> int:
        return len(self.committed)

    def _run_until(self, limit_ms: float, done: Callable[[], bool]) -> None:
        next_check = self.now_ms
        while self._events and self._events[0][0] <= limit_ms:
            self.now_ms, _, action = heapq.heappop(self._events)
            action()
            if self.broken is not None:
                raise self.broken
            if self.now_ms >= next_check:
                next_check = self.now_ms + 500
                self._check_log_matching()
                if done():
                    return

    # --- network

    def send(self, messages: tuple[Message, ...]) -> None:
        dice = self.random
        for message in messages:
            payload = None
            if isinstance(message, InstallSnapshot):
                file = self.members[message.sender].wal.snapshots.open(message.meta)
                payload = file.read(0, file.size())
            copies = 1
            if not self.healed:
                if (message.sender, message.to) in self._cut or dice.random() < self.loss:
                    copies = 0
                elif dice.random() < self.duplication:
                    copies = 2
            if copies == 0 and isinstance(message, InstallSnapshot):
                self._report_snapshot(message, arrived=False)
            for _ in range(copies):
                late = not self.healed and dice.random() < self.slow
                delay = dice.uniform(100, 1500) if late else dice.expovariate(0.5) + 0.1
                self.after(delay, self._delivery(message, payload))

    def _delivery(self, message: Message, payload: bytes | None) -> Callable[[], None]:
        def deliver() -> None:
            member = self.members.get(message.to)
            if member is not None:
                member.receive(message, payload)
            if isinstance(message, InstallSnapshot):
                self._report_snapshot(message, arrived=True)

        return deliver

    def _report_snapshot(self, message: InstallSnapshot, *, arrived: bool) -> None:
        def report() -> None:
            sender = self.members[message.sender]
            if sender.core is not None:
                sender.core.report_snapshot(message.to, arrived=arrived)
                sender.pump()

        self.after(20, report)

    # --- clients

    def _client(self) -> None:
        self.after(self.random.uniform(5, self.client_pause_ms), self._client)
        members = list(self.members.values())
        self.random.shuffle(members)
        for member in members:
            if member.propose(b"%d" % self._sequence) and self.random.random() < 0.8:
                break  # now and then, also offer it to another that believes to lead
        for member in self._readers(members):
            member.read(self._sequence)

    def _readers(self, members: list[Member]) -> list[Member]:
        """The members that the client reads from in one turn."""
        return [self.random.choice(members)]

    def acknowledge(self, index: int, proposed: tuple[int, bytes]) -> None:
        self.check(self.committed[index - 1] == proposed, f"entry {index} was acknowledged as {proposed}")
        self.acknowledged_index = max(self.acknowledged_index, index)
        self.acknowledged += 1

    # --- nemesis

    def _fault(self) -> None:
        if self.healed:
            return
        self.after(self.random.expovariate(1 / self.pause_ms), self._fault)
        self.random.choice(self.faults())()

    def faults(self) -> list[Callable[[], None]]:
        """What may befall this world; what stands more often happens more often."""
        return [self._crash] * self.crashiness + [
            self._crash_all,
            self._partition,
            self._cut_one_way,
            self._isolate_leader,
            self._fail_disk,
            *[self._stall_any_disk] * self.stalls,
            self._transfer,
            *[self._contest] * self.contests,
            *[self._change_membership] * self.churn,
            self._mend_links,
            self._mend_links,
        ]

    def _crash(self) -> None:
        self.crash_member(self.random.choice(list(self.members.values())))

    def _crash_all(self) -> None:
        for member in self.members.values():
            self.crash_member(member)

    def lose_power(self, disk: MemoryFiles) -> None:
        """Of every write that was not synced: nothing is there, a part, all, or all with a bit flipped."""
        dice = self.random

        def spoils(data: bytes) -> bytes:
            if not data or dice.random() >= 0.2:
                return data
            at = dice.randrange(len(data))
            return data[:at] + bytes((data[at] ^ 1 << dice.randrange(8),)) + data[at + 1 :]

        disk.crash(lambda: dice.choice((0.0, 0.0, 0.5, 1.0)), spoils)

    def crash_member(self, member: Member, down_ms: float = 0.0) -> None:
        member.crash()
        life = member.life
        down_ms = down_ms or self.random.choice((1, 50, 400, 2000))

        def restart() -> None:
            if member.life == life:
                member.start()

        self.after(down_ms, restart)

    def _partition(self) -> None:
        side = {name for name in self.members if self.random.random() < 0.5}
        self.trace(f"partition: {sorted(side)} from the rest")
        self._cut = {(a, b) for a in self.members for b in self.members if (a in side) != (b in side)}

    def _cut_one_way(self) -> None:
        a, b = self.random.sample(list(self.members), 2)
        self.trace(f"cut {a} -> {b}")
        self._cut.add((a, b))

    def _isolate_leader(self) -> None:
        for member in self.members.values():
            if member.core is not None and member.core.role is Role.LEADER:
                self.trace(f"isolate {member.name}")
                self._cut |= {pair for other in self.members for pair in ((member.name, other), (other, member.name))}

    def _mend_links(self) -> None:
        self.trace("links mended")
        self._cut.clear()

    def _fail_disk(self) -> None:
        disk = self.random.choice(list(self.members.values())).disk
        if self.random.random() < 0.5:
            disk.fail_sync = OSError(errno.EIO, "Input/output error")
        else:
            disk.capacity = disk.used

        def mend() -> None:
            disk.fail_sync = None
            disk.capacity = None

        self.after(self.random.uniform(100, 3000), mend)

    def _stall_any_disk(self) -> None:
        self.stall_disk(self.random.choice(list(self.members.values())), self.random.uniform(500, 5000))

    def stall_disk(self, member: Member, duration_ms: float) -> None:
        self.trace(f"{member.name}'s disk stalls for {duration_ms:.0f} ms")
        member.stalled_until_ms = self.now_ms + duration_ms

    def _leader(self) -> Member | None:
        leaders = [
            member for member in self.members.values() if member.core is not None and member.core.role is Role.LEADER
        ]
        return self.random.choice(leaders) if leaders else None

    def _transfer(self) -> None:
        leader = self._leader()
        if leader is not None and leader.core is not None:
            try:
                leader.core.transfer(self.random.choice(sorted(leader.core.membership.voters)))
            except MembershipError:
                return
            leader.pump()

    def _contest(self) -> None:
        """Let two members stand for election at once: safety must not depend on when elections happen."""
        for member in self.random.sample(list(self.members.values()), 2):
            if member.core is not None:
                member.receive(TimeoutNow(member.name, member.name, member.core.term), None)

    def _change_membership(self) -> None:
        leader = self._leader()
        if leader is None or leader.core is None:
            return
        present = leader.core.membership
        try:
            if present.learners:
                name = min(present.learners)
                leader.core.change_membership(lambda current: changes.promote(current, name))
            elif self.spare and self.random.random() < 0.5:
                name = self.spare.pop()
                if name not in self.members:
                    self.members[name] = self.make_member(name, Membership())
                    self.members[name].start()
                leader.core.change_membership(lambda current: changes.add_learner(current, name, name))
            elif len(present.voters) > 2:
                name = self.random.choice(sorted(present.voters))
                leader.core.change_membership(lambda current: changes.remove(current, name))
            elif len(present.voters) == 2:  # not the leader: see RaftNode.remove_member
                name = min(present.voters - {leader.name})
                leader.core.change_membership(lambda current: changes.remove(current, name))
        except (MembershipError, NotLeaderError):
            return
        self.trace(f"{leader.name} changes the membership to {leader.core.membership.names}")
        leader.pump()

    def _heal(self) -> None:
        self.trace("--- healing")
        self.healed = True
        self._cut.clear()
        for member in self.members.values():
            member.disk.fail_sync = None
            member.disk.capacity = None
            member.stalled_until_ms = 0.0
            if member.core is None:
                member.crash()
                member.start()

    # --- promises

    def check(self, holds: bool, what: str) -> None:
        if not holds:
            self.broken = self.broken or ViolationError(f"seed {self.seed} at {self.now_ms:.0f} ms: {what}")
            raise self.broken

    def check_applied(self, member: Member, index: int, entry: tuple[int, bytes]) -> None:
        if index <= len(self.committed):
            known = self.committed[index - 1]
            self.check(known == entry, f"{member.name} applied {entry} at {index}, where {known} was applied before")
        else:
            self.check(
                index == len(self.committed) + 1, f"{member.name} applied {index}, which nobody was asked to commit"
            )
            self.committed.append(entry)

    def observe(self, member: Member) -> None:
        core = member.core
        assert core is not None
        if core.role is not Role.LEADER:
            return
        known = self.leaders.get(core.term)
        if known is None:
            self.leaders[core.term] = member.name
            self.trace(f"{member.name} leads term {core.term}")
            self._check_leader_complete(core)
        else:
            self.check(known == member.name, f"{known} and {member.name} both lead term {core.term}")

    def _check_leader_complete(self, core: Core) -> None:
        index = len(self.committed)
        while index and self.committed[index - 1][0] >= core.term:
            index -= 1  # a newer leader's, or its own
        if index > core.log.offset:
            term = core.log.term(index)
            expected = self.committed[index - 1][0]
            self.check(
                term == expected,
                f"{core.name} leads term {core.term} without the committed entry {index} (term {expected}; has {term})",
            )

    def _check_log_matching(self) -> None:
        logs = [member.core.log for member in self.members.values() if member.core is not None]
        for position, one in enumerate(logs):
            for other in logs[position + 1 :]:
                low = max(one.offset, other.offset)
                high = min(one.last_index, other.last_index)
                agreed = False
                for index in range(high, low, -1):
                    same = one.term(index) == other.term(index)
                    self.check(same or not agreed, f"two logs agree after {index} but not there")
                    agreed = agreed or same

    def _converged(self, target: int) -> bool:
        """Everyone who is a member has applied everything, a new entry included."""
        leader = self._leader()
        if leader is None or leader.core is None or leader.core.log.commit <= target:
            return False
        present = [self.members[name] for name in leader.core.membership.names]
        return all(
            member.core is not None and len(member.applied) > target and member.core.leader == leader.name
            for member in present
        )

    def trace(self, line: str) -> None:
        if self.lines is not None:
            self.lines.append(f"{self.now_ms:9.1f} {line}")


def run(seed: int, bug: Bug = Bug.NONE, **severity: float) -> RaftSimulation:
    """Run one seed. Raises ViolationError, or whatever broke."""
    world = RaftSimulation(seed, bug=bug, **severity)
    world.run()
    return world
