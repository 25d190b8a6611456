"""Decides how much of a replicated volume's image is allocated, and how large its file system is. All sizes are bytes.

| The disk                           | Allocated                               | The file system       |
|------------------------------------|-----------------------------------------|-----------------------|
| can spare the margin twice         | the chunks and the margin               | has the image's size  |
| can spare less                     | the chunks, and half of what it spares  | ends there            |
| is at its floor, or below          | the chunks, and room for the next write | ends there            |
| cannot fill the chunks' holes      | nothing more                            | has the image's size  |

Each volume leaves as much as it takes, so several volumes and other writers share a disk without knowing each other. A
margin shrinks again as others fill the disk. The floor limits only margins: like a directory, a volume may fill the
disk with its data.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from steersman_node.volumes.diskimages.btrfs import MIN_RESIZE_BYTES
from steersman_node.volumes.diskimages.diskimage import MEBIBYTE

MARGIN: Final = 1 << 30  # the largest chunk that Btrfs creates
STEP: Final = 16 * MEBIBYTE  # a writer always has this much room, unless the disk is full
# A disk may stay below its floor with gigabytes free. A writer that starts there gets a share of them, up to this limit.
LOW_DISK_ROOM: Final = 256 * MEBIBYTE
LOW_DISK_SHARE: Final = 1 / 16


class Facts(NamedTuple):
    """The state of an image and of its disk.

    Attributes:
        holes: the parts of the image that have no disk space, in ascending order.
        top: the end of the last chunk.
        used: how much of the file system is in use, or is promised to writes that are still in the cache.
        burst: how much of that is from the last moments.
        free: what the disk can still give.
        spare: the part of `free` above the disk's floor. It can be negative.
        spare_beside_trash: the part of `free` that costs no trash. It can be negative.
        regained: what fstrim has just punched out of the chunks.
        is_reserved: the image is to be fully allocated, so it gives nothing back.
    """

    image_size: int
    holes: Sequence[range]
    top: int
    used: int
    burst: int
    free: int
    spare: int
    spare_beside_trash: int
    regained: int = 0
    is_reserved: bool = False


class Plan(NamedTuple):
    """The image is allocated up to `allocated`, and no further. The file system gets `size`.

    `allocated` is None if the chunks keep their holes, so that a full disk can lose writes. `is_full` means that the
    disk has no room for the next write.
    """

    allocated: int | None
    size: int
    is_shrunk: bool = False
    is_full: bool = False


def plan(facts: Facts) -> Plan:
    least = least_size(facts.top, facts.image_size)
    most = min(facts.image_size, _round_up(facts.top, MEBIBYTE) + MARGIN)
    present = _reach(facts, 0)
    lacking = missing(facts.holes, least)
    margin_end = _reach(facts, lacking)
    spare = facts.spare + margin_end - least  # without the present margin
    pool = spare - lacking  # what the disk has for a margin
    affordable = _with_margin(least, most, margin_end, pool) if pool >= 0 and lacking <= facts.free else 0
    if facts.is_reserved:
        affordable = max(affordable, min(most, present))
    needed = min(most, _needed(facts, is_below_floor=spare < 0))
    if affordable < needed < present <= min(most, needed + STEP):
        needed = present  # or a writer that hovers at a step would cause a resize at each check
    # No level stands in the way of a few small holes, or of the space that the chunks had a moment ago.
    mended = min(least, _reach(facts, min(facts.free, STEP + facts.regained)))
    allocated = max(affordable, needed, mended)
    if allocated < least:
        return Plan(None, facts.image_size)
    # Only a disk with room to spare may be asked for more than the margin between two checks.
    size = facts.image_size if affordable == most else allocated
    is_shrunk = size < facts.image_size
    return Plan(allocated, size, is_shrunk, is_full=is_shrunk and size - facts.used < STEP)


def dispensable(facts: Facts, planned: Plan) -> int:
    """Return how much of a plan is only margin."""
    if planned.allocated is None or facts.is_reserved:
        return 0
    kept = max(least_size(facts.top, facts.image_size), _needed(facts, is_below_floor=False) + STEP)
    return max(0, planned.allocated - kept)


def least_size(top: int, image_size: int) -> int:
    """Return the smallest size that a file system can get without moving a chunk."""
    return min(image_size, max(MIN_RESIZE_BYTES, _round_up(top, MEBIBYTE)))


def missing(holes: Sequence[range], end: int) -> int:
    """Return how much disk space it takes to allocate an image up to `end`."""
    return sum(min(hole.stop, end) - hole.start for hole in holes if hole.start < end)


def _with_margin(least: int, most: int, margin_end: int, pool: int) -> int:
    """Take half of the pool. A margin of up to two thirds stays, so that small changes of the disk cause no resize."""
    half = min(most, least + pool // 2 // STEP * STEP)
    kept = min(most, margin_end)
    return kept if half <= kept <= least + 2 * pool // 3 else half


def _needed(facts: Facts, *, is_below_floor: bool) -> int:
    """Return how far the image must be allocated for the writes that come before the next checks."""
    next_write = _round_up(facts.used + STEP, STEP)
    ahead = facts.burst
    if is_below_floor:
        ahead += min(LOW_DISK_ROOM, int(LOW_DISK_SHARE * facts.free))
    expected_writes = next_write + ahead // STEP * STEP
    return max(
        min(next_write, _reach(facts, facts.free)),
        min(expected_writes, _reach(facts, facts.spare_beside_trash)),
    )


def _reach(facts: Facts, budget: int) -> int:
    """Return how far an image can be allocated with `budget`, in whole mebibytes. A negative one gives space back."""
    left, end = max(0, budget), facts.image_size
    for hole in facts.holes:
        if len(hole) > left:
            end = hole.start + left
            break
        left -= len(hole)
    return max(0, end + min(0, budget)) // MEBIBYTE * MEBIBYTE


def _round_up(size: int, unit: int) -> int:
    return -(-size // unit) * unit
