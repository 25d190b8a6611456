"""Writes small files in the background, so that a stalled disk does not block the event loop."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Hashable
from typing import NamedTuple

from steersman_node.host.isolation import InThread, in_thread

log = logging.getLogger(__name__)

Outcome = asyncio.Future[Exception | None]


class _Write(NamedTuple):
    perform: Callable[[], object]
    outcome: Outcome


class BackgroundWriter:
    """Performs writes one at a time, in order.

    A write takes the place of a queued one with the same key. So a stalled disk holds one thread, and the queue holds
    at most one version of each file.
    """

    def __init__(self, run_in_thread: InThread = in_thread) -> None:
        self._in_thread = run_in_thread
        self._queue: dict[Hashable, _Write] = {}
        self._last: Outcome | None = None
        self._task: asyncio.Task[None] | None = None

    def submit(self, key: Hashable, write: Callable[[], object]) -> Outcome:
        """Queue a write. The result is its error, or None. Callers share it, so await it with `asyncio.shield`."""
        if key in self._queue:
            outcome = self._queue[key].outcome
        else:
            outcome = self._last = asyncio.get_running_loop().create_future()
        self._queue[key] = _Write(write, outcome)
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._drain(), name="background writes")
        return outcome

    async def flush(self) -> None:
        """Wait until every write that was submitted so far has succeeded or failed."""
        if self._last is not None:
            await asyncio.shield(self._last)

    async def _drain(self) -> None:
        while self._queue:
            batch = list(self._queue.values())
            self._queue.clear()
            try:
                errors = await self._in_thread(_perform_all, batch)
            except RuntimeError as error:  # the host cannot start another thread
                errors = [error] * len(batch)
            for write, failure in zip(batch, errors, strict=True):
                write.outcome.set_result(failure)


def _perform_all(batch: list[_Write]) -> list[Exception | None]:
    errors: list[Exception | None] = []
    for write in batch:
        try:
            write.perform()
        except Exception as error:
            if not isinstance(error, OSError):
                log.exception("a background write failed")
            errors.append(error)
        else:
            errors.append(None)
    return errors
