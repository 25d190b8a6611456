"""The event loop of members and agents: uvloop, at half the cost of asyncio's loop, with a fix for gRPC under load.

gRPC's poller thread writes one byte to a socket for each completed operation, and gRPC's reader consumes one byte in
each loop iteration. The socket fills up after a few hundred writes. The thread then blocks, and the whole process
completes only one operation per iteration. With iterations of 5 ms, heartbeats, consensus and clients share 200
operations a second.

This loop therefore drains the socket first. No completion is lost, because the reader then handles all of them.

Do not start children on this loop with `pass_fds` or `preexec_fn`. They need fork(), in which gRPC can crash.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

try:
    from uvloop import Loop
except ModuleNotFoundError:  # the light installation saves its 14 MB
    from asyncio import SelectorEventLoop as Loop  # type: ignore[assignment]

GRPC_READER: Final = "PollerCompletionQueue._handle_events"


class EventLoop(Loop):
    """An event loop that wraps gRPC's socket reader. Use it as the `loop_factory` of `asyncio.Runner`."""

    def add_reader(self, fd: Any, callback: Callable[..., Any], *args: Any) -> None:  # type: ignore[override]
        function = getattr(callback, "func", callback)
        if isinstance(fd, socket.socket) and getattr(function, "__qualname__", "") == GRPC_READER:
            super().add_reader(fd, _drain, fd, callback, *args)
        else:
            super().add_reader(fd, callback, *args)


def _drain(wake_ups: socket.socket, reader: Callable[..., Any], *args: Any) -> None:
    with suppress(BlockingIOError):
        pending = len(wake_ups.recv(4096, socket.MSG_PEEK))
        if pending > 1:  # older versions of the reader fail unless one byte is left for them
            wake_ups.recv(pending - 1)
    reader(*args)
