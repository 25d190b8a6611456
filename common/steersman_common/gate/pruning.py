"""The gate's rule for deleting a backup. Which backups are old enough is the caller's decision.

The newest copy and the newest consistent copy of all data stay while a claim, a volume or the trash has that data. The
state of its node does not matter: data on a dead node needs its backup most. Once nothing has the data, these copies
stay for a period, because the deletion may have been a mistake.

The same period protects every copy from which no intact copy descends: it may have the only rows of a branch that a
recovery or an overwrite has left behind. A consistent copy needs a consistent descendant, and a copy without a lineage
has none. A descendant from a restored cluster does not count: that may be a rehearsal, whose data the original must
not get.

The copies that stay depend only on all copies together. So a caller may ask about many backups, and then delete every
one that is allowed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy, newest, newest_consistent
from steersman_common.text.durations import human_duration
from steersman_common.volumes.data import SALVAGED_FROM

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


def without_descendant(copies: Sequence[SavedCopy]) -> list[SavedCopy]:
    """Return the copies that no intact copy of at least their quality descends from.

    That includes damaged copies, because a repair of the repository may heal them.
    """
    # By version: the cluster ID of each descendant, and whether it is consistent.
    descendants = defaultdict[str, set[tuple[str, bool]]](set)
    for copy in copies:
        if copy.is_restorable:
            for version in copy.versions[:-1]:
                descendants[version].add((copy.cluster_id, copy.is_consistent))

    def is_replaced(copy: SavedCopy) -> bool:
        return bool(copy.versions) and any(
            copy.cluster_id in ("", cluster_id) and (is_consistent or copy.quality == Quality.LIVE)
            for cluster_id, is_consistent in descendants[copy.versions[-1]]
        )

    return [copy for copy in copies if not is_replaced(copy)]


@dataclass(frozen=True)
class Facts:
    """What is known about one cluster.

    Attributes:
        copies: the copies in all of its backups, oldest first.
        holders: its claims, volumes and trashed volumes. None if they are unknown.
        awaited: the backups from which a claim is being restored, each with that claim.
        salvaged: the backups from which a claim has got only a part of its files, each with that claim.
    """

    copies: Sequence[SavedCopy]
    holders: Sequence[Holder] | None
    awaited: Mapping[str, str]
    salvaged: Mapping[str, str]

    @cached_property
    def _by_data(self) -> dict[str, list[SavedCopy]]:
        by_data = defaultdict[str, list[SavedCopy]](list)
        for copy in self.copies:
            by_data[copy.data_id].append(copy)
        return dict(by_data)

    def _own_copies(self, holder: Holder) -> list[SavedCopy]:
        return list(filter(holder.owns, self._by_data.get(holder.data_id, ()) if holder.data_id else self.copies))

    def _needed_by(self, holder: Holder) -> list[SavedCopy]:
        """A holder's last copies. For what it lacks, those of its data under another name, or else of its name.

        Its last ancestors stay too, because a recovery takes no other copy by itself.
        """
        kept = last_copies(self._own_copies(holder))
        same_data = self._by_data.get(holder.data_id, [])
        if not any(copy.is_restorable for copy in kept):
            kept += last_copies(same_data)
        elif not any(copy.is_consistent for copy in kept) and (consistent := newest_consistent(same_data)):
            kept.append(consistent)
        if holder.claim and not any(copy.is_restorable for copy in kept):
            kept += last_copies([copy for copy in self.copies if copy.claim == holder.claim])
        return list(dict.fromkeys([*kept, *last_copies(holder.ancestors(same_data))]))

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

    @cached_property
    def of_abandoned_changes(self) -> list[SavedCopy]:
        """The other copies that may have changes that no later copy has."""
        others = {*self.of_existing_data, *self.of_deleted_data}
        return [copy for copy in without_descendant(self.copies) if copy not in others]


@dataclass(frozen=True, slots=True)
class Prune:
    """Delete a backup. `deleted_age_s` is for how long only deleted or replaced data has needed it (`DeletedAge`)."""

    backup: str
    facts: Facts
    deleted_age_s: float
    deleted_period_s: float

    def refusal(self) -> str:
        if need := self._need():
            return need
        remaining_s = self.deleted_period_s - self.deleted_age_s
        if self.loss and remaining_s > 0:
            return (
                f"it has {self.loss}. Such a copy is kept for {human_duration(self.deleted_period_s)}, of which "
                f"{human_duration(remaining_s)} remain"
            )
        return ""

    @property
    def is_kept_only_for_period(self) -> bool:
        return bool(self.loss) and not self._need()

    @property
    def loss(self) -> str:
        """Describe the deleted or replaced data that only this backup may have; "" if there is none."""
        abandoned = self._own(self.facts.of_abandoned_changes)
        kinds = {
            "the last copy of deleted data of {}": self._own(self.facts.of_deleted_data),
            "a copy of {} that no later intact copy of the same cluster descends from": [
                copy for copy in abandoned if copy.versions
            ],
            "a copy of {} without a lineage, whose changes later copies may lack": [
                copy for copy in abandoned if not copy.versions
            ],
        }
        return ", and ".join(text.format(_saved_as(copies)) for text, copies in kinds.items() if copies)

    def _own(self, copies: Iterable[SavedCopy]) -> list[SavedCopy]:
        return [copy for copy in copies if copy.backup == self.backup]

    def _need(self) -> str:
        """Why the backup must stay without a time limit."""
        if claim := self.facts.awaited.get(self.backup):
            return f"claim {claim} is being restored from it"
        if claim := self.facts.salvaged.get(self.backup):
            return f"claim {claim} lacks some of its files, and has the annotation {SALVAGED_FROM}"
        if self.facts.holders is None and (last := self._own(self.facts.of_deleted_data)):
            return f"it has the last copy of {_saved_as(last)}, which may still exist"
        needed = self._own(self.facts.of_existing_data)
        if not needed:
            return ""
        kind = "consistent copy" if all(copy.is_consistent for copy in needed) else "copy"
        holders = [holder for copy in needed for holder in self.facts.of_existing_data[copy]]
        saved_as = _saved_as(needed)
        reason = f"it has the last {kind} of {saved_as}, whose data is in a volume or in the trash"
        if (names := _listed(holders)) != saved_as:
            reason += f" as {names}"
        return f"{reason}, or was at the newest backup"


def _saved_as(copies: Sequence[SavedCopy]) -> str:
    return _listed([Holder.at(copy) for copy in copies])


def _listed(holders: Sequence[Holder]) -> str:
    names = sorted(set(map(str, holders)))
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(names[:MAX_NAMES]) + more
