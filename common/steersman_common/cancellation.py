"""Task cancellation. gRPC also raises CancelledError for calls that have ended, which must not stop the task."""

from __future__ import annotations

import asyncio
from typing import Any


def is_cancelled() -> bool:
    """Whether the current task is being cancelled; true outside of tasks."""
    task = asyncio.current_task()
    return task is None or task.cancelling() > 0


async def cancel_and_wait(task: asyncio.Future[Any]) -> None:
    """End a task, and raise what it failed with.

    A caller that is cancelled meanwhile ends, too. Suppressing CancelledError around `await task` would let it go on.
    """
    task.cancel()
    await asyncio.wait((task,))
    if not task.cancelled():
        task.result()
