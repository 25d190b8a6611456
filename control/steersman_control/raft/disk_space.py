"""A leader's decisions about full disks: where to transfer leadership, and when to accept only deletions.

A member that is using its reserved disk space (see `wal`), or has halted for lack of space, reports a problem that
begins with `FULL` in every batch of messages. The functions here are pure, and `node` acts on their results.

While a majority of the voters has free space, the cluster does not depend on the others. Without such a majority, each
write consumes some member's reserve, so only writes that free space are accepted. An unreachable member counts as having
no space, but only if some member is known to be full. Otherwise the problem is quorum, not disk space.

The member reserves space in advance for the current segment, one spare segment, and the next snapshot. As the disk
fills, it reacts in stages:

1. It writes snapshots earlier, while they still fit. If a snapshot does not fit, it drops the older half of the history
   and tries again.
2. When no new segment fits, the log continues in the spare segment, and the member reports a full disk. A leader hands
   over to a member with free space. Clients are not affected while a majority has space.
3. When no majority has space, the leader accepts only deletes and updates to objects that are being deleted. Other
   writes fail with `507 InsufficientStorage`. The spare segment holds about 50,000 deletes, and each snapshot frees
   segments.
4. When the spare segment is full too, the member halts.

The member returns to normal by itself, about a second after space becomes available.
"""

from __future__ import annotations

from typing import Final, Protocol

from steersman_control.raft.core import Core, Role
from steersman_control.raft.quorum import has_majority

FULL: Final = "disk full"
CAUGHT_UP_ENTRIES: Final = 1_000  # a successor with at most this lag catches up without a noticeable delay


class Peers(Protocol):
    """The reachability and the reported problems of the other members. See `transport`."""

    def reachable(self, name: str) -> bool: ...
    def problem(self, name: str) -> str: ...


def deletions_only_reason(core: Core, peers: Peers, own_problem: str) -> str:
    """Return the reason why this leader should accept only deletions, or ""."""
    voters = core.membership.voters
    problems = {name: own_problem if name == core.name else peers.problem(name) for name in voters}
    full = sorted(name for name in voters if problems[name].startswith(FULL))

    def has_room(name: str) -> bool:
        return not problems[name] if name == core.name else peers.reachable(name) and not problems[name]

    if not full or has_majority(voters, has_room):
        return ""
    return f"the disk of {', '.join(full)} is full, and too few members have free disk space to form a majority"


def successor(core: Core, peers: Peers) -> str:
    """Return the most up-to-date voter with free disk space. Return "" if there is none, or if not the leader."""
    if core.role is not Role.LEADER:
        return ""
    candidates = [
        (peer.match, name)
        for name, peer in core.progress.items()
        if name != core.name
        and name in core.membership.voters
        and peers.reachable(name)
        and not peers.problem(name)
        and core.log.last_index - peer.match <= CAUGHT_UP_ENTRIES
    ]
    return max(candidates)[1] if candidates else ""
