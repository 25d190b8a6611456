"""Lets a thread read the store, which only the event loop may touch."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final, TypeVar

R = TypeVar("R")
READ_TIMEOUT_S: Final = 10.0  # after this long, the event loop is assumed to have stopped


def in_loop(loop: asyncio.AbstractEventLoop, read: Callable[[], R]) -> R:
    """Call a function in an event loop, and wait for its result."""
    if asyncio._get_running_loop() is loop:  # noqa: SLF001 - a simulated loop runs the work of threads itself
        return read()
    result: Future[R] = Future()

    def run() -> None:
        try:
            result.set_result(read())
        except Exception as error:
            result.set_exception(error)

    loop.call_soon_threadsafe(run)
    return result.result(READ_TIMEOUT_S)
