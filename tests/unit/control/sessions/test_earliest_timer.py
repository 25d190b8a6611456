from __future__ import annotations

import asyncio

import uvloop

from steersman_control.sessions.earliest_timer import EarliestTimer


def test_the_soonest_time_counts_also_when_that_is_now() -> None:
    calls: list[float] = []

    async def ask() -> None:
        loop = asyncio.get_running_loop()
        soonest = EarliestTimer(lambda: calls.append(loop.time()))
        began = loop.time()
        soonest.at(began + 3600)
        soonest.at(began)
        soonest.at(began + 3600)
        while not calls:
            await asyncio.sleep(0)
        await asyncio.sleep(0.01)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:  # as members have it
        runner.run(ask())
    assert len(calls) == 1
