"""The event loop of members and agents: uvloop, which costs half of the standard one, with gRPC kept flowing while it is busy.

A thread of gRPC wakes the loop by a byte in a socket for each operation that is complete, and gRPC's reader takes one
byte in each turn of the loop. The socket is full after a few hundred; from then on the thread waits, and the whole
process completes one operation a turn. With turns of 5 ms that is 200 a second, for heartbeats, consensus and clients
together. So this loop takes all bytes there are. None is missed: the reader, which is called after that, handles
everything that is complete.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import uvloop

GRPC_READER: Final = "PollerCompletionQueue._handle_events"


class EventLoop(uvloop.Loop):
    """For `asyncio.Runner(loop_factory=EventLoop)`."""

    def add_reader(self, fd: Any, callback: Callable[..., Any], *args: Any) -> None:  # type: ignore[override]
        function = getattr(callback, "func", callback)
        if isinstance(fd, socket.socket) and getattr(function, "__qualname__", "") == GRPC_READER:
            super().add_reader(fd, _drain, fd, callback, *args)
        else:
            super().add_reader(fd, callback, *args)


def _drain(wake_ups: socket.socket, reader: Callable[..., Any], *args: Any) -> None:
    with suppress(BlockingIOError):
        wake_ups.recv(4096)
    reader(*args)
