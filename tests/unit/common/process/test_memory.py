import asyncio
import subprocess
import sys

import pytest

from steersman_common.process import memory

BUSY, LIGHT, IDLE = memory.CHECK_PERIOD_S, 1.0, 0.01  # CPU seconds in one period


async def trims_and_collections(periods):
    """Return the numbers of the periods that end with a trim, and of those that end with a collection."""
    passed, trims, collections = [], [], []

    async def sleep(_seconds: float) -> None:
        if len(passed) == len(periods):
            raise asyncio.CancelledError
        passed.append(periods[len(passed)])

    async def collect() -> None:
        collections.append(len(passed))

    with pytest.raises(asyncio.CancelledError):
        await memory.trim_after_bursts(lambda: sum(passed), sleep, lambda: trims.append(len(passed)), collect)
    return trims, collections


async def test_memory_is_trimmed_once_after_each_burst_and_never_during_one() -> None:
    assert await trims_and_collections([IDLE, BUSY, BUSY, IDLE, IDLE, IDLE, BUSY, IDLE]) == ([4, 8], [4, 8])


async def test_cycles_are_collected_rarely_under_light_load_and_once_when_it_ends() -> None:
    assert await trims_and_collections([LIGHT] * 6 + [IDLE, IDLE]) == ([1, 2, 3, 4, 5, 6, 7], [5, 7])


BURST_IN_A_THREAD = """
import threading
from steersman_common.process import memory

memory.configure_malloc(memory.M_ARENA_MAX, memory.ARENAS)
memory.configure_malloc(memory.M_TRIM_THRESHOLD, 64 << 20)  # as in a member
anonymous_kb = lambda: int(open("/proc/self/status").read().partition("RssAnon:")[2].split()[0])
before = anonymous_kb()
thread = threading.Thread(target=lambda: [bytearray(100_000) for _ in range(400)])
thread.start()
thread.join()
memory.trim()
print(anonymous_kb() - before)
"""


def test_a_trim_returns_the_memory_that_another_thread_has_freed() -> None:
    kept_kb = int(subprocess.check_output([sys.executable, "-c", BURST_IN_A_THREAD]))

    assert kept_kb < 10_000
