"""A whole simulated member: the real Raft node, store and API on a simulated clock, disk and network."""

from __future__ import annotations

import datetime as dt
import errno
import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from prometheus_client import CollectorRegistry

from steersman.clock import SeededEntropy
from steersman_control.api.context import ApiContext
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.grpc.forwarding_server import ForwardingServicer
from steersman_control.api.grpc.servicers import ObjectsServicer
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.raft.core import Core
from steersman_control.raft.files import File, MemoryFiles
from steersman_control.raft.interface import RaftConfig, StateMachine
from steersman_control.raft.messages import Entry, InstallSnapshot, Membership, Message
from steersman_control.raft.metrics import RaftMetrics
from steersman_control.raft.node import RaftNode
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.mvcc import Budget, Mvcc
from tests.sim.raft.member import SEGMENT_BYTES, SNAPSHOT_ENTRIES, TRAILING_ENTRIES, Member
from tests.sim.store.bugs import HastyStore, LazyFiles, StoreBug
from tests.sim.store.clients import StoreTail
from tests.sim.store.loop import SimLoop
from tests.sim.store.wire import Credentials, SimGatekeeper
from tests.support.chain import grpc_chain
from tests.support.played import PlayedThread

if TYPE_CHECKING:
    from tests.sim.store.world import StoreWorld

SLOWEST_MS = 2000.0  # a disk that takes longer is down
START = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


@functools.cache
def shared_metrics() -> RaftMetrics:
    return RaftMetrics(CollectorRegistry())


class SimClock:
    """A member's clocks: one runs too fast or slow, the other is also wrong, and jumps."""

    def __init__(self, loop: SimLoop) -> None:
        self._loop = loop
        self.wrong_s = 0.0

    def now(self) -> dt.datetime:
        return START + dt.timedelta(seconds=self._loop.time() + self.wrong_s)

    def monotonic(self) -> float:
        return self._loop.time()


class SimTransport:
    """Raft's messages over the world's network."""

    def __init__(self, member: StoreMember) -> None:
        self._member = member
        self.receiver: Any = None

    async def start(self, receiver: Any) -> None:
        self.receiver = receiver

    async def stop(self) -> None:
        self.receiver = None

    def send(self, messages: Sequence[Message]) -> None:
        if messages:
            self._member.world.send(tuple(messages))
            self._member.world.maybe_crash_after_vote(self._member, messages)
        if self._member.core is not None:
            self._member.world.observe(self._member)

    def send_snapshot(self, message: InstallSnapshot, file: File) -> None:
        self._member.world.send_snapshot(self._member, message, file.read(0, file.size()))

    def set_members(self, addresses: Mapping[str, str]) -> None:
        pass

    def announce(self, problem: str) -> None:
        self._member.problem = problem
        self._member.world.check(
            not problem.startswith("stopped after a fatal error"), f"{self._member.name} {problem}"
        )

    def reachable(self, name: str) -> bool:
        return self._member.world.is_up(name)

    def problem(self, name: str) -> str:
        return self._member.world.members[name].problem


class Witness(StateMachine):
    """Sees what a member's state machine is given and what it makes of it."""

    def __init__(self, member: StoreMember, machine: StateMachine, state: Callable[[], Mvcc]) -> None:
        self._member = member
        self._machine = machine
        self._state = state

    def apply(self, entries: Sequence[Entry]) -> list[object]:
        world, state = self._member.world, self._state()
        results: list[object] = []
        for entry in entries:  # one by one: what each makes of the state is compared
            world.check_entry(self._member, entry)
            before = state.revision
            results += self._machine.apply([entry])
            self._member.applied_index = entry.index
            world.check_changes(self._member, state, before)
            world.check_revision(self._member, entry.index, state.revision)
        return results

    def snapshot(self) -> Iterator[bytes]:
        return self._machine.snapshot()

    def restore(self, chunks: Iterable[bytes]) -> None:
        self._machine.restore(chunks)
        state = self._state()
        self._member.world.check_changes(self._member, state, state.compacted)


class StoreMember(Member):
    """One whole member of the control plane."""

    world: StoreWorld

    def __init__(self, world: StoreWorld, name: str, first: Membership) -> None:
        super().__init__(world, name, first)
        self.disk = LazyFiles() if world.store_bug is StoreBug.ACK_BEFORE_FSYNC else MemoryFiles()
        self.rate = world.random.uniform(0.9, 1.1)
        self.wrong_s = world.random.choice((0.0, -3.0, 5.0))
        self.slow_factor = 1.0
        self.loop = SimLoop(world)
        self.loop.kill()
        self.node: RaftNode | None = None
        self.store: EmbeddedStore
        self.methods: dict[str, Any] = {}
        self.clock: SimClock
        self.problem = ""
        self.applied_index = 0
        self.transport: SimTransport

    # --- life

    @property
    def core(self) -> Core | None:
        return None if self.node is None or self.loop.dead else self.node._core

    @core.setter
    def core(self, _: Core | None) -> None:
        pass

    def start(self) -> None:
        self.life += 1
        world = self.world
        self.loop = SimLoop(world, self.rate, self._latency_ms)
        world.loops.append(self.loop)
        self.clock = SimClock(self.loop)
        self.clock.wrong_s = self.wrong_s
        self.problem = ""
        self.node = None
        self.loop.do(lambda: self.loop.create_task(self._boot()).add_done_callback(world.notice))

    async def _boot(self) -> None:
        world = self.world
        entropy = SeededEntropy(world.random.getrandbits(32))
        config = RaftConfig(
            name=self.name,
            data_dir=Path("/nowhere"),
            members=dict(self.first.addresses),
            cluster_id="sim",
            segment_bytes=SEGMENT_BYTES * 2,
            snapshot_entries=SNAPSHOT_ENTRIES,
            trailing_entries=TRAILING_ENTRIES,
            max_append_bytes=world.max_append_bytes * 10,
        )
        self.transport = SimTransport(self)
        kind = HastyStore if world.store_bug is StoreBug.STALE_READ else EmbeddedStore

        def make_node(machine: StateMachine) -> RaftNode:
            witness = Witness(self, machine, lambda: self.store._applied.state)
            return RaftNode(
                config,
                witness,
                self.clock,
                entropy,
                transport=self.transport,
                files=self.disk,
                metrics=shared_metrics(),
                thread=PlayedThread,
            )

        self.store = kind(
            make_node, self.clock, budget=Budget(changes=world.kept_changes), registry=CollectorRegistry()
        )
        leadership = Leadership(self.name)
        context = ApiContext(self.store, leadership, self.clock, entropy, dynamic_admission=tuple)
        handlers = Handlers(context)
        world.count_executions(handlers)
        credentials: Any = Credentials(world, self.loop, self.name)
        link = LeaderClient(leadership, lambda name: name, lambda: credentials, self.clock, entropy)
        chain = grpc_chain(self.store, self.clock, callers=SimGatekeeper())
        self.methods = {
            f"/{service.descriptor.full_name}/{name}": chain.guard(service, name)
            for service in (
                ObjectsServicer(handlers, link, chain).service,
                ForwardingServicer(handlers, self.clock, link.writes).service,
            )
            for name in service.descriptor.methods_by_name
        }
        try:
            await self.store.start()
        except OSError as error:  # the process ends with an error, and is started again
            world.trace(f"{self.name} cannot start: {error}")
            self.loop.kill()
            world.after(500, self._alive(self.start))
            return
        self.node = self.store.raft
        assert self.core is not None
        world.trace(f"{self.name} starts: term {self.core.term}, log to {self.core.log.last_index}")
        self.loop.create_task(leadership.follow(self.store.leadership()))
        tail = StoreTail(self)
        self.loop.create_task(tail.follow())
        self.loop.create_task(tail.write())

    def crash(self) -> None:
        self.life += 1
        if self.loop.dead:
            return
        self.world.trace(f"{self.name} crashes")
        jobs = list(self.loop.jobs)
        self.loop.kill()
        self.node = None
        if jobs and self.world.random.random() < 0.7:  # in the middle of a write
            self.disk.fail_sync = OSError(errno.EIO, "power lost")
            try:
                jobs[0]()
            except Exception as error:
                self.world.trace(f"{self.name} was writing: {type(error).__name__}")
            self.disk.fail_sync = None
        self.world.lose_power(self.disk)

    def _latency_ms(self) -> float:
        dice = self.world.random
        if self.is_stalled:
            return self.stalled_until_ms - self.world.now_ms
        if self.world.disk_ms:
            return self.world.disk_ms * dice.uniform(0.7, 1.3)
        slow = dice.uniform(50, 400) if dice.random() < 0.03 else dice.choice((0.5, 1, 3, 10))
        return min(slow * self.slow_factor, SLOWEST_MS)

    def receive(self, message: Message, payload: bytes | None) -> None:
        if self.core is not None and not isinstance(message, InstallSnapshot):
            assert self.node is not None
            self.loop.do(self.node.receive, [message])

    def pump(self) -> None:
        if self.node is not None:
            self.loop.do(self.node._wake)

    async def take_snapshot(self, message: InstallSnapshot, data: bytes, upto: int) -> bool:
        """What the transport does with a snapshot that arrives, or with the part of it that does."""
        node = self.node
        if node is None:
            return False
        offset = await node.incoming_size(message.meta)
        await node.receive_snapshot(message.meta, offset, data[offset:upto])
        if upto < len(data):
            return False
        await node.finish_snapshot(message)
        return True
