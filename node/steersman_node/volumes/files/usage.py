"""Measures the disk usage of a directory tree."""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

from steersman_node.host.commands import run
from steersman_node.volumes.files import extents


def file_size(path: str | Path, status: os.stat_result, shared: list[extents.Extent] | None) -> int:
    """Return a file's disk usage in bytes. With `shared`, the blocks that it shares are added to that list instead."""
    size = status.st_blocks * 512  # st_blocks is always in units of 512 bytes
    if shared is None or not size or not stat.S_ISREG(status.st_mode):
        return size
    found = extents.shared_extents(path, status.st_dev)
    shared.extend(found)
    return max(0, size - sum(extent.length for extent in found))


def tree_size(directory: Path, shared: list[extents.Extent] | None = None) -> tuple[int, int]:
    """Return a tree's disk usage in bytes and inodes. Hard links count once, and vanished files are skipped.

    `shared` is passed to `file_size`.
    """
    try:
        return _walk(directory, shared)
    except OSError as error:
        if error.errno != errno.ENAMETOOLONG:
            raise
    size, inodes = (  # du has no limit for paths, and exits with 1 if a file vanishes
        int(run("du", "--summarize", unit, f"{directory}/", success_codes=(0, 1)).partition("\t")[0] or 0)
        for unit in ("--block-size=1", "--inodes")
    )
    return size, inodes


def _walk(directory: Path, shared: list[extents.Extent] | None) -> tuple[int, int]:
    total, inodes, seen, waiting = 0, 1, set(), [directory]
    while waiting:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    if (status.st_dev, status.st_ino) not in seen:
                        if status.st_nlink > 1:
                            seen.add((status.st_dev, status.st_ino))
                        total += file_size(entry.path, status, shared)
                        inodes += 1
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(Path(entry.path))
    return total, inodes
