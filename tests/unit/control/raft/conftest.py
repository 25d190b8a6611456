"""Time that passes with the turns of the event loop, so that elections go the same way on a slow machine as on a fast one."""

from __future__ import annotations

import asyncio
import datetime as dt
import selectors
from collections.abc import Callable, Mapping
from typing import Any

TURN_S = 0.000_1  # of a loop that has something to do; one that has not is at its next timer at once
JOB_S = 0.001  # until the loop hears what a thread has done


class Turns(selectors.DefaultSelector):
    """A selector that never waits for a time to come."""

    now = 0.0

    def select(self, timeout: float | None = None) -> Any:
        if timeout is None:  # nothing is due, ever: only another thread can go on
            return super().select(None)
        self.now += max(timeout, TURN_S)
        return super().select(0)


class TurningLoop(asyncio.SelectorEventLoop):
    """An event loop whose time is that of its turns. Threads' jobs run at once, and their results arrive a moment later."""

    def __init__(self) -> None:
        self._turns = Turns()
        super().__init__(self._turns)

    def time(self) -> float:
        return self._turns.now

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        future = self.create_future()

        def resolve(setter: Callable[[Any], None], outcome: Any) -> None:
            if not future.done():
                setter(outcome)

        try:
            setter, outcome = future.set_result, func(*args)
        except Exception as error:
            setter, outcome = future.set_exception, error
        self.call_later(JOB_S, resolve, setter, outcome)
        return future


class LoopClock:
    """The running loop's time."""

    def now(self) -> dt.datetime:
        return dt.datetime(2026, 1, 1, tzinfo=dt.UTC) + dt.timedelta(seconds=self.monotonic())

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()


def pytest_asyncio_loop_factories() -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"turning": TurningLoop}
