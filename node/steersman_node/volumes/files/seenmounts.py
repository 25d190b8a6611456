"""Records the host's mount points, so that a disk is missed even if it has never had a volume (see `disks`).

The record is a text file with one mount point on each line. Mounts of the kernel, of containers and of volumes are left
out, because they come and go.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_common.volumes import mountpoints
from steersman_node.host import mounts
from steersman_node.host.isolation import InThread, Sleep

log = logging.getLogger(__name__)

RECORD: Final = ".mount-points"  # a file in the agent's `notes` directory
PERIOD_S: Final = 10.0
REMEMBERED: Final = 200  # how many unmounted points the record keeps
IGNORED_TYPES: Final = frozenset(("overlay", "nsfs", "squashfs", "autofs"))
IGNORED_DIRECTORIES: Final = tuple(
    map(Path, ("/proc", "/sys", "/dev", "/run", "/var/lib/docker", "/var/lib/containerd"))
)


def disk_points(table: Iterable[Sequence[str]], ignored: Sequence[Path]) -> list[Path]:
    """Return the mount points in `mounts.table()` at which a class could keep volumes."""
    # Each pod has several mounts, and `Path.is_relative_to` is slow.
    prefixes = tuple(f"{directory}/" for directory in (*IGNORED_DIRECTORIES, *ignored))
    points = []
    for fields in table:
        point = mountpoints.unescaped(fields[4])
        is_volume = point.rpartition("/")[2].lstrip(".").startswith("pvc-")
        if fields[fields.index("-", 6) + 1] in IGNORED_TYPES or is_volume or "\n" in point:
            continue
        if not f"{point}/".startswith(prefixes):
            points.append(Path(point))
    return points


def _recorded(notes: Path) -> list[Path]:
    try:
        lines = os.fsdecode((notes / RECORD).read_bytes()).split("\n")
    except FileNotFoundError:
        return []
    return [Path(line) for line in lines if line.startswith("/") and "\0" not in line]


def record(notes: Path, ignored: Sequence[Path] = ()) -> None:
    """Add the current mount points, except those below `ignored`. Blocks, and raises OSError."""
    recorded, current = _recorded(notes), set(disk_points(mounts.table(), ignored))
    if current.issubset(recorded):
        return
    points = [point for point in recorded if point not in current][-REMEMBERED:] + sorted(current)
    notes.mkdir(parents=True, exist_ok=True)
    write_atomically(notes / RECORD, b"".join(os.fsencode(point) + b"\n" for point in points), durable=True)


def unmounted(directory: Path, notes: Path) -> Path | None:
    """Return a recorded mount point that holds a directory, and has nothing mounted. Blocks, and raises OSError."""
    directory = directory.resolve()
    for point in _recorded(notes):
        if directory.is_relative_to(point) and not mountpoints.is_mounted(point):
            return point
    return None


async def keep_recording(notes: Path, ignored: Sequence[Path], in_thread: InThread, sleep: Sleep) -> None:
    """Record the mount points until cancelled."""
    while True:
        try:
            await in_thread(record, notes, ignored)
        except OSError as error:
            log.debug("cannot record the mount points, will retry: %s", error)
        await sleep(PERIOD_S)
