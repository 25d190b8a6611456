"""The list of a volume's files that a node and `steer` exchange for an incremental backup (ADR 023).

A file's *stamp* is a hash of everything that changes when the file does. Only the node computes stamps, and a file is
unchanged only if its stamp is equal to an earlier one. `steersman_node.volumes.transfer.changes` says why that misses no change.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

STAMP_BYTES: Final = 16
MAX_FILES: Final = 1_000_000  # of a volume, with its directories. The agent needs about 1 KB for each
MAX_LIST_BYTES: Final = 256 << 20


class File(NamedTuple):
    """A regular file. `name` is as in the archive, and `size` estimates its bytes there."""

    stamp: bytes  # hexadecimal
    size: int
    name: bytes


def encode(files: Iterable[File]) -> bytes:
    """Return a record "STAMP SIZE NAME" for each file. A null byte ends each record."""
    return b"".join(b"%s %d %s\0" % file for file in files)


def decode(content: bytes) -> list[File]:
    """Raises ValueError."""
    *records, rest = content.split(b"\0")
    if rest:
        raise ValueError("the list of files is truncated")
    files = []
    for record in records:
        stamp, size, name = record.split(b" ", 2)
        if len(stamp) != 2 * STAMP_BYTES or not stamp.isalnum() or not size.isdigit():
            raise ValueError("the list of files has an invalid record")
        files.append(File(stamp, int(size), name))
    return files
