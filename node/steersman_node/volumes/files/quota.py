"""Project quotas: the kernel limits the size of a directory tree (ext4 and xfs, mounted with `prjquota`).

New files inherit their directory's project ID, and the file system enforces a limit per project. `statvfs` on such a
directory returns the limit and the remaining space. See quotactl(2) and ioctl_xfs_fsgetxattr(2).
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import struct
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Final

SYS_QUOTACTL_FD: Final = 443  # the same on every architecture
PROJECT: Final = 2  # PRJQUOTA
Q_GETQUOTA, Q_SETQUOTA, Q_XGETQSTATV = 0x800007, 0x800008, 0x5808
ENFORCED: Final = 1 << 5  # FS_QUOTA_PDQ_ENFD
LIMITS: Final = 1  # QIF_BLIMITS
STATE: Final = struct.Struct("=bxH252x")  # fs_quota_statv: version, flags, …
QUOTA: Final = struct.Struct("=8QI4x")  # if_dqblk: hard limit in KiB, soft limit, bytes in use, …, which of them count

FS_IOC_FSGETXATTR, FS_IOC_FSSETXATTR = 0x801C581F, 0x401C5820
ATTRIBUTES: Final = struct.Struct("=5I8x")  # fsxattr: flags, …, the project as the fourth
INHERIT: Final = 1 << 9  # FS_XFLAG_PROJINHERIT

_libc = ctypes.CDLL(None, use_errno=True)


def available(directory: Path) -> bool:
    """Whether the kernel enforces a quota of their own for a directory's subdirectories.

    If the directory is in a project, they inherit that, and its limit belongs to the administrator. With another
    project, they could not be renamed.
    """
    if project_of(directory):
        return False
    state = bytearray(STATE.pack(1, 0))
    with _opened(directory) as handle:
        try:
            _quotactl(handle, Q_XGETQSTATV, 0, state)
        except OSError:
            return False
    return bool(STATE.unpack(state)[1] & ENFORCED)


def project_of(directory: Path) -> int:
    """Return the project ID that a directory's new files inherit, or 0."""
    with _opened(directory) as handle:
        try:
            flags, _, _, project, _ = _attributes(handle)
        except OSError:  # the file system does not support projects
            return 0
    return project if flags & INHERIT else 0


def is_limited(directory: Path) -> bool:
    """Whether a directory has a project of its own, whose limit the kernel enforces."""
    return bool(project_of(directory)) and available(directory.parent)


def limit(directory: Path, size: int) -> None:
    """Limit a directory to `size` bytes. It must be empty unless it already has a project. Raises OSError."""
    project = project_of(directory)
    with _opened(directory) as handle:
        if not project:
            project = _free_project(handle, directory.name)
            flags, extent, extents, _, copied = _attributes(handle)
            attributes = ATTRIBUTES.pack(flags | INHERIT, extent, extents, project, copied)
            fcntl.ioctl(handle, FS_IOC_FSSETXATTR, attributes)
        _set_limit(handle, project, size)


def release(directory: Path, project: int) -> None:
    """Free a project ID after its files are deleted.

    `directory` is any directory on the same file system. Raises OSError.
    """
    with _opened(directory) as handle:
        _set_limit(handle, project, 0)


@contextmanager
def _opened(directory: Path) -> Iterator[int]:
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield handle
    finally:
        os.close(handle)


def _attributes(handle: int) -> tuple[int, ...]:
    return ATTRIBUTES.unpack(fcntl.ioctl(handle, FS_IOC_FSGETXATTR, bytes(ATTRIBUTES.size)))


def _free_project(handle: int, name: str) -> int:
    """Return an unused project ID. The search starts at a hash of `name`."""
    first = 1 + zlib.crc32(name.encode()) % (1 << 30)
    return next(project for project in count(first) if not _in_use(handle, project))


def _in_use(handle: int, project: int) -> bool:
    quota = bytearray(QUOTA.size)
    try:
        _quotactl(handle, Q_GETQUOTA, project, quota)
    except OSError as error:
        if error.errno == errno.ENOENT:
            return False
        raise
    hard, soft, space, *_ = QUOTA.unpack(quota)
    return bool(hard or soft or space)


def _set_limit(handle: int, project: int, size: int) -> None:
    _quotactl(handle, Q_SETQUOTA, project, bytearray(QUOTA.pack(-(-size // 1024), 0, 0, 0, 0, 0, 0, 0, LIMITS)))


def _quotactl(handle: int, command: int, project: int, data: bytearray) -> None:
    buffer = (ctypes.c_char * len(data)).from_buffer(data)
    if _libc.syscall(SYS_QUOTACTL_FD, handle, command << 8 | PROJECT, project, buffer) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"project quotas: {os.strerror(number)}")
