"""Which image the container of `compose run` gets."""

import datetime as dt

import msgspec
import pytest

from steersman_cli.compose.conversion._claims import PROJECT
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _oneoff, _pinning
from steersman_common.pods import composereleases
from steersman_common.pods.composereleases import Image, Release, State
from tests.sim.cli.shop import digest
from tests.sim.undo.world import simulated

SERVICES = {
    "web": {"image": "shop", "restart": "always"},
    "migrate": {"image": "shop", "deploy": {"mode": "replicated-job"}},
}


def converted(version):
    """Without a version, nodes pull the image from elsewhere."""
    built = dict.fromkeys(SERVICES, digest(version)) if version else {}
    conversion = convert(Project("p", {"services": SERVICES}, ()), local=False, namespace="default", built=built)
    return _pinning.pinned(conversion, "")


async def record(client, number, state):
    images = dict.fromkeys(SERVICES, Image("shop", digest(number)))
    release = Release(project="p", number=number, state=state, time=dt.datetime.now(dt.UTC), images=images)
    labels = {PROJECT: "p", composereleases.RELEASE: str(number)}
    metadata = {"name": composereleases.record_name("p", number), "namespace": "default", "labels": labels}
    data = {composereleases.SUMMARY_KEY: msgspec.json.encode(release).decode()}
    await client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})


async def run(client, service, tagged):
    """Return the container's image, and whether the user is told that the tag has another one."""
    pod, said = _oneoff.pod_of(converted(tagged), service, name="", stdin=False), []
    await _oneoff.use_released_image(client, "p", pod, said.append)
    return pod["spec"]["containers"][0]["image"], bool(said)


def test_run_does_not_call_the_keys_for_a_release_ignored():
    service = SERVICES["web"] | {"deploy": {"update_config": {"failure_action": "rollback", "monitor": "30s"}}}
    project = _oneoff.with_overrides(Project("p", {"services": {"web": service}}, ()), "web", {"volumes": []})
    assert not convert(project, local=False, namespace="default").findings


@simulated
async def test_without_a_release_the_tag_decides(world):
    assert await run(world.client(), "web", tagged=2) == (f"shop@{digest(2)}", False)


@pytest.mark.parametrize(("tagged", "is_warned"), [(1, False), (2, True)])
@simulated
async def test_after_an_undo_the_workload_decides(world, tagged, is_warned):
    client = world.client()
    await record(client, 2, State.SUCCEEDED)
    await client.create(converted(1).services["web"][-1])
    assert await run(client, "web", tagged) == (f"shop@{digest(1)}", is_warned)


@simulated
async def test_a_migration_gets_the_current_release_and_not_its_failed_job(world):
    client = world.client()
    await record(client, 1, State.SUCCEEDED)
    await record(client, 2, State.ROLLED_BACK)
    await client.create(converted(2).services["migrate"][-1])
    assert await run(client, "migrate", tagged=2) == (f"shop@{digest(1)}", True)


@simulated
async def test_a_pulled_image_gets_the_digest_that_ran(world):
    client = world.client()
    await record(client, 1, State.SUCCEEDED)
    await client.create(converted(None).services["web"][-1])
    assert await run(client, "web", tagged=None) == (f"shop@{digest(1)}", False)
