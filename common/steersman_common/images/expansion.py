"""Decompression that stops when the output is far larger than the input, before it fills the disk or the memory."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from typing import IO, Final

from steersman_common.process.scratch import scratch_directory

ALWAYS_ALLOWED: Final = 1 << 30  # bytes that any archive may expand to
RATIO_LIMIT: Final = 200  # the maximum compression ratio above that size; image archives have 2 to 5
DISK_RESERVE: Final = 64 << 20  # bytes that stay free in the temporary directory
_PIECE: Final = 1 << 20


class ExpansionError(ValueError):
    """An archive expands beyond the size limit."""


CheckRoom = Callable[[int], None]  # raises NoRoomError unless that many more bytes may be written


def unlimited(_pending: int) -> None:
    """The `CheckRoom` of a disk that no node uses."""


def copy_expanded(
    source: IO[bytes], target: IO[bytes], compressed_size: int, allowed: int = 0, check_room: CheckRoom = unlimited
) -> None:
    """Copy a decompressing stream to a temporary file. Raises ExpansionError, and what reading the stream raises.

    `allowed` replaces ALWAYS_ALLOWED.
    """
    limit, directory = max(allowed or ALWAYS_ALLOWED, RATIO_LIMIT * compressed_size), scratch_directory()
    free = shutil.disk_usage(directory).free - DISK_RESERVE
    written = 0
    while piece := source.read(_PIECE):
        written += len(piece)
        if written > limit:
            raise ExpansionError(
                f"its {compressed_size} bytes expand to more than {limit >> 20} MiB: if you trust it, decompress it first"
            )
        if written > free:
            raise ExpansionError(f"it does not fit into {directory} when decompressed: set TMPDIR to a larger disk")
        check_room(len(piece))
        target.write(piece)
