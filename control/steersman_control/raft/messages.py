"""The Raft data types: entries, memberships, snapshots and messages.

Everything here is immutable and knows nothing of sockets or disks. One struct per remote procedure of the Raft paper
(figure 2, figure 13) and the dissertation (§4.2 learners, §6.4 read index, §9.6 pre-vote, §3.10 leader transfer); each
message names its sender, its receiver and the sender's term.
"""

from __future__ import annotations

from enum import IntEnum

import msgspec


class EntryKind(IntEnum):
    """What an entry of the log is for. The numbers are on disk and on the wire: never reuse one."""

    COMMAND = 0  # data belongs to the state machine
    EMPTY = 1  # a new leader's first entry: committing it commits everything before it (§6.4, step 1)
    MEMBERSHIP = 2  # data is an encoded Membership, in force from the moment it is in the log (§4.1)


class Entry(msgspec.Struct, frozen=True, gc=False):
    """One entry of the replicated log. `index` counts from 1; `term` is that of the leader that created it."""

    index: int
    term: int
    data: bytes
    kind: EntryKind = EntryKind.COMMAND


ENTRY_OVERHEAD_BYTES = 32  # header on disk and on the wire, counted into every limit so that empty entries are not free


def size(entry: Entry) -> int:
    """Bytes that an entry counts for in limits."""
    return len(entry.data) + ENTRY_OVERHEAD_BYTES


class Membership(msgspec.Struct, frozen=True):
    """The members of a cluster. Voters form majorities, and learners only receive the log (§4.2.1)."""

    voters: frozenset[str] = frozenset()
    learners: frozenset[str] = frozenset()
    addresses: dict[str, str] = {}  # name -> host:port of its Raft listener
    cluster_id: str = ""  # tells clusters with the same names apart

    def __contains__(self, name: str) -> bool:
        return name in self.voters or name in self.learners

    @property
    def names(self) -> list[str]:
        """Every member, sorted."""
        return sorted(self.voters | self.learners)

    def encode(self) -> bytes:
        """Bytes for a MEMBERSHIP entry: JSON with sorted members, the same for equal memberships."""
        return msgspec.json.encode(
            {
                "voters": sorted(self.voters),
                "learners": sorted(self.learners),
                "addresses": dict(sorted(self.addresses.items())),
                "cluster_id": self.cluster_id,
            }
        )

    @staticmethod
    def decode(data: bytes) -> Membership:
        """Read what `encode` wrote."""
        return msgspec.json.decode(data, type=Membership)


class HardState(msgspec.Struct, frozen=True):
    """The persistent state besides the log. `term` and `vote` must be durable before any response (figure 2).

    `commit` is a hint that saves work after a restart; losing it is harmless.
    """

    term: int = 0
    vote: str = ""
    commit: int = 0


class SnapshotMeta(msgspec.Struct, frozen=True):
    """The last log position that a snapshot covers, and the membership at that position."""

    index: int
    term: int
    membership: Membership


class VoteRequest(msgspec.Struct, frozen=True):
    """RequestVote. With `pre`, it is a pre-vote for `term`, which changes no member's term (§9.6)."""

    sender: str
    to: str
    term: int
    last_index: int
    last_term: int
    pre: bool = False
    transfer: bool = False  # a leadership transfer (§3.10): voters respond even if they have a leader


class VoteResponse(msgspec.Struct, frozen=True):
    """The response to a VoteRequest. `term` is the requested term for a granted pre-vote, otherwise the sender's."""

    sender: str
    to: str
    term: int
    granted: bool
    pre: bool = False


class Append(msgspec.Struct, frozen=True):
    """AppendEntries: `entries` follow the entry (`prev_index`, `prev_term`)."""

    sender: str
    to: str
    term: int
    prev_index: int
    prev_term: int
    entries: tuple[Entry, ...]
    commit: int


class AppendResponse(msgspec.Struct, frozen=True):
    """The response to an Append.

    Accepted: `index` is the last entry known to match and to be durable at the sender.

    Rejected: `index` is the `prev_index` refused; an entry at or below `hint_index` whose term is at most `hint_term`
    is where the logs may agree (§5.3, the optimisation at its end).
    """

    sender: str
    to: str
    term: int
    index: int
    rejected: bool = False
    hint_index: int = 0
    hint_term: int = 0


class Heartbeat(msgspec.Struct, frozen=True):
    """A leader's heartbeat. `round` identifies the leadership confirmation that reads are waiting for (§6.4)."""

    sender: str
    to: str
    term: int
    commit: int  # at most the receiver's match index
    round: int = 0


class HeartbeatResponse(msgspec.Struct, frozen=True):
    """Confirms that the sender still follows `to` in `term`. It echoes the heartbeat's round."""

    sender: str
    to: str
    term: int
    round: int = 0
    slow_disk: bool = False  # see `disk_stall`
    commit: int = 0  # with `slow_disk`: the sender has the entries up to here, but perhaps only in memory


class InstallSnapshot(msgspec.Struct, frozen=True):
    """Sends a snapshot to a follower that needs entries that the leader has compacted.

    The leader's core emits this message to request streaming of the newest snapshot at or after `meta`. The follower's
    core receives it when the stream is complete. `source` locates the data, as a path or bytes, and is opaque to the
    core.
    """

    sender: str
    to: str
    term: int
    meta: SnapshotMeta
    source: object = None


class ReadIndex(msgspec.Struct, frozen=True):
    """A follower asks the leader for an index to read at (§6.4)."""

    sender: str
    to: str
    term: int
    context: int  # the requester's own number for the request


class ReadIndexResponse(msgspec.Struct, frozen=True):
    """The leader's read index. A member that has applied `index` sees every write acknowledged before the request."""

    sender: str
    to: str
    term: int
    context: int
    index: int


class TimeoutNow(msgspec.Struct, frozen=True):
    """Start an election now (§3.10)."""

    sender: str
    to: str
    term: int


Message = (
    VoteRequest
    | VoteResponse
    | Append
    | AppendResponse
    | Heartbeat
    | HeartbeatResponse
    | InstallSnapshot
    | ReadIndex
    | ReadIndexResponse
    | TimeoutNow
)
