"""Tells whether a directory is on the disk that it belongs on, or below the empty mount point of that disk.

Whatever is written below an empty mount point fills the wrong disk, and is hidden when the right one returns.
"""

from __future__ import annotations

import os
import posixpath
import re
import sys
from pathlib import Path
from typing import Final

FSTAB: Final = Path("/etc/fstab")
UNITS: Final = Path("/etc/systemd/system")


def normalized(path: str) -> str:
    """Return a path from a manifest as an absolute one, without "..", "." and repeated or trailing slashes."""
    return posixpath.normpath(f"/{path.lstrip('/')}")


def unescaped(point: str) -> str:
    """Decode the escapes in a path from /proc/self/mountinfo or /etc/fstab."""
    if "\\" not in point:  # a full node's mount table has a thousand paths
        return point
    return re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), point)


def mount_point_of(directory: Path) -> Path:
    """Return the mount point of a directory, which need not exist yet. Bind mounts count. Linux only. Raises OSError."""
    point = directory.resolve()
    while not point.is_dir():
        point = point.parent
    mount = _mount_id(point)
    while point != point.parent and _mount_id(point.parent) == mount:
        point = point.parent
    return point


def _mount_id(directory: Path) -> str:
    if sys.platform != "linux":
        raise OSError("mount IDs exist only on Linux")
    handle = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        lines = Path(f"/proc/self/fdinfo/{handle}").read_text(encoding="utf-8").splitlines()
    finally:
        os.close(handle)
    return next((line for line in lines if line.startswith("mnt_id:")), "")


def is_mounted(point: Path) -> bool:
    """Whether a file system is mounted at a path. Linux only. Raises OSError."""
    return mount_point_of(point) == point.resolve()


def unmounted_in_fstab(directory: Path) -> Path | None:
    """Return the mount point of a directory's disk if /etc/fstab lists it and it is not mounted. Raises OSError."""
    if sys.platform != "linux" or not os.access(FSTAB, os.R_OK):
        return None
    directory = directory.resolve()
    for line in os.fsdecode(FSTAB.read_bytes()).splitlines():
        fields = line.split()
        if len(fields) < 3 or fields[0].startswith("#") or not fields[1].startswith("/"):
            continue
        point = Path(unescaped(fields[1]))
        if directory.is_relative_to(point) and not is_mounted(point):
            return point
    return None


def unmounted_in_units(directory: Path) -> Path | None:
    """Like `unmounted_in_fstab`, for systemd's enabled mount and automount units. Raises OSError."""
    directory = directory.resolve()
    for unit in (*UNITS.glob("*.wants/*mount"), *UNITS.glob("*.requires/*mount")):
        if unit.suffix not in (".mount", ".automount"):
            continue
        # The unit's name is its mount point: "-" stands for "/", and other bytes may be escaped.
        name = os.fsencode(unit.stem).replace(b"-", b"/")
        point = Path("/", os.fsdecode(re.sub(rb"\\x([0-9a-f]{2})", lambda escape: bytes([int(escape[1], 16)]), name)))
        if directory.is_relative_to(point) and not is_mounted(point):
            return point
    return None
