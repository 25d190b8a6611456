"""Keeps one pod's failure from spreading: loops that restart, dedicated threads, and concurrency slots that expire.

Any operation for a pod may fail or hang: a full disk, an unreachable storage server, an unresponsive runtime. All pods
share the event loop, the agent's background loops and the concurrency limits. These helpers make that sharing safe.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, TypeVar

from steersman_common.process.cancellation import is_cancelled
from steersman_node.host import threads

log = logging.getLogger(__name__)
T = TypeVar("T")

FIRST_PAUSE_S: Final = 0.5  # the delay before restarting a failed loop; it doubles with each consecutive failure
LONGEST_PAUSE_S: Final = 30.0
SLOT_S: Final = 30.0  # a start normally takes under a second, so a task that takes this long is mostly waiting

Sleep = Callable[[float], Awaitable[None]]
InThread = Callable[..., Awaitable[Any]]


async def keep_running(name: str, work: Callable[[], Awaitable[None]], sleep: Sleep = asyncio.sleep) -> None:
    """Run a loop until cancelled. After a failure, log it and restart the loop with exponential back-off."""
    pause, clock = FIRST_PAUSE_S, asyncio.get_running_loop().time
    while True:
        began = clock()
        try:
            await work()
            log.warning('the loop "%s" exited unexpectedly, restarting it', name)
        except asyncio.CancelledError:
            if is_cancelled():
                raise
            log.warning('the loop "%s" was interrupted by a cancelled operation, restarting it', name)
        except Exception:
            log.exception('the loop "%s" failed, restarting it', name)
        if is_cancelled():  # it failed just as it was being cancelled
            raise asyncio.CancelledError
        if clock() - began > LONGEST_PAUSE_S:
            pause = FIRST_PAUSE_S
        await sleep(pause)
        pause = min(LONGEST_PAUSE_S, 2 * pause)


async def in_thread(function: Callable[..., T], *args: Any) -> T:
    """Call a function in a thread that does nothing else meanwhile. It may block forever, or change its namespaces.

    The thread cannot delay the agent's exit. Cancelling the caller does not stop it.

    Exceptions such as SystemExit are raised as RuntimeError, because they would stop the event loop. So is
    StopIteration, which a future cannot hold.
    """
    name = getattr(function, "__name__", "work")
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def settle(set_outcome: Callable[[Any], None], outcome: object) -> None:
        if not future.done():  # otherwise the caller was cancelled
            set_outcome(outcome)

    def work() -> None:
        outcome: tuple[Callable[[Any], None], object]
        try:
            outcome = future.set_result, function(*args)
        except BaseException as error:
            failure = error
            if isinstance(error, StopIteration) or not isinstance(error, Exception):
                failure = RuntimeError(f"{name} raised {error!r}")
                failure.__cause__ = error
            outcome = future.set_exception, failure
        with suppress(RuntimeError):  # the loop is closed: nobody waits any more
            loop.call_soon_threadsafe(settle, *outcome)

    threads.submit(work)
    return await future


class Slots:
    """A semaphore whose slots expire. Use it as `async with slots:`, and do not nest it within a task.

    A task that takes longer than `longest_s` is presumed to hang. It continues, but its slot goes to the next task.
    """

    def __init__(self, count: int, longest_s: float = SLOT_S) -> None:
        self._free = asyncio.Semaphore(count)
        self._longest_s = longest_s
        self._timers: dict[asyncio.Task[Any] | None, asyncio.TimerHandle] = {}

    async def __aenter__(self) -> None:
        await self._free.acquire()
        task = asyncio.current_task()
        self._timers[task] = asyncio.get_running_loop().call_later(self._longest_s, self._release, task)

    async def __aexit__(self, *error: object) -> None:
        self._release(asyncio.current_task())

    def _release(self, task: asyncio.Task[Any] | None) -> None:
        timer = self._timers.pop(task, None)
        if timer is not None:
            timer.cancel()
            self._free.release()
