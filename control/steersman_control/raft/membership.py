"""Changes of membership, one member at a time (dissertation §4.1-4.3).

A membership is in force on a member as soon as it is in that member's log, committed or not. Any majority of the old
voters then overlaps any majority of the new ones, because at most one voter differs. Two conditions keep that true, and
`core.Core.change_membership` enforces them: the previous change is committed, and the leader has committed an entry of
its own term. Without the second condition, two leaders could each append a change to the same old membership and both
find majorities that do not overlap (the mistake in the dissertation's first description of the algorithm).

New members start as learners, so that a member with an empty log does not count towards the quorum before it has caught
up.
"""

from __future__ import annotations

import msgspec

from steersman_control.raft.interface import MembershipError
from steersman_control.raft.messages import Entry, EntryKind, Membership


def add_learner(current: Membership, name: str, address: str) -> Membership:
    """Let a new member receive the log. Raises MembershipError when the name or the address is taken."""
    if not name or not address:
        raise MembershipError("a new member needs a name and an address (host:port)")
    if name in current:
        raise MembershipError(f"{name} is already a member (at {current.addresses.get(name)}): remove it first")
    for other, taken in current.addresses.items():
        if taken == address:
            raise MembershipError(f"address {address} is already used by {other}")
    return msgspec.structs.replace(
        current, learners=current.learners | {name}, addresses={**current.addresses, name: address}
    )


def promote(current: Membership, name: str) -> Membership:
    """Make a learner a voter. Raises MembershipError when it is not a learner."""
    if name in current.voters:
        raise MembershipError(f"{name} is already a voter")
    if name not in current.learners:
        raise MembershipError(f"{name} is not a member: add it first; members are {', '.join(current.names)}")
    return msgspec.structs.replace(current, voters=current.voters | {name}, learners=current.learners - {name})


def remove(current: Membership, name: str) -> Membership:
    """Remove a member. Raises MembershipError if it is unknown or is the last voter."""
    if name not in current:
        raise MembershipError(f"{name} is not a member; members are {', '.join(current.names)}")
    if current.voters == {name}:
        raise MembershipError(f"{name} is the last voter and cannot be removed")
    return msgspec.structs.replace(
        current,
        voters=current.voters - {name},
        learners=current.learners - {name},
        addresses={other: address for other, address in current.addresses.items() if other != name},
    )


def move(current: Membership, addresses: dict[str, str]) -> Membership:
    """Change the addresses of members. The voters stay the same, so any number of members can move at once."""
    updated = {name: addresses.get(name, address) for name, address in current.addresses.items()}
    return msgspec.structs.replace(current, addresses=updated)


class MembershipHistory:
    """The memberships since the last snapshot, so that truncating the log can restore an earlier membership."""

    def __init__(self, base_index: int, base: Membership) -> None:
        self._history: list[tuple[int, Membership]] = [(base_index, base)]

    @property
    def current(self) -> Membership:
        """The effective membership, which is the last one in the log."""
        return self._history[-1][1]

    @property
    def index(self) -> int:
        """The log index of the current membership."""
        return self._history[-1][0]

    def at(self, index: int) -> Membership:
        """Return the membership that was effective at `index`, which must not be before the snapshot."""
        return next(membership for since, membership in reversed(self._history) if since <= index)

    def append(self, entry: Entry) -> None:
        """Record a newly appended log entry if it changes the membership."""
        if entry.kind is EntryKind.MEMBERSHIP and entry.index > self.index:
            self._history.append((entry.index, Membership.decode(entry.data)))

    def truncate(self, index: int) -> bool:
        """Drop the memberships from `index` on, and return whether the current membership changed."""
        length = len(self._history)
        while len(self._history) > 1 and self._history[-1][0] >= index:
            self._history.pop()
        return len(self._history) != length

    def compact(self, index: int) -> None:
        """Drop the memberships that were superseded at or before the snapshot's `index`."""
        while len(self._history) > 1 and self._history[1][0] <= index:
            self._history.pop(0)
