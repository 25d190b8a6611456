"""The running member: the Raft core, its log on disk and its transport, driven by one event loop.

One callback, `_pump`, performs the core's pending work. It submits queued proposals, sends messages, applies committed
entries and starts writing the next batch. Each input (a message, a tick, a proposal) schedules one pump for the next turn
of the event loop, so inputs that arrive together share one message per peer, one write and one fdatasync. A finished
write triggers a pump immediately, because callers are waiting for it.

The event loop never waits for the disk. One thread writes the log, one batch at a time, while the loop collects the next
batch. Another thread writes snapshots. The core decides which messages must wait for which write.

If a write or sync fails, nothing in the batch is acknowledged and the member halts. It hands leadership to the most
up-to-date voter, rejects proposals, and reports the reason in `status().problem` and to its peers. It retries the disk
once a second, and then restarts from the log as after a crash. The state machine is kept, because it has applied only
committed entries. If the state machine raises, or the disk has lost acknowledged entries, the member halts permanently,
because it would otherwise diverge.

Before a full disk halts the member, the log uses its reserve (see `wal`, `disk_space`). The member reports that, hands
leadership to a member with free space, and tries to free space with a snapshot. If no majority has free space, the
leader sets `deletions_only_reason`, and the store accepts only deletions.

While a write does not return, the member reports that and serves from memory (see `disk_stall`). It halts if it cannot
keep up that way, so that its clients go elsewhere. After such a halt, the state machine is ahead of the log, and skips
the entries that it receives again.

The module is long because the ordering between disk, network and callers must be read in one place.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from prometheus_client import CollectorRegistry

from steersman.clock import Clock, Entropy
from steersman_common.process.logs import fields
from steersman_control.raft import membership as changes
from steersman_control.raft.barriers import Barriers
from steersman_control.raft.core import Batch, Core, CoreConfig, ReadState, Role, StoredState
from steersman_control.raft.disk_latency import STATE_BYTES_PER_S, DiskLatency
from steersman_control.raft.disk_space import deletions_only_reason, successor
from steersman_control.raft.disk_stall import PERIOD_S, STALLED
from steersman_control.raft.files import Closeable, File, Files, OsFiles
from steersman_control.raft.interface import (
    LeaderState,
    MembershipError,
    NotLeaderError,
    RaftConfig,
    RaftError,
    RaftStatus,
    StateMachine,
    TlsFiles,
)
from steersman_control.raft.job_thread import Jobs, JobThread
from steersman_control.raft.messages import Entry, EntryKind, InstallSnapshot, Membership, Message, SnapshotMeta, size
from steersman_control.raft.metrics import RaftMetrics
from steersman_control.raft.network import NetworkTransport
from steersman_control.raft.proposals import Proposals
from steersman_control.raft.status import describe, disk_space_message, explain, stall_message
from steersman_control.raft.transport import Transport
from steersman_control.raft.wal import NO_ROOM, Wal

__all__ = ["Entry", "LeaderState", "NotLeaderError", "RaftConfig", "RaftNode", "StateMachine", "TlsFiles"]

logger = logging.getLogger(__name__)

RETRY_DISK_S = 1.0  # short enough to resume soon after space is freed, and long enough to cost nothing
LOG_STALL_S = 10.0  # between the warnings about one stalled write


class RaftNode:
    """One member of the cluster. Everything is called from one event loop."""

    def __init__(
        self,
        config: RaftConfig,
        state_machine: StateMachine,
        clock: Clock,
        entropy: Entropy,
        *,
        transport: Transport | None = None,
        files: Files | None = None,
        metrics: RaftMetrics | None = None,
        thread: Callable[[str], Jobs] = JobThread,  # creates a named worker thread
    ) -> None:
        self.config = config
        self.metrics = metrics or RaftMetrics(CollectorRegistry())
        self._machine = state_machine
        self._clock = clock
        self._entropy = entropy
        self._files: Files = files or OsFiles(config.data_dir / "raft")
        self._wal = Wal(self._files, config.segment_bytes)
        self._transport = transport or NetworkTransport(config, entropy, self.metrics)
        self._log_thread = thread("raft-log")
        self._snapshot_thread = thread("raft-snapshot")
        self._lock: Closeable | None = None
        self._loop: asyncio.AbstractEventLoop
        self._core: Core | None = None  # None: not started, halted or stopped
        self._saving: asyncio.Future[None] | None = None
        self._disk_latency = DiskLatency()
        self._ticked = math.inf  # when the last tick came
        self._pumping = False  # a pump is scheduled
        self._timer: asyncio.TimerHandle | None = None
        self._proposals = Proposals(clock, self.metrics)
        self._barriers = Barriers(entropy, self.metrics)
        self._members: Membership | None = None  # as last given to the transport
        self._applied = 0
        self._applied_on_disk = 0  # the entries up to here are applied, and known to be in this member's log
        self._save_started = 0.0
        self._bytes_since_save = 0  # applied since the last write began
        self._stall_problem = ""
        self._stall_logged_at = -math.inf
        self._last_leader = ""
        # Why the current leader was elected, if that is this member. Empty after a requested transfer or a cold start.
        self.election_cause = ""
        self._progress = (0, 0, 0)  # the values last exported as metrics
        self._bytes_since_snapshot = 0
        # The size of the last snapshot. Larger snapshots are written less often, to keep the cost per write constant.
        self._snapshot_length = 0
        self._snapshotting: asyncio.Task[None] | None = None
        self._snapshot_not_before = 0  # the applied index at which a failed snapshot may be retried
        self._recovering: asyncio.Task[None] | None = None
        self._freeing_space: asyncio.Task[None] | None = None
        self._problem = ""
        self._space_problem = ""
        self._snapshot_problem = ""
        self._snapshot_too_large = False  # the last snapshot did not fit on the disk
        self.on_no_room: Callable[[], None] | None = None  # called when a snapshot did not fit, to shrink the next one
        self.deletions_only_reason = ""  # set on the leader while no majority has free disk space
        self._leadership = LeaderState("", 0, is_self=False)
        self._leadership_changed = asyncio.Event()
        self._stopped = False

    # --- life cycle -----------------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Load the log, restore the state machine and start the transport. Raises LogDamagedError, OSError."""
        self._loop = asyncio.get_running_loop()
        self._lock = self._files.lock()
        stored = await self._log_thread.do(self._wal.open, self._bootstrap())
        await self._log_thread.do(self._wal.reserve_space)
        self._restore(stored.snapshot)
        await self._transport.start(self)
        self._begin(stored)
        self._timer = self._loop.call_later(self.config.tick_s, self._tick)

    async def stop(self) -> None:
        """Transfer leadership, finish the current write, and shut down. Pending calls get NotLeaderError."""
        if self._stopped:
            return
        if self._core is not None and self._core.role is Role.LEADER:
            await self._hand_over_before_stop(self._core)
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
        self._core = None
        self._fail_pending("the member is stopping")
        self._publish_leadership(LeaderState("", self._leadership.term, is_self=False), force=True)
        tasks = [task for task in (self._recovering, self._snapshotting, self._freeing_space) if task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._transport.stop()
        self._log_thread.end()
        self._snapshot_thread.end()
        self._wal.close()
        if self._lock is not None:
            self._lock.close()

    def _bootstrap(self) -> Membership:
        """Return the initial membership, which is used only if the data directory is empty."""
        members = dict(sorted(self.config.members.items()))
        derived = hashlib.sha256(repr(members).encode()).hexdigest()[:16] if members else ""
        return Membership(frozenset(members), frozenset(), members, self.config.cluster_id or derived)

    def _begin(self, stored: StoredState) -> None:
        """Create the core from the stored state."""
        config = CoreConfig(
            name=self.config.name,
            heartbeat_ticks=self.config.heartbeat_ticks,
            election_ticks=self.config.election_ticks,
            stall_ticks=math.ceil(PERIOD_S / self.config.tick_s),
            max_append_bytes=self.config.max_append_bytes,
            max_inflight_bytes=self.config.max_inflight_bytes,
            max_uncommitted_bytes=self.config.max_uncommitted_bytes,
        )
        self._core = Core(config, stored, self._entropy, applied=self._applied_on_disk)
        if self._core.membership.voters == {self.config.name}:
            self._core.campaign()  # the only voter need not wait for an election timeout
        self._members = None
        self._problem = ""
        self._stall_problem = ""
        self._announce()
        logger.info(
            "started Raft %s",
            fields(
                name=self.config.name,
                term=self._core.term,
                first=self._core.log.offset + 1,
                last=self._core.log.last_index,
                snapshot=stored.snapshot.index,
                voters=",".join(sorted(self._core.membership.voters)),
            ),
        )
        self._wake()

    async def _hand_over_before_stop(self, core: Core) -> None:
        """Transfer leadership before stopping, so that the cluster need not wait for an election timeout."""
        others = [
            (core.progress[name].match, name)
            for name in core.membership.voters
            if name in core.progress and name != self.config.name and self._transport.reachable(name)
        ]
        if others:
            try:
                await self.transfer_leadership(max(others)[1])
            except (RaftError, TimeoutError) as error:
                logger.info("stopping without transferring leadership: %s", error)

    # --- interface for the store ----------------------------------------------------------------------------------------

    def propose(self, data: bytes) -> asyncio.Future[object]:
        """Propose an entry. The future resolves to the state machine's result once this member has applied the entry.

        Raises, at once or in the future:
            NotLeaderError: this member is not the leader. If `uncertain` is set, it lost leadership after proposing,
                and the entry may still be committed.
            BusyError: too many bytes are waiting to be committed.
            ValueError: the entry is larger than `max_entry_bytes`.
        """
        if len(data) > self.config.max_entry_bytes:
            raise ValueError(f"an entry of {len(data)} bytes is larger than the limit of {self.config.max_entry_bytes}")
        core = self._leading_core()
        if core.transferee:
            raise NotLeaderError(f"{self.config.name} is transferring leadership to {core.transferee}")
        future = self._proposals.add(data, self._loop)
        self._wake()
        return future

    async def barrier(self, timeout_s: float = 5.0) -> int:
        """Wait until this member has applied everything acknowledged anywhere before the call.

        Returns the applied index. Works on every member. Raises NotLeaderError when no leader confirms within
        `timeout_s`.
        """
        if self._core is None:
            raise NotLeaderError(self._problem or f"{self.config.name} is not running")
        future = self._barriers.add(self._loop)
        self._wake()
        try:
            async with asyncio.timeout(timeout_s):
                return await future
        except TimeoutError:
            self.metrics.barriers.labels("refused").inc()
            raise NotLeaderError(
                f"no leader confirmed a read within {timeout_s:g} s", leader=self._leadership.leader
            ) from None

    @property
    def leader(self) -> str:
        """The leader's name, or "" if no leader is known."""
        return self._leadership.leader

    @property
    def term(self) -> int:
        """The newest term seen."""
        return self._leadership.term

    @property
    def is_leader(self) -> bool:
        """Whether this member leads and has applied everything committed before its term."""
        return self._leadership.is_self

    @property
    def is_alone(self) -> bool:
        """Whether this member is the leader and the only voter.

        It then applies every write before acknowledging it, so reads are linearizable without `barrier`.
        """
        core = self._core
        return core is not None and self._leadership.is_self and core.membership.voters == {self.config.name}

    async def leadership(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then every change. A slow reader sees only the latest state."""
        seen: LeaderState | None = None
        while not self._stopped:
            if self._leadership != seen:
                seen = self._leadership
                yield seen
            else:
                await self._leadership_changed.wait()

    async def transfer_leadership(self, to: str) -> None:
        """Transfer leadership to `to`, and wait until it has taken over.

        Raises NotLeaderError, MembershipError (`to` is not a voter, or its disk is stalled) or TimeoutError.
        """
        core = self._leading_core()
        if to in core.membership.voters and to != core.name and not self._transport.reachable(to):
            raise TimeoutError(f"{to} is unreachable")  # fail early, because a transfer blocks writes
        if to in core.membership.voters and (problem := self._transport.problem(to)).startswith(STALLED):
            raise MembershipError(f"cannot transfer leadership to {to}: {problem}")
        core.transfer(to)
        self._wake()
        limit_s = 3 * self.config.election_ticks * self.config.tick_s
        try:
            async with asyncio.timeout(limit_s):
                async for state in self.leadership():
                    if state.leader == to:
                        return
        except TimeoutError:
            raise TimeoutError(
                f"{to} did not become the leader within {limit_s:g} s; current leader: {self.leader or 'none'}"
            ) from None
        raise NotLeaderError(f"{self.config.name} is stopping")

    async def add_member(self, name: str, address: str) -> None:
        """Add a learner: it receives the log and does not vote. Raises MembershipError, NotLeaderError."""
        await self._change_membership(lambda current: changes.add_learner(current, name, address))

    async def promote_member(self, name: str) -> None:
        """Make a learner that has caught up a voter. Raises MembershipError, NotLeaderError."""
        await self._change_membership(lambda current: changes.promote(current, name))

    async def remove_member(self, name: str) -> None:
        """Remove a member. Raises MembershipError, NotLeaderError.

        The leader does not remove itself. If one of two voters did, and crashed before the other had the change, neither
        could be elected.
        """
        self._leading_core()
        if name == self.config.name:
            raise MembershipError(f"{name} is the leader: transfer leadership to another voter, and remove it there")
        await self._change_membership(lambda current: changes.remove(current, name))

    async def record_moves(self) -> None:
        """Store the new addresses at which members were found. Raises MembershipError, NotLeaderError."""
        if moved := self._transport.moved():
            await self._change_membership(lambda current: changes.move(current, moved))
            logger.info("members have new addresses: %s", ", ".join(map("=".join, moved.items())))

    async def _change_membership(self, change: Callable[[Membership], Membership]) -> None:
        core = self._leading_core()
        future = self._proposals.track(core.change_membership(change), core.term, self._loop)
        self._wake()
        await future

    @property
    def addresses(self) -> dict[str, str]:
        """The Raft address of each member, by name. Empty while this member is halted or stopped."""
        return dict(self._core.membership.addresses) if self._core is not None else {}

    def snapshot(self) -> tuple[SnapshotMeta, Iterator[bytes]]:
        """Return a snapshot of the state at the last applied entry. See `StateMachine.snapshot`.

        Raises NotLeaderError if this member is stopped or halted.
        """
        core = self._core
        term = core.log.term(self._applied) if core is not None else None
        if core is None or term is None or self._is_ahead_of_log(core):
            raise NotLeaderError(self._problem or f"{self.config.name} is not running")
        return SnapshotMeta(self._applied, term, core.history.at(self._applied)), self._machine.snapshot()

    def _leading_core(self) -> Core:
        core = self._core
        if core is None:
            raise NotLeaderError(self._problem or f"{self.config.name} is not running")
        if core.role is not Role.LEADER:
            raise NotLeaderError(f"{self.config.name} is not the leader", leader=core.leader)
        return core

    def status(self) -> RaftStatus:
        """Return this member's status and its view of the cluster."""
        core = self._core
        problem = self._problem or self._space_problem or self._stall_problem or self._snapshot_problem
        if core is None:
            name, term, leader = self.config.name, self.term, self.leader
            return RaftStatus(name, "", "stopped", term, leader, 0, self._applied, 0, 0, 0, (), problem)
        return describe(core, self._transport, self._applied, problem)

    # --- interface for the transport ------------------------------------------------------------------------------------

    @property
    def cluster_id(self) -> str:
        """The ID of this member's cluster, or "" if it is not known yet."""
        return self._core.membership.cluster_id if self._core is not None else ""

    def stranger(self, name: str) -> str:
        """Return an error message if this member is the leader and the sender is not a member, otherwise "".

        The message is only for the sender's log. A member that a newer leader added may get it by mistake.
        """
        core = self._core
        if core is None or core.role is not Role.LEADER or name in core.membership:
            return ""
        return f"{name} is not a member of this cluster, or was removed: stop it, or add it again"

    def receive(self, messages: Sequence[Message]) -> None:
        """Take messages from another member."""
        core = self._core
        if core is None:
            return
        try:
            for message in messages:
                core.step(message)
        except Exception as error:  # lost entries, a broken invariant: see the module's docstring
            self._halt(error)
        else:
            self._wake()

    def unreachable(self, name: str) -> None:
        """Record that messages to a member were dropped."""
        if self._core is not None:
            self._core.report_unreachable(name)

    def snapshot_sent(self, name: str, *, arrived: bool) -> None:
        """Record whether a snapshot was delivered."""
        if arrived:
            self.metrics.snapshots.labels("sent").inc()
        if self._core is not None:
            self._core.report_snapshot(name, arrived=arrived)
            self._wake()

    async def incoming_size(self, meta: SnapshotMeta) -> int:
        """Return the number of bytes of a snapshot that earlier attempts have received."""
        if self._stall_problem:
            self._halt(OSError(f"{STALLED}, and the leader no longer has the entries that this member needs"))
        return await self._snapshot_thread.do(self._wal.snapshots.incoming_size, meta)

    async def receive_snapshot(self, meta: SnapshotMeta, offset: int, data: bytes) -> None:
        """Store a chunk of an incoming snapshot. Raises OSError."""
        await self._snapshot_thread.do(self._wal.snapshots.receive, meta, offset, data)

    async def finish_snapshot(self, message: InstallSnapshot) -> None:
        """Verify a fully received snapshot, and pass it to the core. Raises LogDamagedError or OSError."""
        await self._snapshot_thread.do(self._wal.snapshots.check_incoming, message.meta)
        self.receive([message])

    # --- the loop -------------------------------------------------------------------------------------------------------

    def _wake(self) -> None:
        if not self._pumping and self._core is not None:
            self._pumping = True
            self._loop.call_soon(self._pump)

    def _tick(self) -> None:
        self._timer = self._loop.call_later(self.config.tick_s, self._tick)
        core = self._core
        now, before = self._loop.time(), self._ticked
        self._ticked = now
        if core is None:
            return
        late = now - before - self.config.tick_s
        if self._disk_latency.ticked(late, self.config.tick_s):
            # A lagging event loop delays responses, just as a slow disk does.
            self._adapt_election_timeout(core)
        core.tick()
        self._barriers.tick()
        if core.has_ready or self._barriers.due:
            self._wake()
        self._note_leadership(core)
        self._check_disk_space(core)
        progress = core.log.commit, self._applied, core.log.last_index - core.log.offset
        if progress != self._progress:
            self._progress = progress
            self.metrics.commit_index.set(progress[0])
            self.metrics.applied_index.set(progress[1])
            self.metrics.log_entries.set(progress[2])
        self._check_stall(core)

    def _pump(self) -> None:
        """Perform the core's pending work. See the module's docstring."""
        self._pumping = False
        core = self._core
        if core is None:
            return
        try:
            self._proposals.offer(core)
            self._barriers.ask(core)
            self._handle_ready(core)
        except Exception as error:
            self._halt(error)
            return
        self._note_leadership(core)
        if core.membership is not self._members:
            self._members = core.membership
            self._transport.set_members(core.membership.addresses)
        if core.has_ready:
            self._wake()

    def _handle_ready(self, core: Core) -> None:
        ready = core.ready()
        if ready.messages:
            self._send(core, ready.messages)
        if ready.batch is not None:
            self._save(core, ready.batch)
        if ready.committed:
            self._apply(core, ready.committed)
        self._answer_reads(ready.reads)

    def _send(self, core: Core, messages: Sequence[Message]) -> None:
        for message in messages:
            if isinstance(message, InstallSnapshot):
                self._send_snapshot(core, message)
        self._transport.send([message for message in messages if not isinstance(message, InstallSnapshot)])

    def _send_snapshot(self, core: Core, message: InstallSnapshot) -> None:
        try:
            file: File = self._wal.snapshots.open(message.meta)
        except OSError as error:
            logger.warning(
                "cannot send a snapshot %s", fields(to=message.to, index=message.meta.index, error=str(error))
            )
            core.report_snapshot(message.to, arrived=False)
        else:
            self._transport.send_snapshot(message, file)

    def _save(self, core: Core, batch: Batch) -> None:
        self._save_started = self._clock.monotonic()
        self._bytes_since_save = 0
        self._saving = self._log_thread.do(self._write, batch)
        self._saving.add_done_callback(partial(self._on_batch_saved, core, batch, self._save_started))

    def _write(self, batch: Batch) -> None:
        """Write and sync a batch. Runs in the log thread."""
        started = self._clock.monotonic()
        self._wal.save(batch)
        self.metrics.save_seconds.observe(self._clock.monotonic() - started)

    def _on_batch_saved(self, core: Core, batch: Batch, started: float, saving: asyncio.Future[None]) -> None:
        if core is not self._core or saving.cancelled():
            return  # halted or stopped meanwhile, so nothing may be acknowledged
        error = saving.exception()
        if isinstance(error, Exception):
            self._halt(error)
            return
        if self._stall_problem:
            logger.info("the stalled write finished after %.0f s", self._clock.monotonic() - started)
            self._stall_problem = ""
            self._announce()
        self._disk_latency.observe(max(self._clock.monotonic() - started, self._snapshot_length / STATE_BYTES_PER_S))
        self._adapt_election_timeout(core)
        if self._wal.low and not self._space_problem:
            self._check_disk_space(core)
        try:
            if batch.snapshot is not None:
                self._install(batch.snapshot.meta)
            core.advance(batch)
            if batch.messages:
                self._send(core, batch.messages)
        except Exception as error:
            self._halt(error)
            return
        self.metrics.saved_entries.inc(len(batch.entries))
        self.metrics.saved_bytes.inc(sum(map(size, batch.entries)))
        if not self._pumping:
            self._pump()  # immediately, because callers are waiting for the newly committed entries

    def _adapt_election_timeout(self, core: Core) -> None:
        """Lengthen the election timeout for a slow disk or CPU. See `disk_latency`."""
        ticks = self._disk_latency.election_ticks(self.config.election_ticks, self.config.tick_s)
        if ticks != core.config.election_ticks:
            core.config = replace(core.config, election_ticks=ticks)
            self.metrics.election_timeout_seconds.set(ticks * self.config.tick_s)

    def _apply(self, core: Core, entries: Sequence[Entry]) -> None:
        self._applied_on_disk = min(entries[-1].index, core.log.stable)
        entries = entries[max(0, self._applied + 1 - entries[0].index) :]
        if not entries:
            return
        applied_bytes = sum(map(size, entries))
        self._bytes_since_snapshot += applied_bytes
        self._bytes_since_save += applied_bytes
        commands = [entry for entry in entries if entry.kind is EntryKind.COMMAND]
        results = iter(self._machine.apply(commands) if commands else ())
        for entry in entries:
            self._proposals.resolve(entry, next(results) if entry.kind is EntryKind.COMMAND else None)
        self._applied = entries[-1].index
        self._barriers.applied(self._applied)
        self._maybe_snapshot(core, self.config.snapshot_bytes)

    def _is_ahead_of_log(self, core: Core) -> bool:
        """Whether a halt has dropped applied entries from the log. No snapshot is possible until they are back."""
        return self._applied > core.log.applied

    def _answer_reads(self, reads: Sequence[ReadState]) -> None:
        for read in reads:
            self._barriers.confirmed(read.context, read.index, self._applied)

    def _fail_pending(self, reason: str) -> None:
        self._proposals.fail(reason, self._leadership.leader)
        self._barriers.fail(reason)

    def _note_leadership(self, core: Core) -> None:
        """Notify subscribers of the current leader."""
        leads = core.role is Role.LEADER
        is_self = leads and self._applied >= core.term_start
        before = self._leadership
        if (core.leader, core.term, is_self) == (before.leader, before.term, before.is_self):
            return
        state = LeaderState(core.leader, core.term, is_self)
        if self._proposals.term not in (0, core.term) or not leads:
            self._proposals.fail(f"{self.config.name} lost leadership", core.leader)
        if state.leader != before.leader or state.term != before.term:
            self._barriers.ask_again()
        if state.leader and (state.leader, state.term) != (before.leader, before.term):
            self.election_cause = self._explain_election(core) if leads else ""
            self._last_leader = state.leader
        self._publish_leadership(state)

    def _explain_election(self, core: Core) -> str:
        former = self._last_leader
        if former not in core.membership.voters or len(core.membership.voters) == 1:
            return ""
        if former == core.name:
            return f"{former} lost contact with a majority"
        if problem := self._transport.problem(former):
            return f"{former} reported: {problem}"
        return "" if core.was_asked_to_lead else f"{former} stopped responding"

    def _publish_leadership(self, state: LeaderState, *, force: bool = False) -> None:
        if state.leader and state.leader != self._leadership.leader:
            self.metrics.leader_changes.inc()
            logger.info("following a leader %s", fields(leader=state.leader, term=state.term))
        if state != self._leadership or force:
            self._leadership = state
            self._leadership_changed.set()
            self._leadership_changed = asyncio.Event()

    # --- snapshots ------------------------------------------------------------------------------------------------------

    async def release_log(self) -> None:
        """Write the next snapshot early if that frees much of the log's memory. Call this while the member is quiet."""
        if self._core is not None:
            self._maybe_snapshot(self._core, self.config.quiet_snapshot_bytes)
        if self._snapshotting is not None:
            await asyncio.wait([self._snapshotting])  # the log is freed only when the snapshot is durable

    def _maybe_snapshot(self, core: Core, after_bytes: int) -> None:
        due = (
            self._applied - core.snapshot.index >= self.config.snapshot_entries
            or self._bytes_since_snapshot >= max(after_bytes, self._snapshot_length // 2)
            or (self._wal.tight and self._bytes_since_snapshot >= self.config.segment_bytes // 2)
        )
        if not due or self._snapshotting is not None or self._applied < self._snapshot_not_before:
            return
        self._snapshotting = self._begin_snapshot(core, 0 if self._wal.tight else self.config.trailing_entries)

    async def purge(self) -> None:
        """Write a snapshot and discard the log before it, for example to remove data encrypted with a retired key.

        Lagging followers receive the snapshot. Entries that were written but not yet applied may remain, so check the
        result and call this again if needed.

        Raises:
            RaftError: the snapshot cannot be written, or this member is halted or stopped.
        """
        if self._snapshotting is not None:
            await asyncio.shield(self._snapshotting)
        core = self._core
        if core is None:
            raise RaftError(self._problem or "this member is not running")
        try:
            await self._log_thread.do(self._wal.roll)
        except OSError as error:
            raise RaftError(f"cannot create a new log segment: {error}") from error
        if core is self._core and self._snapshotting is None and self._applied > core.snapshot.index:
            self._snapshotting = self._begin_snapshot(core, 0)
        if self._snapshotting is not None:
            await asyncio.shield(self._snapshotting)
        if self._snapshot_problem:
            raise RaftError(self._snapshot_problem)

    def _begin_snapshot(self, core: Core, trailing_entries: int) -> asyncio.Task[None] | None:
        if self._is_ahead_of_log(core):
            return None
        term = core.log.term(self._applied)
        assert term is not None
        meta = SnapshotMeta(self._applied, term, core.history.at(self._applied))
        self._bytes_since_snapshot = 0
        chunks = self._machine.snapshot()  # a consistent view, which the thread reads while applying continues
        write = partial(self._wal.snapshots.write, meta, chunks)
        return self._loop.create_task(self._snapshot(core, meta, write, trailing_entries))

    async def _snapshot(self, core: Core, meta: SnapshotMeta, write: Callable[[], int], trailing_entries: int) -> None:
        started = self._clock.monotonic()
        try:
            length = await self._snapshot_thread.do(write)
        except Exception as error:  # usually a full disk; the log keeps growing, and nothing is lost
            self._snapshot_too_large = isinstance(error, OSError) and error.errno in NO_ROOM
            if self._snapshot_too_large and self.on_no_room is not None:
                self.on_no_room()
            self._snapshot_problem = f"cannot write a snapshot (the last is at entry {core.snapshot.index}): {error}"
            self._snapshot_not_before = meta.index + max(1, self.config.snapshot_entries // 10)
            self.metrics.snapshots.labels("failed").inc()
            logger.warning("failed to write a snapshot %s", fields(index=meta.index, error=str(error)))
        else:
            self._snapshot_problem = ""
            self._snapshot_too_large = False
            seconds = self._clock.monotonic() - started
            self.metrics.snapshots.labels("written").inc()
            self._snapshot_length = length
            self.metrics.snapshot_bytes.set(length)
            self.metrics.snapshot_seconds.set(seconds)
            logger.info("wrote a snapshot %s", fields(index=meta.index, bytes=length, seconds=f"{seconds:.3f}"))
            if core is self._core and meta.index > core.snapshot.index:
                upto = core.log.trailing(meta.index, trailing_entries, self.config.trailing_bytes)
                core.compact(meta, upto)
                await self._log_thread.do(self._remove_compacted, core.snapshot, upto)
        finally:
            self._snapshotting = None

    def _remove_compacted(self, snapshot: SnapshotMeta, upto: int) -> None:
        """Remove the segments and snapshots that a durable snapshot supersedes. Runs in the log thread."""
        try:
            self._wal.compact(upto)
            self._wal.snapshots.remove_before(snapshot)
            if self._wal.low:
                self._wal.replenish()
            if not self._wal.low:
                self._wal.reserve_space()
        except OSError as error:
            logger.warning("cannot remove old log segments %s", fields(error=str(error)))

    def _restore(self, meta: SnapshotMeta) -> None:
        """Load a durable snapshot, unless the state machine is already past it."""
        if meta.index > self._applied:
            self._machine.restore(self._wal.snapshots.chunks(meta))
            self._applied = meta.index
        self._applied_on_disk = max(self._applied_on_disk, meta.index)

    def _install(self, meta: SnapshotMeta) -> None:
        """Restore the state machine from a leader's snapshot that is now durable."""
        self._restore(meta)
        self._bytes_since_snapshot = 0
        self._snapshot_too_large, self._snapshot_problem = False, ""
        self._barriers.applied(self._applied)
        self.metrics.snapshots.labels("installed").inc()
        self._log_thread.do(self._remove_compacted, meta, meta.index)
        logger.info("installed a snapshot %s", fields(index=meta.index, term=meta.term))

    # --- disk space ---

    def _check_disk_space(self, core: Core) -> None:
        """Check this member's disk space and, on the leader, that of the other voters."""
        if self._freeing_space is None and (self._wal.low or self._snapshot_too_large):
            self._space_problem = self._disk_space_problem()
            self._freeing_space = self._loop.create_task(self._free_space())
        self.deletions_only_reason = (
            deletions_only_reason(core, self._transport, self._space_problem) if core.role is Role.LEADER else ""
        )

    def _disk_space_problem(self) -> str:
        return disk_space_message(self._files.describe(""), self.config.segment_bytes) if self._wal.low else ""

    async def _free_space(self) -> None:
        """While disk space is short, report it, transfer leadership if on the reserve, and try to compact the log."""
        logger.warning("%s", self._space_problem or self._snapshot_problem)
        try:
            while (self._wal.low or self._snapshot_too_large) and (core := self._core) is not None:
                self._space_problem = self._disk_space_problem()
                self._announce()
                if self._wal.low and not core.transferee and (name := successor(core, self._transport)):
                    logger.info("transferring leadership because the disk is full %s", fields(to=name))
                    core.transfer(name)
                    self._wake()
                if (
                    self._snapshotting is None
                    and (self._wal.long or self._snapshot_too_large)
                    and self._applied > core.snapshot.index
                ):
                    self._snapshotting = self._begin_snapshot(core, 0)
                await asyncio.sleep(RETRY_DISK_S)
                await self._log_thread.do(self._wal.replenish)
                await self._log_thread.do(self._wal.reserve_space)
        finally:
            self._freeing_space = None
            self._space_problem = ""
            self._announce()

    # --- failures ---

    def _announce(self) -> None:
        """Tell the peers this member's most serious problem, or that it has none."""
        snapshot_problem = self._snapshot_problem if self._snapshot_too_large else ""
        self._transport.announce(self._problem or self._space_problem or self._stall_problem or snapshot_problem)

    def _check_stall(self, core: Core) -> None:
        """Report a hung disk, and bound the memory of the entries that wait for it."""
        if not core.disk.is_hung:
            return
        now = self._clock.monotonic()
        problem = stall_message(self._files.describe(""), now - self._save_started)
        if not self._stall_problem or now - self._stall_logged_at >= LOG_STALL_S:
            self._stall_logged_at = now
            logger.warning("%s", problem)
        if problem != self._stall_problem:
            self._stall_problem = problem
            self._announce()
        if self._bytes_since_save > self.config.max_uncommitted_bytes and core.log.applied > core.log.stable:
            self._halt(OSError(f"{STALLED}, and {self._bytes_since_save >> 20} MiB are waiting to be written"))

    def _halt(self, error: Exception) -> None:
        """Stop participating in Raft after an error. See the module's docstring."""
        core = self._core
        if core is None:
            return
        self._problem = explain(error, self._files.describe(""), self.config.segment_bytes)
        logger.error("halted: %s", self._problem, exc_info=None if isinstance(error, OSError) else error)
        core.resign()
        self._transport.send([message for message in core.ready().messages if not isinstance(message, InstallSnapshot)])
        self._core = None
        self._transport.announce(self._problem)
        self._fail_pending(self._problem)
        self._publish_leadership(LeaderState("", core.term, is_self=False))
        if isinstance(error, OSError):
            self.metrics.disk_failures.inc()
            self._recovering = self._loop.create_task(self._recover())

    async def _recover(self) -> None:
        """Retry until the log is writable again, then restart the core."""
        while True:
            await asyncio.sleep(RETRY_DISK_S)
            self._transport.announce(self._problem)
            try:
                await self._log_thread.do(self._wal.recover)
                wal = Wal(self._files, self.config.segment_bytes)
                stored = await self._log_thread.do(wal.open, self._bootstrap())
                self._wal = wal
                self._restore(stored.snapshot)  # the failed write may have installed one
                self._begin(stored)
            except OSError as error:
                self._problem = explain(error, self._files.describe(""), self.config.segment_bytes)
            except Exception as error:  # the disk has lost data, so retrying cannot help
                self._core = None
                self._problem = explain(error, self._files.describe(""), self.config.segment_bytes)
                self._transport.announce(self._problem)
                logger.exception("cannot resume Raft after a disk failure")
                return
            else:
                self._recovering = None
                logger.info("the disk has recovered")
                return
