"""A worker thread that runs jobs in order for the event loop.

It is a cheaper single-thread executor: it uses a queue implemented in C, and one future per job. Every write waits for
a job on the log's thread, and an executor's two futures and their locks would add 20 µs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread
from typing import Any, Protocol, TypeVar

T = TypeVar("T")


class Jobs(Protocol):
    """Runs jobs beside the event loop, in the order in which they come."""

    def do(self, function: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        """Queue a call. The returned future belongs to the running loop, and gets the result or the exception."""
        ...

    def end(self) -> None:
        """Wait for all queued jobs. No more jobs may be queued afterwards."""
        ...


class JobThread:
    """`Jobs` in a thread of their own."""

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[tuple[asyncio.Future[Any], Callable[..., Any], tuple[Any, ...]] | None] = SimpleQueue()
        self._thread = Thread(target=self._work, name=name, daemon=True)  # must not block process exit
        self._ended = False
        self._thread.start()

    def do(self, function: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        """Queue a job. See `Jobs.do`. Raises RuntimeError once it has ended."""
        if self._ended:
            raise RuntimeError(f"{self._thread.name} has stopped and accepts no more jobs")
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._jobs.put((future, function, args))
        return future

    def end(self) -> None:
        """Stop the thread. See `Jobs.end`."""
        self._ended = True
        self._jobs.put(None)
        self._thread.join()

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            future, function, args = job
            setter: Callable[[Any], None]
            outcome: Any
            try:
                setter, outcome = future.set_result, function(*args)
            except Exception as error:
                setter, outcome = future.set_exception, error
            with suppress(RuntimeError):  # the loop is closed, but the remaining jobs must still run
                future.get_loop().call_soon_threadsafe(_resolve, future, setter, outcome)
            del job, future, function, args, setter, outcome  # release the references while idle


def _resolve(future: asyncio.Future[Any], setter: Callable[[Any], None], outcome: object) -> None:
    if not future.done():  # else the caller was cancelled
        setter(outcome)
