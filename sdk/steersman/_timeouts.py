"""Time limits whose errors say what took too long."""

from __future__ import annotations

import asyncio
from collections.abc import (
    AsyncIterator,
    Callable,
)
from contextlib import asynccontextmanager


@asynccontextmanager
async def time_limit(seconds: float | None, awaited: Callable[[], str]) -> AsyncIterator[None]:
    """Limit a block like `asyncio.timeout`. At the time-out, `awaited` describes what the block was waiting for."""
    limit = asyncio.timeout(seconds)
    try:
        async with limit:
            yield
    except TimeoutError:
        if not limit.expired():
            raise
        raise TimeoutError(f"timed out after {seconds:g} s waiting for {awaited()}") from None
