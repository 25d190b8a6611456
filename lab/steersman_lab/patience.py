"""How long to wait for a condition: longer on a slow machine, whose speed is measured on first use."""

from __future__ import annotations

import functools

from steersman.clock import SystemClock

MAX_GAUGE_S: float = 5.0  # a higher measurement only means that the machine stalled briefly


@functools.cache
def noise_gauge() -> float:
    """Estimate the seconds for five million additions: 0.1 on a fast machine, 1.7 on a slow one."""
    clock = SystemClock()
    begin = clock.monotonic()
    total = 0
    for number in range(500_000):
        total += number
    return 10 * (clock.monotonic() - begin)


def patience(usual_s: float) -> float:
    """Scale a timeout to this machine's speed. `usual_s` should be at least twice the time on a fast machine."""
    return round(usual_s * max(1.0, 0.5 + min(noise_gauge(), MAX_GAUGE_S)))
