"""Expands the file system on a hand-made volume's block device, once the device and the volume's capacity have grown.

A volume's capacity is often only nominal, and an expansion may be irreversible. So the agent notes the capacity that it
first saw, and only a higher one is a request. As with the kubelet, the file system then fills the device.

Its size is read from its superblock, so a host needs a file system's tools only for an actual expansion. Functions
block, and raise OSError.
"""

from __future__ import annotations

import hashlib
import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from steersman._files import write_atomically
from steersman_node.host import mounts
from steersman_node.host.commands import run

NOTE_PREFIX: Final = ".capacity-"
SLACK_BYTES: Final = 16 << 20  # a file system leaves the end of a device unused if it is too small for a block group
EXT_SUPERBLOCK: Final = 1024
EXT_64BIT: Final = 0x80
BTRFS_DEVICE: Final = 0x100C9  # the offset of dev_item, which starts with the ID and the size of this device


class _FileSystem(NamedTuple):
    size: int
    grow_command: tuple[str, ...]


def was_raised(device: Path, volume_uid: str, capacity: int, notes: Path) -> bool:
    """Whether a device's volume has a higher capacity than at the first call for that volume."""
    note = notes / f"{NOTE_PREFIX}{hashlib.sha256(os.fsencode(device)).hexdigest()[:16]}"
    with suppress(FileNotFoundError, ValueError):
        noted_uid, first_capacity = note.read_text(encoding="utf-8").split(" ")
        if noted_uid == volume_uid:
            return capacity > int(first_capacity)
    notes.mkdir(parents=True, exist_ok=True)
    write_atomically(note, f"{volume_uid} {capacity}".encode(), durable=True)
    return False


def grow(device: Path, mount_point: Path, capacity: int) -> None:
    """Expand a mounted file system that is smaller than both its volume's capacity and its device."""
    if os.statvfs(mount_point).f_flag & os.ST_RDONLY:
        return
    with device.open("rb") as file:
        device_size = file.seek(0, os.SEEK_END)
        file_system = _read(mounts.type_at(mount_point), file.fileno(), device, mount_point)
    if file_system is None or file_system.size + SLACK_BYTES > min(capacity, device_size):
        return
    try:
        run(*file_system.grow_command)
    except OSError as error:
        raise OSError(f"cannot expand the file system on {device}: {error}") from None


def _read(kind: str, handle: int, device: Path, mount_point: Path) -> _FileSystem | None:
    """Return None for a file system that the kubelet cannot expand either."""
    match kind:
        case "ext3" | "ext4":
            return _FileSystem(ext_size(handle), ("resize2fs", str(device)))
        case "xfs":
            block_size, blocks = struct.unpack(">IQ", os.pread(handle, 12, 4))
            return _FileSystem(block_size * blocks, ("xfs_growfs", "-d", str(mount_point)))
        case "btrfs":
            device_id, size = struct.unpack("<QQ", os.pread(handle, 16, BTRFS_DEVICE))
            return _FileSystem(size, ("btrfs", "filesystem", "resize", f"{device_id}:max", str(mount_point)))
    return None


def ext_size(handle: int) -> int:
    """Return the bytes of the ext3 or ext4 file system on an open device."""
    superblock = os.pread(handle, 1024, EXT_SUPERBLOCK)

    def field(offset: int) -> int:
        return int.from_bytes(superblock[offset : offset + 4], "little")

    blocks = field(0x4)
    if field(0x60) & EXT_64BIT:
        blocks |= field(0x150) << 32
    return blocks * (1024 << field(0x18))
