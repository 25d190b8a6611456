"""The copies of volumes in backups, as plain facts. Pruning and restores find a claim's data by the same rule.

A claim's name does not identify its data, because the claim may have been created again. The data ID alone does not
either: a claim that was restored under another name has the original's ID, and both go on to change. Only
the lineage shows from which copies a volume descends (`steersman_common.volumes.lineage`).

Every sequence of copies is in the order of their backups, oldest first. No rule compares times.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

from steersman_common.volumes.lineage import Ancestry


class Quality(StrEnum):
    """How far a saved copy can be trusted."""

    CONSISTENT = "Consistent"  # its files are from one moment
    LIVE = "Live"  # pods may have written while it was made, so its files may not match each other
    UNKNOWN = "Unknown"  # only the backup's manifest can tell, and it could not be read
    DAMAGED = "Damaged"  # its backup is damaged


class SavedCopy(NamedTuple):
    """One volume in one backup.

    Attributes:
        time: when the backup began. It is only for messages.
        claim: as "namespace/name"; "" if the volume had none.
        is_accepted: whether the claim accepted live copies when this live copy was made.
        is_shared: whether this live copy is of a shared volume, whose writes cannot be stopped.
        versions: its lineage, which ends with its own version; empty if it is unknown.
        root: if its lineage is unknown, the version with which that of a volume starts when this copy is restored.
        cluster_id: the ID of the control plane that saved it, which a restore of the state changes; "" if it is unknown.
    """

    backup: str
    time: str
    volume: str
    claim: str
    data_id: str
    quality: Quality = Quality.CONSISTENT
    is_accepted: bool = False
    is_shared: bool = False
    versions: tuple[str, ...] = ()
    root: str = ""
    cluster_id: str = ""

    @property
    def is_consistent(self) -> bool:
        return self.quality == Quality.CONSISTENT

    @property
    def may_be_torn(self) -> bool:
        """Whether this is a live copy that its claim has not accepted."""
        return self.quality == Quality.LIVE and not self.is_accepted

    @property
    def is_restorable(self) -> bool:
        return self.quality in (Quality.CONSISTENT, Quality.LIVE)

    def descends_from(self, other: SavedCopy) -> bool:
        return bool(other.versions) and other.versions[-1] in self.versions[:-1]


class Holder(NamedTuple):
    """A claim, a volume or a trashed volume whose data is looked for. A field is "" if it is unknown or absent."""

    claim: str
    data_id: str = ""
    volume: str = ""
    ancestry: Ancestry = Ancestry()

    @classmethod
    def at(cls, copy: SavedCopy) -> Holder:
        """The volume of a copy, as it was when the copy was made."""
        return cls(copy.claim, copy.data_id, copy.volume, Ancestry(copy.versions, (copy.backup,)))

    def __str__(self) -> str:
        return f"claim {self.claim}" if self.claim else f"volume {self.volume}"

    def owns(self, copy: SavedCopy) -> bool:
        """Whether a copy was made of this holder's data, and not of another claim with the same data ID."""
        is_same_volume = copy.volume == self.volume
        if not self.data_id:
            return is_same_volume
        return copy.data_id == self.data_id and (is_same_volume or copy.claim == self.claim)

    def ancestors(self, copies: Sequence[SavedCopy]) -> list[SavedCopy]:
        """The copies from which this holder's data is known to descend."""
        recorded = self.ancestry.versions
        versions = set(recorded)
        ancestors: list[SavedCopy] = []
        for copy in reversed(copies):
            if copy.data_id != self.data_id:
                continue
            is_ancestor = (copy.versions[-1] if copy.versions else copy.root) in versions
            if not (is_ancestor or ancestors) and copy.backup in self.ancestry.backups and copy.volume == self.volume:
                # The record may not have its version yet. But it may have moved on without it, after a restored state.
                is_ancestor = not (recorded and copy.versions) or recorded[-1] in copy.versions
            if is_ancestor:
                ancestors.append(copy)
                versions.update(copy.versions)  # they may reach further back than the record
        return ancestors[::-1]


def newest(copies: Iterable[SavedCopy]) -> SavedCopy | None:
    return next(reversed(list(copies)), None)


def newest_consistent(copies: Iterable[SavedCopy]) -> SavedCopy | None:
    return newest(copy for copy in copies if copy.is_consistent)
