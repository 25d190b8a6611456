"""Writes files so that they survive a crash.

A file is replaced atomically: a reader, or a process that restarts, finds the old content or the new.
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

_CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | getattr(os, "O_BINARY", 0)
_MFD_CLOEXEC = 1
_ZEROS = 1 << 20  # bytes per write, where space must be reserved by writing


@contextmanager
def open_atomically(
    path: Path,
    mode: int | None = 0o644,
    *,
    durable: bool = False,
    owner: tuple[int, int] | None = None,
    temporary: Path | None = None,
) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path` when the block ends, and is removed if the block raises.

    One file must have one writer at a time, because the temporary file's name is fixed. In return, a writer that is
    killed leaves at most one file behind, and the next write removes it.

    Args:
        path: the file to replace or create.
        mode: its permissions, which it has before any content is written. None leaves them to the umask.
        durable: sync the file and its directory, so that the new content survives a power cut.
        owner: its user and group IDs.
        temporary: where to write first, on the same file system. The default is a hidden file beside `path`.

    Raises:
        OSError: the file cannot be written.
    """
    temporary = temporary or path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    try:
        with os.fdopen(os.open(temporary, _CREATE, 0o666 if mode is None else mode), "wb") as file:
            if sys.platform != "win32":
                if owner is not None:
                    os.fchown(file.fileno(), *owner)
                if mode is not None:
                    os.fchmod(file.fileno(), mode)  # the umask may have removed bits
            yield file
            if durable:
                file.flush()
                sync(file.fileno())
        temporary.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
    if durable:
        sync_directory(path.parent)


def write_atomically(path: Path, content: str | bytes, mode: int | None = 0o644, *, durable: bool = False) -> None:
    """Replace a file's content, as `open_atomically` does. Text is written as UTF-8. Raises OSError."""
    with open_atomically(path, mode, durable=durable) as file:
        file.write(content.encode() if isinstance(content, str) else content)


def sync_directory(path: Path) -> None:
    """Make the renames in a directory survive a power cut. Raises OSError."""
    if sys.platform != "win32":  # Windows cannot open a directory
        directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            sync(directory)
        finally:
            os.close(directory)


def sync(descriptor: int) -> None:
    """Make a file's content and metadata survive a power cut. Raises OSError."""
    if sys.platform == "darwin":  # its fsync leaves the data in the drive's cache
        import fcntl  # noqa: PLC0415 - Windows lacks it

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # as network file systems answer
                raise
        else:
            return
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Like `sync`, but faster where the system can leave out the file's times."""
    if hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        sync(descriptor)


def reserve(descriptor: int, size: int) -> None:
    """Extend a file with zeros that have space on the disk. Its content stays, but its position may move. Raises OSError."""
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(descriptor, 0, size)
        return
    end = os.lseek(descriptor, 0, os.SEEK_END)
    while end < size:
        end += os.write(descriptor, bytes(min(_ZEROS, size - end)))


def memfd_create(name: str) -> int:
    """Create a file that exists only in memory, and return its descriptor. Linux only. Raises OSError.

    conda's and uv's Pythons are compiled against old C libraries, so they have no `os.memfd_create`.
    """
    import ctypes  # noqa: PLC0415 - most commands do without it

    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
