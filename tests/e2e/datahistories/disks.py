"""The disk that holds a node's volumes: a small ext4 file system in memory.

The test keeps every disk mounted for itself, so it can read a disk whose node is off or has not mounted it.
"""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from steersman_common.volumes.local import DEFAULT_PARENT
from steersman_node.flags.pressure import EVICTION_HARD
from steersman_node.settings.pressure import thresholds
from steersman_node.volumes.diskimages import loopdevices

DISK_MIB, DISK_INODES = 400, 24_000
# For replicated volumes, which may reserve several times their capacity. Above 800 MiB, ext4 also keeps its full 4,096
# blocks for itself, and counts them as free, as on a real disk.
LARGE_DISK_MIB = 1600
FULL_SHARE = 0.955  # of its bytes or inodes. Less than 18 MiB are then free, so writes are about to fail
LONGEST_STALL_S = 150
# Only for setting up situations. No invariant may use it.
MARGIN_SHARE = 0.01  # of a disk: a node's own writes leave about this much free above its eviction threshold


class Thresholds(NamedTuple):
    """The free bytes and inodes below which a node evicts pods."""

    size: int
    inodes: int = 0

    @property
    def flag(self) -> str:
        return f"--node-flag=--eviction-hard=nodefs.available<{self.size},nodefs.inodesFree<{self.inodes}"


def installed_thresholds(*, has_images: bool) -> Thresholds:
    """The agent's defaults for a small disk, which may also hold the images.

    They are amounts, because percentages would also apply to the disk of the machine that runs the lab.
    """
    defaults = thresholds(EVICTION_HARD)
    disks = ("nodefs", "imagefs") if has_images else ("nodefs",)
    return Thresholds(
        max(defaults[f"{disk}.available"].of(DISK_MIB << 20) for disk in disks),
        max(defaults[f"{disk}.inodesFree"].of(DISK_INODES) for disk in disks),
    )


class Disk:
    """A new disk, which is mounted at `directory`."""

    def __init__(self, directory: Path, eviction: Thresholds, size_mib: int = DISK_MIB) -> None:
        self.directory = directory
        self.is_mounted = True  # by its node, while that is running
        self.is_crowded = False
        self._full_at = float("-inf")
        directory.mkdir()
        image = directory.with_suffix(".img")
        features = ("-O", "^has_journal", "-b", "4096", "-m", "0", "-N", str(DISK_INODES))
        subprocess.run(["/sbin/mkfs.ext4", "-q", *features, image, f"{size_mib}m"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop,discard", image, directory], check=True)
        image.unlink()  # its memory is freed with the last mount
        self.device = f"/dev/loop{os.minor(directory.stat().st_dev)}"
        status = os.statvfs(directory)
        self._eviction = eviction
        self.size = status.f_blocks * status.f_frsize
        self._inodes = status.f_files

    def path_of(self, path: str) -> Path:
        """Where the test finds a path of the disk's node."""
        return self.directory / Path(path).relative_to(DEFAULT_PARENT)

    def used_share(self) -> float:
        status = os.statvfs(self.directory)
        return 1 - min(status.f_bavail / status.f_blocks, status.f_favail / status.f_files)

    def was_full(self, since: float) -> bool:
        """Whether the test has measured the disk as full, since this time of the monotonic clock."""
        return self._measure() or self._full_at >= since

    def _measure(self) -> bool:
        """Only the test's own files count. The product must not fill a disk, and then erase trash for that reason."""
        is_full = self.is_crowded and self.used_share() >= FULL_SHARE
        if is_full:
            self._full_at = time.monotonic()
        return is_full

    def headroom(self, margin_share: float = 0) -> tuple[int, int]:
        """How many bytes and inodes can be written before pods are evicted, less a share of the disk."""
        status = os.statvfs(self.directory)
        return (
            status.f_bavail * status.f_frsize - self._eviction.size - int(margin_share * self.size),
            status.f_favail - self._eviction.inodes - int(margin_share * self._inodes),
        )

    def spare(self) -> tuple[int, int]:
        """How many bytes and inodes a restore, move, clone or backup can write."""
        return self.headroom(MARGIN_SHARE)

    def fill(self, share: float, headroom_bytes: int) -> None:
        """Add other files until this share of the disk is used, but leave at least this much headroom."""
        free_bytes = max(int((1 - share) * self.size), self._eviction.size + headroom_bytes)
        self.crowd(free_bytes - self._eviction.size - int(MARGIN_SHARE * self.size))

    def fill_regardless(self, share: float) -> None:
        """Add other files until this share of the disk is used, even if pods are then evicted."""
        free_bytes = int((1 - share) * self.size)
        with suppress(OSError):  # the file's own metadata may not fit
            self.crowd(free_bytes - self._eviction.size - int(MARGIN_SHARE * self.size))
        self._measure()

    def fill_completely(self) -> None:
        """Add other files until no block is free."""
        self.fill_regardless(1)
        self.top_up()

    def top_up(self) -> None:
        """Take the blocks of a full disk that have become free."""
        with suppress(OSError), (self.directory / "other-files" / "rest").open("ab", buffering=0) as file:
            while True:
                file.write(bytes(4096))
        assert not os.statvfs(self.directory).f_bavail

    def take(self, size: int) -> bool:
        """Add this many bytes to the other files, or all that are free. Returns False if the disk is then full."""
        self.is_crowded = True
        try:
            (self.directory / "other-files").mkdir(exist_ok=True)
            with (self.directory / "other-files" / "growing").open("ab") as file:
                os.posix_fallocate(file.fileno(), file.tell(), max(1, size))  # ext4 keeps what it got before a failure
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return False
        finally:
            self._measure()
        return True

    def crowd(self, spare_bytes: int = LARGE_DISK_MIB << 20, spare_inodes: int = DISK_INODES) -> None:
        """Add other files until only this much is spare."""
        self.make_room()
        self.is_crowded = True
        (others := self.directory / "other-files").mkdir()
        for number in range(self.spare()[1] - spare_inodes - 1):
            os.mknod(f"{others}/{number}")
        with (others / "large").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, max(1, self.spare()[0] - spare_bytes - (16 << 10)))
        self._measure()

    def make_room(self) -> None:
        self._measure()
        if self.is_crowded:
            shutil.rmtree(self.directory / "other-files")
        self.is_crowded = False

    @contextmanager
    def stalled(self) -> Iterator[None]:
        """All writes hang during the block. Another process ends that, even if the test is killed."""
        script = f'fsfreeze --freeze "$0" && echo frozen && read -t {LONGEST_STALL_S}; fsfreeze --unfreeze "$0"'
        with subprocess.Popen(
            ["bash", "-c", script, self.directory],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        ) as freezer:
            assert freezer.stdout.readline(), "the disk cannot be frozen"
            yield

    def destroy(self) -> None:
        for image in self.directory.glob("*.img"):
            loopdevices.detach(image)
        subprocess.run(["umount", "--lazy", self.directory], check=True)
        self.directory.rmdir()  # also unmounts it in the hosts that have copied this mount
