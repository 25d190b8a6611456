"""Waiting for Ctrl-C, for commands that serve until they are stopped."""

from __future__ import annotations

import asyncio
import signal


async def interrupted() -> None:
    """Return when the process gets SIGINT or SIGTERM."""
    loop, stopped = asyncio.get_running_loop(), asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        try:
            loop.add_signal_handler(number, stopped.set)
        except NotImplementedError:  # Windows
            signal.signal(number, lambda *_: loop.call_soon_threadsafe(stopped.set))
    await stopped.wait()
