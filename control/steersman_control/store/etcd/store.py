"""The store on etcd: a `Store` whose source of truth is an etcd cluster.

Mechanism. A commit sends each transaction to etcd as a transaction of its own (`txn`). Independent transactions run
concurrently, and transactions that share a key run in order. A commit returns when the in-memory copy of the state
(`mirror`) has reached the commit's revision, so a writer reads its own writes. `barrier` reads the newest transaction's
record linearizably and waits for the mirror to reach it. Everything else is answered by the mirror.

Leadership is by `election`: only the leader writes, and etcd itself rejects the writes of a deposed leader.

Failure. If etcd does not respond, the store determines the outcome before it returns. It rewrites the leader key
(`refence`). After that, either the mirror sees the transaction's record, or the transaction can never be applied and is
sent again. Writes therefore survive an etcd election. The outcome is uncertain if etcd is unreachable for
`WRITE_TIMEOUT_S`. `barrier` then fails on this member until the write is resolved, so that no reader assumes it failed.

A full etcd raises StoreFullError. Unlike the embedded store, it also rejects deletions, because they write a record.
To prevent that, creations are rejected earlier, at `quota_bytes`.

Order: transactions of different commits, and independent ones of one commit, may be applied in any order unless they
share a key. Revisions have gaps where etcd's other keys changed.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Final

import msgspec
from prometheus_client import CollectorRegistry

from steersman.clock import Clock, Entropy
from steersman_control.raft.interface import LeaderState
from steersman_control.store import commands
from steersman_control.store.applied_state import AppliedState
from steersman_control.store.encryption import EncryptionKey, ValueCipher, require_decrypted, require_decrypted_events
from steersman_control.store.etcd.address import EtcdAddress, EtcdTls
from steersman_control.store.etcd.administration import EtcdAdministration
from steersman_control.store.etcd.client import CALL_S, EtcdClient, EtcdError, EtcdUnsureError
from steersman_control.store.etcd.election import Election
from steersman_control.store.etcd.layout import Layout, TxnRecord
from steersman_control.store.etcd.maintenance import EtcdMaintenance
from steersman_control.store.etcd.mirror import Follower, Mirror
from steersman_control.store.etcd.txn import Fenced, Plan, Stale, plan
from steersman_control.store.interface import (
    Committed,
    Delete,
    Event,
    KeyValue,
    NoLeaderError,
    Put,
    Range,
    Store,
    StoreError,
    StoreFullError,
    Txn,
    TxnResult,
)
from steersman_control.store.metrics import StoreMetrics
from steersman_control.store.mvcc import Budget, validate
from steersman_control.store.watch import Watcher

log = logging.getLogger("control.store.etcd")

MAX_IN_FLIGHT: Final = 128  # concurrent transactions: etcd batches them, and more would only queue there
MAX_TXN_BYTES: Final = 1_400_000  # etcd takes 1.5 MiB by default (--max-request-bytes), headers included
# The quota of live keys and values; etcd's file may hold twice that by default, history and waste included.
QUOTA_BYTES: Final = 1 << 30
# How long a write waits during an etcd election or restart. It is shorter than clients' timeouts.
WRITE_TIMEOUT_S: Final = 6.0
CONFIRM_S: Final = 5.0  # how long a barrier waits for etcd
RETRY_S: Final = 0.1
COMPACT_EVERY_S: Final = 60.0  # how often the leader compacts etcd up to the mirror's compacted revision
PROGRESS_S: Final = 5.0  # how often idle watchers learn the newest revision
REFRESH_KEYS: Final = 500  # keys reindexed between two yields to the event loop: about 2 ms of work
REPORT_S: Final = 10.0  # how often a starting member logs that it is waiting for etcd


class EtcdStore(Store):
    """A member's store on etcd. Create it in a running event loop, then call `start` and finally `stop`.

    Args:
        name: this member's name in the leader election.
        advertise: the address that `status` shows for this member.
        members: members that `status` lists even while they are not running.

    Raises:
        OSError: the TLS files cannot be read.
    """

    def __init__(
        self,
        address: EtcdAddress,
        tls: EtcdTls,
        name: str,
        clock: Clock,
        entropy: Entropy,
        *,
        advertise: str = "",
        members: Sequence[str] = (),
        budget: Budget | None = None,
        quota_bytes: int = QUOTA_BYTES,
        registry: CollectorRegistry | None = None,
        cipher: ValueCipher | None = None,
    ) -> None:
        self.name = name
        self._address = address
        self._clock = clock
        self._quota = quota_bytes
        self._layout = Layout(address.prefix, cipher)
        self._applied = AppliedState(state=Mirror(budget), check_events=self._require_decrypted_events)
        self._metrics = StoreMetrics(registry or CollectorRegistry(), self._applied, quota_bytes)
        self._nonce = entropy.token(12)
        self._count = itertools.count()
        self._in_flight: dict[str, int] = {}  # by nonce: the revision at which the mirror saw the transaction, or 0
        self._slots = asyncio.Semaphore(MAX_IN_FLIGHT)
        self._unresolved_fence = 0  # a fence under which a write may still be applied, or 0
        self._fencing = asyncio.Lock()
        self._tasks: list[asyncio.Task[None]] = []
        self._stopped = False
        self._client = EtcdClient(address, tls)
        layout, applied = self._layout, self._applied
        self._follower = Follower(self._client, layout, applied, self._on_record, self._metrics, clock)
        self._election = Election(self._client, layout, name, advertise, clock, self.barrier)
        maintenance = EtcdMaintenance(self._client, layout, address.compact, self.commit, lambda: self.is_leader)
        etcdctl = (
            f"ETCDCTL_API=3 etcdctl --endpoints https://{address.endpoints[0]} --cacert {tls.ca} --cert {tls.certificate} "
            f"--key {tls.key}"
        )
        self._administration = EtcdAdministration(
            name, tuple(members), self, self._client, self._follower, self._election, maintenance, etcdctl
        )
        self.index = self._applied.index
        self.history = self._applied.history

    async def start(self) -> None:
        """Load the state and join the leader election. Waits for etcd indefinitely."""
        create = asyncio.get_running_loop().create_task
        self._tasks.append(create(self._follower.run(), name="etcd mirror"))
        while not self._follower.loaded.is_set():
            try:
                async with asyncio.timeout(REPORT_S):
                    await self._follower.loaded.wait()
            except TimeoutError:
                log.warning("waiting for etcd: %s", self._follower.problem)
        self._tasks += (
            create(self._election.run(), name="etcd election"),
            create(self._run_background(), name="etcd idle work"),
            create(self._compact(), name="etcd compaction"),
        )

    async def stop(self) -> None:
        """End every watch, hand leadership over, close the connections."""
        self._stopped = True
        stopping = NoLeaderError("this member is stopping", uncertain=True)
        self._applied.hub.close(stopping)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._election.resign()
        await self._follower.close(stopping)
        await self._client.close()

    # Store

    @property
    def revision(self) -> int:
        """The newest revision of this store that the mirror has."""
        return self._applied.state.revision

    @property
    def compacted(self) -> int:
        """Revisions up to and including this one are compacted."""
        return self._applied.state.compacted

    async def commit(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Commit a transaction.

        See `Store.commit`.

        Raises:
            NoLeaderError: this member does not lead, or etcd cannot be reached.
            StoreFullError: etcd is full, or the quota is exceeded.
            OverloadedError: etcd has too many pending requests.
            ValueError: a transaction writes a key twice or is too large; it was not proposed.
        """
        if not txns:
            return []
        for txn in txns:
            self._admit(txn)
        if not self.is_leader:
            raise self._not_leader()
        started = self._clock.monotonic()
        self._metrics.group_txns.observe(len(txns))
        if len(txns) == 1:
            results: list[TxnResult] = [await self._execute(txns[0])]
        else:
            results = await self._execute_all(txns)
        self._metrics.commit_seconds.observe(self._clock.monotonic() - started)
        return results

    @property
    def is_alone(self) -> bool:
        """Always False, because other members may write to etcd. See `Store.is_alone`."""
        return False

    async def barrier(self) -> int:
        """Wait until reads are linearizable. See `Store.barrier`."""
        try:
            async with asyncio.timeout(CONFIRM_S):
                if self._unresolved_fence:
                    await self._fence_off(self._unresolved_fence)
                while True:
                    try:
                        head, etcd_revision = await self._follower.head()
                        break
                    except EtcdUnsureError:
                        await asyncio.sleep(RETRY_S)
                newest = head.mod_revision if head is not None else 0
                await self._follower.reached(newest)
        except (EtcdError, TimeoutError) as error:
            raise NoLeaderError(
                f"cannot confirm a read with etcd: {str(error) or 'no response'}", leader=self.leader
            ) from error
        self._follower.complete_to(newest, etcd_revision)
        return self.revision

    async def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read one key. See `Store.get`. Raises DecryptionError."""
        kv = self._applied.get(key, revision)
        self._require_decrypted((kv,))
        return kv

    async def range(self, prefix: str, *, revision: int = 0, limit: int = 0, after: str = "") -> Range:
        """Read the keys with a prefix. See `Store.range`. Raises DecryptionError."""
        result = self._applied.range(prefix, revision=revision, limit=limit, after=after)
        self._require_decrypted(result.kvs)
        return result

    def present(self, prefix: str) -> Range:
        """Read the current keys with a prefix. See `Store.present`. Raises DecryptionError."""
        result = self._applied.range(prefix)
        self._require_decrypted(result.kvs)
        return result

    def peek(self, key: str) -> KeyValue | None:
        """Read the current value of a key. See `Store.peek`. Raises DecryptionError."""
        kv = self._applied.get(key)
        self._require_decrypted((kv,))
        return kv

    def progress(self) -> None:
        """Tell idle watchers the newest revision. See `Store.progress`."""
        self._applied.hub.progress()

    def watch(self, prefix: str, after: int) -> Watcher:
        """Watch the keys with a prefix. See `Store.watch`."""
        return self._applied.watch(prefix, after)

    def rekey(self, keys: Sequence[EncryptionKey]) -> None:
        """Encrypt new values with the first key, and decrypt the values whose key was missing."""
        cipher = self._layout.cipher
        if cipher is not None and cipher.rekey(keys) and self._layout.undecrypted:
            self._layout.undecrypted = False
            self._follower.reload()

    def _require_decrypted(self, kvs: Iterable[KeyValue | None]) -> None:
        if self._layout.undecrypted and self._layout.cipher is not None:
            require_decrypted(kvs, self._layout.cipher.decrypt)

    def _require_decrypted_events(self, events: Iterable[Event]) -> None:
        if self._layout.undecrypted and self._layout.cipher is not None:
            require_decrypted_events(events, self._layout.cipher.decrypt)

    # Leadership

    @property
    def leader(self) -> str:
        """The leader's name, or "" if no leader is known."""
        return self._election.state.leader

    @property
    def is_leader(self) -> bool:
        """Whether this member leads and has every write of earlier leaders."""
        return not self._stopped and self._election.is_leader

    def leadership(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then every change."""
        return self._election.follow()

    @property
    def raft(self) -> EtcdAdministration:
        """Membership administration, in place of the embedded store's Raft node."""
        return self._administration

    # Committing

    async def _execute_all(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Execute transactions concurrently. Transactions that share a key run in order."""
        last: dict[str, asyncio.Task[TxnResult]] = {}
        tasks: list[asyncio.Task[TxnResult]] = []

        async def in_turn(before: set[asyncio.Task[TxnResult]], txn: Txn) -> TxnResult:
            if before:
                await asyncio.wait(before)
            return await self._execute(txn)

        for txn in txns:
            before = {last[op.key] for op in txn.ops if op.key in last}
            task = asyncio.create_task(in_turn(before, txn))
            last.update((op.key, task) for op in txn.ops)
            tasks.append(task)
        try:
            outcomes = await asyncio.gather(*tasks, return_exceptions=True)
        except asyncio.CancelledError:
            for task in tasks:
                task.cancel()
            raise
        failures = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
        if not failures:
            return [outcome for outcome in outcomes if not isinstance(outcome, BaseException)]
        if len(failures) == len(outcomes) and not any(getattr(failure, "uncertain", False) for failure in failures):
            raise failures[0]
        raise NoLeaderError(
            f"{len(failures)} of {len(outcomes)} writes failed: {failures[0]}", leader=self.leader, uncertain=True
        ) from failures[0]

    async def _execute(self, txn: Txn) -> TxnResult:
        """Commit one transaction, and wait until the mirror has applied it."""
        nonce = f"{self._nonce}-{next(self._count)}"
        self._in_flight[nonce] = 0
        try:
            async with self._slots:
                result = await self._send_until_known(txn, nonce)
            try:
                async with asyncio.timeout(WRITE_TIMEOUT_S):
                    await self._follower.reached(result.revision)
            except TimeoutError:
                message = f"revision {result.revision} was committed, but the etcd watch has not delivered it"
                raise NoLeaderError(message, leader=self.leader, uncertain=True) from None
            # Before the store's first transaction, use the revision of the loaded state.
            return result if result.revision else msgspec.structs.replace(result, revision=self.revision)
        finally:
            del self._in_flight[nonce]

    async def _send_until_known(self, txn: Txn, nonce: str) -> TxnResult:
        """Send a transaction until its outcome is known."""
        deadline = self._clock.monotonic() + WRITE_TIMEOUT_S
        present = {op.key: self._mod_revision(op.key) for op in txn.ops if isinstance(op, Delete) and op.expect is None}
        while True:
            fence = self._election.fence
            if not fence or not self.is_leader:
                raise self._not_leader()
            now = int(self._clock.now().timestamp() * 1000)
            planned = plan(txn, self._layout, fence, nonce, now, present)
            losses = self._follower.losses
            try:
                outcome = planned.outcome(await self._client.txn(planned.request, CALL_S))
            except EtcdUnsureError as error:
                committed = await self._resolve_outcome(planned, nonce, losses, error)
                if committed is not None:
                    return committed
                if self._clock.monotonic() > deadline:
                    raise NoLeaderError(f"etcd did not accept the write: {error}", leader=self.leader) from error
                await asyncio.sleep(RETRY_S)
                continue
            if isinstance(outcome, Stale):
                present = {**present, **outcome.revisions}
            elif isinstance(outcome, Fenced):
                if self._election.fence == fence:  # the watch has not reported the change of leader yet
                    with contextlib.suppress(EtcdError, TimeoutError):
                        async with asyncio.timeout(WRITE_TIMEOUT_S):
                            await self._election.refence(fence)
            else:
                return outcome

    async def _resolve_outcome(self, planned: Plan, nonce: str, losses: int, error: EtcdError) -> Committed | None:
        """Return the result of a transaction that got no response, or None if it will never be applied.

        Raises an uncertain NoLeaderError if the outcome cannot be determined.
        """
        try:
            async with asyncio.timeout(WRITE_TIMEOUT_S):
                await self._fence_off(planned.fence)
        except (StoreError, TimeoutError) as unsettled:
            self._unresolved_fence = planned.fence
            message = (
                f"{error}; {str(unsettled) or 'etcd does not respond: the write may or may not have been applied'}"
            )
            raise NoLeaderError(message, leader=self.leader, uncertain=True) from error
        revision = self._in_flight[nonce]
        if revision:
            return planned.committed(revision)
        if self._follower.losses != losses:
            message = f"{error}; the outcome cannot be checked, because etcd has compacted that revision"
            raise NoLeaderError(message, leader=self.leader, uncertain=True) from error
        return None

    async def _fence_off(self, fence: int) -> None:
        """Ensure that no write sent under `fence` can still be applied, and that the mirror has caught up."""
        async with self._fencing:
            await self._election.refence(fence)
            head, _ = await self._follower.head()
            await self._follower.reached(head.mod_revision if head is not None else 0)
            if self._unresolved_fence == fence:
                self._unresolved_fence = 0

    def _on_record(self, record: TxnRecord, revision: int) -> None:
        if record.nonce in self._in_flight:
            self._in_flight[record.nonce] = revision

    def _mod_revision(self, key: str) -> int:
        kv = self._applied.get(key)
        return 0 if kv is None else kv.mod_revision

    def _not_leader(self) -> NoLeaderError:
        problem = self._election.problem
        message = "this member is stopping" if self._stopped else "this member is not the leader"
        return NoLeaderError(f"{message}: {problem}" if problem else message, leader=self.leader)

    def _admit(self, txn: Txn) -> None:
        """Reject transactions that are invalid, too large for etcd, or that create keys beyond the quota."""
        validate(txn)
        size = commands.weight(txn)
        if size > MAX_TXN_BYTES:
            raise ValueError(f"a transaction of {size} bytes is too large: the limit is {MAX_TXN_BYTES} bytes")
        live = self._applied.state.live_bytes + size
        if live > self._quota and any(isinstance(op, Put) and self._applied.get(op.key) is None for op in txn.ops):
            raise StoreFullError(
                f"the store holds {self._applied.state.live_bytes} bytes and its quota is {self._quota} bytes: delete "
                "objects"
            )

    # Housekeeping

    async def _run_background(self) -> None:
        """Send progress to idle watchers, refresh the indexes, and check that the mirror keeps up."""
        announced = -1
        while True:
            if self.revision != announced:
                announced = self.revision
                self.progress()
                while self.index.refresh(REFRESH_KEYS):
                    await asyncio.sleep(0)
            # A watch can stall without an error. On a member that has watchers but no readers, nothing else would
            # notice.
            with contextlib.suppress(StoreError, TimeoutError):
                async with asyncio.timeout(CONFIRM_S):
                    head, _ = await self._follower.head()
                    await self._follower.reached(head.mod_revision if head is not None else 0)
                    if self._follower.problem:
                        self._follower.restart_watch()  # etcd is reachable again, but the watch has not resumed
            await asyncio.sleep(PROGRESS_S)

    async def _compact(self) -> None:
        """While this member leads, compact etcd up to the mirror's compacted revision."""
        done = self.compacted
        while self._address.compact:
            await asyncio.sleep(COMPACT_EVERY_S)
            if self.is_leader and self.compacted > done:
                done = await self.compact(self.compacted)

    async def compact(self, revision: int) -> int:
        """Compact etcd up to `revision` and return it. Return 0 on failure, so that the next round retries."""
        try:
            await self._client.compact(revision)
        except StoreError as error:
            if "compacted" not in str(error):
                log.info("cannot compact etcd: %s", error)
                return 0
        return revision
