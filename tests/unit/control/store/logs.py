"""Raft logs for stores that run without a network."""

import asyncio
from collections.abc import AsyncIterator

from steersman.clock import ManualClock
from steersman_control.raft.interface import LeaderState, NotLeaderError, RaftStatus
from steersman_control.raft.messages import Entry, EntryKind
from steersman_control.store.embedded import EmbeddedStore


class SharedLog:
    """A log that every node applies at once, or when `release` is set."""

    def __init__(self) -> None:
        self.nodes: list[LogNode] = []
        self.entries = [Entry(1, 1, b"", EntryKind.EMPTY)]
        self.release = asyncio.Event()
        self.release.set()

    def append(self, data: bytes, proposer: "LogNode") -> object:
        entry = Entry(len(self.entries) + 1, 1, data)
        self.entries.append(entry)
        return [node.machine.apply([entry])[0] for node in self.nodes][self.nodes.index(proposer)]


class LogNode:
    """What EmbeddedStore uses of a RaftNode."""

    def __init__(self, log: SharedLog, machine, name: str) -> None:
        self.log, self.machine, self.name = log, machine, name
        self.leader, self.problem = "m0", ""
        self.deletions_only_reason = ""
        self.error: Exception | None = None
        log.nodes.append(self)

    async def start(self) -> None:
        self.machine.apply(self.log.entries)

    async def stop(self) -> None:
        self.error = NotLeaderError("stopped", uncertain=True)
        self.log.release.set()

    @property
    def is_leader(self) -> bool:
        return self.leader == self.name

    def propose(self, data: bytes) -> asyncio.Future[object]:
        return asyncio.ensure_future(self._propose(data))

    async def _propose(self, data: bytes) -> object:
        await self.log.release.wait()
        if self.error is not None:
            raise self.error
        return self.log.append(data, self)

    async def barrier(self, timeout_s: float = 5.0) -> int:
        if not self.leader:
            raise NotLeaderError("nobody confirms")
        return len(self.log.entries)

    def status(self) -> RaftStatus:
        return RaftStatus(
            self.name, "c", "stopped" if self.problem else "leader", 1, self.leader, 1, 1, 1, 1, 0, (), self.problem
        )

    async def leadership(self) -> AsyncIterator[LeaderState]:
        yield LeaderState(self.leader, 1, is_self=self.is_leader)


async def opened(log: SharedLog, name: str, **more) -> EmbeddedStore:
    store = EmbeddedStore(lambda machine: LogNode(log, machine, name), ManualClock(), **more)
    await store.start()
    return store
