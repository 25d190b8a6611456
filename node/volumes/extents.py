"""Finds the blocks that a file shares with a clone or a snapshot. Deleting the file does not free them.

See FIEMAP in the kernel's Documentation/filesystems/fiemap.rst.
"""

from __future__ import annotations

import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from node.host import mounts

SHARING_FILE_SYSTEMS: Final = ("xfs", "btrfs")
FS_IOC_FIEMAP: Final = 0xC020660B
HEADER: Final = struct.Struct("=QQ4xII4x")  # struct fiemap: start, length, extents returned, extents wanted
EXTENT: Final = struct.Struct("=Q8xQ16xI12x")  # struct fiemap_extent: start, length, flags
EXTENTS_PER_CALL: Final = 128
LAST: Final = 0x1
SHARED: Final = 0x2000
END_OF_FILE: Final = 2**63 - 1


class _Extent(NamedTuple):
    start: int
    length: int
    flags: int


def can_share(directory: Path) -> bool:
    """Whether the files in a directory can share blocks."""
    return mounts.type_at(directory) in SHARING_FILE_SYSTEMS


def shared_bytes(file: str | Path) -> int:
    """Return how many bytes of a regular file are shared. Raises OSError."""
    handle = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        return sum(extent.length for extent in _extents(handle) if extent.flags & SHARED)
    finally:
        os.close(handle)


def _extents(handle: int) -> Iterator[_Extent]:
    start = 0
    while True:
        buffer = bytearray(HEADER.size + EXTENTS_PER_CALL * EXTENT.size)
        HEADER.pack_into(buffer, 0, start, END_OF_FILE - start, 0, EXTENTS_PER_CALL)
        fcntl.ioctl(handle, FS_IOC_FIEMAP, buffer)
        _, _, count, _ = HEADER.unpack_from(buffer)
        extents = [_Extent(*fields) for fields in EXTENT.iter_unpack(buffer[HEADER.size :])][:count]
        yield from extents
        if not extents or extents[-1].flags & LAST:
            return
        start = extents[-1].start + extents[-1].length
