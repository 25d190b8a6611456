"""Compares a disk's free space with what Steersman's own writes must leave free. `node.volumes.room` sets that level."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple


class Space(NamedTuple):
    """An amount of disk space, in bytes, and of inodes."""

    size: int
    inodes: int


def statvfs(directory: Path) -> os.statvfs_result:
    """Measure a directory's file system. Raises OSError."""
    if sys.platform == "win32":
        raise OSError("Windows has no statvfs")
    return os.statvfs(directory)


def disk_id(directory: Path) -> str:
    """Return the ID of a directory's file system: "DEVICE-FSID-BOOT_ID". Raises OSError.

    Hosts from one image have the same device and FSID. The boot ID is empty where a sandbox hides it, as a member's does.
    """
    boot_id = ""
    with suppress(OSError):
        boot_id = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="utf-8").strip()
    return f"{directory.stat().st_dev}-{statvfs(directory).f_fsid}-{boot_id}"


def is_on_disk(directory: Path, disk: str) -> bool:
    """Whether a directory may be on the file system with a `disk_id`. Raises OSError."""
    return disk_id(directory).startswith(disk)


def mebibytes(size: int) -> int:
    """Convert bytes, rounding up."""
    return -(-size >> 20)


def shortage(directory: Path, floor: Space, pending: int = 0) -> str:
    """Say what a disk lacks once `pending` more bytes are written, or return "" if `floor` stays free. Raises OSError."""
    disk = statvfs(directory)
    if disk.f_bavail * disk.f_frsize - pending < floor.size:
        return f"not enough free space on the disk of {directory}, where {mebibytes(floor.size)} MiB must stay free"
    if disk.f_files and disk.f_favail < floor.inodes:  # Btrfs has no limit, and reports 0
        return f"not enough free inodes on the disk of {directory}, where {floor.inodes} must stay free"
    return ""
