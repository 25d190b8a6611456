"""A bounded search of a directory tree that a container controls. Links are not followed."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final

MAX_SEARCHED: Final = 10_000  # directory entries


def has_file(directory: Path, *, since_ns: int | None = None) -> bool | None:
    """Whether a tree has a file with contents, optionally one modified since a time. None if that cannot be told quickly."""
    waiting, remaining = [directory], MAX_SEARCHED
    try:
        while waiting:
            with os.scandir(waiting.pop()) as entries:
                for entry in entries:
                    remaining -= 1
                    if remaining < 0:
                        return None
                    status = entry.stat(follow_symlinks=False)
                    is_recent = since_ns is None or status.st_mtime_ns >= since_ns
                    if stat.S_ISREG(status.st_mode) and status.st_size and is_recent:
                        return True
                    if stat.S_ISDIR(status.st_mode):
                        waiting.append(Path(entry.path))
    except OSError:
        return None
    return False
