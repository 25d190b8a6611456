"""Decides when the containers of a volume are held because its disk is nearly full, and when they continue. No I/O.

There are two reasons for a hold. Their levels are amounts of free space, from the highest to the lowest. The *limit* is
the eviction threshold, or the trash's margin if that is higher (`steersman_node.volumes.space.room.Levels`).

| Level | What happens below it |
|---|---|
| limit + 2 margins + a minute of the disk's writes | The files of claims with an unenforced size are counted. |
| limit + 1 margin + 2 s of writes | A claim that has outgrown its size, and still grows, is held. |
| limit | Pods are evicted. |
| 1 margin | Trash is erased. |
| half a margin + a few seconds of writes | Sparse ext4 images are held, and flushed. |

A hold ends at a higher level than it began. It remembers how fast its writers were, because they write nothing while
they are held, and would otherwise be released only to be held again.

The first reason applies to bytes and to inodes separately, so amounts are in either unit.

A user can end a claim's hold by expanding the claim, to at most the size of the disk. These rules apply to replicated
volumes as they do to directories.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, NamedTuple

from msgspec import Struct

from steersman_common.volumes.holds import BYTES_PER_INODE
from steersman_common.volumes.room import Space

MAX_RATE: Final = 1 << 30  # bytes a second: space that is taken faster was allocated in one step, which says no more
MAX_LEAD_SHARE: Final = 0.2  # of a disk: however fast its writers are, an emptier disk has room

WATCH_S: Final = 60.0  # enough to count a million files twice
REACTION_S: Final = 2.0  # from a reading of the disk until the next one has stopped the writers, on a busy node
MIN_GROWTH: Final = Space(size=1 << 20, inodes=100)  # holding a claim for less would not help the disk
RECOUNT_S: Final = 0.25  # the least time between two counts of a claim
IDLE_RECOUNT_S: Final = 5.0  # the same if the disk has not lost enough space to explain a change
IDLE_FACTOR: Final = 50  # such counts take at most a fiftieth of the time
CROSSING_S: Final = (
    2 * IDLE_RECOUNT_S
)  # a claim that was within its size this recently needs no second count to be held

PAUSE_MARGINS: Final = 0.5
RESUME_MARGINS: Final = 0.9  # below 1, because the trash frees no more than a margin
IMAGE_REACTION_S: Final = 0.5  # shorter than REACTION_S, because the disk is read more often, and no file is counted
FLUSH_RATE: Final = 50 << 20  # bytes a second that a slow disk flushes
MAX_FLUSH_S: Final = 10.0

STOP_MARGINS: Final = 0.25  # what the held containers of a deleted pod may write while they shut down
HISTORY_S: Final = 5.0  # how long a `Meter` remembers


class Hold(Struct, frozen=True):
    """Why a volume's containers are held. `lead` is how much earlier the hold began because its writers were fast."""

    reason: str
    lead: int
    inodes: bool = False
    used: int = 0  # by a claim that has outgrown its size
    size: int = 0  # of such a claim, in bytes


class Gauge(NamedTuple):
    """The bytes or the inodes of a disk."""

    free: int
    capacity: int
    threshold: int
    margin: int

    @property
    def limit(self) -> int:
        return max(self.threshold, self.margin)

    def lead(self, rate: float, seconds: float) -> int:
        """Return how much writers take in some time."""
        return int(min(min(rate, MAX_RATE) * seconds, MAX_LEAD_SHARE * self.capacity))


class Meter:
    """Follows how fast an amount falls. `consumed` adds up all its falls."""

    def __init__(self) -> None:
        self.consumed = 0
        self._samples: deque[tuple[float, int]] = deque()

    def add(self, now: float, amount: int) -> None:
        if self._samples:
            self.consumed += max(0, self._samples[-1][1] - amount)
        self._samples.append((now, amount))
        while len(self._samples) > 2 and self._samples[1][0] <= now - HISTORY_S:
            self._samples.popleft()

    def rate(self, seconds: float = HISTORY_S) -> float:
        """Return the average fall per second over at least this time, as far as there are samples."""
        now, amount = self._samples[-1]
        older = (sample for sample in reversed(self._samples) if sample[0] <= now - seconds)
        then, before = next(older, self._samples[0])
        return max(0, before - amount) / (now - then) if now > then else 0.0

    def steady_rate(self, step_s: float = 1.0) -> float:
        """Return the fall per second in the second-worst of the last steps. One large allocation does not count."""
        steps = [self._samples[-1]]
        for sample in reversed(self._samples):
            if sample[0] <= steps[-1][0] - step_s:
                steps.append(sample)
        rates = sorted((before - amount) / (now - then) for (now, amount), (then, before) in pairwise(steps))
        return max(0.0, rates[-2]) if len(rates) > 1 else 0.0


# --- a claim that outgrows its size ---


def allowed_by(size: int) -> Space:
    """Return the bytes and inodes that a claim of some size may use."""
    return Space(size, size // BYTES_PER_INODE)


class Count(NamedTuple):
    """A count of a claim's files. `consumed` is the disk's `Meter.consumed` at its beginning."""

    used: int
    began: float
    ended: float
    consumed: int


@dataclass(frozen=True, slots=True)
class Growth:
    """What the counts of a claim have shown.

    Attributes:
        baseline: the usage from which growth is measured, or None while the claim is within its size.
        rate: the growth per second. None: the claim has outgrown its size, and only the next count shows if it grows.
    """

    last: Count
    baseline: int | None
    rate: float | None


def growth_after(before: Growth | None, count: Count, allowed: int, min_growth: int) -> Growth:
    """Add a count. Small increases add up, so that a slow writer is noticed too."""
    if count.used <= allowed:
        return Growth(count, None, 0.0)
    if before is None or (before.baseline is None and count.began - before.last.ended > CROSSING_S):
        return Growth(count, count.used, None)
    baseline = before.last.used if before.baseline is None else before.baseline
    grown = count.used - baseline
    if grown < min_growth:
        return Growth(count, min(baseline, count.used), 0.0)
    return Growth(count, count.used, grown / max(count.ended - before.last.ended, RECOUNT_S))


def watch_level(disk: Gauge, rate: float) -> int:
    """Return the level below which claims are counted, on a disk that loses `rate` each second."""
    return disk.limit + 2 * disk.margin + int(min(rate, MAX_RATE) * WATCH_S)


def is_count_due(growth: Growth | None, allowed: int, min_growth: int, consumed: int, now: float) -> bool:
    """Whether to count a claim on a watched disk. It cannot have grown by more than its disk has lost."""
    if growth is None:
        return True
    last = growth.last
    took_s = last.ended - last.began
    may_have_outgrown = consumed - last.consumed >= max(allowed - last.used, min_growth)
    if growth.rate is None or (may_have_outgrown and growth.baseline is None):  # a hold may be waiting for this count
        return now - last.ended >= RECOUNT_S
    if may_have_outgrown or growth.rate:
        return now - last.ended >= max(RECOUNT_S, took_s)
    return now - last.ended >= max(IDLE_RECOUNT_S, IDLE_FACTOR * took_s)


def is_runaway(growth: Growth, allowed: int) -> bool:
    return growth.last.used > allowed and bool(growth.rate)


def runaway_lead(disk: Gauge, rate: float) -> int | None:
    """Return the lead if runaway claims must be held now, because they or their disk fill at `rate`."""
    lead = disk.lead(rate, REACTION_S)
    return lead if disk.free < disk.limit + disk.margin + lead else None


def stays_outgrown(hold: Hold, disk: Gauge, allowed: int) -> bool:
    """Whether the hold of a claim that had outgrown its size continues."""
    return hold.used > allowed and disk.free < disk.limit + 2 * disk.margin + hold.lead


# --- sparse ext4 images ---


class ImageWrites(NamedTuple):
    """The writes to a disk with sparse images. The rates are in bytes a second."""

    unwritten: int  # in the images' caches, and not yet counted as used by the disk
    own_rate: float
    other_rate: float  # of all other programs, which go on during a flush


def own_lead(disk: Gauge, writes: ImageWrites, hold: Hold | None) -> int:
    return hold.lead if hold is not None else disk.lead(writes.own_rate, IMAGE_REACTION_S)


def image_slack(disk: Gauge, writes: ImageWrites, hold: Hold | None) -> int:
    """Return how much may still be written before the images are held. They are held while this is negative."""
    margins = PAUSE_MARGINS if hold is None else RESUME_MARGINS
    flush_s = min(MAX_FLUSH_S, writes.unwritten / FLUSH_RATE)
    other_lead = disk.lead(writes.other_rate, REACTION_S + flush_s)
    return disk.free - writes.unwritten - int(margins * disk.margin) - own_lead(disk, writes, hold) - other_lead


def needed_by_images(disk: Gauge, writes: ImageWrites, hold: Hold | None) -> int:
    """Return the free bytes that keep the images running. Other programs' speed is left out: it must cost no trash."""
    return writes.unwritten + int(RESUME_MARGINS * disk.margin) + own_lead(disk, writes, hold)


# --- both ---


def stop_level(disk: Gauge, free: int) -> int:
    """Return the level down to which held containers may shut down, if `free` is left when their pod is deleted.

    A program may have to save its state then, but a runaway writer may also ignore the signal.
    """
    allowance = int(STOP_MARGINS * disk.margin)
    return max(free - allowance, allowance // 2)
