"""Names for the Unix sockets that connect the parts of one process.

Linux has abstract sockets, which need no file and disappear with their process. Elsewhere, the sockets are files in a
private temporary directory.
"""

from __future__ import annotations

import itertools
import socket
import sys
import tempfile
from functools import cache
from pathlib import Path
from typing import Final

# macOS limits a socket's path to 103 bytes. This leaves room for the private directory and the socket's name.
MAX_TEMPORARY_PATH: Final = 80
SHORT_TEMPORARY_PATH: Final = "/tmp"  # noqa: S108 - only passed to `tempfile`

_numbers = itertools.count()


class LocalSocket:
    """The name of one socket. On Linux, `name` must be unique in the network namespace.

    Attributes:
        address: for `socket.bind` and `socket.connect`.
        grpc_address: for a gRPC server's port. It is also how gRPC names a peer that is bound to `address`.
    """

    def __init__(self, name: str) -> None:
        self._file: Path | None = None
        if sys.platform == "linux":
            self.address = f"\0{name}"
            self.grpc_address = f"unix-abstract:{name}"
        else:
            self._file = Path(_directory().name, str(next(_numbers)))
            self.address = str(self._file)
            self.grpc_address = f"unix:{self._file}"

    def release(self) -> None:
        """Delete the socket's file, if it has one."""
        if self._file is not None:
            self._file.unlink(missing_ok=True)


def nonblocking_socket() -> socket.socket:
    """Return a new Unix socket. Connect it directly, because uvloop cannot connect to abstract sockets."""
    if sys.platform == "win32":
        raise OSError("Windows has no Unix sockets")
    new = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    new.setblocking(False)
    return new


@cache
def _directory() -> tempfile.TemporaryDirectory[str]:
    is_short = len(tempfile.gettempdir().encode()) <= MAX_TEMPORARY_PATH
    return tempfile.TemporaryDirectory(prefix="", dir=None if is_short else SHORT_TEMPORARY_PATH)
