"""Majority arithmetic for elections and commits, as pure functions of the voters."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from enum import Enum


class VoteResult(Enum):
    """The state of an election."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def has_majority(voters: Collection[str], agrees: Callable[[str], bool]) -> bool:
    """Return whether more than half of the voters agree. An empty set of voters has no majority."""
    return 2 * sum(1 for name in voters if agrees(name)) > len(voters)


def vote_result(voters: Collection[str], votes: Mapping[str, bool]) -> VoteResult:
    """Count the votes. The election is pending while the missing votes could still decide it."""
    granted = sum(1 for name in voters if votes.get(name) is True)
    refused = sum(1 for name in voters if votes.get(name) is False)
    if 2 * granted > len(voters):
        return VoteResult.WON
    if 2 * (len(voters) - refused) <= len(voters):
        return VoteResult.LOST
    return VoteResult.PENDING


def committed_index(voters: Collection[str], match: Callable[[str], int]) -> int:
    """Return the highest index that a majority of the voters have stored durably (Raft paper §5.3, §5.4).

    With the voters' indexes in descending order, n // 2 + 1 voters have reached the index at position n // 2.
    """
    if not voters:
        return 0
    return sorted(map(match, voters), reverse=True)[len(voters) // 2]
