"""`steer node recover` never understates a loss. The tests read what the command prints, as a user does."""

from __future__ import annotations

import random
import re
from collections.abc import Iterable
from typing import Any

import pytest

from steersman.clock import rfc3339
from steersman_cli.commands.admin.node import _merged, _outcome, _plan_lines
from steersman_common.text.durations import days_as_hours, parse_duration
from steersman_storage.backup.noderecovery.description import describe
from steersman_storage.backup.noderecovery.execution import Executor
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import switching
from tests.sim.controllers.conftest import bring_back
from tests.sim.controllers.recovering import Site, two_nodes

CLAIMS = ("default/data-a-0", "default/data-b-0")


class LeaderDiedError(Exception):
    pass


@pytest.fixture
async def site(world, monkeypatch) -> Site:
    site = await two_nodes(world, monkeypatch)
    for name in ("a", "b"):
        await site.run(name, "data")
    return site


def renew_copies(site: Site) -> None:
    for copy in site.disks["n2"]["failoverCopies"]:
        copy["time"] = rfc3339(site.world.clock.now())


def stated_seconds(lines: Iterable[str], claim: str) -> list[float]:
    figures = re.findall(rf"{claim} .*up to (\w+)", "\n".join(lines))
    return [parse_duration(days_as_hours(figure)) for figure in figures]


async def pass_time(world: Any, seconds: float) -> None:
    await world.advance(seconds, step=max(5, seconds / 4))


async def run_until_the_leader_dies(
    site: Site, monkeypatch: pytest.MonkeyPatch, step: tuple[Any, str], call: int
) -> None:
    """Carry out a recovery, and end it after the function `step` has been called so many times."""
    function = getattr(*step)
    calls = []

    async def then_die(*arguments: Any) -> None:
        await function(*arguments)
        calls.append(arguments)
        if len(calls) == call:
            raise LeaderDiedError

    recovery = await site.plan()
    with monkeypatch.context() as patch:
        patch.setattr(*step, then_die)
        with pytest.raises(LeaderDiedError):
            await site.carry_out(recovery)
    await site.world.fixpoint()


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(40))
async def test_the_stated_loss_is_at_least_the_real_one(site, monkeypatch, seed):
    choice = random.Random(seed)
    world = site.world

    def some_time() -> float:
        return choice.uniform(0, choice.choice((20, 3600, 30 * 3600)))

    renew_copies(site)
    copied_at = world.clock.monotonic()
    await pass_time(world, some_time())
    silent_at = world.clock.monotonic()
    if choice.random() < 0.5:  # the host was the leader, and its successor has never heard of it
        world.nodes._beats.clear()
    await site.switch_off("n1")
    await pass_time(world, some_time())
    shown = describe(await site.plan())

    # A node that is only cut off writes until its owner switches it off, at the latest before the command's question.
    for claim in CLAIMS:
        at_most, if_already_off = stated_seconds(_plan_lines(shown), claim)
        assert at_most >= world.clock.monotonic() - copied_at
        assert if_already_off >= silent_at - copied_at
    await pass_time(world, some_time())
    last_write_at = world.clock.monotonic()

    step = choice.choice([None, (Executor, "_mark"), (switching, "leave_lost_node"), (Executor, "_recover")])
    if step is not None:
        await run_until_the_leader_dies(site, monkeypatch, step, call=choice.randint(1, len(CLAIMS)))
        await pass_time(world, some_time())
    result = _merged(shown, await site.carry_out(await site.plan()))
    for claim in CLAIMS:
        (stated,) = stated_seconds(_outcome(result), claim)
        assert stated >= last_write_at - copied_at


async def test_a_repeated_command_states_the_same_loss(site):
    await site.switch_off("n1")
    first = await site.carry_out(await site.plan())
    await pass_time(site.world, 3600)
    repeated = describe(await site.plan())
    losses = [line for line in _outcome(first) if "has lost" in line]
    assert len(losses) == len(CLAIMS)
    assert [line for line in _outcome(repeated) if "has lost" in line] == losses
    assert not repeated.claims


async def test_the_losses_of_an_earlier_outage_are_not_repeated(site):
    await site.switch_off("n1")
    await site.carry_out(await site.plan())
    await bring_back(site.world, "n1")
    await site.switch_off("n1")
    assert not describe(await site.plan()).recovered


async def test_the_repeated_recovery_of_a_dead_disk_states_the_loss(site):
    renew_copies(site)
    copied_at = rfc3339(site.world.clock.now())
    await site.lose("data-a-0")
    await site.carry_out(await site.plan())
    with pytest.raises(
        BackupError, match=f"data-a-0 was already recovered to n2, and has lost the writes since {copied_at}"
    ):
        await site.plan()
