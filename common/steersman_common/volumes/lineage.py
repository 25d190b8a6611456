"""The lineage of a copy of a volume's data, which tells whether one copy contains another. No clock is involved.

A node gives the data a new random *version* whenever it is read for a backup or a move, and the new copy inherits the
list of versions. So one copy contains another if it has the other's last version, and no pod has mounted the other
since. A version is never given twice, because a pod may start to write while the copy is being made.

A copy without a lineage, as released versions make them, has an unknown relation to every other copy.

A dead node cannot tell the lineage of its volumes, so each PersistentVolume has an `Ancestry` too.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from msgspec import Struct

VERSION_LENGTH: Final = 10
MAX_VERSIONS: Final = 200  # a copy that is more versions behind has an unknown relation
MAX_BACKUPS: Final = 5  # in an ancestry. It needs only those whose versions the node has not reported yet

# The annotations of a PersistentVolume that hold its `Ancestry`.
LINEAGE: Final = "steersman.io/lineage"
BACKUPS: Final = "steersman.io/backups"
# Annotation of a PersistentVolume: the UIDs and epochs of those that it has replaced on other nodes, the oldest first.
# A copy records the UID of the volume that used it last. So a copy with one of these has not been used since.
PREDECESSORS: Final = "steersman.io/predecessors"
MAX_PREDECESSORS: Final = 40  # a copy that is further behind counts as a possible successor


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


class Ancestry(Struct, frozen=True):
    """The copies from which a volume descends, as the store records them.

    The agent reports the versions, and a restore sets them. A backup adds its ID before it saves the cluster's state.
    So a state that is restored from it knows this backup, although its copies were made later. The same holds if a node
    dies before its report. The IDs are dropped when the volume's data is replaced.

    No node knows the versions of a shared volume. Backups record them, and they are dropped whenever they may be
    wrong: when the data is replaced, and when the state is restored.
    """

    versions: tuple[str, ...] = ()
    backups: tuple[str, ...] = ()

    @classmethod
    def of(cls, annotations: Mapping[str, str]) -> Ancestry:
        return cls(Lineage.parse(annotations.get(LINEAGE, "")).versions, tuple(annotations.get(BACKUPS, "").split()))

    @property
    def annotations(self) -> dict[str, str | None]:
        """The merge patch that records this ancestry."""
        return {LINEAGE: " ".join(self.versions) or None, BACKUPS: " ".join(self.backups) or None}

    def with_backup(self, backup: str) -> Ancestry:
        return Ancestry(self.versions, (*self.backups, backup)[-MAX_BACKUPS:])

    def with_versions(self, versions: tuple[str, ...]) -> Ancestry:
        """Return the ancestry of a volume whose node has found these versions."""
        is_continued = not self.versions or self.versions[-1] in versions
        return Ancestry(versions, self.backups if is_continued else ())
