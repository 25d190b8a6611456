"""The Btrfs file system in the disk image of a replicated volume (`steersman_common.volumes.failover`).

    data/           the subvolume that pods mount; a failover copy has none
    1/, 2/, …       read-only snapshots, which pods cannot see
    backup/         the snapshot that a backup reads
    history.json    the epoch, and the number of the last snapshot

The image has room for the volume's capacity three times. Btrfs keeps an extent until its last page is overwritten, which
doubles the space of a database's files, and a snapshot keeps whatever was overwritten since. Data and metadata
share their block groups, so that neither runs out while the other has room. Files are overwritten in place unless a
snapshot has them, as on ext4, which keeps a database's commits fast.

The image is sparse unless its volume is reserved. A volume's image is allocated ahead (`margins`), and its file system may
be smaller than the image. A sparse failover copy is mounted with `discard=sync`, which returns freed blocks to the disk
at each commit. `discard=async` frees nothing in mixed block groups. All mounts of an image share the option of the first
one, until `set_discard` changes it.

Every image has sectors of 4 KiB, whatever the host's page size. An image with larger ones, which 0.8.0 made on some
hosts, cannot receive a stream in which files share extents.

Btrfs needs no check after a crash, and a mount that fails to replay its log changes nothing.
All functions block, and raise OSError.
"""

from __future__ import annotations

import fcntl
import math
import os
import shutil
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman._files import write_atomically
from steersman.clock import SystemEntropy
from steersman_common.volumes.mountpoints import unescaped
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes.diskimages.diskimage import MEBIBYTE

DATA: Final = "data"
BACKUP: Final = "backup"
HISTORY: Final = "history.json"
SECTOR_BYTES: Final = 4096
MKFS_ATTEMPTS: Final = 3
TOP_FLAGS: Final = mounts.MS_NOATIME | mounts.MS_NODEV | mounts.MS_NOSUID | mounts.MS_NOEXEC
STREAM_END: Final = bytes.fromhex("00000000 1500 506cc99d")  # the last command of `btrfs send`: length, type, checksum
IMAGE_FACTOR: Final = 3.25  # with a quarter for metadata
OVERHEAD_BYTES: Final = 64 * MEBIBYTE
MIN_RESIZE_BYTES: Final = 256 * MEBIBYTE  # the kernel refuses to resize a file system to less
FREE_SHARE: Final = 0.2
SNAPSHOT_BYTES: Final = 8 * MEBIBYTE  # a generous estimate of what the kernel sets aside to take one
MAGIC, SUPERBLOCK = b"_BHRfS_M", 64 << 10
SUBVOLUME_INODE: Final = 256
# From linux/btrfs.h: the flags and the ID of the last transaction that changed a file, in btrfs_ioctl_get_subvol_info_args.
GET_SUBVOL_INFO: Final = 0x81F8943C
SUBVOL_INFO: Final = struct.Struct("=288xQ48xQ152x")
READ_ONLY: Final = 1


class History(msgspec.Struct, frozen=True):
    epoch: str
    number: int = 0


def new_epoch() -> str:
    return SystemEntropy().token(12)


def unsupported_reason() -> str:
    """Return why this host cannot use Btrfs, or "" if it can."""
    if missing := [program for program in ("btrfs", "mkfs.btrfs") if not shutil.which(program)]:
        return f"the program {missing[0]} is not installed"
    if "btrfs" not in Path("/proc/filesystems").read_text(encoding="utf-8").split():
        try:
            run("modprobe", "--dry-run", "btrfs")  # the first mount loads it
        except OSError:
            return "the kernel has no Btrfs"
    return ""


def image_size(size: int) -> int:
    """Return the size of an image for a volume of `size` bytes, in whole mebibytes."""
    return math.ceil(size * IMAGE_FACTOR / MEBIBYTE) * MEBIBYTE + OVERHEAD_BYTES


def grown_size(image: Path, size: int) -> int:
    """Return the size that an existing image needs for a volume of `size` bytes."""
    needed = image_size(size)
    return needed if needed <= image.stat().st_size else max(needed, MIN_RESIZE_BYTES)


def _superblock(image: Path) -> bytes:
    with image.open("rb") as file:
        return os.pread(file.fileno(), 4096, SUPERBLOCK).ljust(4096, b"\0")


def has_magic(image: Path) -> bool:
    return _superblock(image)[64:72] == MAGIC


def file_system_size(image: Path) -> int:
    return int.from_bytes(_superblock(image)[112:120], "little")


def sector_size(image: Path) -> int:
    return int.from_bytes(_superblock(image)[144:148], "little")


def has_log(image: Path) -> bool:
    """Whether files were synced after the last transaction, so that the next mount must replay a log."""
    return any(_superblock(image)[96:104])


def capacity(image: Path) -> int:
    """Return the capacity that an image was made for, in whole mebibytes."""
    return max(1, int((image.stat().st_size - OVERHEAD_BYTES) / IMAGE_FACTOR / MEBIBYTE)) * MEBIBYTE


def make(image: Path) -> None:
    sizes = (f"--sectorsize={SECTOR_BYTES}", f"--nodesize={SECTOR_BYTES}")  # mixed block groups need them equal
    options = ("--quiet", "--nodiscard", "--mixed", "--data=single", "--metadata=single", *sizes)
    for attempt in range(1, MKFS_ATTEMPTS + 1):
        try:
            run("mkfs.btrfs", *options, str(image))
        except OSError as error:
            # It first examines every mounted loop device, and gives up if one of them is detached meanwhile.
            if attempt == MKFS_ATTEMPTS or "cannot check mount status" not in str(error):
                raise
        else:
            return


def initialize(top: Path) -> None:
    """Create an empty volume in a new file system."""
    run("btrfs", "subvolume", "create", str(top / DATA))
    (top / DATA).chmod(0o777)
    write_history(top, History(new_epoch()))
    sync(top)


def _options(*, discard: bool) -> str:
    return "nodatacow,discard=sync" if discard else "nodatacow,nodiscard"


def mount_data(device: str, mount_point: Path, *, discard: bool) -> None:
    """Without access times, because reading would count as a change."""
    mounts.mount(device, mount_point, "btrfs", mounts.MS_NOATIME, f"{_options(discard=discard)},subvol={DATA}")


def mount_top(device: str, mount_point: Path, *, discard: bool) -> None:
    """Mount all subvolumes. A received stream can create a device file, but cannot open it."""
    mounts.mount(device, mount_point, "btrfs", TOP_FLAGS, f"{_options(discard=discard)},subvolid=5")


def set_discard(top: Path, *, discard: bool) -> None:
    """Change the option for all mounts of a file system."""
    mounts.mount("none", top, flags=mounts.MS_REMOUNT | TOP_FLAGS, data=_options(discard=discard))


def trim(top: Path) -> None:
    """Return all free blocks to the disk. This changes no file."""
    run("fstrim", str(top))


def check_error_counts(top: Path) -> None:
    """Fail if the file system has ever counted an I/O error or a corruption."""
    run("btrfs", "device", "stats", "--check", str(top))


def mounts_of(device: str) -> dict[Path, list[str]]:
    """Return each mount point of a device, with its file system's options. They include "ro" after an error."""
    found = {}
    for fields in mounts.table():
        kind, source, options = fields[fields.index("-") + 1 :][:3]
        if (kind, source) == ("btrfs", device):
            found[Path(unescaped(fields[4]))] = options.split(",")
    return found


def is_too_full(mount_point: Path, image: Path) -> bool:
    """Whether the application needs the part of an image that snapshots could take."""
    usage = shutil.disk_usage(mount_point)
    return usage.total - usage.free > (1 - FREE_SHARE) * image.stat().st_size


def has_room_for_snapshot(mount_point: Path) -> bool:
    """A file system that is resized down can be full, although its image is not."""
    return shutil.disk_usage(mount_point).free >= SNAPSHOT_BYTES


def exclusive_bytes(subvolume: Path) -> int:
    """Return the bytes of a snapshot's files that no other subvolume has. This visits every file."""
    return int(run("btrfs", "filesystem", "du", "--summarize", "--raw", str(subvolume)).splitlines()[-1].split()[1])


def grow(mount_point: Path) -> None:
    """Expand a mounted file system to the size of its device."""
    run("btrfs", "filesystem", "resize", "max", str(mount_point))
    sync(mount_point)  # this writes the size to the superblock


def sync(mount_point: Path) -> None:
    mounts.sync_file_system(mount_point)


def read_history(top: Path) -> History:
    try:
        return msgspec.json.decode((top / HISTORY).read_bytes(), type=History)
    except msgspec.DecodeError as error:
        raise OSError(f"the file {HISTORY} in the volume's image is damaged: {error}") from None


def write_history(top: Path, history: History) -> None:
    write_atomically(top / HISTORY, msgspec.json.encode(history), durable=True)


def snapshot(original: Path, new: Path, *, read_only: bool = True) -> None:
    """Create a snapshot, which has at least everything that was synced."""
    run("btrfs", "subvolume", "snapshot", *(["-r"] if read_only else []), str(original), str(new))


def subvolumes(top: Path) -> set[str]:
    """Return the names of the top directory's subvolumes."""
    found = set()
    for entry in top.iterdir():
        with suppress(FileNotFoundError):
            if entry.lstat().st_ino == SUBVOLUME_INODE:
                found.add(entry.name)
    return found


def delete(top: Path, names: set[str]) -> None:
    """Delete subvolumes. Their space is freed in the background."""
    if names:
        run("btrfs", "subvolume", "delete", "--commit-after", *(str(top / name) for name in sorted(names)))
        run("btrfs", "filesystem", "sync", str(top))  # wakes the kernel's cleaner, which would sleep for 30 seconds


def wait_for_deletions(top: Path) -> None:
    """Wait until the space of deleted subvolumes is free. Unmounting would put that off until the next mount."""
    if run("btrfs", "subvolume", "list", "-d", str(top)):  # waiting takes at least a second
        run("btrfs", "subvolume", "sync", str(top))


def has_nested_subvolume(top: Path) -> bool:
    """Whether a pod has created a subvolume of its own. A snapshot has an empty directory in its place."""
    return bool(run("btrfs", "subvolume", "list", "-o", str(top / DATA)))


def _info(subvolume: Path) -> tuple[int, int]:
    handle = os.open(subvolume, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        flags, changed_in = SUBVOL_INFO.unpack(fcntl.ioctl(handle, GET_SUBVOL_INFO, bytes(SUBVOL_INFO.size)))
    finally:
        os.close(handle)
    return flags, changed_in


def is_complete(received: Path) -> bool:
    """Whether `btrfs receive` has reached the end of a snapshot's stream."""
    return received.name in subvolumes(received.parent) and bool(_info(received)[0] & READ_ONLY)


def is_unchanged(top: Path, name: str) -> bool:
    """Whether the data is still what it was when this snapshot was taken of it."""
    if _info(top / DATA)[1] != _info(top / name)[1]:
        return False
    sync(top)  # a write may only be in the cache
    return _info(top / DATA)[1] == _info(top / name)[1]
