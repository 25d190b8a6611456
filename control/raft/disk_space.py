"""A leader's decisions about full disks: where to transfer leadership, and when to accept only deletions.

Every member whose log lives on its reserve, or that halted for lack of room, says so with every message, in a problem
that begins with `FULL`. Pure decisions; `node` acts on them.

A write needs a majority's disks. While a majority of the voters has room, the others may spend what they have: the
cluster does not depend on them. When no majority has, the next write spends some member's reserve, so it had better be
one that makes room. A member that cannot be reached counts as one without room, but only where some member is known to
be full: else it is a matter of votes, not of disks.
"""

from __future__ import annotations

from typing import Final, Protocol

from control.raft.core import Core, Role
from control.raft.quorum import has_majority

FULL: Final = "disk full"
CAUGHT_UP_ENTRIES: Final = 1_000  # a successor this close to the end of the log has the rest before anyone notices


class Peers(Protocol):
    """What is known of the other members; see `transport`."""

    def reachable(self, name: str) -> bool: ...
    def problem(self, name: str) -> str: ...


def crowded(core: Core, peers: Peers, own_problem: str) -> str:
    """Why this leader should take only what makes room; empty: it need not."""
    voters = core.membership.voters
    problems = {name: own_problem if name == core.name else peers.problem(name) for name in voters}
    full = sorted(name for name in voters if problems[name].startswith(FULL))

    def has_room(name: str) -> bool:
        return not problems[name] if name == core.name else peers.reachable(name) and not problems[name]

    if not full or has_majority(voters, has_room):
        return ""
    return f"the disk of {', '.join(full)} is full, and too few members have free disk space to form a majority"


def successor(core: Core, peers: Peers) -> str:
    """To whom a leader without room hands over: the voter with room that has most of the log; empty: nobody, or not
    leading.
    """
    if core.role is not Role.LEADER:
        return ""
    able = [
        (peer.match, name)
        for name, peer in core.progress.items()
        if name != core.name
        and name in core.membership.voters
        and peers.reachable(name)
        and not peers.problem(name)
        and core.log.last_index - peer.match <= CAUGHT_UP_ENTRIES
    ]
    return max(able)[1] if able else ""
