"""Sparse disk images, for volumes that a plain directory can't provide: those with a size limit, and block devices.

A sparse image uses disk space only for its data, and frees the space of deleted files. When the host's disk is full,
writes fail and the image's file system may turn read-only. A reserved image is fully allocated and cannot fail that way.
That holds only while it shares no block with a reflink copy, and not on file systems that never overwrite (Btrfs, ZFS).

Replaying a journal, checking and resizing all write to holes, so they wait while the disk is full. Another writer can
still take the space meanwhile. So the kernel replays the journal: after a failed write it can start again, whereas e2fsck
can leave the superblock corrupt. The check that follows creates nothing (`e2fsck.conf`).
An image that needs no recovery is mounted on a full disk too.

Images never have ext4's `fast_commit`. When e2fsck 1.47.0 replays such a journal, it corrupts the file system if a synced
file has reused the inode of a deleted directory. After a rollback, an agent up to 0.8.0 would have e2fsck replay it.

A mounted image grows at once only if the agent has CAP_SYS_RESOURCE. Otherwise it grows at its next mount.

The image of a replicated volume has Btrfs instead of ext4 (`btrfs`). Its superblock says so, and not its volume.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import struct
import sys
import tempfile
import zlib
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from node.host import mounts as kernel
from node.host.commands import run
from node.volumes import btrfs, extents, loopdevices
from node.volumes.btrfs import MEBIBYTE

BLOCK: Final = 4096
# Flags in the ext4 superblock. CLEAN means unmounted without errors, and RECOVER means that the journal must be
# replayed.
CLEAN, RECOVER = 1, 4
CAP_SYS_RESOURCE: Final = 24
LOST_AND_FOUND: Final = "lost+found"  # databases treat a non-empty directory as in use
TEMPORARY_MOUNTS: Final = Path("/run")  # a mount point there needs no room on a disk
EXT4_MAGIC: Final = 0xEF53
SPARSE_INODES: Final = 8192  # inodes per block group in images from earlier versions: one per four blocks
MINIMUM_ROOM: Final = 16 * MEBIBYTE  # a sparse image's disk counts as full if it has less free space
EXT4_OWN_BLOCKS: Final = 4096  # or 2% of a small disk: ext4 counts them as free, but not even root can write to them
GROUP_BYTES: Final = 8 * BLOCK * BLOCK  # one block of bitmap describes a block group
LARGEST_PAGE: Final = 64 << 10  # e2fsprogs rounds a file system down to whole pages
MIN_GROUP_BLOCKS: Final = 53  # resize2fs omits a last block group unless it has this many blocks besides its tables
META_BG: Final = 0x10  # ext4 feature: the group descriptors are spread over the file system, and need no reserve
# The mount options that ext4 shows after an error, depending on the kernel version.
FAILED_OPTIONS: Final = frozenset(("ro", "emergency_ro", "shutdown"))
DAMAGE_ERRORS: Final = (errno.EBADMSG, errno.EUCLEAN)  # ext4's errors for a wrong checksum and for a corrupt structure
E2FSCK_CONFIG: Final = Path(__file__).with_name("e2fsck.conf")
MANUAL: Final = "docs/operating/repair-volumes.md"
_AGENT: Final = os.urandom(4).hex()  # tells this process from earlier ones, whose process ID may be the same


class InUseError(OSError):
    """A file system needs a check, and a container still has it mounted."""


class GrowthError(OSError):
    """An image could not be expanded. It can still be mounted at its present size."""


class _Superblock(NamedTuple):
    size: int  # in bytes
    clean: bool
    needs_replay: bool
    dense: bool  # it has an inode for each block, so that small files can fill it
    ext4: bool
    errors: int  # since the last full check
    limit: int  # the size for which it has room for group descriptors, in bytes
    slack: int  # an image that exceeds the file system by fewer bytes may give resize2fs nothing to add

    def holds(self, size: int) -> bool:
        """Whether the file system is as large as e2fsprogs makes it for `size` bytes of files."""
        return _with_overhead(size, dense=self.dense) < self.size + self.slack


def btrfs_obstacle() -> str:
    """Return why this host cannot keep replicated volumes, or "" if it can."""
    return btrfs.unsupported_reason() or loopdevices.unsupported_reason()


def create(image: Path, size: int, *, formatted: bool) -> None:
    """Atomically create an image that holds `size` bytes, raw or with a file system. Raises OSError."""
    temporary = _new_file(image, file_size(size, formatted=formatted))
    if formatted:
        journal = f"size={_journal(size) // MEBIBYTE}"
        zeroed = "lazy_itable_init=0,lazy_journal_init=1"  # what was never written reads as zeros already
        run(
            "mkfs.ext4",
            "-q",
            "-m",
            "0",
            "-b",
            str(BLOCK),
            "-i",
            str(BLOCK),
            "-I",
            "256",
            "-O",
            "^fast_commit",  # the host's mke2fs.conf may turn it on, and e2fsck can then lose synced files (ADR 029)
            "-J",
            journal,
            "-E",
            zeroed,
            str(temporary),
        )
    temporary.rename(image)


def _new_file(image: Path, size: int) -> Path:
    temporary = image.with_name(f".{image.name}")
    temporary.unlink(missing_ok=True)
    with open(temporary, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.truncate(size)
    return temporary


def create_btrfs(image: Path, size: int, *, has_data: bool) -> None:
    """Atomically create the image of a replicated volume or, without `has_data`, of a failover copy. Raises OSError."""
    temporary = _new_file(image, btrfs.image_size(size))
    btrfs.make(temporary)
    if has_data:
        with all_subvolumes(temporary) as top:
            btrfs.initialize(top)
    temporary.rename(image)


def is_btrfs(image: Path) -> bool:
    """Whether the image of a volume that is no block volume has Btrfs. Raises OSError."""
    return btrfs.has_magic(image) and not _superblock(image).ext4


@contextmanager
def all_subvolumes(image: Path) -> Iterator[Path]:
    """Mount the top directory of a Btrfs image during a block. Raises OSError."""
    _require_room_for_replay(image)
    top = Path(tempfile.mkdtemp(prefix=f"{_mount_prefix(image.parent)}{_AGENT}-", dir=TEMPORARY_MOUNTS))
    try:
        with loopdevices.held_device(image) as device:
            btrfs.mount_top(device, top, discard=bool(unallocated(image)))
        yield top
    finally:
        _unmount(top)


def stable_message(error: Exception | str) -> str:
    """Return an error's text without the random mount points of `all_subvolumes`, so that a repeat is the same text."""
    return re.sub(rf"{TEMPORARY_MOUNTS}/steersman-subvolumes-[\w-]+", "IMAGE", str(error) or type(error).__name__)


def _mount_prefix(directory: Path) -> str:
    return f"steersman-subvolumes-{zlib.crc32(bytes(directory)):08x}-"


def unmount_leftovers(directories: Iterable[Path]) -> None:
    """Undo the calls of `all_subvolumes` in which an earlier agent was killed. Raises OSError."""
    for directory in directories:
        prefix = _mount_prefix(directory)
        for top in kernel.mounts_below(TEMPORARY_MOUNTS):
            if top.name.startswith(prefix) and not top.name.startswith(f"{prefix}{_AGENT}-"):
                _unmount(top)


def file_size(size: int, *, formatted: bool) -> int:
    """Return the size of a new image that holds `size` bytes."""
    return _with_overhead(size) if formatted else _in_blocks(size)


def _in_blocks(size: int) -> int:
    return -(-size // BLOCK) * BLOCK


def _journal(size: int) -> int:
    return min(64, max(4, size // MEBIBYTE // 32)) * MEBIBYTE


def _with_overhead(size: int, *, dense: bool = True) -> int:
    """Return the size of an ext4 file system that holds `size` bytes, including inodes, reserve and journal."""
    total = size + size // 50 + min(size // 50, 16 * MEBIBYTE) + _journal(size) + 3 * MEBIBYTE
    return _in_blocks(total + (total // 18 if dense else 0))


def capacity(image: Path) -> int:
    """How many bytes the file system in an image holds, in whole mebibytes. Raises OSError."""
    if is_btrfs(image):
        return btrfs.capacity(image)
    superblock = _superblock(image)
    sizes = range(MEBIBYTE, superblock.size, MEBIBYTE)
    fitting = bisect_right(sizes, False, key=lambda size: not superblock.holds(size))
    return max(1, fitting) * MEBIBYTE


def holds(image: Path, mount_point: Path, size: int) -> bool:
    """Whether the file system in an image has grown to hold `size` bytes. Raises OSError."""
    if is_btrfs(image):
        return btrfs.file_system_size(image) >= btrfs.image_size(size)
    if mount_point.is_mount():
        return _holds(os.statvfs(mount_point), size)
    return _superblock(image).holds(size)


def extend(image: Path, size: int, *, formatted: bool) -> None:
    """Make an image's file large enough to hold `size` bytes. Its file system grows at the next mount. Raises OSError."""
    if image.stat().st_size < (required_bytes := grown_size(image, size, formatted=formatted)):
        os.truncate(image, required_bytes)


def grown_size(image: Path, size: int, *, formatted: bool) -> int:
    """Return the size that an existing image needs to hold `size` bytes. Raises OSError."""
    if not formatted:
        return _in_blocks(size)
    return btrfs.grown_size(image, size) if is_btrfs(image) else _with_overhead(size, dense=_superblock(image).dense)


def reserve(image: Path) -> None:
    """Allocate all blocks of an image. Raises OSError."""
    disk, missing_bytes = shutil.disk_usage(image), unallocated(image)
    if not missing_bytes:
        return
    if missing_bytes > disk.free:  # a failed allocation would keep its blocks, and leave the disk full
        raise OSError(
            errno.ENOSPC,
            f"{image} needs {missing_bytes // MEBIBYTE} MiB more, but its disk has only {disk.free // MEBIBYTE} MiB free",
        )
    # Not posix_fallocate: where the file system can't allocate, it writes zeros, which races with the loop device.
    run("fallocate", "--length", str(image.stat().st_size), str(image))


def follow_reservation(image: Path, *, is_reserved: bool) -> None:
    """Make a Btrfs image discard freed blocks unless it is reserved, and trim it if it was reserved. Raises OSError."""
    mounted = btrfs.mounts_of(loopdevices.device_of(image)).values()
    if is_reserved and not mounted:
        return
    discards = any("discard" in options for options in mounted) if mounted else bool(unallocated(image))
    if discards != is_reserved:
        return
    with all_subvolumes(image) as top:
        try:
            if not is_reserved:
                btrfs.trim(top)  # first, so that the next agent repeats it if this one is killed
        finally:
            btrfs.set_discard(top, discard=not is_reserved)


def allocated(image: Path) -> int:
    """How many bytes of disk space an image takes. Raises OSError."""
    return image.stat().st_blocks * 512


def unallocated(image: Path) -> int:
    """How many bytes of an image have no disk space yet. Raises OSError."""
    status = image.stat()
    return max(0, status.st_size - status.st_blocks * 512)


def sharing_ends_reservations(directory: Path) -> bool:
    """Whether a directory's file system overwrites a file's blocks in place, unless another file shares them."""
    return kernel.type_at(directory) == "xfs"


def shared_extents(image: Path) -> list[extents.Extent]:
    """Return the parts of an image where writes need disk space, because another file shares them. Raises OSError."""
    return extents.shared_extents(image, image.stat().st_dev) if sharing_ends_reservations(image.parent) else []


def unwritten(image: Path, mount_point: Path) -> int:
    """How many bytes of a mounted image's files are only in the cache, and have no disk space yet. Raises OSError."""
    return max(0, shutil.disk_usage(mount_point).used - allocated(image))


def _writable_bytes(directory: Path) -> int:
    """Return what a loop device can still write to a directory's disk. It may use root's share."""
    disk = os.statvfs(directory)
    own_blocks = min(EXT4_OWN_BLOCKS, disk.f_blocks // 50) if kernel.type_at(directory) == "ext4" else 0
    return (disk.f_bfree - own_blocks) * disk.f_frsize


def lacks_room(image: Path) -> bool:
    """Whether writes to an image may fail because the disk below it is full. Raises OSError."""
    free = _writable_bytes(image.parent)
    return free < MINIMUM_ROOM and free < unallocated(image) + sum(extent.length for extent in shared_extents(image))


def _require_room(image: Path) -> None:
    if lacks_room(image):
        raise OSError(
            errno.ENOSPC,
            f"the disk that holds {image.parent} is full, and the volume's file system needs space to recover from a "
            "crash or a write error. Free space on that disk, and the recovery starts by itself",
        )


def _require_room_for_replay(image: Path) -> None:
    """Raise OSError if a mount would replay a journal or a log on a full disk."""
    has_log = btrfs.has_log(image) if is_btrfs(image) else _superblock(image).needs_replay
    if has_log and not loopdevices.is_mounted(image):
        _require_room(image)


def has_failed(image: Path) -> bool:
    """Whether an error has made the mounted file system of an image read-only. Raises OSError."""
    if not (device := Path(loopdevices.device_of(image)).name):
        return False
    if is_btrfs(image):
        if own_mounts := btrfs.mounts_of(f"/dev/{device}").values():
            return any("ro" in options for options in own_mounts)
        return loopdevices.is_mounted(image) and _refuses_mounts(image)  # a container's mount is not in our table
    try:
        options = Path("/proc/fs/ext4", device, "options").read_text(encoding="utf-8").split()
        if not FAILED_OPTIONS.isdisjoint(options):
            return True
        # Linux 6.12 shows none of those options. The count was 0 at the mount, because e2fsck resets it.
        return "errors=remount-ro" in options and int(Path("/sys/fs/ext4", device, "errors_count").read_bytes()) > 0
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENODEV):  # it is not mounted, or was unmounted just now
            return False
        raise


def _refuses_mounts(image: Path) -> bool:
    """Whether the kernel refuses another writable mount of a mounted Btrfs image, as it does after an error."""
    try:
        with all_subvolumes(image):
            return False
    except OSError as error:
        if error.errno in (errno.EINVAL, errno.EBUSY, errno.EROFS):
            return True
        raise


def mount(image: Path, mount_point: Path, size: int, *, discard: bool = True) -> None:
    """Mount a disk image, after repairing it and growing it to `size` bytes if necessary.

    A new file system is made world-writable.

    `discard`: give the space of deleted files back to the disk, unless the image is reserved already.
    Raises GrowthError, InUseError, OSError.
    """
    if has_failed(image):
        _release_failed(image, mount_point)
    if is_btrfs(image):
        _mount_btrfs(image, mount_point, size, discard=discard)
        return
    if mount_point.is_mount():
        if _holds(os.statvfs(mount_point), size) or _may_grow_mounted():
            _finish(mount_point, new=True)  # the previous agent may have been killed after mounting
            return
        _unmount(mount_point)  # here, the file system can grow only while it is unmounted
    mount_point.mkdir(exist_ok=True)
    options = "errors=remount-ro,discard" if discard and unallocated(image) else "errors=remount-ro"
    if loopdevices.device_of(image):  # the device may be freed and reused at any moment; mount(8) handles that race
        _require_room_for_replay(image)
        run("mount", "-t", "ext4", "-o", f"loop,{options}", str(image), str(mount_point))
    else:
        check_and_grow(image, size)
        _mount_checked(image, mount_point, options)
    # e2fsck recreates lost+found with one block, so a larger one comes from mkfs and marks a new file system.
    _finish(
        mount_point,
        new=(mount_point / LOST_AND_FOUND).is_dir() and (mount_point / LOST_AND_FOUND).stat().st_size > BLOCK,
    )


def _mount_checked(image: Path, mount_point: Path, options: str) -> None:
    """Mount an ext4 image that is marked as clean. The kernel may still find damage."""
    with loopdevices.new_device(image) as device:
        try:
            kernel.mount(device, mount_point, "ext4", data=options)
        except OSError as error:
            if error.errno not in DAMAGE_ERRORS:
                raise
            raise OSError(
                f"the file system in {image} is damaged. Keep that file, and repair a copy as in {MANUAL} ({error})"
            ) from None


def _mount_btrfs(image: Path, mount_point: Path, size: int, *, discard: bool) -> None:
    if not mount_point.is_mount():
        _require_room_for_replay(image)
        mount_point.mkdir(exist_ok=True)
        with loopdevices.held_device(image) as device:
            btrfs.mount_data(device, mount_point, discard=discard and bool(unallocated(image)))
    grow(image, size, mount_point)


def _unmount(mount_point: Path) -> None:
    kernel.unmount(mount_point)
    with suppress(OSError):
        mount_point.rmdir()  # also detaches the mount's copies in other mount namespaces


def _release_failed(image: Path, mount_point: Path) -> None:
    """Remove this host's mounts of a failed file system, subPaths included. Raises InUseError if others remain."""
    _require_room(image)
    if device := loopdevices.device_of(image):
        for point in (*kernel.mounts_of(Path(device).stat().st_rdev), *btrfs.mounts_of(device)):
            _unmount(point)
    _unmount(mount_point)
    if has_failed(image):
        raise InUseError(
            "the volume became read-only after a write error, and will be repaired once its containers have stopped"
        )


def _finish(mount_point: Path, *, new: bool) -> None:
    """Remove an empty lost+found.

    If `new` is set and the volume is unchanged since mkfs, first make it world-writable.
    """
    if not (mount_point / LOST_AND_FOUND).is_dir():
        return
    root = mount_point.stat()
    if (
        new
        and (root.st_uid, root.st_mode & 0o7777) == (0, 0o755)
        and list(mount_point.iterdir()) == [mount_point / LOST_AND_FOUND]
    ):
        mount_point.chmod(0o777)
    with suppress(OSError):  # keep the directory if e2fsck has recovered files into it
        (mount_point / LOST_AND_FOUND).rmdir()


def can_grow_unmounted(image: Path, size: int) -> bool:
    """Whether an unmounted image can safely grow to hold `size` bytes. Raises OSError.

    mkfs reserves group descriptors for about 1,000 times the first size. Beyond that, resize2fs must move data, and
    version 1.47.0 then fails on small file systems and leaves them damaged.
    """
    superblock = _superblock(image)
    return superblock.ext4 and _with_overhead(size, dense=superblock.dense) <= superblock.limit


def check_and_grow(image: Path, size: int) -> None:
    """Check and grow an image that is not in use. Raises GrowthError, OSError."""
    superblock = _superblock(image)
    required_bytes = _with_overhead(size, dense=superblock.dense)
    grows = not superblock.holds(size)
    if grows and not can_grow_unmounted(image, size):
        raise GrowthError(
            "its file system was created too small for that size, so clone it into a larger claim instead"
        )
    if superblock.needs_replay:
        with _recovering(image), loopdevices.new_device(image) as device:
            kernel.replay_journal(device, "ext4")
            if _superblock(image).needs_replay:
                raise OSError("the kernel has not finished replaying its journal")
    if grows or superblock.errors or not is_clean(image):
        with _recovering(image):
            run("e2fsck", "-p", "-f", str(image), success_codes=(0, 1), variables={"E2FSCK_CONFIG": str(E2FSCK_CONFIG)})
    if not grows:
        return
    if shutil.disk_usage(image).free < MINIMUM_ROOM:  # the check may have taken minutes
        raise GrowthError(f"the disk of {image.parent} is full")
    try:
        os.truncate(image, max(required_bytes, image.stat().st_size))
        run("resize2fs", str(image))
    except OSError as error:
        raise GrowthError(str(error)) from None


@contextmanager
def _recovering(image: Path) -> Iterator[None]:
    """Run a step of a file system's recovery if its disk has room. If the step fails, say what to do."""
    _require_room(image)
    try:
        yield
    except OSError as error:
        _require_room(image)
        raise OSError(
            f"the automatic repair of {image} has failed. If its disk has space, keep that file, and repair a copy as "
            f"in {MANUAL} ({error})"
        ) from None


def _holds(disk: os.statvfs_result, size: int) -> bool:
    return disk.f_blocks * disk.f_frsize >= size


def _may_grow_mounted() -> bool:
    """Whether online resizing is allowed. It needs CAP_SYS_RESOURCE, which root may lack in a container."""
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    effective = next(line.split()[1] for line in status.splitlines() if line.startswith("CapEff:"))
    return bool(int(effective, 16) >> CAP_SYS_RESOURCE & 1)


def is_formatted(image: Path) -> bool:
    """Whether an image holds one of our file systems. Raises OSError."""
    return _superblock(image).ext4 or btrfs.has_magic(image)


def is_clean(image: Path) -> bool:
    """Whether an image's file system is frozen or cleanly unmounted, and has had no errors. Raises OSError."""
    superblock = _superblock(image)
    return superblock.ext4 and superblock.clean and not superblock.errors


def _superblock(image: Path) -> _Superblock:
    """Read an image's ext4 superblock, which is the 1,024 bytes at offset 1,024."""
    with image.open("rb") as file:
        raw = os.pread(file.fileno(), 1024, 1024).ljust(1024, b"\0")
    (low,), (high,) = struct.unpack_from("<I", raw, 4), struct.unpack_from("<I", raw, 0x150)
    (magic, state), (features,) = struct.unpack_from("<HH", raw, 0x38), struct.unpack_from("<I", raw, 0x60)
    (blocks_per_group,) = struct.unpack_from("<I", raw, 0x20)
    (inode_bytes,) = struct.unpack_from("<H", raw, 0x58)
    (inodes_per_group,) = struct.unpack_from("<I", raw, 0x28)
    (errors,) = struct.unpack_from("<I", raw, 0x194)
    (reserved_blocks,) = struct.unpack_from("<H", raw, 0xCE)
    (descriptor_size,) = struct.unpack_from("<H", raw, 0xFE)
    needs_replay = bool(features & RECOVER)
    size = int(low | high << 32) * BLOCK
    bytes_per_block = GROUP_BYTES * BLOCK // (descriptor_size or 32)  # what one block of descriptors covers
    descriptor_blocks = -(-size // bytes_per_block) + reserved_blocks
    limit = sys.maxsize if features & META_BG else descriptor_blocks * bytes_per_block
    slack = LARGEST_PAGE
    if blocks_per_group and size % (blocks_per_group * BLOCK) == 0:  # any growth needs another block group
        slack += inodes_per_group * inode_bytes + (descriptor_blocks + MIN_GROUP_BLOCKS) * BLOCK
    return _Superblock(
        size=size,
        clean=state == CLEAN and not needs_replay,
        needs_replay=needs_replay,
        dense=inodes_per_group > SPARSE_INODES,
        ext4=magic == EXT4_MAGIC,
        errors=errors,
        limit=limit,
        slack=slack,
    )


def grow(image: Path, size: int, mount_point: Path | None) -> None:
    """Expand an image that is in use to hold `size` bytes. `mount_point` is None for a block volume.

    If online resizing is not allowed, the image is expanded at its next mount. Raises GrowthError, OSError.
    """
    has_btrfs = mount_point is not None and is_btrfs(image)
    if mount_point is not None and (holds(image, mount_point, size) or not (has_btrfs or _may_grow_mounted())):
        return
    try:
        extend(image, size, formatted=mount_point is not None)
        device = loopdevices.device_of(image)
        run("losetup", "--set-capacity", device)
        if mount_point is not None and has_btrfs:
            btrfs.grow(mount_point)
        elif mount_point is not None:
            run("resize2fs", device)
    except OSError as error:
        raise GrowthError(str(error)) from None
