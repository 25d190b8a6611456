"""A volume with `volumeMode: Block`: a disk image whose loop device the pods get."""

from __future__ import annotations

from pathlib import Path

from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.layouts.image import DiskImage


class BlockImage(DiskImage):
    """The image's bytes belong to the application."""

    def create(self, size: int) -> None:
        with diskimage.creating(self.image, diskimage.in_blocks(size)):
            pass

    def mount(self, size: int = 0, *, discard: bool = True) -> Path:  # noqa: ARG002
        loopdevices.end_unsafe_direct_io(self.image)
        return loopdevices.attach(self.image, cancel_detach=True)

    def capacity(self) -> int:
        return self.image.stat().st_size

    def holds(self, size: int) -> bool:
        return self.capacity() >= size

    def grown_size(self, size: int) -> int:
        return diskimage.in_blocks(size)

    def grow(self, size: int) -> None:
        with self._growing(size):
            pass

    def has_content(self) -> bool:
        return bool(diskimage.allocated(self.image))
