"""Shares a member's simulation slots between users.

Each user gets at most one slot, and administrators have one more in reserve. That alone would let two users keep all others
out. So a user who finds the slots full gets the next turn: for a while, the users who held the slots leave one of them free.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from steersman.errors import ApiError

AT_ONCE: Final = 2  # concurrent simulations per member; further callers are asked to retry
RESERVED: Final = 1  # additional simulations for administrators, so that other users cannot lock them out
# How long a turn stays valid: longer than a simulation can run, so that a slot becomes free in time.
TURN_S: Final = 360.0
MAX_TURNS: Final = 1000


class _Turn(NamedTuple):
    """A refused user's priority over the users who held the slots at the time of the refusal."""

    holders: frozenset[str]
    expires: float


class SimulationSlots:
    """The running simulations of one member, by owner. Times are seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._owners: list[str] = []
        self._turns: dict[str, _Turn] = {}

    def is_held_by(self, owner: str) -> bool:
        """Whether an owner has a simulation running."""
        return owner in self._owners

    def take(self, owner: str, now: float, *, is_administrator: bool) -> None:
        """Take a slot. Raises ApiError TooManyRequests if the owner may not start a simulation now."""
        self._turns = {waiter: turn for waiter, turn in self._turns.items() if turn.expires > now}
        free = AT_ONCE + (RESERVED if is_administrator else 0) - len(self._owners)
        owes_turn = any(owner in turn.holders for turn in self._turns.values())
        if not is_administrator and owner in self._owners:
            problem = f"a simulation of {owner} is already running on this member: try again when it has finished"
        elif free <= 0:
            problem = f"this member is already running {len(self._owners)} simulations: try again later"
            if len(self._turns) < MAX_TURNS:
                self._turns[owner] = _Turn(frozenset(self._owners) - {owner}, now + TURN_S)
        elif free == 1 and owes_turn and not is_administrator:
            problem = "this member's last simulation slot is kept for a user who asked earlier: try again later"
        else:
            self._turns.pop(owner, None)
            self._owners.append(owner)
            return
        raise ApiError("TooManyRequests", problem, retry_after=5)

    def release(self, owner: str) -> None:
        """Give a slot back."""
        self._owners.remove(owner)
