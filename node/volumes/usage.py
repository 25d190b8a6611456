"""Measures the disk usage of a directory tree."""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

from node.host.commands import run
from node.volumes import extents


def file_size(path: str | Path, status: os.stat_result, *, without_shared: bool) -> int:
    """Return a file's disk usage in bytes. `without_shared` omits the blocks that it shares with a clone."""
    size = status.st_blocks * 512  # st_blocks is always in units of 512 bytes
    if without_shared and size and stat.S_ISREG(status.st_mode):
        return max(0, size - extents.shared_bytes(path))
    return size


def tree_size(directory: Path, *, without_shared: bool = False) -> tuple[int, int]:
    """Return a tree's disk usage in bytes and inodes. Hard links count once, and vanished files are skipped."""
    try:
        return _walk(directory, without_shared=without_shared)
    except OSError as error:
        if error.errno != errno.ENAMETOOLONG:
            raise
    size, inodes = (  # du has no limit for paths, and exits with 1 if a file vanishes
        int(run("du", "--summarize", unit, f"{directory}/", success_codes=(0, 1)).partition("\t")[0] or 0)
        for unit in ("--block-size=1", "--inodes")
    )
    return size, inodes


def _walk(directory: Path, *, without_shared: bool) -> tuple[int, int]:
    total, inodes, seen, waiting = 0, 1, set(), [directory]
    while waiting:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    if (status.st_dev, status.st_ino) not in seen:
                        if status.st_nlink > 1:
                            seen.add((status.st_dev, status.st_ino))
                        total += file_size(entry.path, status, without_shared=without_shared)
                        inodes += 1
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(Path(entry.path))
    return total, inodes
