"""Measures the disk usage of a directory tree."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def tree_size(directory: Path) -> tuple[int, int]:
    """Bytes of disk and inodes that a tree takes; what vanishes meanwhile is not counted. Hard links count once."""
    total, inodes, seen, waiting = 0, 1, set(), [directory]
    while waiting:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    found = entry.stat(follow_symlinks=False)
                    if (found.st_dev, found.st_ino) not in seen:
                        if found.st_nlink > 1:
                            seen.add((found.st_dev, found.st_ino))
                        total += found.st_blocks * 512  # st_blocks counts these, whatever the file system's own size
                        inodes += 1
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(Path(entry.path))
    return total, inodes
