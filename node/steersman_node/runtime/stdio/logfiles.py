"""A read position in a container's log files, which are written and rotated meanwhile. Everything here blocks on the disk.

A cursor keeps its unread files open, so a rotation takes nothing from a reader that has begun.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from io import FileIO
from pathlib import Path

from steersman_node.runtime.stdio.logs import MAX_FILES, loss_marker, rotated

BLOCK_BYTES = 256 << 10  # much more than the longest record, and parsed within a few milliseconds


def size_of(file: FileIO) -> int:
    return os.fstat(file.fileno()).st_size


def inode_of(file: FileIO) -> int:
    return os.fstat(file.fileno()).st_ino


def block_after(file: FileIO, offset: int, end: int) -> bytes:
    """Return the next whole records between two offsets."""
    data = os.pread(file.fileno(), max(0, min(BLOCK_BYTES, end - offset)), offset)
    length = data.rfind(b"\n") + 1
    if not length and len(data) == BLOCK_BYTES:
        return data  # no record is this long, but a power loss can leave zeros
    return data[:length]


def blocks_before(file: FileIO, end: int) -> Iterator[tuple[int, bytes]]:
    """Yield the blocks before an offset, last first, with their offsets. Each begins with a record."""
    while end > 0:
        start = max(0, end - BLOCK_BYTES)
        data = os.pread(file.fileno(), end - start, start)
        cut = data.find(b"\n", 0, -1) + 1 if start else 0
        end = start + cut
        yield end, data[cut:]


class Cursor:
    """The unread part of a log: `files`, oldest first, from `offset` in the first of them."""

    def __init__(self, path: Path, earlier: Sequence[Path] = ()) -> None:
        self._path = path
        self.files = _open_all(*earlier, path)
        self.offset = 0
        self.has_skipped = False  # files were rotated away before this cursor could open them

    def read(self) -> tuple[bytes, bool]:
        """Return the next block, and whether it is the last one of the open files."""
        if not self.files:
            return b"", True
        size = size_of(self.files[0])
        if size < self.offset:  # emptied by an administrator, or by logrotate's copytruncate
            self.offset = 0
        ends_file = size - self.offset <= BLOCK_BYTES
        block = block_after(self.files[0], self.offset, size)
        self.offset += len(block)
        if ends_file and len(self.files) > 1:
            self.next_file()
            return block, False
        return block, ends_file

    def next_file(self) -> None:
        self.files.pop(0).close()
        self.offset = 0

    def open_newer(self) -> bool:
        """Add the files that rotations have begun since. Return whether there were any."""
        newest = inode_of(self.files[-1]) if self.files else None
        with suppress(FileNotFoundError):
            if self._path.stat().st_ino == newest:
                return False
        files = _open_all(self._path)
        inodes = [inode_of(file) for file in files]
        known = inodes.index(newest) + 1 if newest in inodes else 0
        if newest is not None and not known and loss_marker(self._path, "expired").exists():
            self.has_skipped = True
        for file in files[:known]:
            file.close()
        self.files += files[known:]
        return known < len(files)

    def close(self) -> None:
        while self.files:
            self.next_file()


def _open_all(*paths: Path) -> list[FileIO]:
    """Open the files of logs, oldest first. Start over if one is renamed meanwhile."""
    while True:
        inodes = _inodes(paths)
        with ExitStack() as opened, suppress(FileNotFoundError):
            files = [opened.enter_context(FileIO(name)) for name in inodes]
            if _inodes(paths) == inodes:
                opened.pop_all()
                return files


def _inodes(paths: Sequence[Path]) -> dict[Path, int]:
    inodes = {}
    for path in paths:
        for number in reversed(range(MAX_FILES)):
            name = rotated(path, number)
            with suppress(FileNotFoundError):
                inodes[name] = name.stat().st_ino
    return inodes
