"""How long to wait for a condition: longer on a slow machine, whose speed is measured on first use."""

from __future__ import annotations

import functools

from steersman.clock import SystemClock

MAX_GAUGE_S: float = 5.0  # a gauge beyond it says that the machine stood still for a moment


@functools.cache
def noise_gauge() -> float:
    """Seconds for five million additions, from a tenth of them: 0.1 on a fast machine, 1.7 on a slow one."""
    clock = SystemClock()
    begin = clock.monotonic()
    total = 0
    for number in range(500_000):
        total += number
    return 10 * (clock.monotonic() - begin)


def patience(usual_s: float) -> float:
    """The timeout in seconds for something that on a fast machine never takes half of `usual_s`."""
    return round(usual_s * max(1.0, 0.5 + min(noise_gauge(), MAX_GAUGE_S)))
