"""Tunes a Python process to run a member: its event loop, garbage collector, allocator and watchdog."""

from __future__ import annotations

import asyncio
import gc
import os
import sys
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, TypeVar

from steersman_common.process import memory
from steersman_common.process.limits import allow_all_open_files

T = TypeVar("T")

# Allocations that trigger the cycle collector. With Python's default of 700, collection took a tenth of a batch's time,
# although almost nothing here forms cycles. Collecting this many objects takes less than 1 ms.
GC_THRESHOLD = (10_000, 20, 10)
# The GIL switch interval: how long the event loop waits after each system call while another thread computes, such as
# for a snapshot. With Python's default of 5 ms, the waits add up to an election timeout.
SWITCH_S = 0.001
# While the member is busy, let malloc reuse the memory of one large list response for the next. Getting new pages from
# the kernel would cost more than building the list.
MALLOC = ((memory.M_ARENA_MAX, memory.ARENAS), (memory.M_TRIM_THRESHOLD, 64 << 20), (memory.M_MMAP_THRESHOLD, 32 << 20))


def run(data_dir: Path | None, main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that starts a member, and then calls `finish_startup`. `data_dir` is for the watchdog."""
    # Imported here, so that `steer-control pki` and `--help` respond at once.
    from steersman_common.process.eventloop import EventLoop  # noqa: PLC0415
    from steersman_control.watchdog import WATCHDOG  # noqa: PLC0415

    allow_all_open_files()
    sys.setswitchinterval(SWITCH_S)
    gc.disable()  # startup creates no garbage
    for option, value in MALLOC:
        memory.configure_malloc(option, value)
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # NumPy would start a thread for each core, and we use none
    WATCHDOG.start(data_dir)
    try:
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            return runner.run(main)
    finally:
        WATCHDOG.stop()


def finish_startup() -> None:
    """Enable the garbage collector. Nearly all objects of the startup are permanent, so it need never scan them."""
    gc.set_threshold(*GC_THRESHOLD)
    gc.freeze()
    gc.enable()
