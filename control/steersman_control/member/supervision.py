"""Restarts a member's failed tasks, without affecting its other tasks."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Final

from steersman.errors import ApiError
from steersman_common.process.cancellation import cancel_all, is_cancelled
from steersman_control.store.interface import StoreError

log = logging.getLogger("control.member")

RESTART_PAUSE_S: Final = 1.0

Part = Callable[[], Awaitable[None]]


async def supervise(name: str, part: Part) -> None:
    """Run a task until cancelled, and restart it whenever it fails or exits."""
    while True:
        try:
            await part()
            log.warning("%s exited: restarting it", name)
        except asyncio.CancelledError:
            if is_cancelled():
                raise
            log.warning("%s was cancelled unexpectedly: restarting it", name)  # gRPC can cause this
        except (ApiError, StoreError) as error:
            log.info("%s: %s: retrying", name, error)
        except Exception:
            log.exception("%s failed: restarting it", name)
        if is_cancelled():  # the part failed while it was being cancelled
            raise asyncio.CancelledError
        await asyncio.sleep(RESTART_PAUSE_S)


class Pausable:
    """A part that can be cancelled for a while, and then starts from the beginning."""

    def __init__(self, part: Part) -> None:
        self._part = part
        self._starting = asyncio.Lock()
        self._task: asyncio.Future[None] | None = None

    async def run(self) -> None:
        """Run the part until it ends for another reason than a pause."""
        while True:
            async with self._starting:
                task = self._task = asyncio.ensure_future(self._part())
            try:
                await asyncio.wait((task,))
            finally:
                await cancel_all(task)
            if task is self._task:
                return task.result()

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Keep the part stopped during a block."""
        async with self._starting:
            task, self._task = self._task, None
            if task is not None:
                await cancel_all(task)
            yield
