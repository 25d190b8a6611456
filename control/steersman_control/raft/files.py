"""The file system interface of the log and the snapshots, with a real and an in-memory implementation.

The narrow interface makes durability testable. `MemoryFiles` knows exactly which bytes were synced. It can simulate a
crash with lost or torn writes, flipped bits, a full disk and a failed sync.

Data is durable only after `File.sync`. Creating, renaming or removing a file is durable only after `Files.sync_folder`.
`MemoryFiles` enforces both rules by dropping everything else in a crash.
"""

from __future__ import annotations

import errno
import fcntl
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from steersman import _files


class Closeable(Protocol):
    """Something that must be closed."""

    def close(self) -> None:
        """Release it."""
        ...


class File(Closeable, Protocol):
    """An open file."""

    def read(self, offset: int, length: int) -> bytes:
        """Bytes at `offset`, fewer at the end of the file."""
        ...

    def write(self, offset: int, data: bytes) -> None:
        """Write all of `data`. After an OSError, the data may be partly written."""
        ...

    def reserve(self, size: int) -> None:
        """Extend the file with zeros to at least `size` bytes, and allocate the disk space."""
        ...

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes."""
        ...

    def sync(self) -> None:
        """Make the file's bytes durable."""
        ...

    def size(self) -> int:
        """Length in bytes."""
        ...


class Files(Protocol):
    """A directory of files."""

    def describe(self, name: str) -> str:
        """Return the file's location, for error messages."""
        ...

    def lock(self) -> Closeable:
        """Lock the directory until the result is closed. Raises OSError if another process holds the lock."""
        ...

    def names(self) -> list[str]:
        """Every file, sorted."""
        ...

    def open(self, name: str, *, create: bool = True) -> File:
        """Open a file to read and write. Raises FileNotFoundError when it is not there and may not be created."""
        ...

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any file with the new name."""
        ...

    def remove(self, name: str) -> None:
        """Remove a file; a missing one is ignored."""
        ...

    def sync_folder(self) -> None:
        """Make the directory entries durable."""
        ...

    def free(self) -> int:
        """Return the free disk space in bytes. Other processes may use it at any time."""
        ...


class OsFile:
    """A file of the operating system."""

    def __init__(self, path: Path, *, create: bool) -> None:
        self._fd = os.open(path, os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT if create else 0), 0o600)

    def read(self, offset: int, length: int) -> bytes:
        parts = []
        while length > 0 and (part := os.pread(self._fd, length, offset)):
            parts.append(part)
            offset += len(part)
            length -= len(part)
        return b"".join(parts)

    def write(self, offset: int, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            written = os.pwrite(self._fd, rest, offset)
            rest = rest[written:]
            offset += written

    def reserve(self, size: int) -> None:
        if self.size() < size:
            _files.reserve(self._fd, size)

    def truncate(self, size: int) -> None:
        os.ftruncate(self._fd, size)

    def sync(self) -> None:
        _files.sync_data(self._fd)

    def size(self) -> int:
        return os.fstat(self._fd).st_size

    def close(self) -> None:
        os.close(self._fd)


class _UnsyncedFile(OsFile):
    def sync(self) -> None:
        pass


class OsFiles:
    """A real directory, which is created if it does not exist."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)

    def describe(self, name: str) -> str:
        return str(self.folder / name)

    def lock(self) -> Closeable:
        lock = (self.folder / "LOCK").open("ab")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            lock.close()
            message = f"another process is using {self.folder}: two members cannot share a data directory"
            raise OSError(error.errno, message) from error
        return lock

    def names(self) -> list[str]:
        return sorted(entry.name for entry in os.scandir(self.folder) if entry.is_file())

    def open(self, name: str, *, create: bool = True) -> OsFile:
        return OsFile(self.folder / name, create=create)

    def rename(self, old: str, new: str) -> None:
        (self.folder / old).rename(self.folder / new)

    def remove(self, name: str) -> None:
        (self.folder / name).unlink(missing_ok=True)

    def sync_folder(self) -> None:
        _files.sync_directory(self.folder)

    def free(self) -> int:
        stats = os.statvfs(self.folder)
        return stats.f_bavail * stats.f_frsize


class UnsyncedFiles(OsFiles):
    """Like etcd's --unsafe-no-fsync, for tests: the data survives a killed process, but not a power loss."""

    def open(self, name: str, *, create: bool = True) -> OsFile:
        return _UnsyncedFile(self.folder / name, create=create)

    def sync_folder(self) -> None:
        pass


class MemoryFile:
    """An in-memory file that tracks its visible content, its durable content and its unsynced writes."""

    def __init__(self, disk: MemoryFiles) -> None:
        self._disk = disk
        self.content = bytearray()
        self.durable = b""
        self.unsynced: list[tuple[int, bytes]] = []

    def read(self, offset: int, length: int) -> bytes:
        return bytes(self.content[offset : offset + length])

    def write(self, offset: int, data: bytes) -> None:
        self._disk.spend(max(0, offset + len(data) - len(self.content)))
        if len(self.content) < offset:
            self.content.extend(bytes(offset - len(self.content)))
        self.content[offset : offset + len(data)] = data
        self.unsynced.append((offset, bytes(data)))

    def reserve(self, size: int) -> None:
        self._disk.spend(max(0, size - len(self.content)))
        self.content.extend(bytes(max(0, size - len(self.content))))

    def truncate(self, size: int) -> None:
        self._disk.spend(min(0, size - len(self.content)))
        del self.content[size:]

    def sync(self) -> None:
        self._disk.before_sync()
        self.durable = bytes(self.content)
        self.unsynced.clear()

    def size(self) -> int:
        return len(self.content)

    def close(self) -> None:
        pass


class MemoryFiles:
    """An in-memory directory that can fail in every way a disk does. For tests and the simulator.

    `capacity` bytes may be used in all (None: no limit). `fail_sync`, when set, makes every sync raise it.
    """

    def __init__(self, capacity: int | None = None) -> None:
        self.capacity = capacity
        self.used = 0
        self.fail_sync: OSError | None = None
        self._files: dict[str, MemoryFile] = {}
        self._durable_names: dict[str, MemoryFile] = {}

    def describe(self, name: str) -> str:
        return f"memory:{name}"

    def lock(self) -> Closeable:
        return MemoryFile(self)

    def names(self) -> list[str]:
        return sorted(self._files)

    def open(self, name: str, *, create: bool = True) -> MemoryFile:
        if name not in self._files:
            if not create:
                raise FileNotFoundError(errno.ENOENT, "No such file", name)
            self._files[name] = MemoryFile(self)
        return self._files[name]

    def rename(self, old: str, new: str) -> None:
        file = self._files.pop(old)
        self.remove(new)
        self._files[new] = file

    def remove(self, name: str) -> None:
        file = self._files.pop(name, None)
        if file is not None:
            self.used -= len(file.content)

    def sync_folder(self) -> None:
        self.before_sync()
        self._durable_names = dict(self._files)

    def free(self) -> int:
        return sys.maxsize if self.capacity is None else max(0, self.capacity - self.used)

    def spend(self, size: int) -> None:
        """Allocate disk space, or free it if `size` is negative. Raises OSError (ENOSPC) if the disk is full."""
        if size > 0 and self.capacity is not None and self.used + size > self.capacity:
            raise OSError(errno.ENOSPC, "No space left on device")
        self.used += size

    def before_sync(self) -> None:
        """Raise the injected sync error, if any."""
        if self.fail_sync is not None:
            raise self.fail_sync

    def crash(
        self, survives: Callable[[], float] = lambda: 0.0, spoils: Callable[[bytes], bytes] = lambda data: data
    ) -> None:
        """Simulate a power loss, which drops unsynced writes and directory entries.

        `survives` returns the fraction of each unsynced write to keep: 0 loses it, 1 keeps it, and a value in between
        keeps a prefix (a torn write). `spoils` can corrupt the surviving bytes.
        """
        self._files = dict(self._durable_names)
        self.used = 0
        for file in self._files.values():
            content = bytearray(file.durable)
            for offset, data in file.unsynced:
                surviving = spoils(data[: int(len(data) * survives())])
                if surviving:
                    content.extend(bytes(max(0, offset - len(content))))
                    content[offset : offset + len(surviving)] = surviving
            file.content = content
            file.durable = bytes(content)
            file.unsynced = []
            self.used += len(content)

    def flip_bit(self, name: str, offset: int, bit: int = 0) -> None:
        """Damage a file in place."""
        file = self._files[name]
        file.content[offset] ^= 1 << bit
        file.durable = bytes(file.content)
