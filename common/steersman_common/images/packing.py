"""Decompresses files. The format is detected from the first bytes, not from the name."""

from __future__ import annotations

import bz2
import gzip
import lzma
import os
import tempfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import IO, Any, Final

import zstandard

from steersman_common.images import expansion
from steersman_common.process import scratch

_OPENERS: Final[dict[bytes, Callable[[Any], Any]]] = {
    b"\x1f\x8b": gzip.open,
    b"BZh": bz2.open,
    b"\xfd7zXZ": lzma.open,
    b"\x28\xb5\x2f\xfd": zstandard.open,
}


@contextmanager
def unpacked(file: IO[bytes], allowed: int = 0) -> Iterator[IO[bytes]]:
    """Yield the decompressed contents of a file as a seekable file. Uncompressed files are yielded unchanged.

    `allowed` overrides the 1 GiB to which any file may expand. Raises ValueError if the file is corrupt or expands too
    much.
    """
    start = file.read(6)
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    opener = next((opener for magic, opener in _OPENERS.items() if start.startswith(magic)), None)
    if opener is None:
        yield file
        return
    with tempfile.TemporaryFile(dir=scratch.scratch_directory()) as plain:
        try:
            with opener(file) as stream:
                expansion.copy_expanded(stream, plain, size, allowed)
        except (OSError, EOFError, zlib.error, lzma.LZMAError, zstandard.ZstdError) as error:
            raise ValueError(f"it cannot be decompressed and may be truncated: {error}") from None
        plain.seek(0)
        yield plain
