"""How a member's simulation slots are shared."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.api.simulations import Settings, Simulations
from steersman_control.api.simulationslots import TURN_S, SimulationSlots
from steersman_control.ca.identity import AUTHENTICATED, Caller
from tests.unit.control.api.conftest import ApiUnderTest


@pytest.mark.parametrize(
    ("users", "admitted"),
    [
        (["eve", "eve", "bob"], [True, False, True]),
        (["system:serviceaccount:a:x", "system:serviceaccount:a:y", "system:serviceaccount:b:x"], [True, False, True]),
        (["eve", "bob", "ann", "admin", "admin"], [True, True, False, True, False]),
        (["admin", "admin"], [True, True]),
    ],
    ids=["one for each user", "one for each namespace", "one is reserved", "no limit for each administrator"],
)
async def test_nobody_can_take_all_slots(
    api: ApiUnderTest, monkeypatch: pytest.MonkeyPatch, users: list[str], admitted: list[bool]
) -> None:
    async def forever(*_: object) -> Any:
        await asyncio.Event().wait()

    monkeypatch.setattr("steersman_control.api.simulations.HANDOVER_S", 0)
    monkeypatch.setattr("steersman_control.api.simulationslots.TURN_S", 0)
    simulations = Simulations(api.context, Settings())
    monkeypatch.setattr(simulations, "_state", forever)  # hold the slot without starting a process
    callers = [api.admin if user == "admin" else Caller(user, frozenset((AUTHENTICATED,))) for user in users]
    for _ in range(2):  # the second round needs the first one's slots
        tasks = [asyncio.create_task(simulations.serve(caller, forever, forever)) for caller in callers]
        await asyncio.sleep(0)  # all have started
        await asyncio.sleep(0)  # and waited for a handover
        for task in tasks:
            task.cancel()
        outcomes = await asyncio.gather(*tasks, return_exceptions=True)
        reasons = [getattr(outcome, "reason", "") for outcome in outcomes]
        assert reasons == ["" if is_admitted else "TooManyRequests" for is_admitted in admitted]
    simulations.close()


@pytest.mark.parametrize("returns", [True, False], ids=["the refused user returns", "the turn expires"])
def test_two_users_cannot_keep_a_third_out(returns: bool) -> None:
    slots = SimulationSlots()
    for owner in ("eve", "bob"):
        slots.take(owner, 0, is_administrator=False)
    with pytest.raises(ApiError, match="already running 2"):
        slots.take("ann", 0, is_administrator=False)
    slots.release("eve")
    with pytest.raises(ApiError, match="kept for a user who asked earlier"):
        slots.take("eve", TURN_S - 1, is_administrator=False)
    if returns:
        slots.take("ann", TURN_S - 1, is_administrator=False)
        slots.release("ann")
    slots.take("eve", TURN_S - returns, is_administrator=False)
