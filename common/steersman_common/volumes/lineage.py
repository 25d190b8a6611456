"""The lineage of a copy of a volume's data, which tells whether one copy contains another. No clock is involved.

A node gives the data a new random *version* whenever it is read for a backup or a move, and the new copy inherits the
list of versions. So one copy contains another if it has the other's last version, and no pod has mounted the other
since. A version is never given twice, because a pod may start to write while the copy is being made.

A copy without a lineage, as released versions make them, has an unknown relation to every other copy.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct

MAX_VERSIONS: Final = 200  # a copy that is more versions behind has an unknown relation


class Relation(StrEnum):
    """How a copy relates to another copy."""

    SAME = "Same"
    OLDER = "Older"  # the other copy descends from it
    NEWER = "Newer"
    DIVERGED = "Diverged"  # each may have changes that the other lacks
    UNKNOWN = "Unknown"
    UNRELATED = "Unrelated"  # they have different data IDs


class Lineage(Struct, frozen=True):
    """A copy's versions, oldest first, and whether a pod could have written to it since the last one."""

    versions: tuple[str, ...] = ()
    changed: bool = False

    @classmethod
    def parse(cls, text: str) -> Lineage:
        """Return the lineage of a new copy, from the `text` of its original."""
        return cls(tuple(text.split()[-MAX_VERSIONS:]))

    @property
    def text(self) -> str:
        """The versions, as transfers and backups carry them."""
        return " ".join(self.versions)

    def when_copied(self, version: str, *, in_use: bool) -> Lineage:
        """Return the lineage of a copy that is about to be read. `version` is a new random name."""
        return Lineage((*self.versions, version)[-MAX_VERSIONS:], changed=in_use)

    def contains(self, other: Lineage) -> bool:
        return bool(other.versions) and not other.changed and other.versions[-1] in self.versions

    def relation_to(self, other: Lineage) -> Relation:
        if self.contains(other):
            return Relation.SAME if other.contains(self) else Relation.NEWER
        if other.contains(self):
            return Relation.OLDER
        return Relation.UNKNOWN if set(self.versions).isdisjoint(other.versions) else Relation.DIVERGED
