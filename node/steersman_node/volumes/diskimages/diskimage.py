"""The files of disk images, and the space that they take on the host's disk. `layouts` knows what is inside them.

A sparse image uses disk space only for its data. When the host's disk is full, writes to its holes fail, and its file
system may turn read-only. A reserved image is fully allocated and cannot fail that way. That holds only while it shares
no block with a reflink copy, and not on file systems that never overwrite (Btrfs, ZFS).

All functions block, and raise OSError.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from steersman_node.host import mounts as kernel
from steersman_node.host.commands import run
from steersman_node.volumes.files import extents

MEBIBYTE: Final = 1 << 20
BLOCK: Final = 4096
MINIMUM_ROOM: Final = 16 * MEBIBYTE  # a sparse image's disk counts as full if it has less free space
EXT4_OWN_BLOCKS: Final = 4096  # or 2% of a small disk: ext4 counts them as free, but not even root can write to them


def image_at(path: Path) -> Path:
    """Return the name that the image of the volume at a path has, if there is one."""
    return path.with_name(f"{path.name}.img")


def in_blocks(size: int) -> int:
    """Round a number of bytes up to whole blocks."""
    return -(-size // BLOCK) * BLOCK


@contextmanager
def creating(image: Path, size: int) -> Iterator[Path]:
    """Yield an empty sparse file, which becomes the image if the block succeeds."""
    temporary = image.with_name(f".{image.name}")
    temporary.unlink(missing_ok=True)
    with open(temporary, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.truncate(size)
    yield temporary
    temporary.rename(image)


def reserve(image: Path) -> None:
    """Allocate all blocks of an image."""
    disk = shutil.disk_usage(image)
    missing_bytes = unallocated(image)
    if not missing_bytes:
        return
    if missing_bytes > disk.free:  # a failed allocation would keep its blocks, and leave the disk full
        raise OSError(
            errno.ENOSPC,
            f"{image} needs {missing_bytes // MEBIBYTE} MiB more, but its disk has only {disk.free // MEBIBYTE} MiB free",
        )
    # Not posix_fallocate: where the file system can't allocate, it writes zeros, which races with the loop device.
    run("fallocate", "--length", str(image.stat().st_size), str(image))


def allocated(image: Path) -> int:
    """How many bytes of disk space an image takes."""
    return image.stat().st_blocks * 512


def unallocated(image: Path) -> int:
    """How many bytes of an image have no disk space yet."""
    status = image.stat()
    return max(0, status.st_size - status.st_blocks * 512)


def sharing_ends_reservations(directory: Path) -> bool:
    """Whether a directory's file system overwrites a file's blocks in place, unless another file shares them."""
    return kernel.type_at(directory) == "xfs"


def shared_extents(image: Path) -> list[extents.Extent]:
    """Return the parts of an image where writes need disk space, because another file shares them."""
    return extents.shared_extents(image, image.stat().st_dev) if sharing_ends_reservations(image.parent) else []


def is_sparse(image: Path) -> bool:
    """Whether a write to an image can need more disk space, as it always does on Btrfs and ZFS. Raises OSError."""
    return bool(unallocated(image) or kernel.type_at(image.parent) in ("btrfs", "zfs") or shared_extents(image))


def _writable_bytes(directory: Path) -> int:
    """Return what a loop device can still write to a directory's disk. It may use root's share."""
    disk = os.statvfs(directory)
    own_blocks = min(EXT4_OWN_BLOCKS, disk.f_blocks // 50) if kernel.type_at(directory) == "ext4" else 0
    return (disk.f_bfree - own_blocks) * disk.f_frsize


def lacks_room(image: Path) -> bool:
    """Whether writes to an image may fail because the disk below it is full."""
    free = _writable_bytes(image.parent)
    return free < MINIMUM_ROOM and free < unallocated(image) + sum(extent.length for extent in shared_extents(image))
