"""A store without consensus, in memory: for tests, the simulator, and trying things out.

It has the same state machine and guarantees as the embedded store, except that it forgets everything when the
process ends. `commit` applies at once, without yielding to other tasks. `lead` makes it lose and regain leadership,
so that code that depends on a leader can be tested without a cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence

from steersman.clock import Clock, ManualClock
from steersman_control.raft.interface import LeaderState
from steersman_control.store.applied_state import AppliedState
from steersman_control.store.interface import KeyValue, NoLeaderError, Range, Store, StoreError, Txn, TxnResult
from steersman_control.store.mvcc import Budget, validate
from steersman_control.store.watch import Watcher


class LocalStore(Store):
    """A `Store` in memory. Without a clock, time stands still."""

    def __init__(self, clock: Clock | None = None, budget: Budget | None = None, name: str = "local") -> None:
        self.name = name
        self._clock = clock or ManualClock()
        self._applied = AppliedState(budget)
        self.index = self._applied.index
        self.history = self._applied.history
        self._failure: StoreError | None = None
        self._leader = LeaderState(name, 1, is_self=True)
        self._leader_changed = asyncio.Event()

    @property
    def revision(self) -> int:
        """The newest revision."""
        return self._applied.state.revision

    @property
    def compacted(self) -> int:
        """Revisions up to and including this one are compacted."""
        return self._applied.state.compacted

    async def commit(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Commit a transaction. See `Store.commit`."""
        self._require_leader()
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure
        for txn in txns:
            validate(txn)
        return self._applied.apply(txns, int(self._clock.now().timestamp() * 1000))

    @property
    def is_alone(self) -> bool:
        """Always False, so that tests exercise barriers. See `Store.is_alone`."""
        return False

    async def barrier(self) -> int:
        """Wait until reads are linearizable. See `Store.barrier`."""
        if not self._leader.leader:
            raise NoLeaderError("there is no leader")
        return self.revision

    async def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read one key. See `Store.get`."""
        return self._applied.get(key, revision)

    async def range(self, prefix: str, *, revision: int = 0, limit: int = 0, after: str = "") -> Range:
        """Read the keys with a prefix. See `Store.range`."""
        return self._applied.range(prefix, revision=revision, limit=limit, after=after)

    def present(self, prefix: str) -> Range:
        """Read the current keys with a prefix. See `Store.present`."""
        return self._applied.range(prefix)

    def peek(self, key: str) -> KeyValue | None:
        """Read the current value of a key. See `Store.peek`."""
        return self._applied.get(key)

    def watch(self, prefix: str, after: int) -> Watcher:
        """Watch the keys with a prefix. See `Store.watch`."""
        return self._applied.watch(prefix, after)

    def progress(self) -> None:
        """Tell idle watchers the newest revision. See `Store.progress`."""
        self._applied.hub.progress()

    def compact(self, revision: int) -> None:
        """Forget history up to and including `revision`."""
        self._applied.state.compact(revision)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Begin with the state of a snapshot. Raises SnapshotDamagedError."""
        self._applied.restore(chunks)

    def close(self) -> None:
        """End every watch, as a member that stops does."""
        self._applied.hub.close(NoLeaderError("this member is stopping", leader=self._leader.leader))

    # Leadership, and its loss

    @property
    def leader(self) -> str:
        """The leader's name, or "" if there is no leader."""
        return self._leader.leader

    @property
    def is_leader(self) -> bool:
        """Whether this store accepts writes."""
        return self._leader.is_self

    async def leadership(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then every change."""
        last: LeaderState | None = None
        while True:
            while self._leader == last:
                await self._leader_changed.wait()
            last = self._leader
            yield last

    def lead(self, leader: str) -> None:
        """Simulate a change of leader. `leader` is this store's name, another name, or "" for no leader."""
        self._leader = LeaderState(leader, self._leader.term + 1, is_self=leader == self.name)
        self._leader_changed.set()
        self._leader_changed = asyncio.Event()

    def fail_next(self, error: StoreError) -> None:
        """Make the next commit raise `error` and write nothing."""
        self._failure = error

    def _require_leader(self) -> None:
        if not self._leader.is_self:
            raise NoLeaderError(
                f"this member is not the leader (current leader: {self.leader or 'none'})", leader=self.leader
            )
