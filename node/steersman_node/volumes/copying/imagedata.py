"""Finds and copies the parts of a disk image that hold data.

A reserved image has far more blocks than data. Blocks that were never written count as holes for `lseek`. The blocks of
deleted files stay written, because a discard would end the reservation, so only the image's own file system knows that
they are free. All functions block, and raise OSError.
"""

from __future__ import annotations

import errno
import os
import re
import subprocess
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from pathlib import Path
from typing import BinaryIO, Final

from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.layouts import superblock

CHUNK_BYTES: Final = 4 << 20  # how much is copied between two checks
ZEROS: Final = bytes(64 << 10)  # the shortest run of zeros that becomes a hole
FREE_BLOCKS: Final = re.compile(rb"^  Free blocks: (.+)$", re.MULTILINE)  # dumpe2fs prints this for each block group


def written_bytes(image: Path) -> int:
    """Return how much of an image has ever been written."""
    with image.open("rb", buffering=0) as file:
        return sum(map(len, _written(file)))


def copy(original: Path, image: Path, check: Callable[[], None], *, formatted: bool) -> None:
    """Copy the data of an image into an empty file. The file system of a `formatted` image must be frozen or unmounted."""
    free = _free_ranges(original) if formatted else []
    with original.open("rb", buffering=0) as source, image.open("r+b") as target:
        target.truncate(original.stat().st_size)
        for data in without(_written(source), free):
            for offset in data[::CHUNK_BYTES]:
                check()
                length = min(CHUNK_BYTES, data.stop - offset)
                chunk = os.pread(source.fileno(), length, offset)
                if len(chunk) != length:
                    raise OSError(errno.EIO, f"{original} cannot be read at byte {offset + len(chunk)}")
                _write_sparse(target, offset, chunk)
        # For `lseek`, blocks that were read ahead would count as written.
        os.posix_fadvise(source.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _free_ranges(image: Path) -> list[range]:
    """Return the bytes that an image's file system does not use, in order. Returns none if its bitmaps may be wrong."""
    if not superblock.read(image).is_clean:
        return []
    dump = subprocess.run(("dumpe2fs", image), capture_output=True, env={**os.environ, "LC_ALL": "C"}, check=False)
    if dump.returncode:  # for example, a bitmap has a wrong checksum
        return []
    _, _, groups = dump.stdout.rpartition(b"\nGroup 0:")  # the header has a mount path, which may contain any bytes
    ranges = []
    for line in FREE_BLOCKS.findall(groups):
        for blocks in line.split(b", "):
            first, _, last = blocks.partition(b"-")
            ranges.append(range(int(first) * diskimage.BLOCK, (int(last or first) + 1) * diskimage.BLOCK))
    return ranges


def without(ranges: Iterable[range], excluded: Iterable[range]) -> Iterator[range]:
    """Yield the parts of `ranges` that are not `excluded`. Each argument is in order, and has no overlaps."""
    gaps = deque(excluded)
    for part in ranges:
        start = part.start
        while gaps and gaps[0].start < part.stop:
            if start < gaps[0].start:
                yield range(start, gaps[0].start)
            start = max(start, gaps[0].stop)
            if start > part.stop:  # the gap may reach into the next part
                break
            gaps.popleft()
        if start < part.stop:
            yield range(start, part.stop)


def _written(file: BinaryIO) -> list[range]:
    return data_ranges(file.fileno(), os.fstat(file.fileno()).st_size)


def data_ranges(file: int, size: int) -> list[range]:
    """Return the parts of a file's first `size` bytes that are not holes. The file may be changing."""
    parts: list[range] = []
    stop = 0
    while stop < size:
        try:
            start = os.lseek(file, stop, os.SEEK_DATA)
            stop = min(size, os.lseek(file, start, os.SEEK_HOLE))
        except OSError as error:
            if error.errno == errno.ENXIO:  # the rest of the file is a hole
                break
            raise
        if start < stop:
            parts.append(range(start, stop))
    return parts


def _write_sparse(file: BinaryIO, offset: int, chunk: bytes) -> None:
    pieces = range(0, len(chunk), len(ZEROS))
    for is_hole, run_of_pieces in groupby(pieces, key=lambda start: chunk.startswith(ZEROS, start)):
        starts = list(run_of_pieces)
        if not is_hole:
            file.seek(offset + starts[0])
            file.write(memoryview(chunk)[starts[0] : starts[-1] + len(ZEROS)])
