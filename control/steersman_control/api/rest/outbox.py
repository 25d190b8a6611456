"""Sends the short responses of one event loop turn together.

A socket write passes through TLS and the kernel, and often wakes another process. Alternating between that and the
handlers costs more CPU time than running several handlers and then several writes (ADR 039).

A response waits only for work that is ready to run, never for I/O, a timer or a later request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

MAX_HELD: Final = 8  # responses; a larger group saves little more, and delays its first response longer

Write = Callable[[bytes], None]


class Outbox:
    """The held responses of all connections of one server."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._held: list[tuple[Write, bytes]] = []
        self._release: asyncio.Handle | None = None  # set while responses are being held

    def hold(self) -> None:
        """Hold responses until the tasks that are ready now have run."""
        self.flush()  # so that later requests cannot postpone a response
        if self._release is not None:
            self._release.cancel()
        self._release = self._loop.call_soon(self._stop_holding)

    def send(self, write: Write, data: bytes) -> None:
        """Call `write` with a response, now or with its group."""
        self._held.append((write, data))
        if self._release is None or len(self._held) >= MAX_HELD:
            self.flush()

    def flush(self) -> None:
        """Write the held responses. Call this before using a connection in any other way, to keep the order."""
        held, self._held = self._held, []
        for write, data in held:
            write(data)

    def _stop_holding(self) -> None:
        self._release = None
        self.flush()
