"""Runs reads under the watchdog, so that a read that stalls the event loop fails alone."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Coroutine
from contextlib import aclosing
from typing import Any, TypeVar

from steersman.errors import ApiError, too_large
from steersman_control.watchdog import WATCHDOG, StalledError

T = TypeVar("T")


async def guarded(read: Coroutine[Any, Any, T]) -> T:
    """Run a read and return its result. Raises ApiError 413 if the watchdog interrupts the read."""
    try:
        return await WATCHDOG.run(None, read)
    except StalledError as error:
        raise too_large(f"the request is too expensive: {error}") from None


async def guarded_stream(stream: AsyncGenerator[T, None]) -> AsyncGenerator[T, None]:
    """Yield the messages of a watch.

    Raises ApiError 500 if the watchdog interrupts the watch, because clients' caches retry after that error.
    """

    async def next_message() -> T | None:
        return await anext(stream, None)

    async with aclosing(stream):
        try:
            while (message := await WATCHDOG.run(None, next_message())) is not None:
                yield message
        except StalledError as error:
            raise ApiError("InternalError", f"the watch is too expensive: {error}") from None
