"""The embedded backend: a store that the control plane members replicate with Raft.

Mechanism. `commit` encodes transactions into a command and proposes it; every member applies the committed commands to
its own state machine (`AppliedState`), in the log's order, so revisions are the same everywhere. The proposer gets
the results of the apply. Reads and watches are answered from the member's own state; `barrier` before a read makes it
linearizable. Concurrent commits share log entries (`group_commit`).

Encryption (`encryption`). Values are encrypted before they are proposed and decrypted when they are applied. The log,
snapshots and Raft messages contain ciphertext, and the state in memory contains plaintext. If this member lacks a
value's key, the value stays encrypted and reading it raises DecryptionError, until `rekey` supplies the key.

Failures:

- A follower rejects writes with NoLeaderError, which names the leader. `uncertain` says whether the write may still
  be applied.
- While no majority has free disk space, the logs use their reserves (`steersman_control.raft.disk_space`). Only deletions and
  updates of terminating objects are accepted. Other writes raise StoreFullError.
- A member that has used up its reserve steps down. It raises StoreFullError if there is no other leader.
- Above the memory quota, creations raise StoreFullError. Updates, which graceful deletion needs, are accepted for
  another 10%. Deletions are always accepted.
- Stopping ends every watch with NoLeaderError.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence

from prometheus_client import CollectorRegistry

from steersman.clock import Clock
from steersman_common.process.cancellation import cancel_and_wait
from steersman_control.raft.disk_space import FULL
from steersman_control.raft.interface import (
    BusyError,
    LeaderState,
    NotLeaderError,
    RaftError,
    RaftStatus,
    StateMachine,
)
from steersman_control.raft.messages import Entry, EntryKind
from steersman_control.raft.node import RaftNode
from steersman_control.store import commands
from steersman_control.store.applied_state import AppliedState
from steersman_control.store.encryption import (
    EncryptionKey,
    ValueCipher,
    has_encrypted,
    is_encrypted,
    require_decrypted,
    require_decrypted_events,
)
from steersman_control.store.group_commit import GroupCommit
from steersman_control.store.interface import (
    Check,
    Delete,
    Event,
    KeyValue,
    NoLeaderError,
    OverloadedError,
    Put,
    Range,
    Store,
    StoreError,
    StoreFullError,
    Txn,
    TxnResult,
)
from steersman_control.store.metrics import StoreMetrics
from steersman_control.store.mvcc import Budget, Version, validate
from steersman_control.store.watch import Watcher

GIB = 1 << 30
# The limit on live keys and values. They are all in memory, and two snapshots must fit on the disk.
QUOTA_BYTES = 2 * GIB
PROGRESS_S = 5.0  # how often idle watchers learn the newest revision, and so how fresh bookmarks are
# Compacted versions are pruned from the undecrypted list at this length, plus twice the length after the last pruning.
PRUNE_THRESHOLD = 1_000
REFRESH_KEYS = 500  # keys reindexed between two yields to the event loop: about 2 ms of work


class StoreMachine:
    """The Raft state machine. It decrypts entries and restored snapshots, and encrypts the snapshots that it takes.

    Attributes:
        undecrypted: the versions whose values could not be decrypted yet. `decrypt_waiting` retries them.
    """

    def __init__(
        self, applied: AppliedState, metrics: StoreMetrics, clock: Clock, cipher: ValueCipher | None = None
    ) -> None:
        self._applied = applied
        self._metrics = metrics
        self._clock = clock
        self._cipher = cipher
        self.undecrypted: list[Version] = []
        self._prune_at = PRUNE_THRESHOLD

    def apply(self, entries: Sequence[Entry]) -> list[object]:
        """Apply committed commands; the result of an entry is its list of TxnResult."""
        started = self._clock.monotonic()
        results: list[object] = []
        for entry in entries:
            if entry.kind is EntryKind.COMMAND:
                command = commands.decode(entry.data)
                results.append(self._apply(command.txns, command.time))
            else:
                results.append(None)
        self._metrics.apply_seconds.observe(self._clock.monotonic() - started)
        return results

    def _apply(self, txns: Sequence[Txn], time: int) -> list[TxnResult]:
        if self._cipher is None or not any(map(has_encrypted, txns)):
            return self._applied.apply(txns, time)
        decrypted = [self._cipher.decrypt_txn(txn) for txn in txns]
        state = self._applied.state
        before = state.revision
        results = self._applied.apply(decrypted, time)
        if any(map(has_encrypted, decrypted)):
            for changed in state.changes(max(before, state.compacted)):
                self.undecrypted += [version for version in changed if is_encrypted(version.kv.value)]
            if len(self.undecrypted) > self._prune_at:
                self.undecrypted = [version for version in self.undecrypted if state.holds(version)]
                self._prune_at = 2 * len(self.undecrypted) + PRUNE_THRESHOLD
        return results

    def snapshot(self) -> Iterator[bytes]:
        """Take a snapshot of the state. See `Mvcc.snapshot`."""
        return self._applied.snapshot(None if self._cipher is None else self._cipher.encrypt_stored)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state with a snapshot. See `Mvcc.restore`."""
        if self._cipher is None:
            self._applied.restore(chunks)
            return
        self._applied.restore(chunks, self._cipher.decrypt_stored)
        self.undecrypted = [version for version in self._applied.state.versions() if is_encrypted(version.kv.value)]

    def decrypt_waiting(self) -> int:
        """Decrypt the values whose keys have arrived. Return the number of values that remain encrypted."""
        assert self._cipher is not None
        state = self._applied.state
        waiting: list[Version] = []
        for version in filter(state.holds, self.undecrypted):
            kv = version.kv
            value = self._cipher.decrypt_stored(kv.key, kv.value, kv.mod_revision)
            if is_encrypted(value):
                waiting.append(version)
            else:
                state.reveal(version, value)
                self._applied.index.mark(kv.key)
        self.undecrypted = waiting
        return len(waiting)


class EmbeddedStore(Store):
    """A `Store` that is replicated with Raft."""

    def __init__(
        self,
        make_node: Callable[[StateMachine], RaftNode],
        clock: Clock,
        *,
        budget: Budget | None = None,
        quota_bytes: int = QUOTA_BYTES,
        max_txn_bytes: int = 8 << 20,
        registry: CollectorRegistry | None = None,
        cipher: ValueCipher | None = None,
    ) -> None:
        self._clock = clock
        self._cipher = cipher
        self._applied = AppliedState(budget, check_events=self._require_decrypted_events)
        self._quota = quota_bytes
        self._max_txn = max_txn_bytes
        self._metrics = StoreMetrics(registry or CollectorRegistry(), self._applied, quota_bytes)
        self._group_commit = GroupCommit(self._propose)
        self._idle: asyncio.Task[None] | None = None
        self.index = self._applied.index
        self.history = self._applied.history
        self._machine = StoreMachine(self._applied, self._metrics, clock, cipher)
        self.raft = make_node(self._machine)
        self.raft.on_no_room = self._compact_half

    async def start(self) -> None:
        """Load the log and start Raft. Raises LogDamagedError, OSError."""
        await self.raft.start()
        self._idle = asyncio.get_running_loop().create_task(self._run_background())

    async def stop(self) -> None:
        """End every watch and every pending commit, then leave the cluster gracefully."""
        stopping = NoLeaderError("this member is stopping")
        self._group_commit.close(stopping)
        self._applied.hub.close(stopping)
        if self._idle is not None:
            await cancel_and_wait(self._idle)
        await self.raft.stop()

    # Store

    @property
    def revision(self) -> int:
        """The newest revision applied here."""
        return self._applied.state.revision

    @property
    def compacted(self) -> int:
        """Revisions up to and including this one are compacted."""
        return self._applied.state.compacted

    async def commit(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Commit a transaction.

        See `Store.commit`.

        Raises:
            NoLeaderError: this member does not lead, or stopped leading meanwhile.
            StoreFullError: the disk or the quota is full. The message says which.
            OverloadedError: too many writes are waiting to be committed.
            ValueError: a transaction writes a key twice or is too large; nothing was proposed.
        """
        if not txns:
            return []
        for txn in txns:
            self._admit(txn)
        started = self._clock.monotonic()
        if not self.raft.is_leader:
            raise self._not_leader("this member is not the leader", self.raft.leader, uncertain=False)
        encrypted = txns if self._cipher is None else [self._cipher.encrypt_txn(txn) for txn in txns]
        try:
            results = await self._group_commit.submit(encrypted)
        except RaftError as error:
            raise self._to_store_error(error) from error
        self._metrics.commit_seconds.observe(self._clock.monotonic() - started)
        return results

    @property
    def is_alone(self) -> bool:
        """Whether this member is the only writer. See `Store.is_alone`."""
        return self.raft.is_alone

    async def barrier(self) -> int:
        """Wait until reads are linearizable. See `Store.barrier`."""
        try:
            await self.raft.barrier()
        except NotLeaderError as error:
            raise NoLeaderError(str(error), leader=error.leader) from error
        return self.revision

    async def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read one key. See `Store.get`."""
        kv = self._applied.state.get(key, revision)
        if self._machine.undecrypted:
            self._require_decrypted((kv,))
        return kv

    async def range(self, prefix: str, *, revision: int = 0, limit: int = 0, after: str = "") -> Range:
        """Read the keys with a prefix. See `Store.range`."""
        result = self._applied.range(prefix, revision=revision, limit=limit, after=after)
        if self._machine.undecrypted:
            self._require_decrypted(result.kvs)
        return result

    def present(self, prefix: str) -> Range:
        """Read the current keys with a prefix. See `Store.present`."""
        result = self._applied.range(prefix)
        if self._machine.undecrypted:
            self._require_decrypted(result.kvs)
        return result

    def peek(self, key: str) -> KeyValue | None:
        """Read the current value of a key. See `Store.peek`."""
        kv = self._applied.state.get(key)
        if self._machine.undecrypted:
            self._require_decrypted((kv,))
        return kv

    def progress(self) -> None:
        """Tell idle watchers the newest revision. See `Store.progress`."""
        self._applied.hub.progress()

    def watch(self, prefix: str, after: int) -> Watcher:
        """Watch the keys with a prefix. See `Store.watch`."""
        return self._applied.watch(prefix, after)

    # Encryption

    def rekey(self, keys: Sequence[EncryptionKey]) -> None:
        """Encrypt new values with the first key, and decrypt the values whose key was missing."""
        if self._cipher is not None and self._cipher.rekey(keys):
            self._machine.decrypt_waiting()

    def _require_decrypted(self, kvs: Iterable[KeyValue | None]) -> None:
        assert self._cipher is not None
        require_decrypted(kvs, self._cipher.decrypt)

    def _require_decrypted_events(self, events: Iterable[Event]) -> None:
        if self._machine.undecrypted and self._cipher is not None:
            require_decrypted_events(events, self._cipher.decrypt)

    def snapshot_without_history(self) -> Iterator[bytes]:
        """Take a snapshot of only the latest revision. See `Mvcc.snapshot`."""
        encrypt = None if self._cipher is None else self._cipher.encrypt_stored
        return self._applied.state.snapshot(encrypt, after=self.revision - 1)

    # Leadership

    @property
    def leader(self) -> str:
        """The leader's name, or "" if no leader is known."""
        return self.raft.leader

    @property
    def is_leader(self) -> bool:
        """Whether this member leads and has applied everything committed before its term."""
        return self.raft.is_leader

    def leadership(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then every change."""
        return self.raft.leadership()

    def status(self) -> RaftStatus:
        """Return this member's status and its view of the cluster."""
        return self.raft.status()

    # Internals

    def _propose(self, txns: tuple[Txn, ...]) -> asyncio.Future[object]:
        now = int(self._clock.now().timestamp() * 1000)
        self._metrics.group_txns.observe(len(txns))
        return self.raft.propose(commands.encode(commands.Command(now, txns)))

    def _to_store_error(self, error: RaftError) -> StoreError:
        if isinstance(error, NotLeaderError):
            return self._not_leader(str(error), error.leader, uncertain=error.uncertain)
        if isinstance(error, BusyError):
            return OverloadedError(str(error))
        return StoreError(str(error))

    def _not_leader(self, message: str, leader: str, *, uncertain: bool) -> StoreError:
        """Return the error for a write to a non-leader. A full disk is reported only if there is no other leader."""
        status = None if leader or uncertain else self.raft.status()
        problem = status.problem if status is not None else ""
        if status is not None and status.role == "stopped" and problem.startswith(FULL):
            return StoreFullError(problem, leaderless=True)
        return NoLeaderError(f"{message}: {problem}" if problem else message, leader=leader, uncertain=uncertain)

    def _admit(self, txn: Txn) -> None:
        """Reject a transaction that is ambiguous, is too large, or exceeds the quota or the disk space."""
        validate(txn)
        size = commands.weight(txn)
        if size > self._max_txn:
            raise ValueError(f"a transaction of {size} bytes is too large: the limit is {self._max_txn} bytes")
        if self.raft.deletions_only_reason and not all(map(_advances_deletion, txn.ops)):
            raise StoreFullError(
                f"{self.raft.deletions_only_reason}. Only deletions are accepted: delete objects, or free disk space"
            )
        live = self._applied.state.live_bytes + size
        if live <= self._quota:
            return
        for op in txn.ops:
            if isinstance(op, Put):
                update = op.expect != 0 and self._applied.get(op.key) is not None
                if not update or live > self._quota + self._quota // 10:
                    raise StoreFullError(
                        f"the store holds {self._applied.state.live_bytes} bytes and its quota is {self._quota} "
                        "bytes: delete objects or raise the quota"
                    )

    def _compact_half(self) -> None:
        """Drop the older half of the history. Called when a snapshot did not fit on the disk."""
        state = self._applied.state
        state.compact(state.revision - (state.revision - state.compacted) // 2)

    async def _run_background(self) -> None:
        """Send progress to idle watchers, and refresh the indexes."""
        announced = -1
        while True:
            if self.revision != announced:
                announced = self.revision
                self.progress()
                while self.index.refresh(REFRESH_KEYS):
                    await asyncio.sleep(0)
            await asyncio.sleep(PROGRESS_S)


def _advances_deletion(op: Put | Delete | Check) -> bool:
    """Whether an operation is allowed on a full disk: a check, a deletion, or an update of a terminating object."""
    return not isinstance(op, Put) or (op.expect != 0 and b'"deletionTimestamp":' in op.value)
