"""A wall-clock time is met whatever the clock does during the wait."""

import asyncio
import datetime as dt
import random
from unittest.mock import Mock

import pytest

from steersman._reconciliation.intents import Result
from steersman._reconciliation.runtime import Runtime
from steersman._wallclock import CHECK_S, Alarm
from steersman.clock import ManualClock
from steersman_control.simulation.loop import SimulatedLoop
from tests.support.hostclock import HostClock


async def with_an_alarm(clock: HostClock, due: dt.datetime, done: asyncio.Event) -> None:
    alarm = Alarm(clock)
    while clock.now() < due:
        await alarm.wait((due - clock.now()).total_seconds())
    done.set()


async def with_a_controller(clock: HostClock, due: dt.datetime, done: asyncio.Event) -> None:
    class Scheduled(Runtime[str]):
        async def _reconcile_all(self, taken):
            if clock.now() < due:
                return [Result(requeue_after=(due - clock.now()).total_seconds())]
            done.set()
            return [Result()]

    runtime = Scheduled("scheduled", Mock(), {}, Mock(), clock)
    runtime.enqueue("key")
    await runtime.run()


@pytest.mark.parametrize("wait", [with_an_alarm, with_a_controller])
@pytest.mark.parametrize("seed", range(5))
def test_a_time_is_met_after_jumps_in_both_directions(wait, seed: int) -> None:
    time, draw = ManualClock(), random.Random(seed)
    clock, due = HostClock(time), time.now() + dt.timedelta(days=1)

    async def scenario() -> None:
        done = asyncio.Event()
        waiting = asyncio.create_task(wait(clock, due, done))
        for _ in range(10):
            await asyncio.sleep(draw.uniform(0, 20))
            clock.ahead_s = draw.uniform(-80_000, 80_000)
        clock.ahead_s = (due - time.now()).total_seconds() - draw.uniform(0, 30)
        await done.wait()
        assert 0 <= (clock.now() - due).total_seconds() <= CHECK_S
        waiting.cancel()

    with asyncio.Runner(loop_factory=lambda: SimulatedLoop(time)) as runner:
        runner.run(scenario())
