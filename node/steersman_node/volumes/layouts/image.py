"""What the layouts in a disk image have in common.

Replaying a journal, checking and resizing all write to the holes of a sparse image, so they wait while the disk is full.
An image that needs no recovery is mounted on a full disk too.
"""

from __future__ import annotations

import errno
import os
import shutil
from abc import abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from steersman_common import strictpath
from steersman_common.volumes.local import IMAGE
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.files.extents import Extent
from steersman_node.volumes.files.usage import file_size
from steersman_node.volumes.layouts.layout import GrowthError, InUseError, Layout


class DiskImage(Layout):
    """A volume in the file `image`, which pods reach through a loop device."""

    kind = IMAGE

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.image = diskimage.image_at(path)

    @property
    def data(self) -> Path:
        return self.image

    @abstractmethod
    def capacity(self) -> int:
        """Return how many bytes the volume holds."""

    @abstractmethod
    def holds(self, size: int) -> bool:
        """Whether the volume has grown to hold `size` bytes."""

    @abstractmethod
    def grown_size(self, size: int) -> int:
        """Return the size that the existing image needs to hold `size` bytes."""

    def extend(self, size: int) -> None:
        """Make the image's file large enough to hold `size` bytes. A file system in it grows at the next mount."""
        required_bytes = self.grown_size(size)
        if self.image.stat().st_size < required_bytes:
            os.truncate(self.image, required_bytes)

    def release(self) -> None:
        mounts.unmount(self.path)
        loopdevices.detach(self.image)

    def rename(self, new_path: Path) -> None:
        self.release()
        self.image.rename(diskimage.image_at(new_path))
        if strictpath.exists(self.path):
            self.path.rename(new_path)

    def disk_usage(self, shared: list[Extent] | None = None) -> tuple[int, int]:
        return file_size(self.image, self.image.stat(), shared), 0

    @contextmanager
    def _growing(self, size: int) -> Iterator[str]:
        """Extend an attached image, and yield its device, so that the block can grow what is on it."""
        try:
            self.extend(size)
            device = loopdevices.device_of(self.image)
            run("losetup", "--set-capacity", device)
            yield device
        except OSError as error:
            raise GrowthError(str(error)) from None


class FileSystemImage(DiskImage):
    """An image with a file system of ours, which is mounted at the volume's path."""

    @abstractmethod
    def _mount(self, size: int, *, discard: bool) -> None:
        """Mount and grow a file system that has not failed."""

    @abstractmethod
    def _mount_points(self, device: str) -> Iterable[Path]:
        """Return where this mount namespace has the file system."""

    @abstractmethod
    def _needs_replay(self) -> bool:
        """Whether the next mount must replay a journal or a log."""

    def mount(self, size: int = 0, *, discard: bool = True) -> Path:
        if self.has_failed():
            self._release_failed()
        loopdevices.end_unsafe_direct_io(self.image)
        self._mount(size, discard=discard)
        return self.path

    def unwritten(self) -> int:
        if not self.path.is_mount():
            return 0
        return max(0, shutil.disk_usage(self.path).used - diskimage.allocated(self.image))

    def _release_failed(self) -> None:
        """Remove this host's mounts of a failed file system, subPaths included. Raises InUseError if others remain."""
        self._require_room()
        if device := loopdevices.device_of(self.image):
            for point in list(self._mount_points(device)):
                remove_mount_point(point)
        remove_mount_point(self.path)
        if self.has_failed():
            raise InUseError(
                "the volume became read-only after a write error, and will be repaired once its containers have stopped"
            )

    def _require_room(self) -> None:
        if diskimage.lacks_room(self.image):
            raise OSError(
                errno.ENOSPC,
                f"the disk that holds {self.path.parent} is full, and the volume's file system needs space to recover "
                "from a crash or a write error. Free space on that disk, and the recovery starts by itself",
            )

    def _require_room_for_replay(self) -> None:
        if self._needs_replay() and not loopdevices.is_mounted(self.image):
            self._require_room()


def remove_mount_point(mount_point: Path) -> None:
    """Unmount a directory and remove it, which also detaches the mount's copies in other mount namespaces."""
    mounts.unmount(mount_point)
    with suppress(OSError):
        mount_point.rmdir()
