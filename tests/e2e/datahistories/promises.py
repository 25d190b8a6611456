"""The invariant that knows none of the product's rules, and must import none.

Every row that a disk, the trash or a backup held stays recoverable, until one of these happens:

- Its stated period ends. For a backup, that is 30 days unless the user has given `prune` another period.
- For a backup: an intact copy in a backup descends from it. A copy of live files may be torn, so it replaces only
  other such copies.
- The user erases it, or the test destroys it.

The only excuse is for trash on a disk that the test itself has measured as full. What the product says, such as a
warning that data may be erased, excuses nothing. Descent is the test's own record of what each write replaced.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

BACKUP_PERIOD_S = 30 * 24 * 3600


class Ancestry:
    """Each write has a label. `parents` has the label that it replaced, unless its volume was empty."""

    def __init__(self) -> None:
        self.parents: dict[str, str] = {}

    def line(self, label: str) -> list[str]:
        """A label and its ancestors, newest first."""
        labels = [label]
        while labels[-1] in self.parents:
            labels.append(self.parents[labels[-1]])
        return labels

    def descends(self, label: str, ancestor: str) -> bool:
        return ancestor in self.line(label)

    def describe(self, label: str) -> str:
        return " < ".join(self.line(label))


class Saved(NamedTuple):
    """A copy in a backup that the test could read."""

    backup: str
    label: str
    is_live: bool


class Stored(NamedTuple):
    """A copy on a disk."""

    node: str
    directory: str
    label: str


class Promises:
    """Decides which losses break the invariant. All times are seconds on one clock."""

    def __init__(self, ancestry: Ancestry) -> None:
        self._ancestry = ancestry
        self._saved_at: dict[Saved, float] = {}
        self._ends_at: dict[Stored, float] = {}

    def end(self, copies: Iterable[Stored], at: float) -> None:
        """The user has erased these copies, or has stated that their period ends at this time."""
        self._ends_at |= dict.fromkeys(copies, at)

    def renew(self, copies: Iterable[Stored]) -> None:
        """Claims have these copies, so an earlier end no longer applies."""
        for copy in copies:
            self._ends_at.pop(copy, None)

    def may_leave_disk(self, copy: Stored, now: float, *, is_trash: bool, full_disks: Collection[str]) -> bool:
        has_ended = copy in self._ends_at and self._ends_at[copy] <= now
        return has_ended or (is_trash and copy.node in full_disks)

    def destroyed(self, remaining: Collection[Saved]) -> None:
        """The test has damaged the repository, and only these copies remain."""
        self._saved_at = {copy: time for copy, time in self._saved_at.items() if copy in remaining}

    def lost_from_backups(self, present: Collection[Saved], now: float, period_s: float) -> list[Saved]:
        """Take the repository's intact copies, and return those that have left it too early since the last call."""
        lost = [
            copy
            for copy, saved_at in self._saved_at.items()
            if now - saved_at < period_s and not any(self._replaces(other, copy) for other in present)
        ]
        self._saved_at = {copy: self._saved_at.get(copy, now) for copy in present}
        return lost

    def _replaces(self, later: Saved, earlier: Saved) -> bool:
        return self._ancestry.descends(later.label, earlier.label) and (earlier.is_live or not later.is_live)
