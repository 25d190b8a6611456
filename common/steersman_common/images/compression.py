"""Detects a compression format from the first bytes, and decompresses streams."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import IO, Any, BinaryIO, Final, cast


@contextmanager
def _open_zstd(file: IO[bytes]) -> Iterator[Any]:
    import zstandard  # noqa: PLC0415 - the light installation lacks it

    try:
        with zstandard.open(cast("BinaryIO", file)) as stream:
            yield stream
    except zstandard.ZstdError as error:
        raise corrupt(error) from None


_OPENERS: Final[dict[bytes, Callable[[Any], Any]]] = {
    b"\x1f\x8b": gzip.open,
    b"BZh": bz2.open,
    b"\xfd7zXZ": lzma.open,
    b"\x28\xb5\x2f\xfd": _open_zstd,
}
MAGIC_BYTES: Final = 6
ERRORS: Final = (EOFError, zlib.error, lzma.LZMAError)


@contextmanager
def decompressing(stream: io.BufferedReader) -> Iterator[IO[bytes]]:
    """Yield the decompressed contents of a stream, without a temporary file. Raises OSError, ValueError."""
    opener = opener_for(stream.peek(MAGIC_BYTES))
    try:
        with opener(stream) if opener else stream as plain:
            yield plain
    except ERRORS as error:
        raise corrupt(error) from None


def opener_for(start: bytes) -> Callable[[Any], Any] | None:
    """Return the function that opens a file with these first bytes, or None if it is not compressed."""
    return next((opener for magic, opener in _OPENERS.items() if start.startswith(magic)), None)


def corrupt(error: Exception) -> ValueError:
    return ValueError(f"it cannot be decompressed and may be truncated: {error}")
