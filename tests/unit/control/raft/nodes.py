"""Running members on in-memory disks and an in-memory network."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from steersman.clock import SeededEntropy
from steersman_control.raft.files import File, MemoryFiles
from steersman_control.raft.messages import InstallSnapshot, Message
from steersman_control.raft.node import Entry, RaftConfig, RaftNode
from steersman_control.raft.transport import Receiver
from tests.support.patience import PATIENCE_S
from tests.support.played import PlayedThread
from tests.unit.control.raft.conftest import LoopClock


class Tally:
    """A state machine: everything ever applied, in order."""

    def __init__(self) -> None:
        self.values: list[bytes] = []

    def apply(self, entries: Sequence[Entry]) -> list[object]:
        if any(entry.data == b"poison" for entry in entries):
            raise ZeroDivisionError("poison")
        self.values += [entry.data for entry in entries]
        return [len(self.values) - len(entries) + position for position in range(1, len(entries) + 1)]

    def snapshot(self) -> Iterator[bytes]:
        return iter(list(self.values))

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.values = list(chunks)


class Newest(Tally):
    """A state machine that knows the last value only."""

    def snapshot(self) -> Iterator[bytes]:
        return iter(self.values[-1:])


class Wire:
    """Delivers messages at the loop's next turn, unless a link is cut."""

    def __init__(self) -> None:
        self.ends: dict[str, WireEnd] = {}
        self.cut: set[str] = set()


class WireEnd:
    def __init__(self, wire: Wire, name: str) -> None:
        self.wire, self.name = wire, name
        self.problem_here = ""
        self.receiver: Receiver

    async def start(self, receiver: Receiver) -> None:
        self.receiver = receiver
        self.wire.ends[self.name] = self

    async def stop(self) -> None:
        self.wire.ends.pop(self.name, None)

    def _other(self, name: str) -> WireEnd | None:
        return self.wire.ends.get(name) if not {name, self.name} & self.wire.cut else None

    def send(self, messages: Sequence[Message]) -> None:
        loop = asyncio.get_running_loop()
        for message in messages:
            other = self._other(message.to)
            if other is None:
                self.receiver.unreachable(message.to)
            else:
                loop.call_soon(other.receiver.receive, [message])

    def send_snapshot(self, message: InstallSnapshot, file: File) -> None:
        self.sending = asyncio.get_running_loop().create_task(self._carry(message, file.read(0, file.size())))
        file.close()

    async def _carry(self, message: InstallSnapshot, content: bytes) -> None:
        other = self._other(message.to)
        if other is not None:
            await other.receiver.incoming_size(message.meta)
            await other.receiver.receive_snapshot(message.meta, 0, content)
            await other.receiver.finish_snapshot(message)
        self.receiver.snapshot_sent(message.to, arrived=other is not None)

    def set_members(self, addresses: Mapping[str, str]) -> None:
        self.members = addresses

    def announce(self, problem: str) -> None:
        self.problem_here = problem

    def reachable(self, name: str) -> bool:
        return self._other(name) is not None

    def problem(self, name: str) -> str:
        other = self._other(name)
        return other.problem_here if other else ""


class RaftNodes:
    def __init__(self) -> None:
        self.wire = Wire()
        self.disks = {name: MemoryFiles() for name in "abcd"}
        self.machine: type[Tally] = Tally
        self.machines: dict[str, Tally] = {}
        self.nodes: dict[str, RaftNode] = {}
        self.settings: dict[str, int] = {"segment_bytes": 1 << 14}

    async def start(self, *names: str, members: str = "abc") -> None:
        for name in names:
            config = RaftConfig(
                name=name,
                data_dir=Path("/nowhere"),
                listen=f"{name}:1",
                members={member: f"{member}:1" for member in members},
                tick_s=0.005,
                **self.settings,
            )
            self.machines[name] = self.machine()
            self.nodes[name] = RaftNode(
                config,
                self.machines[name],
                LoopClock(),
                SeededEntropy(ord(name)),
                transport=WireEnd(self.wire, name),
                files=self.disks[name],
                thread=PlayedThread,
            )
            await self.nodes[name].start()

    async def crash(self, name: str) -> None:
        node = self.nodes.pop(name)
        node._core = None
        await node.stop()
        self.disks[name].crash()

    async def leader(self, *among: str) -> RaftNode:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                for name in among or tuple(self.nodes):
                    if self.nodes[name].is_leader:
                        return self.nodes[name]
                await asyncio.sleep(0)

    async def until(self, holds: Callable[[], bool]) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while not holds():
                await asyncio.sleep(0)
