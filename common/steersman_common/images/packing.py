"""Decompresses files. The format is detected from the first bytes, not from the name."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO

from steersman_common.images import compression, expansion
from steersman_common.process import scratch
from steersman_common.volumes import room


@contextmanager
def unpacked(
    file: IO[bytes], allowed: int = 0, check_room: expansion.CheckRoom = expansion.unlimited
) -> Iterator[IO[bytes]]:
    """Yield the decompressed contents of a file as a seekable file. Uncompressed files are yielded unchanged.

    `allowed` overrides the 1 GiB to which any file may expand. Raises ValueError if the file is corrupt or expands too
    much.
    """
    opener = compression.opener_for(file.read(compression.MAGIC_BYTES))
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
        except (OSError, *compression.ERRORS) as error:
            raise compression.corrupt(error) from None
        plain.seek(0)
        yield plain
