"""Decides whose trash a disk that runs low gives up first, so that one namespace cannot empty the trash of the others.

The namespaces with trash on a disk get equal shares of `GUARANTEED` of it. A volume within its namespace's share is
erased only if the disk is nearly full. For evictions its space counts as free, so pods never suffer for it.

The oldest volumes of the namespace with the most trash go first, and only as many as needed. Inodes are treated alike.

- A pod would be evicted: volumes outside their namespace's share are erased, but only if that prevents the eviction.
- A reserved volume needs space: its own namespace's volumes go first, and then those outside their share.
- Less than the margin is free: any volume may go, those within their share last, because running pods come first.
  If the whole trash cannot restore the margin, they stay until a tenth of the margin is left.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

GUARANTEED: Final = 0.1  # of a disk; less than the default eviction threshold, so the writer is evicted first


class Entry(NamedTuple):
    """A trashed volume, with the bytes or inodes that erasing it would free."""

    uid: str
    namespace: str
    size: int


def guaranteed(entries: Sequence[Entry], capacity: int) -> set[Entry]:
    """Return each namespace's newest volumes that fit into its share. `entries` are oldest first."""
    share = GUARANTEED * capacity / max(1, len({entry.namespace for entry in entries}))
    used, kept = Counter[str](), set()
    for entry in reversed(entries):
        if used[entry.namespace] + entry.size <= share:
            used[entry.namespace] += entry.size
            kept.add(entry)
    return kept


def choose(entries: Sequence[Entry], missing: float, last: set[Entry]) -> list[Entry]:
    """Choose volumes that free `missing`: always the oldest of the namespace with the most trash.

    The volumes in `last` are chosen only when no others are left.
    """
    remaining, used, chosen = [entry for entry in entries if entry.size > 0], Counter[str](), []
    for entry in remaining:
        used[entry.namespace] += entry.size
    while missing > 0 and remaining:
        entry = max(remaining, key=lambda entry: (entry not in last, used[entry.namespace]))
        remaining.remove(entry)
        used[entry.namespace] -= entry.size
        missing -= entry.size
        chosen.append(entry)
    for entry in chosen[::-1]:  # a large volume can make the smaller ones before it unnecessary
        if entry.size <= -missing:
            chosen.remove(entry)
            missing += entry.size
    return chosen


def for_shortage(
    entries: Sequence[Entry], kept: set[Entry], free: int, threshold: int, margin: float, reserve: float
) -> list[Entry]:
    """Choose the volumes to erase so that no pod is evicted, and the disk does not fill up.

    The volumes in `kept` are erased only to keep `margin` free or, if the whole trash cannot do that, `reserve`.
    """
    total = sum(entry.size for entry in entries)
    for_eviction = 0
    if free + total >= threshold:  # otherwise a pod is evicted anyway, which may free enough
        for_eviction = threshold - free - sum(entry.size for entry in kept)
    least = margin if free + total >= margin else reserve
    return choose(entries, max(for_eviction, least - free), kept)


def for_reservation(entries: Sequence[Entry], kept: set[Entry], namespace: str, missing: int) -> list[Entry]:
    """Choose the volumes to erase for a namespace's new volume; none if that volume would not fit anyway."""
    allowed = [entry for entry in entries if entry not in kept or entry.namespace == namespace]
    others = {entry for entry in allowed if entry.namespace != namespace}
    return choose(allowed, missing, others) if missing <= sum(entry.size for entry in allowed) else []
