"""Asks whether a file exists, and raises OSError if that is unknown.

Since Python 3.14, `Path.exists`, `is_dir` and `is_file` answer False after any error. Code that keeps data would then
take a file on a failing disk for a missing one, and replace it.
"""

from __future__ import annotations

import errno
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_ABSENT: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except OSError as error:
        if error.errno not in _ABSENT:
            raise
    except ValueError:  # no file can have this name
        pass
    return None


def entries(directory: Path) -> list[Path]:
    """Return a directory's entries, or none if it is absent. `Path.glob` also finds none after any error."""
    try:
        return list(directory.iterdir())
    except (FileNotFoundError, NotADirectoryError):
        return []


def walk(directory: Path) -> Iterator[Path]:
    """Yield everything below a directory, in order. Links and `lost+found`, which only root may list, are not entered."""
    for entry in sorted(entries(directory)):
        yield entry
        if not entry.is_symlink() and entry.name != "lost+found":
            yield from walk(entry)
