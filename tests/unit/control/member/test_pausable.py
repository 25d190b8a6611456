"""A pausable part stops during a block, and starts from the beginning afterwards."""

import asyncio

import pytest

from steersman_common.process.cancellation import cancel_all
from steersman_control.member.supervision import Pausable


async def test_a_part_is_stopped_during_a_pause_and_started_after_it():
    steps: asyncio.Queue[str] = asyncio.Queue()

    async def part() -> None:
        steps.put_nowait("started")
        try:
            await asyncio.Event().wait()
        finally:
            steps.put_nowait("stopped")

    pausable = Pausable(part)
    running = asyncio.create_task(pausable.run())
    assert await steps.get() == "started"
    async with pausable.paused():
        assert steps.get_nowait() == "stopped"
        for _ in range(10):
            await asyncio.sleep(0)
        assert steps.empty()
    assert await steps.get() == "started"
    await cancel_all(running)
    assert steps.get_nowait() == "stopped"


async def test_the_failure_of_a_part_reaches_its_supervisor():
    async def part() -> None:
        raise ValueError("broken")

    with pytest.raises(ValueError, match="broken"):
        await Pausable(part).run()
