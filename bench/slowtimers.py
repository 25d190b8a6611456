"""Runs a module with all timers of its event loop slowed down: `python -P slowtimers.py FACTOR LONG_S MODULE [ARGUMENT]...`

Under callgrind, a member would otherwise spend much of its time on Raft's ticks. Long timers do not fire at all, because
periodic work, such as heartbeats and the search for problems, would add to a round at random.

This file imports nothing from the project, because it also runs with the code of earlier versions.
"""

from __future__ import annotations

import runpy
import sys
import time
from collections.abc import Callable
from typing import Any, Final

import uvloop

NEVER_S: Final = 86_400.0


def slow_down(factor: float, long_s: float) -> None:
    class SlowLoop(uvloop.Loop):
        def call_later(self, delay: float, callback: Callable[..., Any], *args: Any, context: Any = None) -> Any:  # type: ignore[override]
            slowed = delay * factor if delay < long_s else NEVER_S
            return super().call_later(slowed, callback, *args, context=context)  # `call_at` calls this too

    uvloop.Loop = SlowLoop  # type: ignore[misc]
    perf_counter = time.perf_counter
    time.perf_counter = lambda: perf_counter() / factor  # a member uses it to tell whether a kind is busy


if __name__ == "__main__":
    slow_down(float(sys.argv[1]), float(sys.argv[2]))
    sys.argv = sys.argv[3:]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
