"""The disk that holds a node's volumes: a small ext4 file system in memory.

The test keeps every disk mounted for itself, so it can read a disk whose node is off or has not mounted it.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from node.volumes import diskimage

DISK_MIB, DISK_INODES = 400, 24_000
MARGIN_SHARE = 0.05  # of a disk: a node erases trash to keep this much free above its eviction threshold


class Disk:
    """A new disk, which is mounted at `directory`. `eviction_bytes` is its node's eviction threshold."""

    def __init__(self, directory: Path, eviction_bytes: int) -> None:
        self.directory = directory
        self.is_mounted = True  # by its node, while that is running
        self.is_crowded = False
        directory.mkdir()
        image = directory.with_suffix(".img")
        features = ("-O", "^has_journal", "-b", "4096", "-m", "0", "-N", str(DISK_INODES))
        subprocess.run(["/sbin/mkfs.ext4", "-q", *features, image, f"{DISK_MIB}m"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop,discard", image, directory], check=True)
        image.unlink()  # its memory is freed with the last mount
        self.device = f"/dev/loop{os.minor(directory.stat().st_dev)}"
        status = os.statvfs(directory)
        self._least_bytes = eviction_bytes + int(MARGIN_SHARE * status.f_blocks * status.f_frsize)
        self._least_inodes = int(MARGIN_SHARE * status.f_files)

    def spare(self) -> tuple[int, int]:
        """How many bytes and inodes can be written before the node needs the space of its trash."""
        status = os.statvfs(self.directory)
        return status.f_bavail * status.f_frsize - self._least_bytes, status.f_favail - self._least_inodes

    @property
    def is_low(self) -> bool:
        return min(self.spare()) < 0

    def crowd(self, spare_bytes: int = DISK_MIB << 20, spare_inodes: int = DISK_INODES) -> None:
        """Add other files until only this much is spare."""
        self.make_room()
        self.is_crowded = True
        (others := self.directory / "other-files").mkdir()
        for number in range(self.spare()[1] - spare_inodes - 1):
            os.mknod(f"{others}/{number}")
        with (others / "large").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, max(1, self.spare()[0] - spare_bytes - (16 << 10)))

    def make_room(self) -> None:
        if self.is_crowded:
            shutil.rmtree(self.directory / "other-files")
        self.is_crowded = False

    def destroy(self) -> None:
        for image in self.directory.glob("*.img"):
            diskimage.detach(image)
        subprocess.run(["umount", "--lazy", self.directory], check=True)
        self.directory.rmdir()  # also unmounts it in the hosts that have copied this mount
