"""Finds the blocks that a file shares with a clone or a snapshot. Deleting the file does not free them.

On XFS, it can also give a file its own copies of them.

See FIEMAP in the kernel's Documentation/filesystems/fiemap.rst.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import stat
import struct
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple

from steersman_node.host import mounts

SHARING_FILE_SYSTEMS: Final = ("xfs", "btrfs")
FS_IOC_FIEMAP: Final = 0xC020660B
HEADER: Final = struct.Struct("=QQ4xII4x")  # struct fiemap: start, length, extents returned, extents wanted
EXTENT: Final = struct.Struct("=QQQ16xI12x")  # struct fiemap_extent
EXTENTS_PER_CALL: Final = 128
LAST: Final = 0x1
SHARED: Final = 0x2000
END_OF_FILE: Final = 2**63 - 1
FALLOC_FL_UNSHARE_RANGE: Final = 0x40
UNSHARE_BYTES: Final = 16 << 20  # per call; reads and writes of the file wait meanwhile
BTRFS_IOC_LOGICAL_INO: Final = 0xC0389424
LOGICAL_INO_ARGS: Final = struct.Struct("=QQ32xQ")  # the block's address, and the size and address of the result
REFERENCES: Final = struct.Struct("=8xII")  # struct btrfs_data_container: numbers returned, numbers that did not fit
REFERENCE: Final = struct.Struct("=16xQ")  # after an inode and an offset: the subvolume
REFERENCES_BYTES: Final = 64 << 10  # the kernel's limit
OTHERS: Final = "(others)"  # as a holder of blocks: files that will not be deleted

_libc = ctypes.CDLL(None, use_errno=True)


class Extent(NamedTuple):
    start: int  # in the file
    address: int  # on the disk
    length: int
    flags: int


def can_share(directory: Path) -> bool:
    """Whether the files in a directory can share blocks."""
    return mounts.type_at(directory) in SHARING_FILE_SYSTEMS


def shared_extents(file: str | Path, device: int) -> list[Extent]:
    """Return the shared parts of a regular file on a device. Raises OSError.

    A pod may have replaced the file or its directory, so nothing else is opened for reading.
    """
    with ExitStack() as stack:
        location = os.open(file, os.O_PATH | os.O_NOFOLLOW)
        stack.callback(os.close, location)
        status = os.fstat(location)
        if not stat.S_ISREG(status.st_mode) or status.st_dev != device:
            return []
        handle = os.open(f"/proc/self/fd/{location}", os.O_RDONLY | os.O_NONBLOCK)
        stack.callback(os.close, handle)
        return [extent for extent in of_file(handle) if extent.flags & SHARED]


def unshare(file: Path, extent: Extent) -> None:
    """Give a file its own copy of an extent. The file may be in use. Raises OSError."""
    stop = extent.start + extent.length
    with file.open("r+b", buffering=0) as opened:
        for start in range(extent.start, stop, UNSHARE_BYTES):
            fallocate(opened.fileno(), FALLOC_FL_UNSHARE_RANGE, range(start, min(start + UNSHARE_BYTES, stop)))


def fallocate(handle: int, mode: int, part: range) -> None:
    """Change the disk space of a part of a file. Unlike `os.posix_fallocate`, this never writes zeros instead. Raises OSError."""
    if _libc.fallocate(handle, mode, ctypes.c_int64(part.start), ctypes.c_int64(len(part))):
        raise OSError(ctypes.get_errno(), f"fallocate: {os.strerror(ctypes.get_errno())}")


def shared_below(roots: Iterable[Path], device: int, skipped: Iterable[Path]) -> list[Extent]:
    """Return the shared parts of a device's files at or below `roots`, except those at or below `skipped`.

    Pods are using these files, so any that cannot be read is left out.
    """
    seen = set()  # inodes
    for path in skipped:
        with suppress(OSError):
            seen.add(path.lstat().st_ino)
    found = []
    waiting = [os.path.realpath(root) for root in roots]
    while waiting:
        name = waiting.pop()
        with suppress(OSError):
            status = os.lstat(name)
            if status.st_dev != device or status.st_ino in seen:
                continue
            if stat.S_ISDIR(status.st_mode):
                seen.add(status.st_ino)
                with os.scandir(name) as entries:
                    waiting.extend(entry.path for entry in entries)
            elif status.st_blocks:
                found.extend(shared_extents(name, device))
    return found


def in_snapshots(directory: Path, shared: Iterable[Extent]) -> list[Extent]:
    """Return those extents of a directory's files that another Btrfs subvolume may hold too. Raises OSError.

    `shared_below` cannot find these holders, because a snapshot has its own device number, and need not be mounted.
    """
    if mounts.type_at(directory) != "btrfs":
        return []
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        return [extent for extent in set(shared) if not _has_one_subvolume(handle, extent.address)]
    finally:
        os.close(handle)


def _has_one_subvolume(handle: int, address: int) -> bool:
    """Whether Btrfs confirms that all references to a block come from one subvolume."""
    result = ctypes.create_string_buffer(REFERENCES_BYTES)
    try:
        fcntl.ioctl(
            handle, BTRFS_IOC_LOGICAL_INO, LOGICAL_INO_ARGS.pack(address, len(result), ctypes.addressof(result))
        )
    except OSError:
        return False
    returned, missed = REFERENCES.unpack_from(result)
    references = result.raw[REFERENCES.size : REFERENCES.size + 8 * returned]
    return not missed and len(set(REFERENCE.iter_unpack(references))) == 1


def bytes_by_holders(groups: Mapping[str, Sequence[Extent]]) -> Counter[frozenset[str]]:
    """Count the bytes of shared extents by the set of groups that hold them. Each block counts once.

    The kernel does not say who else shares a block. One that occurs only once here also has the holder `OTHERS`.
    """
    edges = []
    for name, members in groups.items():
        for extent in members:
            edges.append((extent.address, 1, name))
            edges.append((extent.address + extent.length, -1, name))
    totals = Counter[frozenset[str]]()
    references = Counter[str]()  # to the blocks from `previous` on
    previous = 0
    for address, change, name in sorted(edges):
        if references and address > previous:
            holders = frozenset(references) if references.total() > 1 else frozenset((*references, OTHERS))
            totals[holders] += address - previous
        references[name] += change
        if not references[name]:
            del references[name]
        previous = address
    return totals


def of_file(handle: int, start: int = 0) -> Iterator[Extent]:
    """Yield the parts of an open file that have disk space, from `start` on. Raises OSError."""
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
