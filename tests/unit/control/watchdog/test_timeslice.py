from __future__ import annotations

import asyncio

from steersman.clock import ManualClock
from steersman_control.watchdog.timeslice import SLICE_S, TimeSlice


async def test_of_all_who_have_much_to_do_one_works_in_each_turn() -> None:
    clock, worked, turns = ManualClock(), [], 0

    async def work(name: str) -> None:
        turn = TimeSlice(clock)
        for _ in range(4):
            clock.advance(SLICE_S)
            worked.append((turns, name))
            await turn.yield_if_due()

    tasks = [asyncio.ensure_future(work(name)) for name in "abc"]
    cancelled = asyncio.ensure_future(work("gone"))
    await asyncio.sleep(0)
    cancelled.cancel()
    while not all(task.done() for task in tasks):
        turns += 1
        await asyncio.sleep(0)
    later = [turn for turn, _ in worked if turn > 0]
    assert len(worked) == 13
    assert len(set(later)) == len(later), "two had a slice in one turn"


async def test_short_work_is_not_interrupted() -> None:
    turn = TimeSlice(ManualClock())
    others = asyncio.ensure_future(asyncio.sleep(0))
    await turn.yield_if_due()
    assert not others.done()
    await others
