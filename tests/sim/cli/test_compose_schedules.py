"""The CronJobs of `jobs` in releases. No time-driven controller runs here, so `fire` starts a run."""

from unittest.mock import AsyncMock

import pytest

from steersman_cli.compose.releases import _inspection
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import UpOptions
from tests.sim.cli.derived import VOLUME, DerivedReleases, step
from tests.sim.cli.releases import plain
from tests.sim.undo.world import job as handmade_job
from tests.sim.undo.world import manifest, simulated


@pytest.fixture(autouse=True)
def _nodes_have_every_image(monkeypatch):
    monkeypatch.setattr(_inspection, "on_node", AsyncMock())


def job(version, cron="0 3 * * *", manual=True, **keys):
    return step(str(version), image="shop", triggers={"schedule": [{"cron": cron}], "manual": manual}, **keys)


async def scheduled(releases):
    """Return the version and the schedule of each CronJob that is not suspended."""
    specs = [each["spec"] for each in await releases.client.list("cronjobs", "p") if not each["spec"]["suspend"]]
    templates = [spec["jobTemplate"]["spec"]["template"] for spec in specs]
    return [
        (each["metadata"]["annotations"]["version"], spec["schedule"])
        for each, spec in zip(templates, specs, strict=True)
    ]


async def fire(releases):
    cron_job = await releases.client.get("cronjobs", "dump", "p")
    await releases.world.apply(
        manifest("batch/v1/Job", "p/dump-1", owner=cron_job, spec=cron_job["spec"]["jobTemplate"]["spec"])
    )


@simulated
async def test_a_job_is_released_and_rolled_back_without_running(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1), dump=job(1, environment={"PASSWORD": "one"}))
    await releases.up(web=plain(1), dump=job(2, "0 4 * * *", environment={"PASSWORD": "two"}))
    assert await scheduled(releases) == [("2", "0 4 * * *")]
    assert "Job dump is back at release 1" in await releases.roll_back()
    assert await scheduled(releases) == [("1", "0 3 * * *")]
    assert releases.starts == ["web"]


@simulated
async def test_an_unchanged_job_makes_no_release(world):
    releases = DerivedReleases(world)
    for _ in range(2):
        await releases.up(dump=job(1))
    assert list(await releases.states()) == [1]
    assert releases.said[-1] == "job/dump is up to date"


@pytest.mark.release
@simulated
async def test_a_failed_release_changes_no_job(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1), dump=job(1))
    assert "Release 1 still runs" in await releases.refused(web=plain(2, pre_start=[step("crash")]), dump=job(2))
    assert await scheduled(releases) == [("1", "0 3 * * *")]


@pytest.mark.release
@simulated
async def test_the_release_of_one_service_keeps_the_job_and_its_variables(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(0), dump=job(1, environment={"PASSWORD": "one"}))
    await releases.up(named=["web"], web=plain(1), dump=job(2))
    await releases.up(named=["web"], web=plain(2), dump=job(2))
    await releases.roll_back()
    assert await scheduled(releases) == [("1", "0 3 * * *")]
    assert len(await releases.remover.objects("secrets")) == 1


@pytest.mark.release
@simulated
async def test_a_rollback_removes_a_job_that_was_added_and_restores_one_that_was_removed(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1), old=job(1))
    await releases.up(web=plain(1), new=job(2))
    assert any("orphan services that are no longer in the file: old" in line for line in releases.said)
    await releases.up(UpOptions(remove_orphans=True), web=plain(1), new=job(2))
    assert await scheduled(releases) == [("2", "0 3 * * *")]
    await releases.roll_back(1)
    assert await scheduled(releases) == [("1", "0 3 * * *")]


@pytest.mark.parametrize("options", [UpOptions(), UpOptions(no_recreate=True)], ids=["up", "start"])
@pytest.mark.release
@simulated
async def test_stop_ends_a_run_and_the_schedule_until_the_next_start(world, options):
    releases = DerivedReleases(world)
    await releases.up(dump=job(1))
    await fire(releases)
    assert await releases.live() == ["1"]
    await releases.remover.stop(["dump"], None)
    assert (await releases.live(), await scheduled(releases)) == ([], [])
    await releases.up(options, dump=job(1))
    assert (await releases.live(), await scheduled(releases)) == ([], [("1", "0 3 * * *")])


@pytest.mark.release
@simulated
async def test_a_rollback_does_not_start_a_stopped_schedule(world):
    releases = DerivedReleases(world)
    await releases.up(dump=job(1))
    await releases.up(dump=job(2))
    await releases.remover.stop(["dump"], None)
    await releases.roll_back()
    assert await scheduled(releases) == []


@pytest.mark.release
@simulated
async def test_a_release_lets_a_run_finish(world):
    releases = DerivedReleases(world)
    await releases.up(dump=job(1))
    await fire(releases)
    await releases.up(dump=job(2))
    assert await releases.live() == ["1"]


@pytest.mark.release
@simulated
async def test_down_removes_the_job_with_its_run_and_keeps_the_volume_that_a_job_mounts(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1, **VOLUME), dump=job(1, **VOLUME))
    await releases.remover.down(["web"], None, volumes=True, whole=False, grace=None)
    assert len(await releases.client.list("persistentvolumeclaims", "p")) == 1
    await fire(releases)
    await releases.runner.down(volumes=False)
    assert not await releases.pods()
    assert not await releases.client.list("cronjobs", "p")


@pytest.mark.release
@simulated
async def test_a_service_can_become_a_job_and_back(world):
    releases = DerivedReleases(world)
    await releases.up(dump=plain(1))
    await releases.up(dump=job(2))
    assert (await releases.live(), await scheduled(releases)) == ([], [("2", "0 3 * * *")])
    assert not await releases.client.list("services", "p")
    await releases.roll_back()
    assert (await releases.live(), await scheduled(releases)) == (["1"], [])


@simulated
async def test_an_invalid_schedule_is_refused_before_any_container_is_replaced(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1))
    assert "job dump cannot be scheduled" in await releases.refused(web=plain(2), dump=job(1, "61 * * * *"))
    assert await releases.live() == ["1"]


@simulated
async def test_a_cron_job_of_someone_else_is_not_overwritten(world):
    releases = DerivedReleases(world)
    await releases.up(web=plain(1))
    spec = {"schedule": "0 1 * * *", "jobTemplate": {"spec": handmade_job("x")["spec"]}}
    await world.apply(manifest("batch/v1/CronJob", "p/dump", spec=spec))
    assert "does not belong to this project" in await releases.refused(web=plain(1), dump=job(1))
    await releases.runner.down(volumes=False)
    assert (await releases.client.get("cronjobs", "dump", "p"))["spec"]["schedule"] == "0 1 * * *"


@simulated
async def test_run_refuses_a_job_without_a_manual_trigger(world):
    releases = DerivedReleases(world)
    with pytest.raises(StartError, match="only its schedule"):
        await releases.up(UpOptions(only_dependencies=True), named=["dump"], dump=job(1, manual=False))
