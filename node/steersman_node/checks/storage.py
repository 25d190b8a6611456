"""The file systems that hold images, containers and volumes: their type and their free space.

Less than 200 MiB of free space is an error. Less than 2 GiB or 20,000 inodes is a warning, and so is less than
`DISK_RESERVE` of the disk on a host that runs pods.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common.checks.findings import Finding, error, ok, warning
from steersman_common.volumes.mountpoints import unescaped
from steersman_node.checks.system import System, exists, read_text
from steersman_node.host import mounts
from steersman_node.settings.pressure import DISK_RESERVE

MIN_FREE_BYTES: Final = 200 << 20  # enough for a cluster's log and one small image
LOW_FREE_BYTES: Final = 2 << 30  # a few ordinary images
LOW_FREE_INODES: Final = 20_000  # one ordinary image
# The kernel refuses these as the upper layer of an overlay.
NO_OVERLAY: Final = frozenset(
    {"overlay", "aufs", "ecryptfs", "nfs", "nfs4", "cifs", "smb3", "vfat", "exfat", "vboxsf", "drvfs"}
)
DOUBTFUL_OVERLAY: Final = ("fuse", "virtiofs", "9p", "ntfs")  # depends on the server and the mount options
ZFS_WITH_OVERLAY: Final = (2, 2)


@dataclass(frozen=True, slots=True)
class FileSystem:
    """The file system that `path` is on, or will be on when it is created."""

    path: Path
    mount_point: str
    type: str
    size: int
    free: int
    free_inodes: int | None = None  # None: allocated on demand, as on Btrfs
    read_only: bool = False
    zfs_version: tuple[int, ...] = ()


def read(path: Path) -> FileSystem:
    resolved = Path(os.path.realpath(path))
    nearest = next(filter(exists, (resolved, *resolved.parents)))
    mount_point, kind = mount_of(nearest, mounts.table() if exists("/proc/self/mountinfo") else [])
    usage = os.statvfs(nearest)
    return FileSystem(
        path=path,
        mount_point=mount_point,
        type=kind,
        size=usage.f_blocks * usage.f_frsize,
        free=usage.f_bavail * usage.f_frsize,
        free_inodes=usage.f_ffree if usage.f_files else None,
        read_only=bool(usage.f_flag & os.ST_RDONLY),
        zfs_version=tuple(map(int, re.findall(r"\d+", read_text("/sys/module/zfs/version"))[:2])),
    )


def mount_of(path: Path, table: list[list[str]]) -> tuple[str, str]:
    """The mount point and the file system type of a path."""
    mount_point, kind = "/", "unknown"
    for fields in table:
        point = unescaped(fields[4])
        # A later mount hides earlier ones at and below its mount point. The root may be listed after its children.
        if path.is_relative_to(point) and (point != "/" or mount_point == "/"):
            mount_point, kind = point, fields[fields.index("-") + 1]
    return mount_point, kind


def judge_type(disk: FileSystem, system: System) -> list[Finding]:
    """Check that the file system supports containers' overlay mounts."""
    check, where = "filesystem", f"{disk.path} is on {disk.type}"
    if system.in_container:
        move = f"start the container with a volume at {disk.path}"
    else:
        move = f"sudo mkdir -p {disk.path} && sudo mount --bind DIRECTORY_ON_EXT4_OR_XFS {disk.path}"
    if disk.read_only:
        fix = move if system.in_container else f"sudo mount -o remount,rw {disk.mount_point}"
        return [error(check, f"{disk.path} is on a read-only file system", fix)]
    if disk.type in NO_OVERLAY:
        return [error(check, f"{where}, which overlayfs cannot write to, so no container can start", move)]
    if disk.type == "zfs" and () < disk.zfs_version < ZFS_WITH_OVERLAY:
        return [
            error(check, f"{where}, which supports overlayfs only from version 2.2, so no container can start", move)
        ]
    if disk.type.startswith(DOUBTFUL_OVERLAY):
        return [warning(check, f"{where}, where overlayfs often fails and containers then cannot start", move)]
    if disk.type in ("tmpfs", "ramfs"):
        return [warning(check, f"{where}: images use memory, and a reboot deletes all data", move)]
    return [ok(check, where)]


def judge_space(disk: FileSystem, *, runs_pods: bool = True) -> list[Finding]:
    check = "disk"
    space = f"{disk.path} has {format_size(disk.free)} free of {format_size(disk.size)}"
    find_large = f"free some space; `sudo du -xh --max-depth=3 {disk.mount_point} | sort -h | tail` shows what uses it"
    if disk.free < MIN_FREE_BYTES:
        return [error(check, f"{space}, too little for a cluster's data", find_large)]
    if runs_pods and disk.free < disk.size * DISK_RESERVE:
        lacking = format_size(int(disk.size * DISK_RESERVE) - disk.free)
        message = (
            f"{space}. Below {DISK_RESERVE:.0%}, nodes outside a lab report DiskPressure: {lacking} more is needed"
        )
        return [warning(check, message, find_large)]
    if disk.free < LOW_FREE_BYTES:
        return [warning(check, f"{space}, which will soon be used up", find_large)]
    if disk.free_inodes is not None and disk.free_inodes < LOW_FREE_INODES:
        fix = f"delete files; `sudo du -x --inodes --max-depth=3 {disk.mount_point} | sort -n | tail` shows where they are"
        return [warning(check, f"{disk.path} has only {disk.free_inodes} free inodes, too few to unpack an image", fix)]
    return [ok(check, space)]


def format_size(size: int) -> str:
    return f"{size / (1 << 30):.1f} GiB" if size >= 1 << 30 else f"{size >> 20} MiB"
