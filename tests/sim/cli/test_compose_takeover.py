"""The first `up` on a project that an earlier version has started. legacy.json is the output of 0.2.0's converter."""

import asyncio
import json
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from steersman import streams
from steersman_cli.compose.conversion._names import address_name
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import load
from steersman_cli.compose.releases import _namespace, _takeover
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from tests.sim.cli.releases import AFTER_MIGRATION, Releases, migration, plain, service
from tests.sim.undo.world import simulated

LEGACY = Path(__file__).with_name("legacy.yaml")
MOUNTS = b"""\
70 60 0:50 / / rw - overlay overlay rw
71 70 8:1 /var/lib/steersman/containers/4f2a/volumes/0 /var/lib/postgresql/data rw - ext4 /dev/sda1 rw
"""
PASSWORD = "hunter2"


def project(version, web_version=None):
    after = {"condition": "service_started"}
    web = {"environment": {"PASSWORD": PASSWORD}, "depends_on": AFTER_MIGRATION["depends_on"] | {"db": after}}
    return {
        "db": plain(version),
        "migrate": migration(environment={"PASSWORD": PASSWORD}, depends_on={"db": after}),
        "web": service(web_version or version, **web),
        "proxy": plain(version, depends_on={"web": after}),
    }


async def started(world):
    releases = Releases(world)
    await releases.up_as_before(**project(0))
    return releases


async def uids(releases):
    return {pod["metadata"]["uid"] for pod in await releases.pods() if pod["spec"]["restartPolicy"] == "Always"}


@pytest.mark.parametrize("version", [0, 1])
@simulated
async def test_each_container_is_replaced_once_with_dependents_first_and_after_the_migration(world, version):
    releases = await started(world)
    before = await uids(releases)
    await releases.up(**project(version))
    assert "replaces each container once" in releases.said[0]
    order = [line.split()[0].removeprefix("service/") for line in releases.said if line.endswith(" started")]
    assert order == ["migrate", "proxy", "web", "db"]
    after = await uids(releases)
    assert before.isdisjoint(after)
    await releases.up(**project(version))
    assert await uids(releases) == after
    assert await releases.states() == {0: "succeeded", 1: "succeeded"}


@simulated
async def test_up_of_one_service_takes_over_the_others_as_they_run_and_hides_their_passwords(world):
    releases = await started(world)
    before = await uids(releases)
    await releases.up(UpOptions(no_deps=True), named=["proxy"], **project(1))
    assert before.isdisjoint(await uids(releases))
    assert await releases.running() == {"proxy": "1", "web": "0", "db": "0"}
    for kind in ("deployments", "replicasets", "jobs", "pods", "configmaps"):
        assert PASSWORD not in json.dumps((await releases.client.list(kind, "p")).items), kind


@pytest.mark.parametrize("is_automatic", [False, True])
@simulated
async def test_a_rollback_to_release_0_keeps_the_addresses(world, is_automatic):
    releases = await started(world)
    if is_automatic:
        await releases.refused(**project(1, "crash"))
    else:
        await releases.up(**project(1))
        await releases.roll_back()
    assert await releases.running() == {"proxy": "0", "web": "0", "db": "0"}
    await releases.client.get("services", address_name("web"), "p")
    await releases.up(**project(2))
    assert await releases.running() == {"proxy": "2", "web": "2", "db": "2"}


@simulated
async def test_a_failed_migration_replaces_no_container(world):
    releases = await started(world)
    before = await uids(releases)
    await releases.refused(**project(1) | {"migrate": migration("crash")})
    assert await uids(releases) == before


@simulated
async def test_a_repeated_up_hides_the_passwords_that_a_killed_takeover_has_left(world, monkeypatch):
    releases = await started(world)
    with monkeypatch.context() as patch:
        patch.setattr(_takeover, "delete_remains", AsyncMock())
        await releases.up(**project(1))
    assert PASSWORD in json.dumps((await releases.client.list("replicasets", "p")).items)
    await releases.up(**project(1))
    assert PASSWORD not in json.dumps((await releases.client.list("replicasets", "p")).items)


@simulated
async def test_start_takes_nothing_over(world):
    releases = await started(world)
    before = await uids(releases)
    await releases.up(UpOptions(no_recreate=True), **project(1))
    assert (await uids(releases), await releases.states()) == (before, {})


async def started_by_the_oldest(world, monkeypatch):
    """Start db and worker as 0.2.0 did, each with files in a VOLUME of its image. Return a function for `up`."""

    async def run(_client, _pod, command, **_):
        return streams.Completed(0, MOUNTS if command[0] == "cat" else b"PG_VERSION\n", b"")

    monkeypatch.setattr(streams, "run", run)
    client, workloads = world.client(), json.loads(LEGACY.with_suffix(".json").read_text())["machines"]
    await _namespace.ensure(client, "legacy", "legacy")
    for name in ("db", "worker"):
        spec = workloads[name]["spec"]["template"]["spec"]
        spec.pop("volumes", None)  # the simulation provisions no claim
        spec["containers"][0].pop("volumeMounts", None)
        await client.apply([workloads[name]], namespace="legacy", check=True)
    await asyncio.sleep(5)

    async def up(**options):
        runner, conversion = ProjectRunner(client, "legacy", "legacy", print), convert(legacy, local=False)
        await runner.up(conversion, legacy, ("db", "worker"), 60, UpOptions(wait=False, **options))

    legacy = load([LEGACY])
    return up


@pytest.mark.parametrize("options", [{}, {"force_recreate": True}, {"no_recreate": True}])
@simulated
async def test_a_container_with_data_in_a_volume_of_its_image_is_not_replaced(world, monkeypatch, options):
    up = await started_by_the_oldest(world, monkeypatch)
    before = (await world.client().list("pods", "legacy")).items
    if "no_recreate" in options:
        await up(**options)
    else:
        with pytest.raises(StartError, match="db keeps /var/lib/postgresql/data inside its container"):
            await up(**options)
    assert (await world.client().list("pods", "legacy")).items == before


async def started_as_job(world, version):
    """0.9.0 made a Job of a service with `restart: "no"`."""
    releases = Releases(world)
    await releases.up_as_before(db=plain(0), web=plain(version, restart="no", deploy={"mode": "replicated-job"}))
    return releases


async def kind_of_web(releases):
    return (await releases.remover.services())["web"].kind


@pytest.mark.parametrize("version", [0, "migrates"])
@simulated
async def test_the_job_of_a_service_that_is_never_restarted_becomes_a_deployment(world, version):
    releases = await started_as_job(world, version)
    await releases.up(db=plain(1), web=plain(1, restart="no"))
    assert await releases.running() == {"db": "1", "web": "1"}
    assert not (await releases.client.list("jobs", "p")).items


@pytest.mark.parametrize("is_automatic", [False, True])
@simulated
async def test_a_rollback_brings_the_job_of_such_a_service_back(world, is_automatic):
    releases = await started_as_job(world, 0)
    error = await releases.refused(db=plain(0), web=(service if is_automatic else plain)("crash", restart="no"))
    assert "still runs" not in error
    if not is_automatic:
        await releases.roll_back()
    assert (await releases.versions(), await kind_of_web(releases)) == (["0", "0"], "jobs")
    await releases.up(db=plain(0), web=plain(2, restart="no"))
    assert await releases.running() == {"db": "0", "web": "2"}


@simulated
async def test_a_rollback_does_not_start_such_a_service_if_it_was_stopped(world):
    releases = await started_as_job(world, 0)
    await releases.up(db=plain(1), web=plain(1, restart="no"))
    await releases.remover.stop(["web"], None)
    assert "Service web is stopped, with release 0" in await releases.roll_back()
    assert await releases.versions() == ["0"]
    await releases.up(UpOptions(no_recreate=True), db=plain(1), web=plain(1, restart="no"))
    assert await releases.versions() == ["0", "0"]


@pytest.mark.parametrize(("version", "kind"), [(0, "jobs"), ("migrates", "deployments")])
@simulated
async def test_start_replaces_the_job_of_such_a_service_only_if_it_has_finished(world, version, kind):
    releases = await started_as_job(world, version)
    project = {"db": plain(1), "web": plain(1, restart="no")}
    await releases.up(UpOptions(no_recreate=True), **project)
    assert await kind_of_web(releases) == kind
    await releases.up(**project)
    assert await releases.running() == {"db": "1", "web": "1"}
    await releases.client.get("services", address_name("web"), "p")
