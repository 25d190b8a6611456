"""Takes some entries out of a layer's archive, unchanged, so that those of several layers form one archive."""

from __future__ import annotations

import tarfile
from collections.abc import Collection, Iterator

from steersman_common.volumes import pax
from steersman_storage.volumes.transfer import CHUNK


class _Reader:
    """Reads given numbers of bytes from chunks of any size. Its methods raise ValueError if there are too few."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = memoryview(b"")

    def pieces(self, count: int) -> Iterator[memoryview]:
        while count:
            if not self._rest:
                self._rest = memoryview(next(self._chunks, b""))
            if not self._rest:
                raise ValueError("it is truncated")
            piece, self._rest = self._rest[:count], self._rest[count:]
            count -= len(piece)
            yield piece

    def read(self, count: int) -> bytes:
        return b"".join(self.pieces(count))


def name_of(entry: tarfile.TarInfo) -> str:
    """Return an entry's real name. `tarfile` gives the made-up one for a sparse file with a long or non-ASCII name."""
    return entry.pax_headers.get(pax.SPARSE_NAME.decode(), entry.name)


def entries(chunks: Iterator[bytes], names: Collection[bytes]) -> Iterator[bytes]:
    """Yield the named entries of an archive, without its end marker. This reads all chunks.

    Raises ValueError if the archive is invalid or lacks a name.
    """
    output: list[bytes | memoryview] = []
    size = 0
    for piece in _pieces(_Reader(chunks), set(names)):
        output.append(piece)
        size += len(piece)
        if size >= CHUNK:
            yield b"".join(output)
            output.clear()
            size = 0
    if output:
        yield b"".join(output)
    for _ in chunks:  # their checksum is verified at the end
        pass


def _pieces(reader: _Reader, missing: set[bytes]) -> Iterator[bytes | memoryview]:
    while missing:
        header = headers = reader.read(pax.BLOCK)
        if not any(header):
            raise ValueError(f"it lacks the file {min(missing).decode(errors='replace')!r}")
        records = {}
        if pax.type_of(header) == tarfile.XHDTYPE:
            size = pax.extension_size(header)
            extension = reader.read(pax.padded(size))
            records, header = pax.decode(extension[:size]), reader.read(pax.BLOCK)
            headers += extension + header
        name = pax.name_of(header, records)
        data = reader.pieces(pax.data_size(header, records))
        if name in missing:
            missing.remove(name)
            yield headers
            yield from data
        else:
            for _ in data:
                pass
