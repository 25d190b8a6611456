"""Releases of a project whose records do not tell all: beside another project, after `down`, or changed by hand."""

import pytest

from steersman.clock import SystemEntropy
from steersman_cli.compose.conversion._claims import PROJECT
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _pinning
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from steersman_common.annotations import DNS_GROUP
from steersman_control.api.authorization import default_roles
from tests.sim.cli.releases import WAIT, Releases, plain, service
from tests.sim.undo.world import simulated

DATA = {"volumes": [{"type": "bind", "source": "/tmp", "target": "/state"}]}


async def start_neighbour(world, networks=None, **services):
    project = Project("q", {"name": "q", "services": services, "networks": networks or {}}, ())
    conversion = convert(project, local=False, namespace="p", image_volumes={name: [] for name in services})
    pinned = _pinning.pinned(conversion, _pinning.salt_of([], SystemEntropy()))
    await ProjectRunner(world.client(), "q", "p", print).up(pinned, project, (), 20, WAIT)


@simulated
async def test_a_rollback_does_not_take_a_name_that_another_project_has_by_now(world):
    releases = Releases(world)
    await releases.up(web=plain(1), cache=plain(1))
    await releases.up(UpOptions(remove_orphans=True), web=plain(2))
    await start_neighbour(world, cache=plain("theirs"))
    with pytest.raises(StartError) as failure:
        await releases.roll_back()
    assert (await releases.client.get("services", "cache", "p"))["spec"]["selector"][PROJECT] == "q"
    assert "belongs to the project q, so no service was changed" in str(failure.value)
    assert await releases.running() == {"web": "2", "cache": "theirs"}


@simulated
async def test_up_leaves_another_project_in_its_namespace_the_names_of_a_shared_network(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await start_neighbour(world, {"edge": {"name": "edge", "external": True}}, api=plain(1, networks={"edge": None}))
    before = (await releases.client.get("namespaces", "p"))["metadata"]["labels"]
    assert any(label.startswith(DNS_GROUP) for label in before)
    await releases.up(web=plain(2))
    assert (await releases.client.get("namespaces", "p"))["metadata"]["labels"] == before


@simulated
async def test_up_of_one_service_says_which_others_still_run_a_failed_release(world):
    releases = Releases(world)
    await releases.up(db=plain(1), web=plain(1), worker=plain(1))
    await releases.refused(db=plain(1), web=plain("unhealthy"), worker=plain(2))
    await releases.up(named=["worker"], db=plain(1), web=plain("unhealthy"), worker=plain(3))
    (warning,) = [line for line in releases.said if line.startswith("Warning")]
    assert "service web still runs release 2" in warning


@simulated
async def test_a_rollback_spares_a_database_whose_image_was_changed_by_hand(world):
    releases = Releases(world, local=True)
    await releases.up(web=plain(1), db=plain(1, image="db:1", **DATA))
    await releases.up(web=plain(2), db=plain(1, image="db:1", **DATA))
    patch = [{"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": "db:2"}]
    await releases.client.patch("deployments", "db", patch, "p", format="json")
    await world.settle()
    assert "db was not rolled back" in await releases.roll_back()
    assert "db:2" in [pod["spec"]["containers"][0]["image"] for pod in await releases.pods()]


@simulated
async def test_a_failed_up_after_down_does_not_say_that_the_removed_service_runs(world):
    releases = Releases(world)
    await releases.up(web=service(1), db=plain(1))
    await releases.remover.down(["web"], None, volumes=False, whole=False, grace=None)
    said = await releases.refused(web=service("crash"), db=plain(1))
    assert await releases.running() == {"db": "1"}
    assert "Release 1 still runs, without web" in said


@simulated
async def test_a_rollback_removes_a_later_service_that_was_changed_by_hand(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await releases.up(web=plain(2), admin=plain(2, networks={"back": None}))
    patch = [{"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": "db:2"}]
    await releases.client.patch("deployments", "admin", patch, "p", format="json")
    await world.settle()
    await releases.roll_back()
    assert await releases.running() == {"web": "1"}


@simulated
async def test_a_takeover_by_the_role_edit_leaves_no_password_in_the_revisions_of_a_global_service(world):
    releases, web = Releases(world), plain(1, deploy={"mode": "global"}, environment={"PASSWORD": "hunter2"})
    await releases.up_as_before(web=web)
    for document in default_roles.documents():
        if document["kind"] == "ClusterRole":
            await releases.client.create(document)
    binding = {"roleRef": {"kind": "ClusterRole", "name": "edit"}, "subjects": [{"kind": "User", "name": "tenant"}]}
    await releases.client.create(
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "a"}, **binding},
        namespace="p",
    )
    await world.settle()
    releases.runner = ProjectRunner(world.client("tenant"), "p", "p", print)
    await releases.up(web=web)
    assert "hunter2" not in str((await releases.client.list("controllerrevisions", "p")).items)
    assert (await releases.client.get("daemonsets", "web", "p"))["spec"]["revisionHistoryLimit"] == 10
