"""A claim in place always gets the volume of its directory, whatever an earlier command has left."""

from unittest.mock import AsyncMock

import pytest

from steersman.types import Node
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _adoption, _keptclaims
from steersman_cli.compose.releases._applying import Target
from steersman_cli.compose.releases._objects import Objects
from steersman_cli.compose.releases._removal import Remover
from steersman_common.volumes import inplace, local
from tests.sim.undo.world import simulated

PATH = "/srv/films"
SERVICES = {"app": {"image": "x", "volumes": [{"type": "bind", "source": PATH, "target": "/films"}]}}
CONVERSION = convert(Project("p", {"services": SERVICES}, ()), local=False, node="node-1", namespace="default")
(CLAIM,) = (document for document in CONVERSION.shared if document["kind"] == "PersistentVolumeClaim")


async def adopt(world):
    """Return what `up` says."""
    client, said = world.client(), []
    objects = Objects(client, "p", "default", said.append)
    await objects.load()
    await _adoption.adopt(Target(client, "p", "default", None, objects, said.append), CONVERSION, {})
    await world.settle()
    return said


async def assert_bound_in_place(world):
    (volume,) = await world.client().list("persistentvolumes")
    assert (inplace.is_in_place(volume), volume["spec"]["local"]["path"]) == (True, PATH)
    claim = await world.get("persistentvolumeclaims", CLAIM["metadata"]["name"])
    assert claim["spec"]["volumeName"] == volume["metadata"]["name"]


@simulated
async def test_only_the_first_up_says_that_backups_include_the_directory(world):
    (line,) = await adopt(world)
    assert "steersman.io/backup=false" in line
    assert await adopt(world) == []
    await assert_bound_in_place(world)


@pytest.mark.parametrize("path", [PATH, "/srv/other"])
@simulated
async def test_the_volume_of_a_killed_up_is_reused_or_replaced(world, path):
    client = world.client()
    await client.create(inplace.build_volume(CLAIM, await client.get(Node, "node-1"), path))
    await adopt(world)
    await assert_bound_in_place(world)


@simulated
async def test_the_released_volume_of_a_deleted_claim_is_replaced(world):
    await adopt(world)
    await world.delete("persistentvolumeclaims", CLAIM["metadata"]["name"])
    await world.settle()
    await adopt(world)
    await assert_bound_in_place(world)


@pytest.mark.parametrize(
    ("volume", "expected"),
    [("in place", "stay as they are"), ("restored", f"{PATH} on node node-1 is out of date"), ("hidden", "is unknown")],
)
@simulated
async def test_down_advises_to_delete_a_claim_only_if_its_directory_has_the_data(world, monkeypatch, volume, expected):
    await adopt(world)
    client, said = world.client(), []
    if volume == "restored":
        (own,) = await client.list("persistentvolumes")
        provisioned = {"metadata": {"annotations": {local.PROVISIONED_BY: "other"}}}
        await client.patch("persistentvolumes", own["metadata"]["name"], provisioned)
    elif volume == "hidden":
        monkeypatch.setattr(_keptclaims, "volume_of", AsyncMock(return_value=None))
    await Remover(client, "p", "default", said.append).down([], None, volumes=True, whole=True, grace=None)
    (line,) = said
    assert expected in line
    assert ("delete pvc" in line) == (volume == "in place")
