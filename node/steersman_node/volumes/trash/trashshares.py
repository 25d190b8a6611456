"""Decides which trash a disk gives up when it is about to be full, so that one namespace cannot empty that of the others.

The namespaces with trash on a disk get equal shares of `GUARANTEED` of it. The volumes within a share go last.

The oldest volumes of the namespace with the most trash go first, and only as many as needed. Inodes are treated alike.
Clones that hold blocks jointly (`trashclones`) free them only if all are chosen.

Trash that cannot restore the disk's margin stays until only a last reserve is free, because an eviction may come first.
Trash that would free next to nothing always stays.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from steersman_node.volumes.space.trashclones import Joint, apportioned

GUARANTEED: Final = 0.1  # of a disk
LEAST_GAIN: Final = 0.1  # of the reserve: freeing less would delay the failure of writes only by a moment


class Entry(NamedTuple):
    """A trashed volume, with the bytes or inodes that erasing it would free."""

    uid: str
    namespace: str
    size: int
    joint: frozenset[Joint] = frozenset()  # more bytes, which it frees only together with its clones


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


def for_full_disk(entries: Sequence[Entry], capacity: int, free: int, margin: float, reserve: float) -> list[Entry]:
    """Choose the volumes to erase to keep `margin` free or, if the whole trash cannot do that, `reserve`."""
    total = freed(entries)
    least_gain = LEAST_GAIN * reserve
    level = margin if free + total >= margin else reserve
    if free >= level or total < least_gain:
        return []
    return choose(entries, max(level - free, least_gain), guaranteed(entries, capacity))
