"""Which data Compose erases when it renews volumes, removes a project or syncs files."""

import subprocess
from unittest.mock import AsyncMock

import pytest

from steersman import streams
from steersman_cli.commands.insight.dashboardactions import Compose
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _transfer
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from tests.sim.controllers.volumes import pod_with_volume, storage_class
from tests.sim.undo.world import simulated

MOUNTS = [{"type": "volume", "target": "/data"}, {"type": "volume", "source": "named", "target": "/named"}]
SERVICE = {"image": "x", "restart": "always", "volumes": MOUNTS}
RENEW = UpOptions(wait=False, renew_anonymous_volumes=True)


async def start(client, other=SERVICE):
    """Start the services db and web, and return a function that renews the anonymous volumes of db."""
    default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    await client.create(storage_class() | {"metadata": default})
    project = Project("p", {"name": "p", "services": {"db": SERVICE, "web": other}, "volumes": {"named": {}}}, ())
    conversion, runner = convert(project, local=False, namespace="p"), ProjectRunner(client, "p", "p", print)
    await runner.up(conversion, project, [], 60, UpOptions(wait=False))
    return lambda: runner.up(conversion, project, ["db"], 60, RENEW)


async def claims(client):
    """The UID of each claim, by its service or its volume's name."""
    return {
        each["metadata"]["name"].partition("-")[0]: each["metadata"]["uid"] for each in await client.list("pvc", "p")
    }


@simulated
async def test_only_the_anonymous_volumes_of_the_named_service_are_renewed(world):
    renew = await start(client := world.client())
    before = await claims(client)
    await renew()
    kept = {name: uid == before[name] for name, uid in (await claims(client)).items()}
    assert kept == {"db": False, "web": True, "named": True}


@simulated
async def test_an_anonymous_volume_that_another_service_mounts_is_not_renewed(world):
    renew = await start(client := world.client(), SERVICE | {"volumes": [], "volumes_from": ["db"]})
    before = await claims(client)
    with pytest.raises(StartError, match="cannot renew"):
        await renew()
    assert await claims(client) == before


@simulated
async def test_down_in_the_dashboard_keeps_the_volumes_and_says_only_that(world):
    await start(client := world.client())
    before = await claims(client)
    *anonymous, message = await Compose(namespace="p", project="p", verb="down").perform(client)
    assert ["the next `up` starts without it" in each for each in anonymous] == [True, True]
    assert message.startswith("volumes were kept")
    assert not await client.list("deployments", "p")
    assert await claims(client) == before
    assert await ProjectRunner(client, "p", "p", print).down(volumes=True)
    assert not await claims(client)


@simulated
async def test_down_keeps_a_volume_that_a_foreign_pod_mounts(world):
    await start(client := world.client())
    pod = pod_with_volume("reader") | {"metadata": {"name": "reader", "namespace": "p"}}
    pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] = "named"
    await client.create(pod)
    await ProjectRunner(client, "p", "p", print).down(volumes=True)
    (kept,) = await client.list("pvc", "p")
    assert (kept["metadata"]["name"], kept["metadata"].get("deletionTimestamp")) == ("named", None)


async def test_a_sync_deletes_exactly_the_named_files(tmp_path, monkeypatch):
    def run_here(_client, _pod, command, stdin):
        result = subprocess.run(command, input=stdin, capture_output=True, check=False, cwd=tmp_path)
        return streams.Completed(result.returncode, result.stdout, result.stderr)

    monkeypatch.setattr(streams, "run", AsyncMock(side_effect=run_here))
    for name in ("a", "b", "a b", "*"):
        (tmp_path / name).touch()
    await _transfer.delete(None, "web", [str(tmp_path / name) for name in ("a b", "*", "missing")])
    assert [name for name in ("a", "b", "a b", "*") if (tmp_path / name).exists()] == ["a", "b"]


async def start_sharing(world):
    """Start app, which has a volume of its own, and web, which shares another with it. Return a function for `down`."""
    client, said = world.client(), []
    default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    await client.create(storage_class() | {"metadata": default})
    private, common = ({"type": "volume", "source": name, "target": f"/{name}"} for name in ("private", "common"))
    services = {"app": SERVICE | {"volumes": [private, common]}, "web": SERVICE | {"volumes": [common]}}
    project = Project("p", {"name": "p", "services": services, "volumes": {"private": {}, "common": {}}}, ())
    runner = ProjectRunner(client, "p", "p", print)
    await runner.up(convert(project, local=False, namespace="p"), project, [], 60, UpOptions(wait=False))
    for pod in await client.list("pods", "p"):
        if not pod["spec"].get("nodeName"):  # nothing provisions this class
            binding = {"apiVersion": "v1", "kind": "Binding", "metadata": pod["metadata"], "target": {"name": "node"}}
            request = client.create_request(binding, "p", subresource="binding", name=pod["metadata"]["name"])
            await client.transport.unary("Objects", "Create", request)
    await world.settle()

    async def down(name, *, volumes):
        await Remover(client, "p", "p", said.append).down([name], project, volumes=volumes, whole=False, grace=None)
        await world.settle()
        return "\n".join(said)

    return down


@pytest.mark.parametrize("is_removed", [False, True])
@simulated
async def test_down_deletes_the_own_volume_of_a_service_and_leaves_its_neighbour_running(world, is_removed):
    down, client = await start_sharing(world), world.client()
    before = await claims(client)
    (web,) = await client.list("pods", "p", labels="compose.steersman.io/service=web")
    if is_removed:
        await down("app", volumes=False)
    assert "the claim common was kept" in await down("app", volumes=True)
    # The pod of web still names the claim, and so does its next pod.
    assert {name: uid == before[name] for name, uid in (await claims(client)).items()} == {
        "private": False,
        "common": True,
    }
    assert [pod["metadata"]["uid"] for pod in await client.list("pods", "p")] == [web["metadata"]["uid"]]


@simulated
async def test_down_keeps_a_volume_that_the_service_never_mounted(world):
    down = await start_sharing(world)
    before = await claims(world.client())
    await down("app", volumes=False)
    await down("web", volumes=True)
    assert await claims(world.client()) == {"private": before["private"]}
