"""Threads that the event loop plays, so that what they do happens in the same order every time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


class PlayedThread:
    """`steersman_control.raft.job_thread.Jobs` for loops that say themselves what an executor does, and when."""

    def __init__(self, name: str) -> None:
        self.name = name

    def do(self, function: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        # It stands for the executor too: jobs of one are done one after the other.
        return asyncio.get_running_loop().run_in_executor(self, function, *args)  # type: ignore[arg-type]

    def end(self) -> None:
        pass
