"""`pre_start`, `x-pre_deploy` and `x-overlap` on simulated pods."""

import asyncio
import random
from unittest.mock import AsyncMock

import pytest

from steersman_cli.commands.apps.compose.inspection import _release_warning
from steersman_cli.compose.releases import _inspection
from steersman_cli.compose.releases.running import UpOptions
from steersman_common.pods import composereleases
from tests.sim.cli.derived import VOLUME, DerivedReleases, step
from tests.sim.cli.releases import plain, service
from tests.sim.undo.world import simulated

FIRST, SECOND = "web-pre-start-1", "web-pre-start-2"
OVERLAP = {"x-overlap": True}


def web(version, *steps, **keys):
    return plain(version, pre_start=list(steps or [step()]), **keys)


@simulated
async def test_steps_run_in_order_after_the_dependencies_and_before_the_service(world):
    releases = DerivedReleases(world)
    await releases.up(web=web(1, step(), step(), depends_on={"db": {"condition": "service_healthy"}}), db=plain("db"))
    assert releases.starts == ["db", FIRST, SECOND, "web"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("changed", "options", "runs"),
    [
        (web(1), UpOptions(), []),
        (web(1, scale=2), UpOptions(), ["web"]),
        (web(2), UpOptions(no_recreate=True), []),
        (web(2), UpOptions(only_dependencies=True), []),
        (web(2), UpOptions(), [FIRST, "web"]),
        (web(2), UpOptions(no_deps=True), [FIRST, "web"]),
        (web(1), UpOptions(force_recreate=True), [FIRST, "web"]),
        (web(1, step(command=["other"])), UpOptions(), [FIRST, "web"]),
    ],
)
@simulated
async def test_a_step_runs_again_only_for_a_change(world, changed, options, runs):
    releases = DerivedReleases(world)
    await releases.up(web=web(1))
    await releases.up(options, named=["web"], web=changed)
    assert releases.starts[2:] == runs


@pytest.mark.release
@simulated
async def test_a_rollback_runs_no_step_and_the_next_release_does(world):
    releases = DerivedReleases(world)
    await releases.up(web=web(1))
    await releases.up(web=web(2))
    await releases.roll_back()
    await releases.up(web=web(1))
    assert releases.starts[4:] == ["web"]
    assert list(await releases.states()) == [1, 2, 3]
    await releases.up(web=web(2))
    assert releases.starts[5:] == [FIRST, "web"]


@pytest.mark.parametrize("keys", [{}, VOLUME], ids=["stateless", "volume"])
@simulated
async def test_a_failed_step_leaves_the_running_release(world, keys):
    releases = DerivedReleases(world)
    await releases.up(web=web(1, **keys))
    error = await releases.refused(web=web(2, step("crash"), step(), **keys))
    assert f"service {FIRST} exited with code 3" in error
    assert "Release 1 still runs" in error
    assert any(f"log of {FIRST}" in line for line in releases.said)
    assert await releases.live() == ["1"]
    assert SECOND not in releases.starts

    await releases.up(web=web(1, **keys))
    assert not await releases.client.list("jobs", "p")


@pytest.mark.release
@simulated
async def test_all_steps_run_again_after_one_has_failed(world):
    releases = DerivedReleases(world)
    for _ in range(2):
        await releases.refused(web=web(1, step(), step("crash")))
    assert releases.starts == [FIRST, SECOND] * 2


@pytest.mark.parametrize(
    ("definition", "beside"),
    [
        (lambda version: web(version, step("migrates-slowly")), ["1"]),
        (lambda version: web(version, step("migrates-slowly"), **VOLUME), []),
        (lambda version: web(version, step("migrates-slowly"), **VOLUME, **OVERLAP), ["1"]),
    ],
    ids=["stateless", "volume", "overlap"],
)
@pytest.mark.release
@simulated
async def test_the_old_container_serves_during_pre_start_unless_it_has_a_volume(world, definition, beside):
    releases = DerivedReleases(world)
    await releases.up(web=definition(1))
    await releases.interrupted(at=f"{FIRST} started", web=definition(2))
    assert await releases.live() == [*beside, "migrates-slowly"]


@pytest.mark.release
@simulated
async def test_the_old_container_serves_during_pre_deploy_despite_its_volume(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1, **VOLUME))
    hook = {"x-pre_deploy": {"command": ["migrate"], "timeout": "30s"}}
    await releases.interrupted(at="web-pre-deploy started", web=plain("migrates-slowly", **VOLUME, **hook))
    assert await releases.live() == ["1", "migrates-slowly"]


@pytest.mark.release
@simulated
async def test_pre_deploy_is_ended_at_its_timeout_even_if_up_would_give_up_earlier(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1))
    error = await releases.refused(web=plain(2, **{"x-pre_deploy": {"command": ["hang"], "timeout": "25s"}}))
    assert "service web-pre-deploy was ended after 25 s" in error
    assert await releases.live() == ["1"]


@pytest.mark.release
@simulated
async def test_a_rollback_starts_no_container_while_a_step_has_its_volume(world, monkeypatch):
    monkeypatch.setattr(_inspection, "on_node", AsyncMock())  # a simulated node has every image
    releases = DerivedReleases(world)
    await releases.up(web=web(1, **VOLUME))
    await releases.interrupted(at=f"{FIRST} started", web=web(2, step("migrates-slowly"), **VOLUME))
    await asyncio.sleep(1)
    await releases.roll_back()
    assert (await releases.remover.services())[FIRST].current[0].state == "exited"
    assert await releases.live() == ["1"]


@pytest.mark.release
@simulated
async def test_a_step_that_stop_has_ended_runs_again(world):
    releases = DerivedReleases(world)
    await releases.interrupted(at=f"{FIRST} started", web=web(1, step("migrates-slowly")))
    await asyncio.sleep(1)
    await releases.remover.stop([FIRST], None)
    await releases.up(web=web(1, step("migrates-slowly")))
    assert releases.starts == [FIRST, FIRST, "web"]


@pytest.mark.release
@simulated
async def test_a_step_that_the_file_has_lost_is_removed_and_is_no_orphan(world):
    releases = DerivedReleases(world)
    await releases.up(web=web(1))
    await releases.up(web=plain(1))
    assert list(await releases.remover.services()) == ["web"]
    assert releases.starts == [FIRST, "web"]
    assert not any("orphan" in line for line in releases.said)


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(20))
@simulated
async def test_a_killed_up_neither_skips_nor_doubles_a_step(world, seed):
    """Each `up` but the last dies just after a random one of its writes."""
    rng = random.Random(seed)
    releases = DerivedReleases(world)
    keys = rng.choice([{}, VOLUME, VOLUME | OVERLAP])
    if rng.random() < 0.7:
        await releases.up(web=web(1, step(), step(), **keys))
    earlier = len(releases.starts)
    writes_left = 0

    def dying(write):
        async def wrapped(*arguments, **options):
            nonlocal writes_left
            result = await write(*arguments, **options)
            writes_left -= 1
            if writes_left == 0:
                raise asyncio.CancelledError
            return result

        return wrapped

    for verb in ("create", "update", "patch", "delete"):
        setattr(releases.client, verb, dying(getattr(releases.client, verb)))
    for _ in range(4):
        writes_left = rng.randint(1, 9)
        await asyncio.gather(releases.up(web=web(2, step(), step(), **keys)), return_exceptions=True)
        await asyncio.sleep(rng.choice([0, 0.5, 5]))
    writes_left = 0
    await releases.up(web=web(2, step(), step(), **keys))
    assert releases.starts[earlier:] == [FIRST, SECOND, "web"]
    assert await releases.live() == ["2"]


@simulated
async def test_with_overlap_the_old_container_outlives_a_broken_release_despite_its_volume(world):
    releases = DerivedReleases(world)
    await releases.up(web=service(1, "start-first", **VOLUME, **OVERLAP))
    (old,) = await releases.pods()
    await releases.refused(web=service("crash", "start-first", **VOLUME, **OVERLAP))
    assert [pod["metadata"]["uid"] for pod in await releases.pods()] == [old["metadata"]["uid"]]


@pytest.mark.parametrize("keys", [VOLUME | OVERLAP, {"deploy": {"update_config": {"order": "start-first"}}}])
@pytest.mark.release
@simulated
async def test_a_container_that_excludes_its_successor_stops_first_once(world, keys):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1, **VOLUME))
    await releases.up(web=plain(2, **keys))
    assert await releases.live() == ["2"]
    assert (await releases.client.get("deployments", "web", "p"))["spec"]["strategy"]["type"] == "RollingUpdate"
    assert releases.starts == ["web", "web"]


@pytest.mark.parametrize("others", [{}, {"new": plain(1)}])
@simulated
async def test_ps_says_whether_a_service_may_run_the_release_of_a_failed_step(world, others):
    releases = DerivedReleases(world)
    await releases.up(web=web(1))
    assert "Release 1 still runs" in await releases.refused(web=web(2, step("crash")), **others)
    last = composereleases.summaries(await releases.client.list("configmaps", "p"))[-1]
    assert ("some services may run it" if others else "no service runs it") in _release_warning(last)
