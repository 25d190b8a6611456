"""Stands in for etcd, which a member does not need.

The API server keeps its store in this program's --data-dir. So the data lasts as long as it would with envtest: it
survives a restart of the API server, and is deleted with etcd's directory.

envtest polls every 100 ms, so this module imports little.
"""

from __future__ import annotations

import os
import select
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from steersman_control.envtest.arguments import Arguments, UsageError
from steersman_control.envtest.testprocess import CHECK_PERIOD_S, Parent, delete_temporary

DATA_DIR_PATH: Final = "/steersman/data-dir"
TIMEOUT_S: Final = 10.0
MAX_BYTES: Final = 8192  # of a request or a response
# envtest's other defaults. No peer or client needs these addresses, and the store is never synced.
DEFAULT_FLAGS: Final = ("advertise-client-urls", "listen-peer-urls", "unsafe-no-fsync")
NOT_ETCD: Final = "this is Steersman's stand-in, and has no etcd API: read objects from the API server instead"


def main() -> None:
    parent = Parent(int(sys.argv[1]))
    try:
        arguments = Arguments(sys.argv[2:])
        data_dir = Path(arguments.text("data-dir", "default.etcd")).absolute()
        listener = _listen(arguments.text("listen-client-urls", "http://localhost:2379").partition(",")[0])
    except UsageError as error:
        parent.tell(f"etcd cannot start: {error}")
        sys.exit(1)
    for name in DEFAULT_FLAGS:
        arguments.repeated(name)
    if arguments.unread:
        parent.tell(f"these flags of etcd have no effect: {', '.join(arguments.unread)}")
    has_told = False
    while parent.is_running:
        if select.select([listener], [], [], CHECK_PERIOD_S)[0]:
            with suppress(OSError), listener.accept()[0] as connection:
                if not _answer(connection, data_dir) and not has_told:
                    parent.tell(f"a client has connected to etcd, but {NOT_ETCD}")
                    has_told = True
    delete_temporary(data_dir)


def _listen(url: str) -> socket.socket:
    try:
        address = urlsplit(url)
        if address.scheme != "http" or not address.hostname or not address.port:
            raise UsageError(f"--listen-client-urls={url} is not supported: use http://HOST:PORT")
        family = socket.AF_INET6 if ":" in address.hostname else socket.AF_INET
        return socket.create_server((address.hostname, address.port), family=family)
    except (OSError, ValueError) as error:
        raise UsageError(f"--listen-client-urls={url}: {error}") from None


def _answer(connection: socket.socket, data_dir: Path) -> bool:
    """Answer one request. Return False if only the real etcd could have."""
    connection.settimeout(TIMEOUT_S)
    words = connection.recv(MAX_BYTES).decode(errors="replace").split(" ", 2)
    if len(words) < 3:
        return True  # a check that the port is open
    bodies = {"/health": b'{"health":"true"}', DATA_DIR_PATH: os.fsencode(data_dir)}
    body = bodies.get(words[1])
    status = "501 Not Implemented" if body is None else "200 OK"
    connection.sendall(f"HTTP/1.0 {status}\r\n\r\n".encode() + (body or NOT_ETCD.encode()))
    return body is not None


def data_dir_of(url: str) -> Path | None:
    """Ask the stand-in at a URL for its data directory. Return None if no stand-in is there."""
    with suppress(OSError, ValueError):
        address = urlsplit(url)
        if address.scheme == "http" and address.port:
            with socket.create_connection((address.hostname, address.port), TIMEOUT_S) as connection:
                connection.sendall(f"GET {DATA_DIR_PATH} HTTP/1.0\r\n\r\n".encode())
                head, _, body = connection.makefile("rb").read(MAX_BYTES).partition(b"\r\n\r\n")
            if head == b"HTTP/1.0 200 OK":
                return Path(os.fsdecode(body))
    return None


if __name__ == "__main__":
    main()
