"""Compares a disk's free space with its floor: what Steersman's own writes must leave free.

`steersman_node.volumes.space.room` sets the floors. Each agent reports them with its Node, for the other programs on its host.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import ClassVar, Final, NamedTuple

import msgspec

from steersman.types.meta import KubeObject
from steersman_common.nodes.conditionfields import ANNOTATION, ConditionFields

BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
# A lab's host has a boot ID of its own, but shares its disks with the machine, whose boot ID is in this file.
LAB_MACHINE_BOOT_ID: Final = Path("/run/lab/machine-boot-id")


class NoRoomError(OSError):
    """A disk has too little free space or too few free inodes. The message says what to do."""


class Space(NamedTuple):
    """An amount of disk space, in bytes, and of inodes."""

    size: int
    inodes: int


class DiskFloor(msgspec.Struct, frozen=True, order=True):
    """The bytes and inodes that must stay free on the disk with a `disk_id`.

    `lower` is the floor for a backup's small temporary files.
    """

    disk: str
    size: int
    inodes: int
    lower: Space | None = None


class DiskFloors(ConditionFields, frozen=True):
    """The floors of a node's disks. They are valid whatever the condition's status is, so read them with `floor_of`."""

    TYPE: ClassVar[str] = "DiskPressure"

    floors: tuple[DiskFloor, ...] = ()


class Floor(NamedTuple):
    """What must stay free on a disk, and the node that needs it. `advice` says how to get more space."""

    node: str
    space: Space
    advice: str = "Free space on that disk"

    def spare_bytes(self, directory: Path) -> int:
        """Return how much can be written to a directory. It can be negative. Raises OSError."""
        disk = statvfs(directory)
        return disk.f_bavail * disk.f_frsize - self.space.size

    def problem(self, directory: Path, pending: int = 0) -> str:
        """Say why `pending` more bytes cannot be written to a directory, or return "". Raises OSError."""
        if lack := shortage(directory, self.space, pending):
            return f"{lack} for the pods and the trash of {self.node}. {self.advice}"
        return ""


GetFloor = Callable[[], Awaitable[Floor | None]]


async def no_floor() -> Floor | None:
    """Return the floor of a disk that no node uses."""
    return None


def floor_of(directory: Path, nodes: Iterable[KubeObject], *, lower: bool = False) -> Floor | None:
    """Return the highest floor, or `lower` floor, that a Node reports for a directory's disk, or None. Raises OSError."""
    disk, floors = disk_id(directory), []
    for node in nodes:
        with suppress(KeyError, TypeError, RecursionError, msgspec.MsgspecError):
            entry = msgspec.json.decode(node.metadata.annotations[ANNOTATION])[DiskFloors.TYPE]
            for floor in msgspec.convert(entry, DiskFloors).floors:
                if floor.disk.startswith(disk):
                    space = floor.lower if lower and floor.lower else Space(floor.size, floor.inodes)
                    floors.append(Floor(node.name, space))
    return max(floors, key=lambda floor: floor.space, default=None)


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
        file = LAB_MACHINE_BOOT_ID if os.access(LAB_MACHINE_BOOT_ID, os.R_OK) else BOOT_ID
        boot_id = file.read_text(encoding="utf-8").strip()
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
