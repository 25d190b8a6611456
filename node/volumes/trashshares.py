"""Decides whose trash a disk that runs low gives up first, so that one namespace cannot empty the trash of the others.

The namespaces with trash on a disk get equal shares of `GUARANTEED` of it. A volume within its namespace's share is
erased only if the disk is nearly full. For evictions its space counts as free, so pods never suffer for it.

The oldest volumes of the namespace with the most trash go first, and only as many as needed. Inodes are treated alike.
Clones that hold blocks jointly (`trashclones`) free them only if all are chosen.

- A pod would be evicted: volumes outside their namespace's share are erased, but only if that prevents the eviction.
- A reserved volume needs space: its own namespace's volumes go first, and then those outside their share.
- Less than the margin is free: any volume may go, those within their share last, because running pods come first.
  If the whole trash cannot restore the margin, they stay until a tenth of the margin is left.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from node.volumes.trashclones import Joint, apportioned

GUARANTEED: Final = 0.1  # of a disk; less than the default eviction threshold, so the writer is evicted first


class Entry(NamedTuple):
    """A trashed volume, with the bytes or inodes that erasing it would free."""

    uid: str
    namespace: str
    size: int
    joint: frozenset[Joint] = frozenset()  # more bytes, which it frees only together with its clones


def held(entries: Collection[Entry]) -> int:
    """Return the space that stays allocated as long as these volumes exist."""
    joint = {part for entry in entries for part in entry.joint}
    return sum(entry.size for entry in entries) + sum(part.size for part in joint)


def freed(entries: Collection[Entry]) -> int:
    """Return the space that erasing exactly these volumes frees."""
    uids = {entry.uid for entry in entries}
    joint = {part for entry in entries for part in entry.joint}
    return sum(entry.size for entry in entries) + sum(part.size for part in joint if part.uids <= uids)


def guaranteed(entries: Sequence[Entry], capacity: int) -> set[Entry]:
    """Return each namespace's newest volumes that fit into its share. `entries` are oldest first."""
    share = GUARANTEED * capacity / max(1, len({entry.namespace for entry in entries}))
    used = Counter[str]()
    counted: dict[str, set[Joint]] = defaultdict(set)  # by namespace
    kept = set()
    for entry in reversed(entries):
        size = entry.size + sum(part.size for part in entry.joint - counted[entry.namespace])
        if used[entry.namespace] + size <= share:
            used[entry.namespace] += size
            counted[entry.namespace] |= entry.joint
            kept.add(entry)
    return kept


def choose(entries: Sequence[Entry], missing: float, last: set[Entry]) -> list[Entry]:
    """Choose volumes that free `missing`: always the oldest of the namespace with the most trash.

    The volumes in `last` are chosen only when no others are left.
    """
    remaining = [entry for entry in entries if entry.size > 0 or entry.joint]
    used = Counter[str]()
    for entry in remaining:
        used[entry.namespace] += apportioned(entry.size, entry.joint)
    chosen: list[Entry] = []
    while remaining and freed(chosen) < missing:
        entry = max(remaining, key=lambda entry: (entry not in last, used[entry.namespace]))
        remaining.remove(entry)
        used[entry.namespace] -= apportioned(entry.size, entry.joint)
        chosen.append(entry)
    needed = min(missing, freed(chosen))
    for entry in chosen[::-1]:  # a large volume can make the smaller ones before it unnecessary
        others = [other for other in chosen if other is not entry]
        if freed(others) >= needed:
            chosen = others
    return chosen


def for_shortage(
    entries: Sequence[Entry], kept: set[Entry], free: int, threshold: int, margin: float, reserve: float
) -> list[Entry]:
    """Choose the volumes to erase so that no pod is evicted, and the disk does not fill up.

    The volumes in `kept` are erased only to keep `margin` free or, if the whole trash cannot do that, `reserve`.
    """
    total = freed(entries)
    for_eviction = 0
    if free + total >= threshold:  # otherwise a pod is evicted anyway, which may free enough
        for_eviction = threshold - free - held(kept)
    least = margin if free + total >= margin else reserve
    return choose(entries, max(for_eviction, least - free), kept)


def for_reservation(entries: Sequence[Entry], kept: set[Entry], namespace: str, missing: int) -> list[Entry]:
    """Choose the volumes to erase for a namespace's new volume; none if that volume would not fit anyway."""
    allowed = [entry for entry in entries if entry not in kept or entry.namespace == namespace]
    others = {entry for entry in allowed if entry.namespace != namespace}
    return choose(allowed, missing, others) if missing <= freed(allowed) else []
