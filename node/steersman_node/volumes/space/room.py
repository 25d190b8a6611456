"""Limits Steersman's own writes to free disk space, so that they never cost the trash.

Each disk has a **floor**, a little above the level at which pods are evicted. Copies of volumes and pushed images stay
above it. Image pulls and a backup's small temporary files may go down to the **lower floor**, a little above the margin
at which trash is erased. So a node under pressure can start its critical pods, and can be backed up.
The small files of `steer backup verify` and `prune` have no floor.

Restores, moves, clones, backups and pulls hold an `Allowance` for as long as their temporary data exists. It measures
the disk's free bytes and inodes while the data is written, and once more at the end. It fails below its floor.

Pods may fill the disk meanwhile. The allowance then fails too, and the trash waits until the temporary data is deleted
(`Room.is_writing`). Evictions wait only for copies of volumes (`Room.is_copying`).

Members and `steer` write to the same disks. They read the floors from the Node (`steersman_common.volumes.room`).
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman_common import strictpath
from steersman_common.volumes.room import DiskFloor, NoRoomError, Space, disk_id, is_on_disk, mebibytes, shortage
from steersman_common.volumes.trash import TRASHED, TrashedVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.space import trashfiles

# With less than this margin free, pods' writes are about to fail, and trash is erased. It has to last for the seconds
# that an erasure takes. It is below all default eviction thresholds, of which the lowest is 5% of the inodes.
MARGIN_SHARE: Final = 0.03
MARGIN_MAX: Final = Space(size=1 << 30, inodes=50_000)
SLACK_SHARE: Final = 0.25  # of the margin: left free in addition, so that a pod's next write costs nothing
FREEING_S: Final = 2.0  # some file systems free blocks in the background
STALLED_S: Final = 120.0  # after this long without progress, nothing waits for a writer or for the trash
WANTED_S: Final = 300.0  # longer than a waiting pod's pause between two attempts
NAMED_VOLUMES: Final = 5  # how many trashed volumes an error names

Thresholds = Callable[[int], tuple[int, int]]  # by device: the free bytes and inodes below which pods are evicted


class Levels(NamedTuple):
    """The free space below which a disk's pods are evicted, and the margin below which the disk is about to be full."""

    threshold: Space
    margin: Space

    @property
    def floor(self) -> Space:
        """What copies of volumes and pushed images leave free."""
        return self._above(self.threshold)

    @property
    def lower_floor(self) -> Space:
        """What pulls and a backup's small temporary files leave free."""
        return self._above(self.margin)

    def _above(self, level: Space) -> Space:
        return Space(
            max(level.size, self.margin.size) + int(SLACK_SHARE * self.margin.size),
            max(level.inodes, self.margin.inodes) + int(SLACK_SHARE * self.margin.inodes),
        )


class ExhaustedError(OSError):
    """An allowance has run out. `Room.explain` adds the advice, which can take a while to work out."""

    def __init__(self, directory: Path, problem: str) -> None:
        super().__init__(problem)
        self.directory = directory


class Allowance:
    """The permission to write to the disks of some directories. Its methods block, and raise OSError."""

    def __init__(self, floors: Mapping[Path, Space], clock: Clock, *, is_pull: bool = False) -> None:
        self.is_pull = is_pull
        self._floors = floors
        self._clock = clock
        self.devices = {directory.stat().st_dev for directory in floors}
        self.passed_at = clock.monotonic()

    def check(self, pending: int = 0) -> None:
        """Fail if a disk is too full. `pending` bytes will be allocated later, and count as used."""
        for directory, floor in self._floors.items():
            if problem := shortage(directory, floor, pending):
                raise ExhaustedError(directory, problem)
        self.passed_at = self._clock.monotonic()

    @contextmanager
    def enforced(self) -> Iterator[None]:
        """Check after a block that writes. If the block fails, a full disk is the likely cause, so check then too."""
        try:
            yield
        except OSError:
            self.check()
            raise
        self.check()

    def reserve(self, image: Path) -> None:
        """Allocate all blocks of an image."""
        self.check(diskimage.unallocated(image))
        diskimage.reserve(image)


class Room:
    """The free space of this node's disks. Any thread may call its methods. Those that take a directory block."""

    def __init__(self, thresholds: Thresholds, trash: Mapping[str, TrashedVolume], clock: Clock) -> None:
        self._thresholds = thresholds
        self._trash = trash
        self._clock = clock
        self._allowances: set[Allowance] = set()
        self._ended_at: dict[tuple[int, bool], float] = {}  # by device and `is_pull`: when the last allowance ended
        self._wanted: dict[Path, tuple[int, int, float]] = {}  # by image: the device, the bytes, and when it last asked

    def levels(self, directory: Path) -> Levels:
        """Return the levels of a directory's disk. Raises OSError."""
        disk = os.statvfs(directory)
        size = min(MARGIN_MAX.size, int(MARGIN_SHARE * disk.f_blocks * disk.f_frsize))
        inodes = min(MARGIN_MAX.inodes, int(MARGIN_SHARE * disk.f_files))
        threshold = Space(*self._thresholds(directory.stat().st_dev))
        return Levels(threshold, Space(max(diskimage.MINIMUM_ROOM, size), inodes))

    def keep_free(self, directory: Path) -> int:
        """Return the bytes that optional writes leave free. Raises OSError."""
        return self.levels(directory).floor.size

    def want(self, image: Path, size: int) -> None:
        """Ask the margins of replicated volumes to leave this many bytes above the floor, for a while. Raises OSError."""
        if size:
            self._wanted[image] = (image.stat().st_dev, size, self._clock.monotonic())
        else:
            self._wanted.pop(image, None)

    def wanted(self, directory: Path) -> int:
        """Return the bytes that reservations wait for on a directory's disk. Raises OSError."""
        device, since = directory.stat().st_dev, self._clock.monotonic() - WANTED_S
        return sum(size for on, size, asked_at in list(self._wanted.values()) if on == device and asked_at > since)

    def spare(self, directory: Path) -> Space:
        """Return how much an allowance could write to a directory. It can be negative. Raises OSError."""
        disk, floor = os.statvfs(directory), self.levels(directory).floor
        return Space(disk.f_bavail * disk.f_frsize - floor.size, disk.f_favail - floor.inodes)

    def is_low(self, directory: Path) -> bool:
        """Whether a disk is below its floor, so that new trash may not last. Raises OSError."""
        return bool(shortage(directory, self.levels(directory).floor))

    def floors(self, directories: Iterable[Path]) -> tuple[DiskFloor, ...]:
        """Return the floors of these directories' disks, and of the local disks that have trash."""
        floors = set()
        for directory in {*directories, *self._trash_directories()}:
            with suppress(OSError):
                levels = self.levels(directory)
                floors.add(DiskFloor(disk_id(directory), *levels.floor, lower=levels.lower_floor))
        return tuple(sorted(floors))

    def for_restore(self, directory: str) -> dict[str, int]:
        """Return the device and the spare bytes of a directory, which need not exist yet. Raises OSError."""
        wanted = Path("/", directory)
        existing = next(path for path in (wanted, *wanted.parents) if strictpath.exists(path))
        return {"device": existing.stat().st_dev, "bytes": self.spare(existing).size}

    def is_writing(self, device: int) -> bool:
        """Whether a disk has temporary data that will give way to pods, or has just lost some."""
        return self.is_copying(device) or self._is_held(device, is_pull=True)

    def is_copying(self, device: int) -> bool:
        """Like `is_writing`, but only for copies of volumes, which give way before a pod must be evicted."""
        return self._is_held(device, is_pull=False)

    def _is_held(self, device: int, *, is_pull: bool) -> bool:
        now = self._clock.monotonic()
        for allowance in list(self._allowances):
            if allowance.is_pull == is_pull and device in allowance.devices and now - allowance.passed_at < STALLED_S:
                return True
        return now - self._ended_at.get((device, is_pull), -math.inf) < FREEING_S

    def allowance(self, directories: Sequence[Path]) -> Allowance:
        """Return an allowance for existing directories, to pass to `holding`. Raises ExhaustedError, OSError."""
        allowance = Allowance({directory: self.levels(directory).floor for directory in directories}, self._clock)
        allowance.check()  # before it is held, or repeated attempts on a full disk could hold up the trash forever
        return allowance

    def pull_allowance(self, directory: Path) -> Allowance:
        """Like `allowance`, for an image pull."""
        allowance = Allowance({directory: self.levels(directory).lower_floor}, self._clock, is_pull=True)
        allowance.check()
        return allowance

    @contextmanager
    def holding(self, allowance: Allowance) -> Iterator[None]:
        """Make the trash wait for a block, which deletes its temporary data if it fails."""
        self._allowances.add(allowance)
        try:
            yield
        finally:
            for device in allowance.devices:
                self._ended_at[device, allowance.is_pull] = self._clock.monotonic()
            self._allowances.discard(allowance)

    def explain(self, error: ExhaustedError, namespace: str | None) -> NoRoomError:
        """Add advice to an error. With a namespace, it names only that namespace's trash. Blocks, and raises OSError."""
        return NoRoomError(f"{error}. {_advice(self.trash_on(error.directory), namespace)}")

    @contextmanager
    def writing(self, directories: Sequence[Path], *, namespace: str | None = None) -> Iterator[Allowance]:
        """Hold an allowance for a block in a thread. Raises NoRoomError, OSError."""
        try:
            allowance = self.allowance(directories)
            with self.holding(allowance):
                yield allowance
        except ExhaustedError as error:
            raise self.explain(error, namespace) from None

    def of_disk(self, disk: str) -> dict[str, int | str]:
        """Return what another program on this host must leave free on a disk (`disk_id`), or {} if it has no trash."""
        for directory in self._trash_directories():
            with suppress(OSError):
                if is_on_disk(directory, disk) and (trash := self.trash_on(directory)):
                    floor = self.levels(directory).floor
                    return {"bytes": floor.size, "inodes": floor.inodes, "advice": _advice(trash, None)}
        return {}

    def _trash_directories(self) -> set[Path]:
        return {Path(trashed.path).parent for trashed in list(self._trash.values()) if not trashed.is_shared}

    def trash_on(self, directory: Path) -> list[TrashedVolume]:
        """The trashed volumes on a directory's disk, oldest first. Other shared directories may hang, and are skipped."""
        device, trash = directory.stat().st_dev, []
        for trashed in list(self._trash.values()):
            if trashed.state != TRASHED or (trashed.is_shared and Path(trashed.path).parent != directory):
                continue
            with suppress(OSError):
                if Path(trashed.path).parent.stat().st_dev == device:
                    trash.append(trashed)
        return sorted(trash, key=lambda trashed: trashed.metadata.revision)


def _advice(trash: Sequence[TrashedVolume], namespace: str | None) -> str:
    if not trash:
        return "Free space on that disk"
    visible = [trashed for trashed in trash if namespace in (None, trashed.spec.namespace)]
    sizes = {}
    for trashed in visible:
        with suppress(OSError):
            sizes[trashed.name] = Space(*trashfiles.usage(trashed))
    largest = sorted((trashed for trashed in visible if trashed.name in sizes), key=lambda t: -sizes[t.name].size)
    names = []
    for trashed in largest[:NAMED_VOLUMES]:
        size, inodes = sizes[trashed.name]
        names.append(f"{trashed.name} (claim {trashed.claim or 'none'}, {mebibytes(size)} MiB, {inodes + 1} inodes)")
    if others := len(trash) - len(names):
        names.append(f"{others} other volume{'s' if others > 1 else ''}")
    return (
        "Free space on that disk, or erase trash that you no longer need. The trash may have the only or the newest "
        f"copy of its data, so see `steer volume list` first. This disk's trash has {', '.join(names)}"
    )
