"""The interface between the store and Raft: the state machine, the status types and the errors."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from steersman_control.raft.messages import Entry


class StateMachine(Protocol):
    """The state that the log builds. Every method is called from the event loop, never two at a time.

    Determinism is the state machine's duty: the same entries in the same order give the same state and results on every
    member, now and after a restart. An exception from `apply` means that this member no longer knows its state, so
    it halts and reports the error.
    """

    def apply(self, entries: Sequence[Entry]) -> list[object]:
        """Apply committed entries in order, and return one result for each.

        A proposer on this member gets its result.
        """
        ...

    def snapshot(self) -> Iterator[bytes]:
        """Begin a snapshot of the state as of the last applied entry.

        This is called between two calls of `apply`. Another thread consumes the iterator later, while more entries are
        applied. The iterator must still yield the state as of this call. Chunks may have any size (64 KiB to 1 MiB
        suits the disk and the network).
        """
        ...

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state with a snapshot. The chunks have the same order and boundaries as from `snapshot`."""
        ...


@dataclass(frozen=True, slots=True)
class LeaderState:
    """The current leader, according to this member.

    `is_self` becomes true only after this member has applied all entries committed before its term. Local reads then
    include every write that earlier leaders acknowledged.
    """

    leader: str  # the leader's name, or "" if no leader is known
    term: int
    is_self: bool


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status of one member, as seen by the member that reports it."""

    name: str
    address: str
    role: str  # "leader", "follower", "candidate", "learner"
    match: int  # the member's last durable log index, or 0 if unknown; only the leader knows it
    reachable: bool
    problem: str = ""  # the problem that the member reported, if any


@dataclass(frozen=True, slots=True)
class RaftStatus:
    """A member's view of itself and of its cluster."""

    name: str
    cluster_id: str
    role: str  # "leader", "follower", "candidate", "learner", "stopped" (see problem)
    term: int
    leader: str
    commit: int
    applied: int
    first_index: int  # oldest entry still in the log
    last_index: int
    snapshot_index: int
    members: tuple[MemberStatus, ...]
    problem: str = ""  # e.g. "disk full: cannot reserve 16 MiB in /var/lib/…"; empty: none
    membership_committed: bool = True  # if false, the last membership change may still be rolled back
    last_term: int = 0  # the term of the entry at last_index


class RaftError(Exception):
    """The base class of Raft errors."""


class NotLeaderError(RaftError):
    """The member is not the leader, or lost leadership while the proposal was in flight."""

    def __init__(self, message: str, *, leader: str = "", uncertain: bool = False) -> None:
        super().__init__(message)
        self.leader = leader  # name of the member to try; empty: none known
        self.uncertain = uncertain  # whether the proposal may still be committed


class RaftListenError(OSError):
    """The Raft port cannot be opened."""


class BusyError(RaftError):
    """Too many bytes wait to be committed: try again later. The proposal was not accepted."""


class MembershipError(RaftError):
    """The membership change is not allowed now; the message says why and what to do."""


class MembershipBusyError(MembershipError):
    """An earlier membership change or the leader's first entry is not committed yet. Retry shortly."""


class LogDamagedError(RaftError):
    """The log or a snapshot on disk is damaged where it cannot be repaired; the message says what to do."""


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The certificate of a member (CN system:member:NAME) and the cluster's CA.

    The files are read again for every connection, so renewal needs no restart.
    """

    ca: Path
    certificate: Path
    key: Path


MIB = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """The Raft settings of a member."""

    name: str
    data_dir: Path  # this member's directory; the log and snapshots are kept in `data_dir / "raft"`
    listen: str = ""  # host:port for the other members
    advertise: str = ""  # host:port for peers; empty: the address in `members`, or else `listen`
    # The initial members, as name -> host:port. Ignored if data_dir already has a log. If this is empty, the member
    # waits to be added to a cluster.
    members: dict[str, str]
    peer_hints: tuple[str, ...] = ()  # IP addresses at which to look for members that do not respond
    tls: TlsFiles | None = None  # None only with a custom transport, in tests
    cluster_id: str = ""  # empty: derived from the first membership

    tick_s: float = 0.05  # granularity of all time-outs below
    heartbeat_ticks: int = 2  # 100 ms: several heartbeats can be lost before an election starts
    # 500 ms, randomised up to 1 s: a lost leader is replaced in about a second, a 400 ms stall is forgiven.
    election_ticks: int = 10

    max_append_bytes: int = MIB  # per message: large enough to amortise, small enough to not delay heartbeats
    max_inflight_bytes: int = 8 * MIB  # sent and unacknowledged, per peer: bandwidth × delay with room to spare
    max_uncommitted_bytes: int = 64 * MIB  # bounds memory: further proposals are rejected with BusyError
    max_entry_bytes: int = 8 * MIB  # the limit for a single proposal

    # The entries between snapshots. Replaying them at startup takes a second or two.
    snapshot_entries: int = 100_000
    snapshot_bytes: int = 64 * MIB  # the bytes between snapshots, which bound the log's disk and memory usage
    quiet_snapshot_bytes: int = 16 * MIB  # the same for a quiet member, which has the time for a snapshot
    # The entries to keep after a snapshot, so that a member can catch up from the log after a short outage.
    trailing_entries: int = 5_000
    trailing_bytes: int = 8 * MIB
    # A segment of the log on disk is reserved in advance: a full disk shows at rotation, not in the middle of a write.
    segment_bytes: int = 16 * MIB
