"""Waits for a state of a cluster."""

import time
from collections.abc import Callable

CONDITION_TIMEOUT_S = 60


def poll(condition: Callable[[], bool]) -> None:
    """Wait for a condition. If it never holds, the next step shows the difference."""
    deadline = time.monotonic() + CONDITION_TIMEOUT_S
    interval = 0.03
    while not condition() and time.monotonic() < deadline:
        time.sleep(interval)
        interval = min(2 * interval, 0.5)
