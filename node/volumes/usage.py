"""Measures the disk usage of a directory tree."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def tree_size(directory: Path) -> tuple[int, int]:
    """Return a tree's disk usage in bytes and inodes. Hard links count once, and vanished files are skipped."""
    total, inodes, seen, waiting = 0, 1, set(), [directory]
    while waiting:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    if (status.st_dev, status.st_ino) not in seen:
                        if status.st_nlink > 1:
                            seen.add((status.st_dev, status.st_ino))
                        total += status.st_blocks * 512  # st_blocks is always in units of 512 bytes
                        inodes += 1
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(Path(entry.path))
    return total, inodes
