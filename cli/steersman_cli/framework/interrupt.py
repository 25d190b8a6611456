"""Ctrl-C and SIGTERM, for commands that serve until they are stopped, or that clean up."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def sigterm_as_ctrl_c() -> Iterator[None]:
    """Let SIGTERM act like Ctrl-C, so that a command cleans up when a script or a CI job ends it."""
    interrupt = signal.signal(signal.SIGINT, signal.default_int_handler)  # a script's background job ignores SIGINT
    previous = signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)
        signal.signal(signal.SIGINT, interrupt)


async def interrupted() -> None:
    """Return when the process gets SIGINT or SIGTERM."""
    import asyncio  # noqa: PLC0415 - slow to import, and commands that only show progress need none

    loop, stopped = asyncio.get_running_loop(), asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        try:
            loop.add_signal_handler(number, stopped.set)
        except NotImplementedError:  # Windows
            signal.signal(number, lambda *_: loop.call_soon_threadsafe(stopped.set))
    await stopped.wait()
