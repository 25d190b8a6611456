"""Sets the setgid bits that tar could not set.

AppArmor's profile for /usr/bin/tar lacks CAP_FSETID. The kernel then drops that bit from the files of other groups, and
reports no error. Each directory of a volume with an `fsGroup` has the bit.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from steersman_common.volumes import pax
from steersman_node.volumes.files.longpaths import editing


class SetgidBits:
    """The entries of an archive that have the setgid bit."""

    def __init__(self) -> None:
        self._modes: dict[bytes, int] = {}

    def note(self, header: bytes, records: Mapping[bytes, bytes]) -> None:
        """Raises ValueError if the header is invalid."""
        mode = stat.S_IMODE(pax.mode_of(header))
        if mode & stat.S_ISGID:
            self._modes[pax.name_of(header, records).rstrip(b"/")] = mode

    def restore(self, volume: Path) -> None:
        """Call this when all entries are in place, and before anything else uses the volume. Raises OSError."""
        for path, mode in self._modes.items():
            parent, _, name = path.rpartition(b"/")
            # An entry is missing if tar was told to extract only another one.
            with suppress(FileNotFoundError), editing(volume, parent or b".") as directory:
                found = os.lstat(name, dir_fd=directory).st_mode
                if name != b".." and not stat.S_ISLNK(found) and stat.S_IMODE(found) == mode & ~stat.S_ISGID:
                    os.chmod(name, mode, dir_fd=directory)
