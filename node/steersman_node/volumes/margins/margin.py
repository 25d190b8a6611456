"""Renews the margin of one image, or gives it back. All functions block, and raise OSError.

A margin has a lock of its own, because a slow step may hold the volume's lock while a pod writes.
"""

from __future__ import annotations

import errno
import logging
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Final, NamedTuple

from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import btrfs, btrfschunks, diskimage, loopdevices
from steersman_node.volumes.diskimages.btrfschunks import FileSystem
from steersman_node.volumes.layouts.btrfsimage import BtrfsImage, stable_message
from steersman_node.volumes.margins import holes, planning
from steersman_node.volumes.margins.planning import Facts, Plan
from steersman_node.volumes.records import provisioned

log = logging.getLogger(__name__)

# Others cannot allocate a file's blocks, or write to new blocks whatever a file has (Btrfs, ZFS).
HOST_FILE_SYSTEMS: Final = ("ext4", "xfs")
BURST_S: Final = 2.0  # a writer gets room for as much as it has written in this time
ATTEMPTS: Final = 3  # another program or the writer may take the space that a plan has counted on


class Terms(NamedTuple):
    """What a renewal must respect.

    Attributes:
        floor: the free bytes of the disk below which pods are evicted.
        trash_level: those below which trash is erased.
        now: the monotonic time, if the volume may have a writer.
    """

    floor: int
    trash_level: int
    is_reserved: bool
    now: float | None = None


class Margin:
    """What this agent has learned about one image. `plan` is the last one that was carried out, and `error` is newer."""

    def __init__(self, layout: BtrfsImage) -> None:
        self.layout = layout
        self.lock = threading.Lock()
        self.plan: Plan | None = None
        self.error: str | None = None
        self.host_type = mounts.type_at(layout.image.parent)
        self.device = layout.image.parent.stat().st_dev
        self.dispensable = 0  # the bytes that it would give back to a disk at its floor
        self.peak = 0  # the highest use since the last compaction began
        self.discards: bool | None = None  # the mount option, if it is known
        self._identity: tuple[str, int] | None = None
        self._last_chunk = range(0)
        self._first_hole = 0  # there is none before it, so that a check need not list a large image's extents
        self._overhead = 0  # what the image takes besides its extents
        self._uses: deque[tuple[float, int]] = deque()  # by monotonic time

    @contextmanager
    def recording_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if self.error != (message := stable_message(error)):
                log.warning("cannot allocate %s ahead, will retry: %s", self.layout.image, error)
            self.error = message
        else:
            self.error = None

    @property
    def is_shrunk(self) -> bool:
        return self.plan is not None and self.plan.is_shrunk

    @contextmanager
    def opened(self, mount_point: Path) -> Iterator[tuple[FileSystem, int]]:
        """Yield the file system and its image. At any moment, it may be unmounted, or a restore may replace the image."""
        with self.layout.image.open("r+b", buffering=0) as image, btrfschunks.opened(mount_point) as file_system:
            inode = os.fstat(image.fileno()).st_ino
            if self._identity != (file_system.id, inode):
                is_on_image = file_system.is_on(loopdevices.device_of(self.layout.image))
                if not is_on_image or self.layout.image.stat().st_ino != inode:
                    raise OSError(f"{mount_point} does not have the file system of {self.layout.image}")
                self._identity, self.discards = (file_system.id, inode), None
                self._first_hole = self._overhead = 0
            yield file_system, image.fileno()

    def renew(self, mount_point: Path, terms: Terms) -> None:
        with self.lock, self.opened(mount_point) as (file_system, image):
            if self.host_type in HOST_FILE_SYSTEMS:
                self.plan = self._allocate(file_system, image, terms)
            else:
                self.plan = self._stay_sparse(file_system, mount_point, is_reserved=terms.is_reserved)
            # Discard would punch holes into the chunks. An image that has holes there anyway lasts longer with it.
            discards = self.plan.allocated is None and not terms.is_reserved
            if mount_point == self.layout.path and self.discards != discards:
                with self.layout.all_subvolumes() as top:
                    btrfs.set_discard(top, discard=discards)
                self.discards = discards
                if self.plan.allocated is not None:  # until now, it may have punched some
                    self.plan = self._allocate(file_system, image, terms)

    def _allocate(self, file_system: FileSystem, image: int, terms: Terms) -> Plan:
        failures = 0
        while True:
            facts = self._measure(file_system, image, terms)
            plan = planning.plan(facts)
            try:
                self._carry_out(file_system, image, facts, plan)
            except OSError as error:
                failures += 1
                if error.errno != errno.ENOSPC or failures == ATTEMPTS:
                    raise
            else:
                self.dispensable = planning.dispensable(facts, plan)
                return plan

    def _measure(self, file_system: FileSystem, image: int, terms: Terms) -> Facts:
        image_size = os.fstat(image).st_size
        found, trimmed = self._find_holes(image)
        self._last_chunk = file_system.last_chunk(self._last_chunk.start)
        used = file_system.used()
        if terms.now is not None:
            self._uses.append((terms.now, used))
            while self._uses[0][0] < terms.now - BURST_S:
                self._uses.popleft()
        self.peak = max(self.peak, used)
        disk = os.statvfs(image)
        available = disk.f_bavail * disk.f_frsize
        free = max(0, available - diskimage.MINIMUM_ROOM)
        return Facts(
            image_size=image_size,
            holes=found,
            top=self._last_chunk.stop,
            used=used,
            burst=max(0, used - min((earlier for _, earlier in self._uses), default=used)),
            free=free,
            spare=min(free, available - terms.floor),
            spare_beside_trash=min(free, available - terms.trash_level),
            regained=trimmed,
            is_reserved=terms.is_reserved,
        )

    def _find_holes(self, image: int) -> tuple[list[range], int]:
        """Return the holes, and how many bytes of them are new and not ours. A host's fstrim punches such holes."""
        status = os.fstat(image)  # first, so that a hole that the search misses shows at the next check
        found = holes.find(image, self._first_hole)
        trimmed = max(0, self._overhead - holes.overhead(status, found))
        if trimmed:
            found = holes.find(image)
        self._overhead = max(0, holes.overhead(status, found))
        self._first_hole = found[0].start if found else status.st_size
        return found, trimmed

    def _carry_out(self, file_system: FileSystem, image: int, facts: Facts, plan: Plan) -> None:
        """Allocate before the file system grows, and punch only beyond its end, where no new chunk can get."""
        if plan.allocated is not None:
            holes.fill(image, facts.holes, range(plan.allocated))
            if not facts.is_reserved:
                self._punch_from(file_system, image, facts.holes, plan.allocated)
            if plan.size > btrfschunks.LAST_SUPERBLOCK.start:
                holes.fill(image, facts.holes, btrfschunks.LAST_SUPERBLOCK)
        self._resize(file_system, plan.size)

    def _punch_from(self, file_system: FileSystem, image: int, found: Sequence[range], start: int) -> None:
        """Free whatever is allocated from `start` on. `found` are the image's holes."""
        end, superblock = os.fstat(image).st_size, btrfschunks.LAST_SUPERBLOCK
        if end - start - (planning.missing(found, end) - planning.missing(found, start)) < diskimage.MEBIBYTE:
            return  # at most that superblock
        self._resize(file_system, min(start, file_system.size()))
        self._first_hole = min(self._first_hole, start)
        holes.punch(image, range(start, min(end, superblock.start)))
        holes.punch(image, range(max(start, superblock.stop), end))

    def _resize(self, file_system: FileSystem, size: int) -> None:
        present = file_system.size()
        if size > present:
            loopdevices.follow_size(self.layout.image)
        if size != present:
            file_system.resize(size)
            file_system.prefer_small_chunks()

    def _stay_sparse(self, file_system: FileSystem, mount_point: Path, *, is_reserved: bool) -> Plan:
        image = self.layout.image
        self._resize(file_system, image.stat().st_size)
        if not (is_reserved or diskimage.unallocated(image)):
            btrfs.trim(mount_point)  # its owner has given up a reservation
        return Plan(None, image.stat().st_size)

    def give_back(self, top: Path) -> None:
        with self.lock, self.opened(top) as (file_system, image):
            image_size = os.fstat(image).st_size
            try:
                if self.host_type in HOST_FILE_SYSTEMS:
                    least = planning.least_size(file_system.last_chunk().stop, image_size)
                    self._punch_from(file_system, image, holes.find(image, least), least)
            finally:
                self._resize(file_system, image_size)


_margins: dict[Path, Margin] = {}  # by the volume's path


def of(layout: BtrfsImage) -> Margin:
    return _margins.get(layout.path) or _margins.setdefault(layout.path, Margin(layout))


def known(path: Path) -> Margin | None:
    """Return the margin of the volume at a path, if this agent has looked at it."""
    return _margins.get(path)


def dispensable_on(device: int) -> int:
    """Return how many bytes the margins on a disk could give back."""
    return sum(margin.dispensable for margin in list(_margins.values()) if margin.device == device)


def forget(path: Path) -> None:
    _margins.pop(path, None)


def establish(volume: PersistentVolume, keep_free: Callable[[Path], int]) -> None:
    """Give a replicated volume its margin now, whether it is mounted or not. The caller holds the volume's lock.

    An application must not stop for want of a margin, so errors are only recorded.
    """
    layout = provisioned.layout_of(volume)
    if not isinstance(layout, BtrfsImage):
        return
    margin, floor = of(layout), keep_free(layout.path.parent)
    margin.discards = None  # it may have been mounted anew
    with (
        margin.recording_errors(),
        nullcontext(layout.path) if layout.path.is_mount() else layout.all_subvolumes() as mount_point,
    ):
        margin.renew(mount_point, Terms(floor, floor, provisioned.requires_reservation(volume)))


def is_full(path: Path) -> bool:
    """Whether the writers of the volume at a path get ENOSPC because of its disk."""
    margin = known(path)
    return margin is not None and margin.plan is not None and margin.plan.is_full


def give_back(layout: BtrfsImage) -> None:
    """Free the margin of an image that is no longer a volume's, and give its file system the image's size again."""
    with layout.all_subvolumes() as top:
        of(layout).give_back(top)
    forget(layout.path)
