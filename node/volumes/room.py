"""Limits the agent's own writes to free disk space, so that they never cost the trash or a pod.

A restore, move, clone or backup writes a temporary volume, and holds an `Allowance` for as long as that exists. The
allowance measures the disk's free bytes and inodes while the data is written, and once more when it is synced. It fails
above the level at which the trash is erased or, on a disk without trash, above the eviction threshold.

Pods may fill the disk meanwhile. The allowance then fails too, and the trash and evictions wait until the temporary
volume is deleted (`Room.is_writing`).

A write to a disk without trash can use a part of the trash's margin. Until that space is free again or the agent
restarts, the margin is that much smaller, so that a claim that is deleted next is not erased at once.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from node.volumes import diskimage, replaced, trashfiles
from steersman.clock import Clock
from steersman_common.room import Space, is_on_disk, mebibytes, shortage
from steersman_common.trash import TRASHED, TrashedVolume

# The trash leaves this much free above the eviction thresholds, for what pods write between two of its checks.
MARGIN_SHARE: Final = 0.05
MARGIN_MAX: Final = Space(size=2 << 30, inodes=50_000)
SLACK_SHARE: Final = 0.25  # of the margin: left free in addition, so that a pod's next write does not erase trash
FREEING_S: Final = 2.0  # some file systems free blocks in the background
STALLED_S: Final = 120.0  # after this long without progress, nothing waits for a writer or for the trash
NAMED_VOLUMES: Final = 5  # how many trashed volumes an error names

Thresholds = Callable[[int], tuple[int, int]]  # by device: the free bytes and inodes below which pods are evicted


class NoRoomError(OSError):
    """A disk has too little free space or too few free inodes. The message says what to do."""


class Levels(NamedTuple):
    """The eviction threshold of a disk, and the trash's margin above it."""

    threshold: Space
    margin: Space

    def floor(self, *, has_trash: bool) -> Space:
        """Return what the agent's own writes leave free."""
        margins = SLACK_SHARE + 1 if has_trash else SLACK_SHARE
        return Space(
            self.threshold.size + int(margins * self.margin.size),
            self.threshold.inodes + int(margins * self.margin.inodes),
        )


class _ExhaustedError(OSError):
    """An allowance has run out. `Room.writing` adds the advice, which can take a while to work out."""

    def __init__(self, directory: Path, problem: str) -> None:
        super().__init__(problem)
        self.directory = directory


class Allowance:
    """The permission to write to the disks of some directories. Its methods block, and raise OSError."""

    def __init__(self, levels: Mapping[Path, Levels], has_trash: Callable[[Path], bool], clock: Clock) -> None:
        self._levels = levels
        self._has_trash = has_trash
        self._clock = clock
        self.devices = {directory.stat().st_dev for directory in levels}
        self.passed_at = clock.monotonic()

    def check(self, pending: int = 0) -> None:
        """Fail if a disk is too full. `pending` bytes will be allocated later, and count as used."""
        for directory, levels in self._levels.items():
            if not shortage(directory, levels.floor(has_trash=True), pending):
                continue
            if problem := shortage(directory, levels.floor(has_trash=self._has_trash(directory)), pending):
                raise _ExhaustedError(directory, problem)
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

    def __init__(self, thresholds: Thresholds, trash: Mapping[str, TrashedVolume], notes: Path, clock: Clock) -> None:
        self._thresholds = thresholds
        self._trash = trash
        self._notes = notes
        self._clock = clock
        self._allowances: set[Allowance] = set()
        self._ended_at: dict[int, float] = {}  # by device: when the last allowance ended
        self._left_free: dict[int, Space] = {}  # by device: what the last write left, if that was within the margin

    def levels(self, directory: Path) -> Levels:
        """Return the levels of a directory's disk. Raises OSError."""
        disk = os.statvfs(directory)
        size = min(MARGIN_MAX.size, int(MARGIN_SHARE * disk.f_blocks * disk.f_frsize))
        inodes = min(MARGIN_MAX.inodes, int(MARGIN_SHARE * disk.f_files))
        threshold = Space(*self._thresholds(directory.stat().st_dev))
        return Levels(threshold, Space(max(diskimage.MINIMUM_ROOM, size), inodes))

    def trash_levels(self, directory: Path) -> Levels:
        """Return a disk's levels, without the part of the margin that the agent's own writes took. Raises OSError."""
        levels, device = self.levels(directory), directory.stat().st_dev
        if not shortage(directory, levels.floor(has_trash=True)):
            self._left_free.pop(device, None)
        if (left_free := self._left_free.get(device)) is None:
            return levels
        margins = []
        for free, threshold, margin in zip(left_free, levels.threshold, levels.margin, strict=True):
            step = int(SLACK_SHARE * margin / 2)  # what pods may write before trash is erased
            margins.append(max(step, min(margin, free - threshold - step)))
        return Levels(levels.threshold, Space(*margins))

    def keep_free(self, directory: Path) -> int:
        """Return the bytes that optional writes leave free, whether or not the disk has trash. Raises OSError."""
        return self.levels(directory).floor(has_trash=True).size

    def spare(self, directory: Path) -> Space:
        """Return how much an allowance could write to a directory. It can be negative. Raises OSError."""
        free, floor = _free(directory), self.levels(directory).floor(has_trash=self._has_trash(directory))
        return Space(free.size - floor.size, free.inodes - floor.inodes)

    def for_restore(self, directory: str) -> dict[str, int]:
        """Return the device and the spare bytes of a directory, which need not exist yet. Raises OSError."""
        wanted = Path("/", directory)
        existing = next(path for path in (wanted, *wanted.parents) if path.exists())
        return {"device": existing.stat().st_dev, "bytes": self.spare(existing).size}

    def is_writing(self, device: int) -> bool:
        """Whether a disk has a temporary volume that will give way to pods, or has just lost one."""
        now = self._clock.monotonic()
        for allowance in list(self._allowances):
            if device in allowance.devices and now - allowance.passed_at < STALLED_S:
                return True
        return device in self._ended_at and now - self._ended_at[device] < FREEING_S

    @contextmanager
    def writing(
        self, directories: Sequence[Path], *, expects_trash: bool = False, namespace: str | None = None
    ) -> Iterator[Allowance]:
        """Yield an allowance. The block deletes its temporary volumes if it fails. Raises NoRoomError, OSError.

        Args:
            directories: existing directories in which the block writes.
            expects_trash: whether the disks may have trash that this node does not know, or will soon have some.
            namespace: the only namespace whose trash the error may name.
        """
        levels = {directory: self.levels(directory) for directory in directories}
        allowance = Allowance(levels, lambda directory: expects_trash or self._has_trash(directory), self._clock)
        try:
            allowance.check()  # first, or repeated attempts on a full disk could hold up the trash forever
            self._allowances.add(allowance)
            try:
                yield allowance
                for directory, disk_levels in levels.items():
                    with suppress(OSError):
                        if shortage(directory, disk_levels.floor(has_trash=True)):
                            self._left_free[directory.stat().st_dev] = _free(directory)
            finally:
                self._ended_at |= dict.fromkeys(allowance.devices, self._clock.monotonic())
                self._allowances.discard(allowance)
        except _ExhaustedError as error:
            advice = _advice(self._trash_on(error.directory), namespace)
            raise NoRoomError(f"{error}. {advice}") from None

    def of_disk(self, disk: str) -> dict[str, int | str]:
        """Return what another program on this host must leave free on a disk (`disk_id`), or {} if it has no trash."""
        for directory in {Path(trashed.path).parent for trashed in list(self._trash.values()) if not trashed.is_shared}:
            with suppress(OSError):
                if is_on_disk(directory, disk) and (trash := self._trash_on(directory)):
                    floor = self.levels(directory).floor(has_trash=True)
                    return {"bytes": floor.size, "inodes": floor.inodes, "advice": _advice(trash, None)}
        return {}

    def _has_trash(self, directory: Path) -> bool:
        return bool(self._trash_on(directory)) or any(self._notes.glob(f"{replaced.NOTE_PREFIX}*"))

    def _trash_on(self, directory: Path) -> list[TrashedVolume]:
        """The trashed volumes on a directory's disk, oldest first. Other shared directories may hang, and are skipped."""
        device, trash = directory.stat().st_dev, []
        for trashed in list(self._trash.values()):
            if trashed.state != TRASHED or (trashed.is_shared and Path(trashed.path).parent != directory):
                continue
            with suppress(OSError):
                if Path(trashed.path).parent.stat().st_dev == device:
                    trash.append(trashed)
        return sorted(trash, key=lambda trashed: trashed.metadata.revision)


def _free(directory: Path) -> Space:
    disk = os.statvfs(directory)
    return Space(disk.f_bavail * disk.f_frsize, disk.f_favail)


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
