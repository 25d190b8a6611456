"""A timer that fires once, at the earliest of the times that it was set to."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class EarliestTimer:
    """`at` schedules one call of `call`, at the earliest time that was asked for since the last call or `cancel`."""

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call
        self._handle: asyncio.Handle | None = None
        self._due = 0.0  # stored separately, because a uvloop handle that is due immediately does not know its time

    def at(self, due: float) -> None:
        """Set the timer to `due` on the event loop's clock, unless it is already set to fire sooner."""
        if self._handle is not None and due >= self._due:
            return
        self.cancel()
        self._handle, self._due = asyncio.get_running_loop().call_at(due, self._run), due

    def cancel(self) -> None:
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _run(self) -> None:
        self._handle = None
        self._call()
