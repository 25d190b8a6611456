"""Task cancellation. gRPC also raises CancelledError for calls that have ended, which must not stop the task."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any


def is_cancelled() -> bool:
    """Whether the current task is being cancelled; true outside of tasks."""
    task = asyncio.current_task()
    return task is None or task.cancelling() > 0


async def cancel_and_wait(task: asyncio.Future[Any]) -> None:
    """Cancel a task and wait for it. If it fails with another exception, raise that exception.

    A cancellation of the caller still propagates. Suppressing CancelledError around `await task` would swallow it.
    """
    task.cancel()
    await asyncio.wait((task,))
    if not task.cancelled():
        task.result()


async def cancel_all(*tasks: asyncio.Future[Any]) -> None:
    """Cancel tasks and wait for them. Their results and exceptions are discarded."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def first_of(*awaitables: Awaitable[object]) -> None:
    """Wait until one of the awaitables is done, and cancel the others. Results and exceptions are not passed on."""
    waiters = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    try:
        await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for waiter in waiters:
            waiter.cancel()
