"""The free space to leave on this machine's disks if their node cannot be asked (`steersman_common.volumes.room`)."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_common.volumes.local import DEFAULT_PARENT
from steersman_common.volumes.room import Floor, Space, statvfs

ASSUMED_SHARE: Final = 0.17  # of a disk: the most that an agent with the default eviction thresholds keeps free
AGENT_DIRECTORIES: Final = (Path(DEFAULT_PARENT), Path(DEFAULT_PARENT).with_name("node"))


def floor_of_local_agent(directory: Path) -> Floor | None:
    """Return the default floor if an agent of this machine uses a directory's disk, and otherwise None."""
    if sys.platform != "linux":
        return None
    directory = nearest_existing(directory)
    for path in AGENT_DIRECTORIES:
        with suppress(OSError):
            if path.stat().st_dev == directory.stat().st_dev:
                return Floor("this node", assumed_space(directory))
    return None


def assumed_space(directory: Path) -> Space:
    disk = statvfs(directory)
    return Space(int(ASSUMED_SHARE * disk.f_blocks * disk.f_frsize), int(ASSUMED_SHARE * disk.f_files))


def nearest_existing(directory: Path) -> Path:
    directory = directory.absolute()
    return next(path for path in (directory, *directory.parents) if os.path.exists(path))  # noqa: PTH110 - never raises
