"""A replicated volume, or its failover copy: a disk image with Btrfs. `btrfs` describes what is inside it."""

from __future__ import annotations

import errno
import os
import re
import tempfile
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from steersman_node.host import mounts
from steersman_node.volumes.diskimages import btrfs, btrfschunks, diskimage, loopdevices
from steersman_node.volumes.layouts.image import FileSystemImage, remove_mount_point
from steersman_node.volumes.layouts.layout import GrowthError

TEMPORARY_MOUNTS: Final = Path("/run")  # a mount point there needs no room on a disk
_AGENT: Final = os.urandom(4).hex()  # tells this process from earlier ones, whose process ID may be the same


class BtrfsImage(FileSystemImage):
    """Pods get only the subvolume with the data, and not the snapshots beside it."""

    @staticmethod
    def unsupported_reason() -> str:
        """Return why this host cannot keep replicated volumes, or "" if it can."""
        return btrfs.unsupported_reason() or loopdevices.unsupported_reason()

    def create(self, size: int) -> None:
        with diskimage.creating(self.image, btrfs.image_size(size)) as temporary:
            btrfs.make(temporary)
            with _top_of(temporary, discard=False) as top:
                btrfs.initialize(top)

    @contextmanager
    def all_subvolumes(self) -> Iterator[Path]:
        """Mount the file system's top directory during a block."""
        self._require_room_for_replay()
        with _top_of(self.image, discard=self._discards()) as top:
            yield top

    def capacity(self) -> int:
        return btrfs.capacity(self.image)

    def holds(self, size: int) -> bool:
        return self.image.stat().st_size >= btrfs.image_size(size)

    def grown_size(self, size: int) -> int:
        return btrfs.grown_size(self.image, size)

    def grow(self, size: int) -> None:
        """Extend the image. Its file system follows when the margin is renewed (`margins`)."""
        if self.path.is_mount():  # otherwise it is being repaired
            try:
                self.extend(size)
            except OSError as error:
                raise GrowthError(str(error)) from None

    def has_failed(self) -> bool:
        if not (device := loopdevices.device_of(self.image)):
            return False
        if own_mounts := btrfs.mounts_of(device).values():
            return any("ro" in options for options in own_mounts)
        return loopdevices.is_mounted(self.image) and self._refuses_mounts()  # a container's mount is not in our table

    def _refuses_mounts(self) -> bool:
        """Whether the kernel refuses another writable mount of the mounted file system, as it does after an error."""
        try:
            with self.all_subvolumes():
                return False
        except OSError as error:
            if error.errno in (errno.EINVAL, errno.EBUSY, errno.EROFS):
                return True
            raise

    def _mount(self, size: int, *, discard: bool) -> None:
        if not self.path.is_mount():
            self._require_room_for_replay()
            self.path.mkdir(exist_ok=True)
            with loopdevices.held_device(self.image) as device:
                btrfs.mount_data(device, self.path, discard=discard and bool(diskimage.unallocated(self.image)))
            _prefer_small_chunks(self.path)
        self.grow(size)

    def _discards(self) -> bool:
        """Whether a mount of the top directory returns freed blocks to the disk, if it is the first mount."""
        return False

    def _mount_points(self, device: str) -> Iterable[Path]:
        return btrfs.mounts_of(device)

    def _needs_replay(self) -> bool:
        return btrfs.has_log(self.image)


class BtrfsCopy(BtrfsImage):
    """A failover copy, which has only the snapshots that it receives. No pod writes to it, so it needs no margin."""

    def create(self, size: int) -> None:
        with diskimage.creating(self.image, btrfs.image_size(size)) as temporary:
            btrfs.make(temporary)

    def holds(self, size: int) -> bool:
        return btrfs.file_system_size(self.image) >= btrfs.image_size(size)

    def grow(self, size: int) -> None:
        if not self.holds(size):
            with self.all_subvolumes() as top, self._growing(size):
                btrfs.grow(top)

    def follow_reservation(self, *, is_reserved: bool) -> None:
        """Trim the image if its volume has given up a reservation."""
        if not (is_reserved or diskimage.unallocated(self.image)):
            with self.all_subvolumes() as top:
                btrfs.trim(top)

    def _discards(self) -> bool:
        return bool(diskimage.unallocated(self.image))


def _prefer_small_chunks(mount_point: Path) -> None:
    with btrfschunks.opened(mount_point) as file_system:
        file_system.prefer_small_chunks()


@contextmanager
def _top_of(image: Path, *, discard: bool) -> Iterator[Path]:
    top = Path(tempfile.mkdtemp(prefix=f"{_mount_prefix(image.parent)}{_AGENT}-", dir=TEMPORARY_MOUNTS))
    try:
        with loopdevices.held_device(image) as device:
            btrfs.mount_top(device, top, discard=discard)
        _prefer_small_chunks(top)
        yield top
    finally:
        remove_mount_point(top)


def _mount_prefix(directory: Path) -> str:
    return f"steersman-subvolumes-{zlib.crc32(bytes(directory)):08x}-"


def stable_message(error: Exception | str) -> str:
    """Return an error's text without the random mount points of `all_subvolumes`, so that a repeat is the same text."""
    return re.sub(rf"{TEMPORARY_MOUNTS}/steersman-subvolumes-[\w-]+", "IMAGE", str(error) or type(error).__name__)


def unmount_leftovers(directories: Iterable[Path]) -> None:
    """Undo the calls of `all_subvolumes` in which an earlier agent was killed."""
    for directory in directories:
        prefix = _mount_prefix(directory)
        for top in mounts.mounts_below(TEMPORARY_MOUNTS):
            if top.name.startswith(prefix) and not top.name.startswith(f"{prefix}{_AGENT}-"):
                remove_mount_point(top)
