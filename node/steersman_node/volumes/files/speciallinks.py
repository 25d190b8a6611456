"""Keeps the hard links between FIFOs and between devices, which GNU tar archives as separate files.

Each name after the first becomes a link in the archive. Any tar unpacks that.
"""

from __future__ import annotations

import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, Final

from steersman_common.volumes import archives, pax

FIND: Final = ("find", ".", "-type", "p,c,b", "-links", "+1", "-printf", r"%D:%i %p\0")
TYPES: Final = (tarfile.FIFOTYPE, tarfile.CHRTYPE, tarfile.BLKTYPE)


def find(directory: Path) -> dict[bytes, bytes]:
    """Return the inodes of the FIFOs and devices that have several names, by name. tar reports what cannot be listed."""
    result = subprocess.run(FIND, cwd=directory, capture_output=True, check=False, env=archives.environment())
    inodes = {}
    for record in result.stdout.split(b"\0")[:-1]:
        inode, _, name = record.partition(b" ")
        inodes[name] = inode
    return inodes


def linked(archive: IO[bytes], inodes: Mapping[bytes, bytes], chunk_bytes: int) -> Iterator[bytes]:
    """Yield the chunks of a pax archive in which the names of each of these inodes are links. Raises OSError."""
    chunk = bytearray()
    try:
        for piece in _pieces(archive, inodes, chunk_bytes):
            chunk += piece
            if len(chunk) >= chunk_bytes:
                yield bytes(chunk[:chunk_bytes])
                del chunk[:chunk_bytes]
    except (ValueError, IndexError) as error:
        raise OSError(f"tar's archive is invalid: {error}") from None
    for start in range(0, len(chunk), chunk_bytes):
        yield bytes(chunk[start : start + chunk_bytes])


def _pieces(archive: IO[bytes], inodes: Mapping[bytes, bytes], chunk_bytes: int) -> Iterator[bytes]:
    first_names: dict[bytes, bytes] = {}  # by inode
    while header := archive.read(pax.BLOCK):
        headers = header
        records = {}
        if pax.type_of(header) == tarfile.XHDTYPE:
            size = pax.extension_size(header)
            extension = archive.read(pax.padded(size))
            records = pax.decode(extension[:size])
            header = archive.read(pax.BLOCK)
            headers += extension + header
        name = pax.name_of(header, records)
        if pax.type_of(header) in TYPES and name in inodes:
            first_name = first_names.setdefault(inodes[name], name)
            if first_name != name:
                headers = _link(name, first_name)
        yield headers
        for remaining in range(pax.data_size(header, records), 0, -chunk_bytes):
            yield archive.read(min(remaining, chunk_bytes))


def _link(name: bytes, target: bytes) -> bytes:
    entry = tarfile.TarInfo(name.decode(errors="surrogateescape"))
    entry.type = tarfile.LNKTYPE
    entry.linkname = target.decode(errors="surrogateescape")
    return entry.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")
