"""Installed on the lab's hosts. Adds the suspended time to CLOCK_BOOTTIME, which libfaketime cannot fake separately."""

import select
import time
from functools import lru_cache
from pathlib import Path

_clock_gettime = time.clock_gettime


@lru_cache(maxsize=1)
def _suspended_s(_second: int) -> int:
    return int(Path(__file__).with_name("suspended").read_text())


def clock_gettime(clock: int) -> float:
    seconds = _clock_gettime(clock)
    return seconds + _suspended_s(int(seconds)) if clock == time.CLOCK_BOOTTIME else seconds


time.clock_gettime = clock_gettime
time.sleep = lambda seconds: select.select([], [], [], seconds)  # libfaketime 0.9.10 breaks clock_nanosleep
