"""How tests wait for what must come true, and how long: longer on a slow machine. No test promises speed by it: what is fast
is measured in `bench`.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import time
from collections.abc import Callable
from typing import Any, Final

from steersman_lab.patience import noise_gauge

GAUGE = "STEERSMAN_TEST_GAUGE"  # measured once: processes that these tests start get it from their environment

os.environ.setdefault(GAUGE, f"{noise_gauge():.2f}")

# What has not come by then never will: seconds are usual, and many times as many on a slow machine, beside seven other tests.
PATIENCE_S: Final = 120.0 + 120.0 * min(float(os.environ[GAUGE]), 5.0)

# One test may have several such waits one after the other. What takes longer hangs, and is ended.
TEST_S: Final = 6 * PATIENCE_S

POLL_S: Final = 0.02
LONGEST_PAUSE_S: Final = 0.5


class Backoff:
    """The pauses of one polling loop. Polls take CPU time from the servers that the test waits for, so the pauses grow
    when polls are slow or the wait is long: up to ten times `shortest_s`, but not beyond LONGEST_PAUSE_S.
    """

    def __init__(self, shortest_s: float = POLL_S) -> None:
        self._shortest_s = shortest_s
        self._longest_s = min(10 * shortest_s, LONGEST_PAUSE_S)
        self._wait_began = self._poll_began = time.monotonic()

    def next_pause(self) -> float:
        now = time.monotonic()
        wanted_s = max(4 * (now - self._poll_began), (now - self._wait_began) / 20)
        pause_s = max(self._shortest_s, min(wanted_s, self._longest_s))
        self._poll_began = now + pause_s
        return pause_s


def wait_until(condition: Callable[[], Any], what: str | Callable[[], str] = "the condition") -> Any:
    """Ask until the answer is true, and return it. `what` is for the failure; a function may fetch logs then."""
    deadline = time.monotonic() + PATIENCE_S
    backoff = Backoff()
    while not (answer := condition()):
        assert time.monotonic() < deadline, f"not within {PATIENCE_S:g} s: {what() if callable(what) else what}"
        time.sleep(backoff.next_pause())
    return answer


async def until(condition: Callable[[], Any], what: str = "the condition") -> Any:
    """The same in an event loop; the condition may be a coroutine function."""
    backoff = Backoff()
    try:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                answer = condition()
                if inspect.isawaitable(answer):
                    answer = await answer
                if answer:
                    return answer
                await asyncio.sleep(backoff.next_pause())
    except TimeoutError as error:
        error.add_note(f"while waiting for: {what}")
        raise
