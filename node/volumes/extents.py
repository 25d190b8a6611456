"""Finds the blocks that a file shares with a clone or a snapshot. Deleting the file does not free them.

See FIEMAP in the kernel's Documentation/filesystems/fiemap.rst.
"""

from __future__ import annotations

import fcntl
import os
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from node.host import mounts

SHARING_FILE_SYSTEMS: Final = ("xfs", "btrfs")
FS_IOC_FIEMAP: Final = 0xC020660B
HEADER: Final = struct.Struct("=QQ4xII4x")  # struct fiemap: start, length, extents returned, extents wanted
EXTENT: Final = struct.Struct("=QQQ16xI12x")  # struct fiemap_extent
EXTENTS_PER_CALL: Final = 128
LAST: Final = 0x1
SHARED: Final = 0x2000
END_OF_FILE: Final = 2**63 - 1


class Extent(NamedTuple):
    start: int  # in the file
    address: int  # on the disk
    length: int
    flags: int


def can_share(directory: Path) -> bool:
    """Whether the files in a directory can share blocks."""
    return mounts.type_at(directory) in SHARING_FILE_SYSTEMS


def shared_extents(file: str | Path) -> list[Extent]:
    """Return the shared parts of a regular file. Raises OSError."""
    handle = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        return [extent for extent in _extents(handle) if extent.flags & SHARED]
    finally:
        os.close(handle)


def repeated_bytes(groups: Sequence[Sequence[Extent]]) -> list[int]:
    """Count the bytes that several of these extents have in common. Each counts once, for one of its groups.

    The kernel does not say who else shares a block. One that occurs twice here is presumed to have no other user.
    """
    totals = [0] * len(groups)
    ranges = sorted(
        (extent.address, extent.address + extent.length, group)
        for group, members in enumerate(groups)
        for extent in members
    )
    seen_to = 0
    counted_to = 0
    furthest_group = 0  # the group of the extent that ends at `seen_to`
    for start, end, group in ranges:
        overlap_end = min(end, seen_to)
        totals[min(group, furthest_group)] += max(0, overlap_end - max(start, counted_to))
        counted_to = max(counted_to, overlap_end)
        if end > seen_to:
            seen_to, furthest_group = end, group
    return totals


def _extents(handle: int) -> Iterator[Extent]:
    start = 0
    while True:
        buffer = bytearray(HEADER.size + EXTENTS_PER_CALL * EXTENT.size)
        HEADER.pack_into(buffer, 0, start, END_OF_FILE - start, 0, EXTENTS_PER_CALL)
        fcntl.ioctl(handle, FS_IOC_FIEMAP, buffer)
        _, _, count, _ = HEADER.unpack_from(buffer)
        extents = [Extent(*fields) for fields in EXTENT.iter_unpack(buffer[HEADER.size :])][:count]
        yield from extents
        if not extents or extents[-1].flags & LAST:
            return
        start = extents[-1].start + extents[-1].length
