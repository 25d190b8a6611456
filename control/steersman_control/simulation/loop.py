"""An event loop with simulated time. When no task is runnable, the clock jumps to the next timer.

The loop is deterministic: the same state and seed give the same order of events. Tasks must do no I/O. Any I/O happens
between two calls of `run_until_complete`.
"""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable
from typing import Any

from steersman.clock import ManualClock


class _Selector(selectors.DefaultSelector):
    """Advances the clock instead of blocking."""

    clock: ManualClock

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready: list[tuple[selectors.SelectorKey, int]] = super().select(0)
        if ready or timeout == 0:
            return ready
        if timeout is None:
            raise RuntimeError("the simulation is deadlocked: no task is runnable and no timer is pending")
        self.clock.advance(max(timeout, 1e-6))  # datetime has no smaller steps
        return ready


class SimulatedLoop(asyncio.SelectorEventLoop):
    """An event loop that runs on `clock`. Nothing else may advance that clock."""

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
        """Call the function at once. Simulated time would race ahead of a thread."""
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future
