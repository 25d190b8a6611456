"""Waiting takes no time in a simulated loop, and everybody wakes in the order of their times."""

from __future__ import annotations

import asyncio

import pytest

from steersman.clock import ManualClock
from steersman_control.simulation.loop import SimulatedLoop


def test_an_hour_passes_at_once_and_in_order() -> None:
    clock = ManualClock()
    loop = SimulatedLoop(clock)
    woken: list[tuple[str, float]] = []

    async def sleeper(name: str, seconds: float) -> None:
        await asyncio.sleep(seconds)
        woken.append((name, round(clock.monotonic(), 3)))

    async def all_of_them() -> None:
        await asyncio.gather(
            sleeper("late", 3600), sleeper("soon", 0.5), asyncio.to_thread(woken.append, ("thread", 0))
        )

    loop.run_until_complete(all_of_them())
    loop.close()
    assert woken == [("thread", 0), ("soon", 0.5), ("late", 3600.0)]


def test_waiting_for_what_can_never_come_is_an_error() -> None:
    loop = SimulatedLoop(ManualClock())
    with pytest.raises(RuntimeError, match="deadlocked"):
        loop.run_until_complete(asyncio.Event().wait())
    for task in asyncio.all_tasks(loop):
        task.cancel()
    loop.run_until_complete(asyncio.sleep(0))
    loop.close()
