"""An event loop in which waiting takes no time: when nothing is left to do, the clock moves on to the next timer.

So the same tasks run as in a member, each as if it had the machine for itself, in an order that depends on nothing but
them: the same state and the same seed give the same course. There is no input or output in such a loop; any I/O happens
between two calls of `run_until_complete`.
"""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable
from typing import Any

from steersman.clock import ManualClock


class _Selector(selectors.DefaultSelector):
    """Instead of waiting, moves the clock."""

    clock: ManualClock

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        found: list[tuple[selectors.SelectorKey, int]] = super().select(0)
        if found or timeout == 0:
            return found
        if timeout is None:
            raise RuntimeError("the simulation is deadlocked: no task is runnable and no timer is pending")
        self.clock.advance(max(timeout, 1e-6))  # datetime has no smaller steps
        return found


class SimulatedLoop(asyncio.SelectorEventLoop):
    """Time is `clock`'s, and nobody else may move it."""

    def __init__(self, clock: ManualClock) -> None:
        selector = _Selector()
        selector.clock = clock
        self._clock = clock
        super().__init__(selector)

    def time(self) -> float:
        return self._clock.monotonic()

    def run_in_executor(  # type: ignore[override]
        self,
        executor: Any,  # noqa: ARG002
        func: Callable[..., Any],
        *args: Any,
    ) -> asyncio.Future[Any]:
        """Do it at once: a thread would take real time, in which years may pass here."""
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future
