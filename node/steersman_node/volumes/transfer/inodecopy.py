"""Copies one file of any type out of a volume in which pods may be changing anything.

No link is followed, and nothing is opened for reading before it is known to be the regular file that was listed. So a
pod cannot make the agent read outside the volume, wait for a FIFO, or open a device. All functions raise OSError.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman_node.host import syscalls
from steersman_node.volumes.copying import imagedata
from steersman_node.volumes.copying.filecopy import FICLONE, Check

CHUNK_BYTES: Final = 256 << 10  # two of these fit into a CPU's cache, which makes comparing them fast
CHECK_BYTES: Final = 4 << 20  # how much is read between two checks
ZEROS: Final = bytes(CHUNK_BYTES)
REPLACED: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)
HANDLE: Final = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
SKIPPED_ATTRIBUTES: Final = (
    "security.selinux",  # the label belongs to the place and to the pod, not to the data
    "trusted.SGI_ACL_FILE",  # XFS lists each ACL a second time, under these names
    "trusted.SGI_ACL_DEFAULT",
)


class Tree:
    """Finds the files below a directory, by names of any length. It is fastest if they come in the order of a listing."""

    def __init__(self, root: Path) -> None:
        self._root = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        self._directory = os.dup(self._root)
        self._directory_name = b"."

    def close(self) -> None:
        os.close(self._directory)
        os.close(self._root)

    @contextmanager
    def handle(self, name: bytes) -> Iterator[int | None]:
        """Yield an O_PATH descriptor of what has this name now, such as b"./a/b". None: nothing has."""
        parent, _, last = name.rpartition(b"/")
        try:
            self._enter(parent or b".")
            handle = os.open(last, HANDLE, dir_fd=self._directory)
        except OSError as error:
            if error.errno not in REPLACED:
                raise
            handle = None
        try:
            yield handle
        finally:
            if handle is not None:
                os.close(handle)

    def _enter(self, name: bytes) -> None:
        if name == self._directory_name:
            return
        if not name.startswith(self._directory_name + b"/"):
            self._move_to(os.dup(self._root), b".")
        for part in name[len(self._directory_name) :].split(b"/")[1:]:
            child = os.open(part, HANDLE | os.O_DIRECTORY, dir_fd=self._directory)
            self._move_to(child, self._directory_name + b"/" + part)

    def _move_to(self, directory: int, name: bytes) -> None:
        os.close(self._directory)
        self._directory = directory
        self._directory_name = name


def path_of(handle: int) -> str:
    """Return a path that leads to exactly the inode of a descriptor, even if that is a symbolic link."""
    return f"/proc/self/fd/{handle}"


def create_like(handle: int, status: os.stat_result, target: str) -> None:
    """Create a symbolic link, FIFO, socket or device like the one of a descriptor."""
    if stat.S_ISLNK(status.st_mode):
        Path(target).symlink_to(os.readlink("", dir_fd=handle))
    else:
        os.mknod(target, stat.S_IFMT(status.st_mode), status.st_rdev)


def copy_metadata(source: str, status: os.stat_result, target: str) -> None:
    """Give `target` the owner, extended attributes, mode and times of `source`, whose status is `status`."""
    os.chown(target, status.st_uid, status.st_gid, follow_symlinks=False)  # first: it clears setuid and capabilities
    try:
        _copy_attributes(source, target)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:  # one of the file systems has none
            raise
    if not stat.S_ISLNK(status.st_mode):
        os.chmod(target, stat.S_IMODE(status.st_mode))  # noqa: PTH101 - a Path for each file is slow
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)


def _copy_attributes(source: str, target: str) -> None:
    for name in os.listxattr(target, follow_symlinks=False):  # inherited, or from an earlier copy
        if name not in SKIPPED_ATTRIBUTES:
            os.removexattr(target, name, follow_symlinks=False)
    for name in os.listxattr(source):
        try:
            if name not in SKIPPED_ATTRIBUTES:
                os.setxattr(target, name, os.getxattr(source, name), follow_symlinks=False)
        except OSError as error:
            if error.errno not in (errno.ENODATA, errno.EOPNOTSUPP):  # just removed, or only for its file system
                raise


def update_contents(source: int, target: int, check: Check) -> None:
    """Make a file equal to `source`: by a reflink, or else by writing only the parts that differ. Holes stay holes."""
    size = os.fstat(source).st_size
    is_new = os.fstat(target).st_size == 0
    os.ftruncate(target, size)
    if not size:
        return
    # This waits for a write that began before the listing. A write sets the file's times at its start, not at its end.
    data = imagedata.data_ranges(source, size)
    try:
        fcntl.ioctl(target, FICLONE, source)
    except OSError as error:
        is_new &= error.errno in (errno.EOPNOTSUPP, errno.EXDEV)  # after any other error, a part may be cloned
    else:
        return
    if is_new or not _punch_holes(target, data, size):
        _write_data(source, target, data, check)
    else:
        _write_differences(source, target, data, check)


def _punch_holes(target: int, data: list[range], size: int) -> bool:
    """Free what is not `data`. Returns False if that took emptying the whole file."""
    with suppress(OSError):
        for hole in imagedata.without(imagedata.data_ranges(target, size), data):
            syscalls.punch_hole(target, hole.start, len(hole))
        return True
    os.ftruncate(target, 0)
    os.ftruncate(target, size)
    return False


def _chunks(data: list[range], check: Check) -> Iterator[tuple[int, int]]:
    """Yield offsets and lengths."""
    unchecked = 0
    for part in data:
        for offset in part[::CHUNK_BYTES]:
            length = min(CHUNK_BYTES, part.stop - offset)
            yield offset, length
            unchecked += length
            if unchecked >= CHECK_BYTES:
                check()
                unchecked = 0


def _write_data(source: int, target: int, data: list[range], check: Check) -> None:
    for offset, length in _chunks(data, check):
        chunk = os.pread(source, length, offset)
        if not ZEROS.startswith(chunk):
            _write(target, chunk, offset)


def _write_differences(source: int, target: int, data: list[range], check: Check) -> None:
    for offset, length in _chunks(data, check):
        chunk = os.pread(source, length, offset)
        if chunk != os.pread(target, length, offset):
            _write(target, chunk, offset)


def _write(target: int, chunk: bytes, offset: int) -> None:
    written = 0
    while written < len(chunk):  # a disk that fills up takes a part first
        written += os.pwrite(target, chunk[written:], offset + written)
