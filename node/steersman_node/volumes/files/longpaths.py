"""Lets tar unpack paths that are longer than the kernel's limit of 4,096 bytes.

A program can create such a path one directory at a time, and tar archives it, but cannot extract it. So the entry at
which a path becomes too long is unpacked in a holding directory, with everything below it, and then renamed into place.
"""

from __future__ import annotations

import os
import tarfile
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman.clock import SystemEntropy
from steersman_common.volumes import pax
from steersman_common.volumes.pax import BLOCK

MAX_PATH_BYTES: Final = 3000  # leaves room for the volume's own path and one more name


class LongPaths:
    """Shortens the paths of a pax archive on its way to `output`. Its methods raise OSError."""

    def __init__(
        self,
        directory: Path,
        output: Callable[[bytes | memoryview], object],
        on_entry: Callable[[bytes, Mapping[bytes, bytes]], None],
    ) -> None:
        """`on_entry` gets the header and the original pax records of each entry."""
        self._on_entry = on_entry
        self._directory = directory
        self._output = output
        self._holding = f".long-paths-{SystemEntropy().token(12)}".encode()
        self._held: dict[bytes, bytes] = {}  # by an entry's final path: where tar unpacks it
        self._buffer = bytearray()  # the start of a header
        self._data_bytes = 0  # what remains of the current entry's data, which is passed on without a copy
        self._parser = self._parse()
        self._needed = next(self._parser)

    def write(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            if self._data_bytes:
                piece = rest[: self._data_bytes]
                self._data_bytes -= len(piece)
                self._output(piece)
            else:
                piece = rest[: self._needed - len(self._buffer)]
                self._add_to_header(piece)
            rest = rest[len(piece) :]

    def _add_to_header(self, piece: memoryview) -> None:
        self._buffer += piece
        if len(self._buffer) < self._needed:
            return
        try:
            self._needed = self._parser.send(bytes(self._buffer))
        except ValueError as error:
            raise OSError(f"the archive is damaged: {error}") from None
        self._buffer.clear()

    def _parse(self) -> Generator[int, bytes, None]:
        """Copy the headers of each entry. Each `yield` asks for a number of bytes."""
        while True:
            header, records = (yield BLOCK), {}
            if pax.type_of(header) == tarfile.XHDTYPE:
                size = pax.extension_size(header)
                extension = yield pax.padded(size)
                records, original, header = pax.decode(extension[:size]), header + extension, (yield BLOCK)
                keys = (b"path", pax.SPARSE_NAME, *([b"linkpath"] if pax.type_of(header) == tarfile.LNKTYPE else []))
                short = {
                    key: self._shorten(records[key]) for key in keys if len(records.get(key, b"")) > MAX_PATH_BYTES
                }
                self._output(_encode(records | short) if short else original)
            self._on_entry(header, records)
            self._output(header)
            self._data_bytes = pax.data_size(header, records)

    def _shorten(self, path: bytes) -> bytes:
        short, *names = path.rstrip(b"/").split(b"/")
        for name in names:
            short += b"/" + name
            if len(short) > MAX_PATH_BYTES:
                short = self._held.setdefault(short, b"./%s/%d" % (self._holding, len(self._held)))
        return short

    def finish(self) -> None:
        """Move the held entries into place, deepest first. Call this when tar has ended."""
        if self._buffer or self._data_bytes:
            raise OSError("the archive is truncated")
        if not self._held:
            return
        with editing(self._directory, b".") as root:
            with suppress(FileExistsError):
                os.mkdir(self._holding, dir_fd=root)
            for final, held in reversed(self._held.items()):
                (parent, name), number = final.rsplit(b"/", 1), held.rpartition(b"/")[2]
                with editing(self._directory, self._holding) as source:
                    # Nothing is there for the `path` of a sparse file, which tar ignores.
                    if os.access(number, os.F_OK, dir_fd=source, follow_symlinks=False):
                        with editing(self._directory, parent) as target:
                            os.rename(number, name, src_dir_fd=source, dst_dir_fd=target)
            os.rmdir(self._holding, dir_fd=root)


@contextmanager
def editing(volume: Path, path: bytes) -> Iterator[int]:
    """Open a directory of the volume without following any link, and restore its times when the block ends."""
    handle = os.open(volume, os.O_DIRECTORY)
    try:
        for name in path.split(b"/"):
            if name == b"..":
                raise OSError("the archive has a path that leads out of the volume")
            parent, handle = handle, os.open(name, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=handle)
            os.close(parent)
        status = os.fstat(handle)
        yield handle
        os.utime(handle, ns=(status.st_atime_ns, status.st_mtime_ns))
    finally:
        os.close(handle)


def _encode(records: dict[bytes, bytes]) -> bytes:
    extension = b"".join(b"%09d %s=%s\n" % (12 + len(key) + len(value), key, value) for key, value in records.items())
    header = tarfile.TarInfo("PaxHeader")
    header.type, header.size = tarfile.XHDTYPE, len(extension)
    return header.tobuf(tarfile.USTAR_FORMAT) + extension + bytes(-len(extension) % BLOCK)
