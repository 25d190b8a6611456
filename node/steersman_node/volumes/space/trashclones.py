"""Decides what erasing trashed volumes frees on a disk where clones share blocks. Pure.

A block is freed only when all its holders are erased. So a block that a live volume holds counts for nothing, and a
block that several trashed volumes hold counts for them jointly.

A clone that would free next to nothing is *spared*: it counts as empty, so it is never erased to free space. Its blocks
then count for no other volume either.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from steersman_node.volumes.files.extents import OTHERS

# A clone is spared if it frees less than both of these. Higher values would let spared clones fill the disk.
SPARED_SHARE: Final = 0.05  # of the bytes that stay allocated without it
SPARED_MAX_BYTES: Final = 64 << 20
INODE_BYTES: Final = 512  # XFS allocates inodes from free space, so a full disk is short of inodes too


class Joint(NamedTuple):
    """Bytes that are freed only if all of these trashed volumes are erased."""

    uids: frozenset[str]
    size: int


class Usage(NamedTuple):
    """What erasing a volume frees by itself, and together with others."""

    size: int
    inodes: int
    joint: frozenset[Joint] = frozenset()


def apportioned(size: int, joint: frozenset[Joint]) -> int:
    """Return a volume's own size plus an equal part of the bytes that it holds jointly."""
    return size + sum(part.size // len(part.uids) for part in joint)


def freeable(own: Mapping[str, Usage], by_holders: Mapping[frozenset[str], int]) -> dict[str, Usage]:
    """Add the shared blocks that can be freed to each volume's `own` usage. Both arguments go by UID."""
    parts: dict[str, list[Joint]] = {uid: [] for uid in own}
    for holders, size in by_holders.items():
        for uid in holders - {OTHERS}:
            parts[uid].append(Joint(holders, size))
    staying = {OTHERS}
    while spared := {uid for uid in own.keys() - staying if _is_spared(own[uid], parts[uid], staying)}:
        staying |= spared
    usages = {}
    for uid, usage in own.items():
        freed = [part for part in parts[uid] if part.uids.isdisjoint(staying)]
        alone = sum(part.size for part in freed if len(part.uids) == 1)
        joint = frozenset(part for part in freed if len(part.uids) > 1)
        usages[uid] = Usage(0, 0) if uid in staying else Usage(usage.size + alone, usage.inodes, joint)
    return usages


def _is_spared(own: Usage, parts: list[Joint], staying: set[str]) -> bool:
    allocated = sum(part.size for part in parts if not part.uids.isdisjoint(staying))
    freed = own.size + own.inodes * INODE_BYTES + sum(part.size for part in parts) - allocated
    return freed < min(SPARED_SHARE * allocated, SPARED_MAX_BYTES)
