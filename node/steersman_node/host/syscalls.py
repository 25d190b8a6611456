"""System calls that Linux has but some builds of Python lack.

conda's and uv's Pythons are compiled against old C libraries and kernel headers, so they have no `os.pidfd_open`
or `signal.pidfd_send_signal`. No build has the others.
These functions call the running system's C library instead.
"""

from __future__ import annotations

import ctypes
import os
from typing import Final

SYS_PIDFD_SEND_SIGNAL: Final = 424  # these system call numbers are the same on x86-64 and arm64
SYS_PIDFD_OPEN: Final = 434
SYS_OPENAT2: Final = 437
RESOLVE_NO_MAGICLINKS: Final = 0x02
RESOLVE_IN_ROOT: Final = 0x10
SYNC_FILE_RANGE_WRITE_AND_WAIT: Final = 7
FALLOC_FL_PUNCH_HOLE_KEEP_SIZE: Final = 3

_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def pidfd_open(pid: int) -> int:
    """A descriptor that refers to this process even after its pid is reused. Raises OSError."""
    return _checked(_libc.syscall(SYS_PIDFD_OPEN, pid, 0))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process of a descriptor from `pidfd_open`. Raises OSError."""
    _checked(_libc.syscall(SYS_PIDFD_SEND_SIGNAL, pidfd, number, None, 0))


def open_in_root(root: int, path: str, flags: int) -> int:
    """Open a path as if the directory `root` were the root, so that no link leads out of it. Raises OSError."""
    how = (ctypes.c_uint64 * 3)(flags | os.O_CLOEXEC, 0, RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS)
    return _checked(_libc.syscall(SYS_OPENAT2, root, os.fsencode(path), how, ctypes.c_size_t(ctypes.sizeof(how))))


def write_back(file: int) -> None:
    """Write a file's dirty pages, without the journal commit and the cache flush of `fsync`. Raises OSError."""
    whole_file = (ctypes.c_int64(0), ctypes.c_int64(0))
    _checked(_libc.sync_file_range(file, *whole_file, SYNC_FILE_RANGE_WRITE_AND_WAIT))


def punch_hole(file: int, offset: int, length: int) -> None:
    """Free a part of a file, which then reads as zeros. Raises OSError."""
    _checked(_libc.fallocate(file, FALLOC_FL_PUNCH_HOLE_KEEP_SIZE, ctypes.c_int64(offset), ctypes.c_int64(length)))
