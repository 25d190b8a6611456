"""Returns the unused memory of control plane members and agents to the kernel.

glibc's malloc returns memory to the kernel only from the top of its heap. After a burst, such as a large list or a
rollout, a few surviving objects therefore pin everything below them. `malloc_trim` also returns the free pages in
between. With another C library, this module only runs the cycle collector.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Final

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD, M_ARENA_MAX = -1, -3, -8  # options of mallopt(3)
# By default, each thread has its own arena with its own free memory. A member with many objects then uses 20% more.
# Even a second arena keeps memory, because `malloc_trim` returns the free end of the first arena only.
ARENAS: Final = 1
LARGE_BLOCK_BYTES: Final = 4 << 20  # more than a frame of a stream
CHECK_PERIOD_S: Final = 5.0
BUSY_SHARE: Final = 0.25  # a fraction of a core. A busier process is not trimmed, because new pages cost CPU time.
# CPU time between trims; a trim scans all free memory, so an idle process should rarely repeat it.
WORK_BETWEEN_TRIMS_S: Final = 0.5
# A full run of the cycle collector blocks the event loop. Up to this many objects, about twice those of an empty member,
# it takes a small part of an election timeout.
MAX_COLLECTED_OBJECTS: Final = 1_000_000
# Under a steady light load, a full run at every trim would use almost a tenth of the CPU time. The run therefore waits
# until the process is idle, or has done this much work.
WORK_BETWEEN_COLLECTIONS_S: Final = 5.0
IDLE_SHARE: Final = 0.02  # a process that uses less than this fraction of a core is idle


def configure_malloc(option: int, value: int) -> None:
    """Set an option of mallopt(3). Call this before any thread starts."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "mallopt"):
        libc.mallopt(option, value)


def reuse_large_blocks() -> None:
    """Prepare a short-lived process for a bulk transfer. malloc would otherwise get new pages for nearly every frame."""
    if sys.platform == "linux":
        configure_malloc(M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES)
        configure_malloc(M_TRIM_THRESHOLD, 4 * LARGE_BLOCK_BYTES)


def trim() -> None:
    """Return the free pages of malloc's heaps to the kernel."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "malloc_trim"):
        libc.malloc_trim(0)


async def collect_cycles() -> None:
    """Free the cycles that closed connections leave. A quiet process never reaches the collector's own threshold."""
    if sys.getallocatedblocks() <= MAX_COLLECTED_OBJECTS:
        gc.collect()


async def trim_after_bursts(
    cpu_time: Callable[[], float] = time.process_time,
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    trim: Callable[[], None] = trim,
    collect: Callable[[], Awaitable[None]] = collect_cycles,
) -> None:
    """Trim whenever this process has worked and is quiet again, until cancelled."""
    trimmed_at = collected_at = 0.0
    while True:
        before = cpu_time()
        await sleep(CHECK_PERIOD_S)
        now = cpu_time()
        share = (now - before) / CHECK_PERIOD_S
        if share >= BUSY_SHARE:
            continue
        collecting = now - collected_at >= (WORK_BETWEEN_TRIMS_S if share < IDLE_SHARE else WORK_BETWEEN_COLLECTIONS_S)
        if collecting:
            await collect()
            collected_at = now
        if collecting or now - trimmed_at >= WORK_BETWEEN_TRIMS_S:
            await asyncio.to_thread(trim)
            trimmed_at = now
