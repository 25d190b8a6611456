"""Reads a directory of this machine as a volume's archive. It needs no GNU tar, which macOS lacks.

Owners, modes, times and links are kept. Sockets are left out. The functions block, and raise OSError.
"""

from __future__ import annotations

import hashlib
import os
import stat
import tarfile
from collections.abc import Generator, Iterator
from io import BytesIO
from pathlib import Path
from typing import Final, NamedTuple

from steersman_cli.compose.conversion._binds import has_files
from steersman_storage.volumes.transfer import CHUNK

MAX_HASHED_BYTES: Final = 16 << 20  # every `up` takes the fingerprint, so beyond this only names and sizes count


class Entry(NamedTuple):
    """A file of any type. Its name starts with "."."""

    name: str
    status: os.stat_result


def listing(directory: Path) -> list[Entry]:
    """Return a directory and all that is below it, parents first. Raises PermissionError for an unreadable file."""
    entries = []
    waiting = [Entry(".", directory.stat())]
    while waiting:
        entry = waiting.pop()
        path = directory / entry.name
        if stat.S_ISDIR(entry.status.st_mode):
            children = sorted(path.iterdir(), reverse=True)
            waiting += [Entry(f"{entry.name}/{child.name}", child.lstat()) for child in children]
        elif stat.S_ISREG(entry.status.st_mode):
            path.open("rb").close()
        if not stat.S_ISSOCK(entry.status.st_mode):
            entries.append(entry)
    return entries


def size_of(entries: list[Entry]) -> int:
    return sum(entry.status.st_size for entry in entries if stat.S_ISREG(entry.status.st_mode))


def fingerprint(directory: Path) -> str:
    """Return a hash that is the same in every checkout of the same files, whatever their times and owners are."""
    entries = listing(directory) if has_files(directory) else []
    is_small = size_of(entries) <= MAX_HASHED_BYTES
    digest = hashlib.sha256()
    for name, status in entries:
        path = directory / name
        content = b""
        if stat.S_ISLNK(status.st_mode):
            content = os.fsencode(path.readlink())
        elif stat.S_ISREG(status.st_mode):
            content = path.read_bytes() if is_small else b"%d" % status.st_size
        digest.update(os.fsencode(name) + b"\0" + hashlib.sha256(content).digest())
    return digest.hexdigest()[:32]


def archive(directory: Path) -> Generator[bytes, None, None]:
    """Yield the chunks of the archive. It ends only if no file has changed meanwhile."""
    entries = listing(directory)
    pending = bytearray()
    for piece in _pieces(directory.resolve(), entries):
        pending += piece
        while len(pending) >= CHUNK:
            yield bytes(pending[:CHUNK])
            del pending[:CHUNK]
    if list(map(_state, listing(directory))) != list(map(_state, entries)):
        raise _changed(directory)
    if pending:
        yield bytes(pending)


def _pieces(directory: Path, entries: list[Entry]) -> Iterator[bytes]:
    with tarfile.open(fileobj=BytesIO(), mode="w") as headers:  # it remembers the inodes, for hard links
        for entry in entries:
            header = headers.gettarinfo(directory / entry.name, entry.name)
            header.uname = header.gname = ""
            yield header.tobuf(tarfile.PAX_FORMAT, "utf-8")
            if header.isreg():
                yield from _contents(directory / entry.name, header.size)
                yield bytes(-header.size % tarfile.BLOCKSIZE)
    yield bytes(tarfile.RECORDSIZE)


def _contents(path: Path, size: int) -> Iterator[bytes]:
    with path.open("rb") as file:
        while size:
            data = file.read(min(size, CHUNK))
            if not data:
                raise _changed(path)
            size -= len(data)
            yield data


def _state(entry: Entry) -> tuple[str, int, int, int]:
    return entry.name, entry.status.st_ino, entry.status.st_size, entry.status.st_ctime_ns


def _changed(path: Path) -> OSError:
    return OSError(f"{path} changed during the copy: stop the program that writes to it")
