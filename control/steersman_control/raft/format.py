"""The format version of a member's data directory, which keeps an older release from modifying newer data.

The version is stored in the file `format`. A directory without that file has format 1. A member reads all formats up to
its own and always writes its own. It rejects a newer format before changing anything. A downgrade works as long as both
releases have the same format version.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from steersman_control.raft.files import Files
from steersman_control.raft.interface import RaftError

# Increment this when the encoding of frames, snapshots or store commands changes. Keep older formats readable.
FORMAT: Final = 1
NAME: Final = "format"


class NewerFormatError(RaftError):
    """A newer version wrote the data directory. The message says what to do."""


def check_format(files: Files, known: int = FORMAT) -> int:
    """Return the data directory's format version, without changing anything.

    Raises:
        NewerFormatError: this version does not support the format.
    """
    if NAME not in files.names():
        return 1
    with closing(files.open(NAME, create=False)) as file:
        text = file.read(0, 20).strip(b"\0\n").decode(errors="replace")
    if not text:  # power was lost before anything was written in the new format
        return 1
    if text.isdecimal() and int(text) <= known:
        return int(text)
    raise NewerFormatError(
        f"{files.describe(NAME)} specifies data format {text}, but this version supports formats up to {known}: a "
        "newer version wrote this directory. Run the newer version again. Nothing was changed"
    )


def mark_format(files: Files, number: int = FORMAT) -> None:
    """Record the format version durably. Call this before writing data in that format. Raises OSError."""
    with closing(files.open(NAME)) as file:
        file.write(0, b"%d\n" % number)
        file.sync()
    files.sync_folder()
