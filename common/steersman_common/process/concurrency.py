"""Runs one coroutine function for many items, a limited number at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

from steersman_common.process.cancellation import cancel_all

T = TypeVar("T")
R = TypeVar("R")


async def map_concurrently(function: Callable[[T], Awaitable[R]], items: Iterable[T], limit: int) -> list[R]:
    """Return the result for each item, in order. The first error in that order is raised, and cancels the rest."""
    slots = asyncio.Semaphore(limit)

    async def in_slot(item: T) -> R:
        async with slots:
            return await function(item)

    tasks = [asyncio.ensure_future(in_slot(item)) for item in items]
    try:
        return [await task for task in tasks]
    finally:
        await cancel_all(*tasks)
