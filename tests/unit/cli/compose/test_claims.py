"""Each volume of a project has its own claim, keeps it, and `down` deletes no other."""

import pytest

from steersman_cli.compose.conversion._claims import PROJECT
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases._removal import VOLUMES, Remover, claims_of
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from tests.sim.undo.world import CLAIM, UndoCluster, manifest, simulated


def project(name, key="data", service="", **volume):
    mounts = [{"type": "volume", "source": key, "target": "/data"}]
    services = {service or name: {"image": "x", "volumes": mounts, "scale": 0}}
    return Project(name, {"services": services, "volumes": {key: {"name": f"{name}_{key}"} | volume}}, ())


async def up(world: UndoCluster, project: Project) -> tuple[str, str]:
    """Return the claim that the service mounts, and the warnings."""
    known = await Remover(world.client(), project.name, "default", print).claims()
    conversion = convert(project, local=False, namespace="default", known=known)
    runner = ProjectRunner(world.client(), project.name, "default", print)
    await runner.up(conversion, project, (), 60, UpOptions(wait=False))
    return claims_of(conversion.documents[-1:]).pop(), str(conversion.changed or "")


async def down(world: UndoCluster, project: Project, *, volumes: bool = True) -> list[str]:
    """Return the remaining claims."""
    remover = Remover(world.client(), project.name, "default", print)
    await remover.down(project.services, project, volumes=volumes, whole=True, grace=None)
    await world.settle()
    return list((await remover.claims()).existing)


def named(key, name, **more):
    renamed = project("shop", key, **more)
    renamed.document["volumes"][key]["name"] = name
    return renamed


@simulated
async def test_two_projects_keep_their_own_claims(world):
    assert await up(world, project("shop")) == ("data", "")
    claim, warning = await up(world, project("blog"))
    assert (claim, "belongs to the project shop" in warning) == ("blog-data", True)
    assert await down(world, project("shop")) == ["blog-data"]
    await down(world, project("blog"), volumes=False)
    assert await up(world, project("blog")) == ("blog-data", "")


@simulated
async def test_projects_that_shared_a_claim_in_an_earlier_version_both_keep_it(world):
    for name in ("shop", "blog"):
        claim, *others = convert(project(name), local=False, namespace="default").documents
        del claim["metadata"]["annotations"]
        await world.apply(claim, *others)
    assert "shares the claim data" in (await up(world, project("shop")))[1]
    for name in ("shop", "blog", "shop"):
        assert await down(world, project(name)) == ["data"]
        assert (await up(world, project(name)))[0] == "data"


@simulated
async def test_a_volume_is_identified_by_its_name(world):
    await up(world, named("old", "rows"))
    await down(world, named("old", "rows"), volumes=False)
    assert await up(world, named("new", "rows")) == ("old", "")
    claim, warning = await up(world, named("old", "other"))
    assert (claim, "`name: old`" in warning) == ("other", True)
    assert await up(world, named("new", "old", external=True)) == ("old", "")


@pytest.mark.parametrize("name", ["data", "shop_data"])
@simulated
async def test_a_volume_that_became_external_is_kept(world, name):
    await up(world, project("shop"))
    assert await down(world, named("data", name, external=True)) == ["data"]
    assert await up(world, named("data", name, external=True)) == ("data", "")
    assert await down(world, project("shop")) == ["data"]


@simulated
async def test_down_keeps_the_claims_of_other_files_and_of_the_user(world):
    await world.apply(manifest("PersistentVolumeClaim", "mine", spec=CLAIM))
    await up(world, project("shop", "earlier"))
    assert "did not create" in (await up(world, project("shop", "mine")))[1]
    assert await down(world, project("shop", "mine")) == ["earlier", "mine"]
    assert PROJECT not in str(await world.get(VOLUMES, "mine"))


@simulated
async def test_a_service_of_another_project_is_not_replaced(world):
    await up(world, project("shop", service="db"))
    with pytest.raises(StartError, match="deployment/db belongs to the project shop"):
        await up(world, project("blog", service="db"))
