"""The Raft algorithm as a state machine without I/O, in the style of etcd's raft library.

The caller (`RaftNode`) provides input with `step`, `tick`, `propose` and `read_index`. It then performs the resulting
work:

    ready = core.ready()
    send(ready.messages)                 # immediately
    apply(ready.committed)               # in order
    answer(ready.reads)                  # once the state machine has applied their index
    if ready.batch:                      # one batch at a time; ready() may be called during the write
        write and fsync(ready.batch)     # snapshot, hard state and entries, atomically
        core.advance(ready.batch)        # only after the batch is durable
        send(ready.batch.messages)       # only now, because they vouch for the data just written

The caller must keep this order and use a single thread. If writing a batch fails, the caller must not call `advance`.
It must discard the core and build a new one from the disk, as after a crash.

The core decides which data must be durable before each message is sent (Raft paper, figure 2). Votes, vote requests and
acknowledgements of entries wait in `batch.messages`. A leader's Append messages do not wait. The leader may send
entries while it writes them (dissertation §10.2.1), because its own copy counts towards the majority only after
`advance`. Likewise, a candidate's vote for itself counts only once it is durable. Heartbeat responses and rejections of
entries promise nothing about the disk, so they never wait.

Messages may be lost, duplicated, delayed and reordered. Time is counted in ticks and is used only for liveness. No
safety property depends on clocks, not even for reads.

Section numbers (§) refer to the Raft paper and to Diego Ongaro's dissertation on Raft.

The module is long because the algorithm's invariants span elections, replication and reads. The separable parts have
their own modules: quorum, tracker, log, membership, reads and disk_stall.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum

import msgspec

from steersman.clock import Entropy
from steersman_common.process.logs import fields
from steersman_control.raft import membership as changes
from steersman_control.raft.disk_stall import DiskStall
from steersman_control.raft.interface import BusyError, MembershipBusyError, MembershipError, NotLeaderError
from steersman_control.raft.log import Log
from steersman_control.raft.messages import (
    Append,
    AppendResponse,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    Membership,
    Message,
    ReadIndex,
    ReadIndexResponse,
    SnapshotMeta,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    size,
)
from steersman_control.raft.quorum import VoteResult, committed_index, has_majority, vote_result
from steersman_control.raft.reads import ReadQueue
from steersman_control.raft.tracker import Progress, ProgressState

logger = logging.getLogger(__name__)

PROMOTE_LAG_ENTRIES = 1000  # a learner with less lag catches up too quickly to delay commits noticeably


class Role(Enum):
    """A member's current role. Learners are followers that are not among the voters."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True, kw_only=True)
class CoreConfig:
    """The core's settings. Times are in ticks."""

    name: str
    heartbeat_ticks: int = 2
    election_ticks: int = 10  # the minimum; each timeout adds a random amount of up to the same length (§9.3)
    stall_ticks: int = 20  # the period of `disk_stall`
    max_append_bytes: int = 1 << 20
    max_inflight_bytes: int = 8 << 20
    max_uncommitted_bytes: int = 64 << 20
    max_apply_bytes: int = 4 << 20  # the limit on committed entries returned by one ready()


@dataclass(frozen=True, slots=True)
class StoredState:
    """The state on a member's disk. A snapshot at index 0 carries the initial membership."""

    hard_state: HardState
    snapshot: SnapshotMeta
    entries: tuple[Entry, ...] = ()


class ReadState(msgspec.Struct, frozen=True):
    """Permission for the read identified by `context` to proceed once `index` is applied."""

    context: int
    index: int


class Batch(msgspec.Struct, frozen=True):
    """Data to write atomically, and the messages to send once it is durable."""

    hard_state: HardState
    entries: tuple[Entry, ...]  # if the disk already has the first index, truncate the log there before appending
    snapshot: InstallSnapshot | None  # replaces the whole log, and is written before the entries
    messages: tuple[Message, ...]


class Ready(msgspec.Struct, frozen=True):
    """The work that the caller must do next."""

    messages: tuple[Message, ...]
    committed: tuple[Entry, ...]
    reads: tuple[ReadState, ...]
    batch: Batch | None


class Core:
    """The Raft state of one member."""

    def __init__(self, config: CoreConfig, stored: StoredState, entropy: Entropy, *, applied: int = 0) -> None:
        """Start as a follower from the stored state. `applied` is the last index that the state machine already has."""
        self.config = config
        self.name = config.name
        self.term = stored.hard_state.term
        self.vote = stored.hard_state.vote
        self.role = Role.FOLLOWER
        self.leader = ""
        self.log = Log(stored.snapshot, stored.entries)
        self.log.commit_to(max(applied, min(stored.hard_state.commit, self.log.last_index)))
        self.log.applied = max(self.log.applied, applied)
        self.snapshot = stored.snapshot
        self.history = changes.MembershipHistory(stored.snapshot.index, stored.snapshot.membership)
        for entry in stored.entries:
            self.history.append(entry)
        # On the leader, the replication progress of every member, including itself.
        self.progress: dict[str, Progress] = {}
        self.transferee = ""  # on the leader, the target of a leadership transfer
        self.term_start = 0  # on the leader, the index of the empty entry that began its term
        self.was_asked_to_lead = False  # this member's last campaign was a leadership transfer
        self.disk = DiskStall(config.stall_ticks)

        self._entropy = entropy
        self._durable = stored.hard_state
        self._in_flight = False  # a batch is being written
        # A snapshot that was restored in memory but is not in a batch yet.
        self._restoring: InstallSnapshot | None = None
        self._snapshot_durable = True  # false while a snapshot is waiting to be written, or is being written
        self._send_now: list[Message] = []
        self._send_after_write: list[Message] = []  # sent once the next batch is durable
        self._votes: dict[str, bool] = {}
        self._reads = ReadQueue()
        self._reads_ready: list[ReadState] = []
        self._uncommitted_bytes = 0
        # Ticks since the last message from the leader; on the leader, since the last quorum check.
        self._elapsed = 0
        self._heartbeat_elapsed = 0
        # The first election timeout is shorter. An existing leader is heard within two heartbeats, and a needless pre-
        # vote does no harm, because members that have a leader ignore it.
        self._jitter = entropy.jitter()  # the random part of the current election timeout
        self._first_wait = True

    # --- public interface ---

    @property
    def membership(self) -> Membership:
        """The effective membership, which is the last one in the log, even if it is not committed."""
        return self.history.current

    @property
    def is_voter(self) -> bool:
        """Whether this member can vote and be elected."""
        return self.name in self.membership.voters

    @property
    def has_ready(self) -> bool:
        """Whether `ready` has work to return. This check is cheap, and never misses pending work."""
        return bool(
            self._send_now
            or self._reads_ready
            or self.log.applied < self.log.applicable(from_memory=self._applies_from_memory)
            or (not self._in_flight and (self._send_after_write or self._dirty))
            or (
                self.role is Role.LEADER
                and (self._may_begin_read_round or any(map(self._needs_append, self.progress.items())))
            )
        )

    def ready(self) -> Ready:
        """Return all pending work, which the caller must then perform."""
        if self.role is Role.LEADER:
            self._begin_read_round()
            self._replicate()
        batch = None
        if not self._in_flight:
            if self._dirty:
                batch = self._take_batch()
            else:
                self._send_now += self._send_after_write
                self._send_after_write = []
        committed = self.log.take_committed(self.config.max_apply_bytes, from_memory=self._applies_from_memory)
        ready = Ready(tuple(self._send_now), committed, tuple(self._reads_ready), batch)
        self._send_now = []
        self._reads_ready = []
        return ready

    def advance(self, batch: Batch) -> None:
        """Record that `batch` is durable."""
        self._in_flight = False
        self.disk.write_ticks = 0
        self._durable = batch.hard_state
        if self._restoring is None:  # a pending snapshot supersedes this batch, and later entries are written again
            self._snapshot_durable = True
            if batch.entries:
                last = batch.entries[-1]
                self.log.stable_to(last.index, last.term)
        if self.role is Role.LEADER:
            own_progress = self.progress.get(self.name)
            if own_progress is not None and own_progress.accepted(self.log.stable):
                self._maybe_commit()
        elif self.role is Role.CANDIDATE and (self._durable.term, self._durable.vote) == (self.term, self.name):
            self._count_vote(self.name, granted=True)

    def tick(self) -> None:
        """Advance the election and heartbeat timers by one tick."""
        self._elapsed += 1
        self.disk.tick(is_writing=self._in_flight)
        if self.role is Role.LEADER:
            self._hand_over_if_hung()
            self._heartbeat_elapsed += 1
            if self._elapsed >= self.config.election_ticks:
                self._elapsed = 0
                self._check_quorum()
            if self.role is Role.LEADER and self._heartbeat_elapsed >= self.config.heartbeat_ticks:
                self._broadcast_heartbeat()
        elif self._elapsed >= self._timeout:
            self._reset_timer()
            # Another campaign would only raise the term while the last one is still being written.
            if self.is_voter and self._is_vote_durable and not self.disk.is_stalled:
                self._campaign_pre()
            else:
                self.leader = ""  # do not redirect clients to a leader that has gone silent

    def propose(self, datas: Sequence[bytes], kind: EntryKind = EntryKind.COMMAND) -> int:
        """Append entries to the leader's log, and return the index of the first.

        Raises:
            NotLeaderError: This member is not the leader, or is transferring leadership.
            BusyError: Too many bytes are waiting to be committed.
        """
        if self.role is not Role.LEADER:
            raise NotLeaderError(f"{self.name} is not the leader", leader=self.leader)
        if self.transferee:
            raise NotLeaderError(f"{self.name} is transferring leadership to {self.transferee}")
        if (
            self._uncommitted_bytes
            and self._uncommitted_bytes + sum(map(len, datas)) > self.config.max_uncommitted_bytes
        ):
            raise BusyError(
                f"{self._uncommitted_bytes >> 20} MiB of proposals are waiting to be committed: new proposals are "
                "rejected until a majority of the members catches up"
            )
        first = self.log.last_index + 1
        self._append([Entry(first + offset, self.term, data, kind) for offset, data in enumerate(datas)])
        return first

    def change_membership(self, change: Callable[[Membership], Membership]) -> int:
        """Propose the result of applying `change` to the current membership, and return its log index.

        Raises:
            NotLeaderError: This member is not the leader.
            MembershipError: The change is not allowed now. See the module `membership`.
        """
        if self.role is not Role.LEADER:
            raise NotLeaderError(f"{self.name} is not the leader", leader=self.leader)
        if self.history.index > self.log.commit:
            raise MembershipBusyError("the previous membership change is not committed yet: try again in a moment")
        if not self._committed_in_term:
            raise MembershipBusyError("the leader has not committed an entry of its term yet: try again in a moment")
        new_membership = change(self.membership)
        for name in new_membership.voters - self.membership.voters:
            lag = self.log.last_index - self.progress[name].match if name in self.progress else self.log.last_index
            if lag > PROMOTE_LAG_ENTRIES:
                raise MembershipError(
                    f"{name} is {lag} entries behind: it can be promoted when it is fewer than {PROMOTE_LAG_ENTRIES} "
                    "entries behind"
                )
        return self.propose([new_membership.encode()], EntryKind.MEMBERSHIP)

    def read_index(self, context: int) -> bool:
        """Request an index for a linearizable read. Returns False if no leader is known.

        The index arrives in `Ready.reads` under `context`. The request can be lost, so the caller must retry.
        """
        if self.role is Role.LEADER:
            self._reads.add(self.name, context)
            return True
        if not self.leader:
            return False
        self._send_now.append(ReadIndex(self.name, self.leader, self.term, context))
        return True

    def transfer(self, to: str) -> None:
        """Transfer leadership to `to` once it has the whole log (§3.10). The attempt ends after an election timeout.

        Raises:
            NotLeaderError: This member is not the leader.
            MembershipError: `to` is not one of the other voters.
        """
        if self.role is not Role.LEADER:
            raise NotLeaderError(f"{self.name} is not the leader", leader=self.leader)
        if to not in self.membership.voters or to == self.name:
            raise MembershipError(
                f"cannot transfer leadership to {to}: choose another of the voters "
                f"{', '.join(sorted(self.membership.voters))}"
            )
        self.transferee = to
        self._elapsed = 0
        self.progress[to].poked = True
        self._maybe_finish_transfer()

    def campaign(self) -> None:
        """Start an election without waiting for the timeout. Use this when no other leader can exist."""
        if self.is_voter and self.role is not Role.LEADER:
            self._campaign_pre()

    def resign(self) -> None:
        """Step down, and ask the most up-to-date voter to campaign. Use this when the leader cannot write."""
        if self.role is not Role.LEADER:
            return
        others = [(self.progress[name].match, name) for name in self.membership.voters if name != self.name]
        if others:
            self._send_now.append(TimeoutNow(self.name, max(others)[1], self.term))
        self._become_follower(self.term, "")

    def compact(self, snapshot: SnapshotMeta, upto: int) -> None:
        """Discard the entries up to `upto`, which the durable `snapshot` must cover."""
        self.snapshot = snapshot
        self.history.compact(snapshot.index)
        self.log.compact(upto)

    def report_snapshot(self, to: str, *, arrived: bool) -> None:
        """Record whether a snapshot that this leader sent has arrived."""
        peer = self.progress.get(to)
        if peer is None or peer.state is not ProgressState.SNAPSHOT:
            return
        if arrived:
            peer.probe(max(peer.match, peer.snapshot_index) + 1)
        else:
            peer.probe(peer.match + 1)
            peer.paused = True  # do not retry until the peer responds to a heartbeat

    def report_unreachable(self, to: str) -> None:
        """Record that messages to `to` were dropped, so the Append messages in flight are probably lost."""
        peer = self.progress.get(to)
        if peer is not None and peer.state is ProgressState.REPLICATE:
            peer.probe(peer.first_missing)
            peer.paused = True  # the peer's next heartbeat response resumes replication

    # --- messages -----------------------------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Process a message from another member.

        Raises:
            LostEntriesError: This member's disk has lost entries that it acknowledged. The member must stop.
        """
        if message.term > self.term:
            if not self._accept_higher_term(message):
                return
        elif message.term < self.term:
            self._reject_lower_term(message)
            return
        match message:
            case Append():
                self._follow(message.sender)
                self._handle_append(message)
            case AppendResponse():
                self._handle_append_response(message)
            case Heartbeat():
                self._follow(message.sender)
                self._handle_heartbeat(message)
            case HeartbeatResponse():
                self._handle_heartbeat_response(message)
            case InstallSnapshot():
                self._follow(message.sender)
                self._handle_snapshot(message)
            case VoteRequest():
                self._handle_vote_request(message)
            case VoteResponse(pre=True):
                if self.role is Role.PRE_CANDIDATE and (not message.granted or message.term == self.term + 1):
                    self._count_vote(message.sender, granted=message.granted)
            case VoteResponse():
                if self.role is Role.CANDIDATE:
                    self._count_vote(message.sender, granted=message.granted)
            case ReadIndex():
                if self.role is Role.LEADER:
                    self._reads.add(message.sender, message.context)
            case ReadIndexResponse():
                self._reads_ready.append(ReadState(message.context, message.index))
            case TimeoutNow():
                if self.is_voter and self.role is not Role.LEADER and not self.disk.is_stalled:
                    self._campaign(transfer=True)

    def _accept_higher_term(self, message: Message) -> bool:
        """React to a message from a newer term, and return whether `step` should process it."""
        match message:
            case VoteRequest(transfer=False) if self.leader and self._elapsed < self.config.election_ticks:
                # The leader was heard recently. A member that cannot hear it must not disrupt it (§4.2.3).
                return False
            case VoteRequest(pre=True) | VoteResponse(pre=True, granted=True):
                return True  # a pre-vote's term has not started yet (§9.6)
            case Append() | Heartbeat() | InstallSnapshot():
                self._become_follower(message.term, message.sender)
            case _:
                self._become_follower(message.term, "")
        return True

    def _reject_lower_term(self, message: Message) -> None:
        match message:
            case Append() | Heartbeat() | InstallSnapshot():
                # Tell a formerly partitioned leader that its term is over. With pre-vote, it has no other way to find
                # out.
                self._send_now.append(AppendResponse(self.name, message.sender, self.term, 0, rejected=True))
            case VoteRequest():
                self._send(VoteResponse(self.name, message.sender, self.term, granted=False, pre=message.pre))
            case _:
                pass

    def _follow(self, leader: str) -> None:
        """Follow the leader of the current term, and reset the election timer."""
        assert self.role is not Role.LEADER or leader == self.name, (
            f"two leaders in term {self.term}: {self.name} and {leader}"
        )
        if self.role is not Role.FOLLOWER or self.leader != leader:
            self._become_follower(self.term, leader)
        self._elapsed = 0

    def _handle_heartbeat(self, message: Heartbeat) -> None:
        self.log.commit_to(message.commit)
        is_slow = self.disk.is_slow
        commit = self.log.commit if is_slow else 0
        self._send_now.append(HeartbeatResponse(self.name, message.sender, self.term, message.round, is_slow, commit))

    def _handle_append(self, message: Append) -> None:
        if message.prev_index < self.log.commit:  # a delayed message; committed entries are known to match
            self._acknowledge(message.sender, self.log.commit)
            return
        if self.log.term(message.prev_index) != message.prev_term:
            hint = self.log.find_agreement(message.prev_index, message.prev_term)
            self._send_now.append(
                AppendResponse(
                    self.name,
                    message.sender,
                    self.term,
                    message.prev_index,
                    rejected=True,
                    hint_index=hint,
                    hint_term=self.log.term(hint) or 0,
                )
            )
            return
        position = self.log.find_conflict(message.entries)
        if position is not None:
            self._append_from_leader(message.entries[position:])
        last = message.prev_index + len(message.entries)
        is_new_commit = self.log.commit_to(min(message.commit, last))
        # A new commit index alone needs no response. If the leader does wait for one, it asks again after a heartbeat.
        if message.entries or not is_new_commit:
            self._acknowledge(message.sender, last)

    def _append_from_leader(self, entries: Sequence[Entry]) -> None:
        """Append entries to a follower's log, and first remove any entries that conflict with them."""
        if entries[0].index <= self.log.last_index:
            self.log.truncate(entries[0].index)
            self.history.truncate(entries[0].index)
        self.log.append(entries)
        for entry in entries:
            if entry.kind is EntryKind.MEMBERSHIP:
                self.history.append(entry)

    def _acknowledge(self, leader: str, index: int) -> None:
        """Acknowledge the entries up to `index` as soon as they are durable."""
        response = AppendResponse(self.name, leader, self.term, index)
        if self._send_after_write:
            last = self._send_after_write[-1]
            if isinstance(last, AppendResponse) and not last.rejected and (last.to, last.term) == (leader, self.term):
                # Acknowledgements are cumulative, so keep only the highest.
                self._send_after_write[-1] = response if index > last.index else last
                return
        if index <= self.log.stable and self._snapshot_durable:
            self._send(response)
        else:
            self._send_after_write.append(response)

    def _handle_append_response(self, message: AppendResponse) -> None:
        peer = self.progress.get(message.sender)
        if self.role is not Role.LEADER or peer is None:
            return
        peer.active = True
        if message.rejected:
            retry_at = self.log.find_agreement(message.hint_index, message.hint_term) + 1
            peer.rejected(message.index, retry_at)
            return
        advanced = peer.accepted(message.index)
        if peer.state is ProgressState.PROBE or (
            peer.state is ProgressState.SNAPSHOT and peer.match >= peer.snapshot_index
        ):
            peer.replicate()
        if advanced:
            self._maybe_commit()
            self._maybe_finish_transfer()

    def _handle_heartbeat_response(self, message: HeartbeatResponse) -> None:
        peer = self.progress.get(message.sender)
        if self.role is not Role.LEADER or peer is None:
            return
        peer.active = True
        peer.paused = False
        peer.note_disk(is_slow=message.slow_disk, received=min(message.commit, self.log.last_index))
        self.disk.responsive.add(message.sender)
        if peer.match < self.log.last_index:
            peer.poked = True
        self._reads.acknowledge(message.sender, message.round)
        self._finish_read_round()

    def _handle_snapshot(self, message: InstallSnapshot) -> None:
        meta = message.meta
        if meta.index <= self.log.commit:
            self._acknowledge(message.sender, self.log.commit)
            return
        # The log already has these entries, so only the commit index is new.
        if self.log.term(meta.index) == meta.term:
            self.log.commit_to(meta.index)
            self._acknowledge(message.sender, meta.index)
            return
        logger.info(
            "restoring a snapshot from the leader %s", fields(index=meta.index, term=meta.term, sender=message.sender)
        )
        self.log.restore(meta)
        self.snapshot = meta
        self.history = changes.MembershipHistory(meta.index, meta.membership)
        self._restoring = message
        self._snapshot_durable = False
        self._acknowledge(message.sender, meta.index)

    def _handle_vote_request(self, message: VoteRequest) -> None:
        can_vote = (
            self.vote == message.sender  # a repeated request
            or (not self.vote and not self.leader)
            or (message.pre and message.term > self.term)
        )
        granted = can_vote and self.log.is_up_to_date(message.last_index, message.last_term)
        term = message.term if granted else self.term
        if granted and not message.pre:
            self.vote = message.sender
            self._elapsed = 0
        self._send(VoteResponse(self.name, message.sender, term, granted, pre=message.pre))

    # --- elections ----------------------------------------------------------------------------------------------------

    def _campaign_pre(self) -> None:
        """Run a pre-vote, so that a member that cannot win does not disrupt others with a new term (§9.6)."""
        self.role = Role.PRE_CANDIDATE
        self.leader = ""
        self._votes = {}
        self._ask_for_votes(self.term + 1, pre=True, transfer=False)
        self._count_vote(self.name, granted=True)

    def _campaign(self, *, transfer: bool = False) -> None:
        """Start an election. The member's own vote is counted in `advance`, once it is durable."""
        self._reset(self.term + 1)
        self.role = Role.CANDIDATE
        self.vote = self.name
        self.was_asked_to_lead = transfer
        logger.info("starting an election %s", fields(term=self.term, last_index=self.log.last_index))
        self._ask_for_votes(self.term, pre=False, transfer=transfer)

    def _ask_for_votes(self, term: int, *, pre: bool, transfer: bool) -> None:
        for name in sorted(self.membership.voters - {self.name}):
            request = VoteRequest(
                self.name, name, term, self.log.last_index, self.log.last_term, pre=pre, transfer=transfer
            )
            if pre:
                self._send_now.append(request)
            else:
                self._send_after_write.append(request)

    def _count_vote(self, voter: str, *, granted: bool) -> None:
        self._votes.setdefault(voter, granted)
        match vote_result(self.membership.voters, self._votes):
            case VoteResult.WON if self.role is Role.PRE_CANDIDATE:
                self._campaign()
            case VoteResult.WON:
                self._become_leader()
            case VoteResult.LOST:
                self._become_follower(self.term, "")
            case _:
                pass

    def _become_follower(self, term: int, leader: str) -> None:
        if self.role is Role.LEADER:
            logger.info("lost leadership %s", fields(term=self.term, new_term=term))
        self._reset(term)
        self.role = Role.FOLLOWER
        self.leader = leader

    def _become_leader(self) -> None:
        logger.info("became leader %s", fields(term=self.term, last_index=self.log.last_index))
        self._reset(self.term)
        self.role = Role.LEADER
        self.leader = self.name
        self._track_members()
        self._heartbeat_elapsed = self.config.heartbeat_ticks  # send a heartbeat at the next tick
        self.term_start = self.propose([b""], EntryKind.EMPTY)

    def _reset(self, term: int) -> None:
        """Clear the state of the previous role."""
        if term != self.term:
            assert term > self.term
            self.term = term
            self.vote = ""
            # Messages of older terms are obsolete.
            self._send_after_write = [message for message in self._send_after_write if message.term >= term]
        self.leader = ""
        self.transferee = ""
        self.progress = {}
        self._votes = {}
        self._reads = ReadQueue()
        self._uncommitted_bytes = 0
        self._reset_timer()

    def _reset_timer(self) -> None:
        self._elapsed = 0
        self._heartbeat_elapsed = 0
        self._jitter, self._first_wait = self._entropy.jitter(), False

    @property
    def _timeout(self) -> int:
        """The election timeout in ticks. It is computed on each use, because the config can change within a term."""
        minimum = 2 * self.config.heartbeat_ticks if self._first_wait else self.config.election_ticks
        return minimum + int(self._jitter * self.config.election_ticks)

    # --- replication ---

    @property
    def _committed_in_term(self) -> bool:
        """Whether this leader has committed an entry of its term. Only then is its commit index current (§6.4)."""
        return self.log.commit >= self.term_start

    def _append(self, entries: list[Entry]) -> None:
        self.log.append(entries)
        self._uncommitted_bytes += sum(map(size, entries))
        for entry in entries:
            if entry.kind is EntryKind.MEMBERSHIP:
                self.history.append(entry)
                self._track_members()
                self._finish_read_round()  # if no other voter remains, no response will finish it

    def _track_members(self) -> None:
        """Make the leader's `progress` match the effective membership."""
        for name in self.membership.names:
            if name not in self.progress:
                self.progress[name] = Progress(self.log.last_index + 1, self.config.max_inflight_bytes)
                if name == self.name:
                    self.progress[name].accepted(self.log.stable)
        for name in [name for name in self.progress if name not in self.membership]:
            del self.progress[name]
        if self.transferee and self.transferee not in self.membership.voters:
            self.transferee = ""

    def _match(self, name: str) -> int:
        peer = self.progress.get(name)
        return peer.match if peer else 0

    def _maybe_commit(self) -> None:
        """Commit the entries that a majority has stored.

        Only an entry of the current term is committed by counting copies. Older entries are committed with it (§5.4.2).
        """
        old_commit = self.log.commit
        index = committed_index(self.membership.voters, self._match)
        if index <= old_commit or self.log.term(index) != self.term:
            return
        for entry in self.log.slice(old_commit, index, self.config.max_uncommitted_bytes * 2):
            self._uncommitted_bytes -= size(entry)
        self._uncommitted_bytes = max(0, self._uncommitted_bytes)
        self.log.commit_to(index)
        if not self.is_voter and self.history.index <= index:
            logger.info("removed from the cluster: stepping down %s", fields(term=self.term))
            self._replicate()  # tell the others about the commit now, so that they need not wait for a timeout
            self._become_follower(self.term, "")

    def _needs_append(self, item: tuple[str, Progress]) -> bool:
        name, peer = item
        if name == self.name or peer.state is ProgressState.SNAPSHOT or peer.paused:
            return False
        if peer.poked:
            return True
        if peer.state is ProgressState.PROBE:
            return True
        return (peer.next <= self.log.last_index and not peer.full) or peer.commit_sent < self.log.commit

    def _replicate(self) -> None:
        """Send pending entries to each peer. This happens here, not in `propose`, so proposals share messages."""
        for item in self.progress.items():
            while self._needs_append(item):
                self._send_append(*item)

    def _send_append(self, name: str, peer: Progress) -> None:
        previous = peer.next - 1
        previous_term = self.log.term(previous)
        peer.poked = False
        if previous_term is None or previous < self.log.offset:
            self._send_snapshot(name, peer)
            return
        entries: tuple[Entry, ...] = ()
        if not peer.full:
            entries = self.log.slice(previous, self.log.last_index, self.config.max_append_bytes)
        peer.commit_sent = self.log.commit
        if entries or peer.state is ProgressState.PROBE:
            peer.sent(entries[-1].index if entries else previous, sum(map(size, entries)))
        self._send_now.append(Append(self.name, name, self.term, previous, previous_term, entries, self.log.commit))

    def _send_snapshot(self, name: str, peer: Progress) -> None:
        if not peer.active:
            peer.paused = True  # the peer is unreachable, so wait until it responds
            return
        logger.info("sending a snapshot %s", fields(to=name, index=self.snapshot.index, next=peer.next))
        peer.install(self.snapshot.index)
        self._send_now.append(InstallSnapshot(self.name, name, self.term, self.snapshot))

    def _broadcast_heartbeat(self) -> None:
        self._heartbeat_elapsed = 0
        for name, peer in self.progress.items():
            if name != self.name:
                commit = min(peer.match, self.log.commit)
                self._send_now.append(Heartbeat(self.name, name, self.term, commit, self._reads.round))

    def _check_quorum(self) -> None:
        """Step down if a majority was silent for an election timeout, because another leader may exist (§6.2)."""
        self.transferee = ""
        if not has_majority(self.membership.voters, lambda name: name == self.name or self.progress[name].active):
            logger.warning("stepping down: lost contact with a majority of the members %s", fields(term=self.term))
            self._become_follower(self.term, "")
            return
        for name, peer in self.progress.items():
            peer.active = name == self.name

    def _hand_over_if_hung(self) -> None:
        successor = self.disk.choose_successor(self.log, self.membership.voters, self.progress)
        if successor and not self.transferee:
            logger.warning("transferring leadership because the disk is stalled %s", fields(to=successor))
            self.transfer(successor)

    def _maybe_finish_transfer(self) -> None:
        if self.disk.is_stalled and self.log.commit < self.log.last_index:
            return  # the successor's copy alone commits nothing, so the last proposals would end as uncertain
        if self.transferee and self._match(self.transferee) == self.log.last_index:
            self._send_now.append(TimeoutNow(self.name, self.transferee, self.term))

    # --- reads --------------------------------------------------------------------------------------------------------

    @property
    def _may_begin_read_round(self) -> bool:
        return bool(self._reads.waiting) and not self._reads.confirming and self._committed_in_term

    def _begin_read_round(self) -> None:
        """Confirm leadership with one round of heartbeats for all waiting reads (§6.4)."""
        if self._may_begin_read_round:
            self._reads.begin(self.log.commit)
            self._broadcast_heartbeat()
            self._finish_read_round()

    def _finish_read_round(self) -> None:
        if not self._reads.confirming or not has_majority(
            self.membership.voters, lambda name: name == self.name or self._reads.acknowledged(name)
        ):
            return
        index, reads = self._reads.finish()
        for name, context in reads:
            if name == self.name:
                self._reads_ready.append(ReadState(context, index))
            else:
                self._send_now.append(ReadIndexResponse(self.name, name, self.term, context, index))

    # --- durability ---------------------------------------------------------------------------------------------------

    @property
    def _applies_from_memory(self) -> bool:
        """Whether to apply entries before writing them. They cannot overtake a snapshot, which is read from the disk."""
        return self.disk.is_slow and self._snapshot_durable

    @property
    def _is_vote_durable(self) -> bool:
        return (self.term, self.vote) == (self._durable.term, self._durable.vote)

    @property
    def _dirty(self) -> bool:
        """Whether the disk must be written. A newer commit index alone is not worth an fsync."""
        return not self._is_vote_durable or self.log.stable < self.log.last_index or self._restoring is not None

    def _take_batch(self) -> Batch:
        batch = Batch(
            HardState(self.term, self.vote, self.log.commit),
            self.log.unstable(),
            self._restoring,
            tuple(self._send_after_write),
        )
        self._send_after_write = []
        self._restoring = None
        self._in_flight = True
        return batch

    def _send(self, message: Message) -> None:
        """Send a response now if the current term and vote are durable, or else after the next batch."""
        if self._is_vote_durable:
            self._send_now.append(message)
        else:
            self._send_after_write.append(message)
