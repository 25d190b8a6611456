"""Finds, fills and punches the holes of an image on ext4 or XFS. All functions block, and raise OSError."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final

from steersman_node.volumes.files import extents

KEEP_SIZE: Final = 0x1  # flags of fallocate(2)
PUNCH_HOLE: Final = 0x2


def find(handle: int, start: int = 0) -> list[range]:
    """Return the parts of a file from `start` on that have no disk space. SEEK_HOLE counts unwritten parts too."""
    size = os.fstat(handle).st_size
    found = []
    for extent in extents.of_file(handle, start):
        if start < min(extent.start, size):
            found.append(range(start, min(extent.start, size)))
        start = extent.start + extent.length
    if start < size:
        found.append(range(start, size))
    return found


def overhead(status: os.stat_result, holes: Iterable[range]) -> int:
    """Return the disk space that a file takes besides its extents. It is too low if the file has other holes too."""
    return status.st_blocks * 512 - status.st_size + sum(map(len, holes))


def fill(handle: int, holes: Iterable[range], wanted: range) -> None:
    """Allocate the holes within `wanted`. XFS would ask for free space also for the parts that are allocated."""
    for hole in holes:
        if part := range(max(hole.start, wanted.start), min(hole.stop, wanted.stop)):
            extents.fallocate(handle, KEEP_SIZE, part)


def punch(handle: int, part: range) -> None:
    if part:
        extents.fallocate(handle, KEEP_SIZE | PUNCH_HOLE, part)
