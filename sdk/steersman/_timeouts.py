"""Time limits whose errors say what took too long."""

from __future__ import annotations

import asyncio
from collections.abc import (
    AsyncIterator,
    Callable,
)
from contextlib import asynccontextmanager
from typing import Final

TICK_S: Final = 1.0  # in a test's simulated cluster, each watch response without events stands for this much time


class SimulatedTimeoutError(TimeoutError):
    """A watch has used up its time on a simulated clock."""


@asynccontextmanager
async def time_limit(seconds: float | None, awaited: Callable[[], str]) -> AsyncIterator[None]:
    """Limit a block like `asyncio.timeout`. At the time-out, `awaited` describes what the block was waiting for."""
    limit = asyncio.timeout(seconds)
    try:
        async with limit:
            yield
    except TimeoutError as error:
        if not limit.expired() and not isinstance(error, SimulatedTimeoutError):
            raise
        raise TimeoutError(f"timed out after {seconds:g} s waiting for {awaited()}") from None
