"""The gate's rule for deleting a backup. Which backups are old enough is the caller's decision.

The newest copy and the newest consistent copy of all data stay while a claim, a volume or the trash has that data. The
state of its node does not matter: data on a dead node needs its backup most. Once nothing has the data, these copies
stay for a period, because the deletion may have been a mistake.

The copies that stay depend only on all copies together. So a caller may ask about many backups, and then delete every
one that is allowed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, NamedTuple

from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy, newest, newest_consistent
from steersman_common.text.durations import human_duration

DAY_S: Final = 24 * 3600
DELETED_PERIOD_S: Final = 30 * DAY_S  # how long the last copy of deleted data stays
# The most that one pruning adds to that time. A smaller step makes the period longer for those who prune rarely.
MAX_STEP_S: Final = 7 * DAY_S
MAX_NAMES: Final = 5  # the most claims that a reason names


class DeletedAge(NamedTuple):
    """For how long a backup has been kept only for deleted data, and the clock's reading when that was counted.

    The age is a sum of limited steps, so a clock that jumps takes at most `MAX_STEP_S` off the period. A step back is
    subtracted, so two machines that prune with different clocks do not add up their difference.
    """

    age_s: int
    counted_at_s: int

    def at(self, now_s: int) -> DeletedAge:
        step_s = max(-MAX_STEP_S, min(now_s - self.counted_at_s, MAX_STEP_S))
        return DeletedAge(max(0, self.age_s + step_s), now_s)


def last_copies(copies: Sequence[SavedCopy]) -> list[SavedCopy]:
    """Of the copies of one claim's data, return those that no other copy can replace."""
    last = newest(copy for copy in copies if copy.is_restorable)
    consistent = newest_consistent(copies)
    kept = [copy for copy in (last, consistent) if copy is not None]
    since_consistent = copies[copies.index(consistent) :] if consistent else copies
    kept += [copy for copy in since_consistent if copy.quality == Quality.UNKNOWN]
    if copies and copies[-1].quality == Quality.DAMAGED:  # the damage may be in another archive
        kept.append(copies[-1])
    return kept


@dataclass(frozen=True)
class Facts:
    """What is known about one cluster.

    Attributes:
        copies: the copies in all of its backups, oldest first.
        holders: its claims, volumes and trashed volumes. None if they are unknown.
        awaited: the backups from which a claim is being restored, each with that claim.
    """

    copies: Sequence[SavedCopy] = ()
    holders: Sequence[Holder] | None = None
    awaited: Mapping[str, str] = field(default_factory=dict)

    @cached_property
    def _by_data(self) -> dict[str, list[SavedCopy]]:
        by_data = defaultdict[str, list[SavedCopy]](list)
        for copy in self.copies:
            by_data[copy.data_id].append(copy)
        return dict(by_data)

    def _own_copies(self, holder: Holder) -> list[SavedCopy]:
        return list(filter(holder.owns, self._by_data.get(holder.data_id, ()) if holder.data_id else self.copies))

    def _needed_by(self, holder: Holder) -> list[SavedCopy]:
        """A holder's last copies. For what it lacks, those of its data under another name, or else of its name."""
        kept = last_copies(self._own_copies(holder))
        same_data = self._by_data.get(holder.data_id, [])
        if not any(copy.is_restorable for copy in kept):
            kept += last_copies(same_data)
        elif not any(copy.is_consistent for copy in kept) and (consistent := newest_consistent(same_data)):
            kept.append(consistent)
        if holder.claim and not any(copy.is_restorable for copy in kept):
            kept += last_copies([copy for copy in self.copies if copy.claim == holder.claim])
        return kept

    @cached_property
    def of_existing_data(self) -> dict[SavedCopy, list[Holder]]:
        """The copies that existing data needs, each with the holders that need it."""
        needed = defaultdict[SavedCopy, list[Holder]](list)
        for holder in self.holders or ():
            for copy in self._needed_by(holder):
                needed[copy].append(holder)
        return dict(needed)

    @cached_property
    def of_deleted_data(self) -> list[SavedCopy]:
        """The last copies of the data that no known holder has."""
        owned = {copy for holder in self.holders or () for copy in self._own_copies(holder)}
        series = defaultdict[tuple[str, str], list[SavedCopy]](list)
        for copy in self.copies:
            if copy not in owned:
                series[copy.data_id, copy.claim].append(copy)
        return [copy for copies in series.values() for copy in last_copies(copies)]


@dataclass(frozen=True, slots=True)
class Prune:
    """Delete a backup. `deleted_age_s` is for how long only deleted data has needed it (see `DeletedAge`)."""

    backup: str
    facts: Facts
    deleted_age_s: float = 0
    deleted_period_s: float = DELETED_PERIOD_S

    def refusal(self) -> str:
        if need := self._need():
            return need
        remaining_s = self.deleted_period_s - self.deleted_age_s
        if self.deleted_data and remaining_s > 0:
            return (
                f"it has the last copy of deleted data of {self.deleted_data}. Such a copy is kept for "
                f"{human_duration(self.deleted_period_s)}, of which {human_duration(remaining_s)} remain"
            )
        return ""

    @property
    def is_only_for_deleted_data(self) -> bool:
        return bool(self.deleted_data) and not self._need()

    @property
    def deleted_data(self) -> str:
        """Name the claims of whose deleted data the backup has a last copy; "" if there are none."""
        copies = (copy for copy in self.facts.of_deleted_data if copy.backup == self.backup)
        return _listed([Holder(copy.claim, copy.data_id, copy.volume) for copy in copies])

    def _need(self) -> str:
        """Why the backup must stay without a time limit."""
        if claim := self.facts.awaited.get(self.backup):
            return f"claim {claim} is being restored from it"
        if self.facts.holders is None and self.deleted_data:
            return f"it has the last copy of {self.deleted_data}, which may still exist"
        needed = [copy for copy in self.facts.of_existing_data if copy.backup == self.backup]
        if not needed:
            return ""
        kind = "consistent copy" if all(copy.is_consistent for copy in needed) else "copy"
        holders = [holder for copy in needed for holder in self.facts.of_existing_data[copy]]
        saved_as = _listed([Holder(copy.claim, copy.data_id, copy.volume) for copy in needed])
        reason = f"it has the last {kind} of {saved_as}, whose data is in a volume or in the trash"
        if (names := _listed(holders)) != saved_as:
            reason += f" as {names}"
        return f"{reason}, or was at the newest backup"


def _listed(holders: Sequence[Holder]) -> str:
    names = sorted(set(map(str, holders)))
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(names[:MAX_NAMES]) + more
