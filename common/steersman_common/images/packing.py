"""Decompresses files. The format is detected from the first bytes, not from the name."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import os
import tempfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import IO, Any, BinaryIO, Final, cast

from steersman_common.images import expansion
from steersman_common.process import scratch
from steersman_common.volumes import room


@contextmanager
def _open_zstd(file: IO[bytes]) -> Iterator[Any]:
    import zstandard  # noqa: PLC0415 - the light installation lacks it

    try:
        with zstandard.open(cast("BinaryIO", file)) as stream:
            yield stream
    except zstandard.ZstdError as error:
        raise _corrupt(error) from None


_OPENERS: Final[dict[bytes, Callable[[Any], Any]]] = {
    b"\x1f\x8b": gzip.open,
    b"BZh": bz2.open,
    b"\xfd7zXZ": lzma.open,
    b"\x28\xb5\x2f\xfd": _open_zstd,
}
_MAGIC_BYTES: Final = 6
_ERRORS: Final = (EOFError, zlib.error, lzma.LZMAError)


@contextmanager
def unpacked(
    file: IO[bytes], allowed: int = 0, check_room: expansion.CheckRoom = expansion.unlimited
) -> Iterator[IO[bytes]]:
    """Yield the decompressed contents of a file as a seekable file. Uncompressed files are yielded unchanged.

    `allowed` overrides the 1 GiB to which any file may expand. Raises ValueError if the file is corrupt or expands too
    much.
    """
    opener = _opener(file.read(_MAGIC_BYTES))
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    if opener is None:
        yield file
        return
    with tempfile.TemporaryFile(dir=scratch.scratch_directory()) as plain:
        try:
            with opener(file) as stream:
                expansion.copy_expanded(stream, plain, size, allowed, check_room)
        except room.NoRoomError:
            raise
        except (OSError, *_ERRORS) as error:
            raise _corrupt(error) from None
        plain.seek(0)
        yield plain


@contextmanager
def decompressing(stream: io.BufferedReader) -> Iterator[IO[bytes]]:
    """Yield the decompressed contents of a stream, without a temporary file. Raises OSError, ValueError."""
    opener = _opener(stream.peek(_MAGIC_BYTES))
    try:
        with opener(stream) if opener else stream as plain:
            yield plain
    except _ERRORS as error:
        raise _corrupt(error) from None


def _opener(start: bytes) -> Callable[[Any], Any] | None:
    return next((opener for magic, opener in _OPENERS.items() if start.startswith(magic)), None)


def _corrupt(error: Exception) -> ValueError:
    return ValueError(f"it cannot be decompressed and may be truncated: {error}")
