"""A volume in a disk image with ext4, which cannot exceed its size.

Another writer can take the disk's last space during a recovery. So the kernel replays the journal: after a failed write
it can start again, whereas e2fsck can leave the superblock corrupt. The check that follows creates nothing (`e2fsck.conf`).

Images never have ext4's `fast_commit`. When e2fsck 1.47.0 replays such a journal, it corrupts the file system if a synced
file has reused the inode of a deleted directory.

A mounted image grows at once only if the agent has CAP_SYS_RESOURCE. Otherwise it grows at its next mount.

Images keep the default journal. With it, one SQLite commit to a new WAL flushes the host's disk 4.2 times, against 2.1
in a directory. The other journals were declined:

- `fast_commit` needs 3.0 flushes, but e2fsck 1.47.0 can lose synced files when it replays such a journal.
- `data=writeback,journal_async_commit` needs 2.1, but files can hold stale data after a crash.
- `data=journal,journal_async_commit` needs 4.0, and writes all data twice.

The agent does not repair damage if that could discard files. It keeps trying to mount the image, and its error leads
the user to `MANUAL`.
"""

from __future__ import annotations

import errno
import os
import shutil
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.diskimages.diskimage import BLOCK, MEBIBYTE
from steersman_node.volumes.layouts import superblock
from steersman_node.volumes.layouts.image import FileSystemImage, remove_mount_point
from steersman_node.volumes.layouts.layout import GrowthError

CAP_SYS_RESOURCE: Final = 24
LOST_AND_FOUND: Final = "lost+found"  # databases treat a non-empty directory as in use
# The mount options that ext4 shows after an error, depending on the kernel version.
FAILED_OPTIONS: Final = frozenset(("ro", "emergency_ro", "shutdown"))
DAMAGE_ERRORS: Final = (errno.EBADMSG, errno.EUCLEAN)  # ext4's errors for a wrong checksum and for a corrupt structure
E2FSCK_CONFIG: Final = Path(__file__).with_name("e2fsck.conf")
MANUAL: Final = "docs/operating/recover.md#repair-a-damaged-volume"


class Ext4Image(FileSystemImage):
    """A new file system is empty and world-writable, like a new directory."""

    def create(self, size: int) -> None:
        options = {
            "-m": "0",
            "-b": str(BLOCK),
            "-i": str(BLOCK),
            "-I": "256",
            "-O": "^fast_commit",  # the host's mke2fs.conf may turn it on
            "-J": f"size={superblock.journal_size(size) // MEBIBYTE}",
            "-E": "lazy_itable_init=0,lazy_journal_init=1",  # what was never written reads as zeros already
        }
        with diskimage.creating(self.image, superblock.with_overhead(size)) as temporary:
            run("mkfs.ext4", "-q", *chain.from_iterable(options.items()), str(temporary))

    # --- size ---

    def capacity(self) -> int:
        """In whole mebibytes."""
        header = superblock.read(self.image)
        sizes = range(MEBIBYTE, header.size, MEBIBYTE)
        fitting = bisect_right(sizes, False, key=lambda size: not header.holds(size))
        return max(1, fitting) * MEBIBYTE

    def holds(self, size: int) -> bool:
        if self.path.is_mount():
            return shutil.disk_usage(self.path).total >= size
        return superblock.read(self.image).holds(size)

    def enforces_size(self) -> bool:
        return self.path.is_mount()

    def grown_size(self, size: int) -> int:
        return superblock.with_overhead(size, dense=superblock.read(self.image).dense)

    def grow(self, size: int) -> None:
        if self.path.is_mount() and not self.holds(size) and _may_grow_mounted():
            with self._growing(size) as device:
                run("resize2fs", device)

    def can_grow_unmounted(self, size: int) -> bool:
        """Whether the unmounted image can safely grow to hold `size` bytes.

        mkfs reserves group descriptors for about 1,000 times the first size. Beyond that, resize2fs must move data, and
        version 1.47.0 then fails on small file systems and leaves them damaged.
        """
        header = superblock.read(self.image)
        return header.ext4 and self.grown_size(size) <= header.limit

    def unwritten(self) -> int:
        """Compare what the files use with what the image has, and correct that in both directions.

        The image also has its journal and the blocks of deleted files, which hide new data. And space that a program
        has preallocated looks unwritten forever, although no more can be than the host's cache has to write.
        """
        if not self.path.is_mount():
            return 0
        missing = min(super().unwritten(), _cached_writes())
        return min(max(missing, _delayed_bytes(self.path)), diskimage.unallocated(self.image))

    # --- mounting ---

    def _mount(self, size: int, *, discard: bool) -> None:
        if self.path.is_mount():
            if self.holds(size) or _may_grow_mounted():
                self._remove_lost_and_found(is_new=True)  # the previous agent may have been killed after mounting
                return
            remove_mount_point(self.path)  # here, the file system can grow only while it is unmounted
        self.path.mkdir(exist_ok=True)
        options = "errors=remount-ro,discard" if discard and diskimage.unallocated(self.image) else "errors=remount-ro"
        if loopdevices.device_of(self.image):  # a container may still have it mounted, so it cannot be checked
            self._require_room_for_replay()
        else:
            self.check_and_grow(size)
        self._mount_device(options)
        # e2fsck recreates lost+found with one block, so a larger one comes from mkfs and marks a new file system.
        lost_and_found = self.path / LOST_AND_FOUND
        self._remove_lost_and_found(is_new=strictpath.is_dir(lost_and_found) and lost_and_found.stat().st_size > BLOCK)

    def _mount_device(self, options: str) -> None:
        """The kernel may find damage even in an image that is marked as clean."""
        with loopdevices.held_device(self.image) as device:
            try:
                mounts.mount(device, self.path, "ext4", data=options)
            except OSError as error:
                if error.errno not in DAMAGE_ERRORS:
                    raise
                raise OSError(
                    f"the file system in {self.image} is damaged. Keep that file, and repair a copy as in {MANUAL} "
                    f"({error})"
                ) from None

    def _remove_lost_and_found(self, *, is_new: bool) -> None:
        """If `is_new` is set and the volume is unchanged since mkfs, first make it world-writable."""
        lost_and_found = self.path / LOST_AND_FOUND
        if not strictpath.is_dir(lost_and_found):
            return
        root = self.path.stat()
        has_first_mode = (root.st_uid, root.st_mode & 0o7777) == (0, 0o755)
        if is_new and has_first_mode and list(self.path.iterdir()) == [lost_and_found]:
            self.path.chmod(0o777)
        with suppress(OSError):  # keep the directory if e2fsck has recovered files into it
            lost_and_found.rmdir()

    def _mount_points(self, device: str) -> Iterable[Path]:
        return mounts.mounts_of(Path(device).stat().st_rdev)

    # --- recovery ---

    def _needs_replay(self) -> bool:
        return superblock.read(self.image).needs_replay

    def has_failed(self) -> bool:
        if not (device := Path(loopdevices.device_of(self.image)).name):
            return False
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

    def check_and_grow(self, size: int) -> None:
        """Check and grow an image that is not in use. Raises GrowthError."""
        header = superblock.read(self.image)
        grows = not header.holds(size)
        if grows and not self.can_grow_unmounted(size):
            raise GrowthError(
                "its file system was created too small for that size, so clone it into a larger claim instead"
            )
        if header.needs_replay:
            with self._recovering(), loopdevices.new_device(self.image) as device:
                mounts.replay_journal(device, "ext4")
                if self._needs_replay():
                    raise OSError("the kernel has not finished replaying its journal")
        if grows or header.errors or not superblock.read(self.image).is_clean:
            with self._recovering():
                settings = {"E2FSCK_CONFIG": str(E2FSCK_CONFIG)}
                run("e2fsck", "-p", "-f", str(self.image), success_codes=(0, 1), variables=settings)
        if not grows:
            return
        if shutil.disk_usage(self.image).free < diskimage.MINIMUM_ROOM:  # the check may have taken minutes
            raise GrowthError(f"the disk of {self.path.parent} is full")
        try:
            self.extend(size)
            run("resize2fs", str(self.image))
        except OSError as error:
            raise GrowthError(str(error)) from None

    @contextmanager
    def _recovering(self) -> Iterator[None]:
        """Run a step of the file system's recovery if its disk has room. If the step fails, say what to do."""
        self._require_room()
        try:
            yield
        except OSError as error:
            self._require_room()
            raise OSError(
                f"the automatic repair of {self.image} has failed. If its disk has space, keep that file, and repair a "
                f"copy as in {MANUAL} ({error})"
            ) from None


def _cached_writes() -> int:
    """Return the bytes that the host's page cache has yet to write, to all disks."""
    lines = Path("/proc/meminfo").read_text(encoding="utf-8").splitlines()
    return sum(int(line.split()[1]) << 10 for line in lines if line.startswith(("Dirty:", "Writeback:")))


def _delayed_bytes(mount_point: Path) -> int:
    """Return the bytes that a mounted file system has accepted, and has not given blocks yet."""
    device = mount_point.stat().st_dev
    name = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve().name
    try:
        return int(Path("/sys/fs/ext4", name, "delayed_allocation_blocks").read_bytes()) * BLOCK
    except FileNotFoundError:  # it was unmounted just now
        return 0


def _may_grow_mounted() -> bool:
    """Whether online resizing is allowed. It needs CAP_SYS_RESOURCE, which root may lack in a container."""
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    effective = next(line.split()[1] for line in status.splitlines() if line.startswith("CapEff:"))
    return bool(int(effective, 16) >> CAP_SYS_RESOURCE & 1)
