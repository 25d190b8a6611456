import asyncio

import pytest

from steersman_common import memory


async def test_memory_is_trimmed_once_after_each_burst_and_never_during_one() -> None:
    busy, idle = memory.CHECK_PERIOD_S, 0.01
    periods = [idle, busy, busy, idle, idle, idle, busy, idle]
    passed: list[float] = []
    trims: list[int] = []

    async def sleep(_seconds: float) -> None:
        if len(passed) == len(periods):
            raise asyncio.CancelledError
        passed.append(periods[len(passed)])

    with pytest.raises(asyncio.CancelledError):
        await memory.trim_after_bursts(lambda: sum(passed), sleep, lambda: trims.append(len(passed)))

    assert trims == [4, 8]
