"""Releases after an interrupted `up`, and of several services, on simulated pods.

The situations of public bug reports have the report's address.
"""

import asyncio
import json

import pytest

from control.simulation.pods.host import Behavior
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from steersman_common.changes import LAST_APPLIED
from tests.sim.undo.world import simulated

WAIT = UpOptions()
HOST = {"x-ports": ["shop.example.com:8000"]}
AFTER_MIGRATION = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}


def behavior(pod, _container, run):
    return {
        "crash": Behavior(run_s=0, exit_code=3),
        "late-crash": Behavior(run_s=8, exit_code=7),
        "one-crash": Behavior() if run else Behavior(run_s=60, exit_code=7),
        "slow-to-stop": Behavior(ready=False, stop_s=8),
        "unhealthy": Behavior(ready=False),
    }.get(pod.metadata.annotations.get("version"), Behavior())


async def last_words(pod, **_options):
    yield f"log of {pod.name}"


def service(version, order="stop-first", deploy=None, **keys):
    """A service with `failure_action: rollback`, whose version also names its behavior."""
    return {
        "image": "shop",
        "labels": {"version": str(version)},
        "restart": "always",
        "networks": {"default": None},
        "healthcheck": {"test": ["CMD", "true"]},
        "deploy": {"update_config": {"failure_action": "rollback", "order": order}, **(deploy or {})},
        **keys,
    }


class Releases:
    def __init__(self, world):
        self.world = world
        self.client = world.client()
        self.client.logs = last_words
        self.said = []
        self.remover = Remover(self.client, "p", "p", self.said.append)
        world.cluster.nodes.host.behavior = behavior

    async def up(self, options=WAIT, inactive=None, **services):
        project = Project("p", {"name": "p", "services": services}, (), inactive or {})
        conversion = convert(project, local=False, publish=True, image_volumes={name: [] for name in services})
        await ProjectRunner(self.client, "p", "p", self.said.append).up(conversion, project, [], 20, options)

    async def refused(self, options=WAIT, **services):
        with pytest.raises(StartError) as failure:
            await self.up(options, **services)
        return str(failure.value)

    async def interrupted(self, **services):
        self.said.clear()
        task = asyncio.create_task(self.up(**services))
        while not any("is watched" in line for line in self.said):
            assert not task.done(), task.exception()
            await asyncio.sleep(0.05)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    async def pods(self):
        await self.world.settle()
        return (await self.client.list("pods", "p")).items

    async def versions(self):
        return sorted(pod["metadata"]["annotations"]["version"] for pod in await self.pods())

    async def backends(self):
        """Return the Service and the port of each host, if that Service has the port."""
        services = {each["metadata"]["name"]: each["spec"] for each in await self.client.list("services", "p")}
        backends = []
        for ingress in await self.client.list("ingresses", "p"):
            backend = ingress["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
            assert [port["port"] for port in services[backend["name"]]["ports"]] == [backend["port"]["number"]]
            backends.append((backend["name"], backend["port"]["number"]))
        return backends


@simulated
async def test_a_repeated_up_watches_an_unchecked_release_that_is_still_healthy(world):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.interrupted(web=service("late-crash"))
    assert "exited with code 7" in await releases.refused(web=service("late-crash"))
    assert await releases.versions() == ["1"]


@simulated
async def test_the_failed_release_has_stopped_when_up_reports_the_rollback(world):
    releases = Releases(world)
    await releases.up(web=service(1, "start-first"))
    await releases.refused(web=service("slow-to-stop", "start-first"))
    pods = (await releases.client.list("pods", "p")).items
    assert [pod["metadata"]["annotations"]["version"] for pod in pods] == ["1"]


@pytest.mark.parametrize("next_version", ["one-crash", "crash"])
@simulated
async def test_an_unchecked_release_that_restarted_long_ago_is_not_taken_back(world, next_version):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.interrupted(web=service("one-crash"))
    await asyncio.sleep(300)
    await (releases.refused if next_version == "crash" else releases.up)(web=service(next_version))
    assert await releases.versions() == ["one-crash"]


@simulated
async def test_a_rollback_after_an_interruption_restores_the_port_of_a_host(world):
    releases, moved = Releases(world), {"x-ports": ["shop.example.com:9000"]}
    await releases.up(web=service(1, **HOST))
    await releases.interrupted(web=service("late-crash", **moved))
    await releases.refused(web=service("late-crash", **moved))
    assert await releases.backends() == [("web-x-ports", 8000)]


@pytest.mark.parametrize("new", ["app", "www"])
@simulated
async def test_a_host_comes_back_from_a_new_service_that_fails(world, new):
    releases = Releases(world)
    await releases.up(web=service(1, **HOST))
    await releases.refused(**{"web": service(1), new: service("crash", **HOST)})
    assert await releases.backends() == [("web-x-ports", 8000)]


@simulated
async def test_a_rollback_applies_no_other_kind_of_object_from_an_edited_annotation(world):
    releases = Releases(world)
    await releases.up(web=service(1, **HOST))
    backend = await releases.client.get("services", "web-x-ports", "p")
    manifest = json.loads(backend["metadata"]["annotations"][LAST_APPLIED]) | {"kind": "ConfigMap"}
    del manifest["spec"]
    patch = {"metadata": {"annotations": {LAST_APPLIED: json.dumps(manifest)}}}
    await releases.client.patch("services", "web-x-ports", patch, "p")
    await releases.refused(web=service("crash", **HOST))
    assert "web-x-ports" not in [each["metadata"]["name"] for each in await releases.client.list("configmaps", "p")]


@simulated
async def test_the_log_is_that_of_the_dependency_that_failed(world):
    releases = Releases(world)
    migrate = service("crash", restart="no") | {"deploy": {}}
    await releases.refused(api=service(1), migrate=migrate, web=service(1, **AFTER_MIGRATION))
    assert [line.split("-")[0] for line in releases.said if line.startswith("  log")] == ["  log of migrate"]


@simulated
async def test_a_service_that_was_stopped_is_not_said_to_run_again(world):
    releases = Releases(world)
    await releases.up(web=service(1))
    await releases.remover.stop(["web"], None)
    assert "is stopped again" in await releases.refused(web=service("crash"))
    assert await releases.versions() == []


@simulated
async def test_a_detached_up_fails_after_a_rollback(world):
    """https://github.com/docker/cli/issues/6752"""
    releases, two = Releases(world), {"replicas": 2}
    await releases.up(web=service(1, "start-first", two))
    await releases.refused(UpOptions(wait=False), web=service("unhealthy", "start-first", two))
    assert await releases.versions() == ["1", "1"]


@pytest.mark.parametrize("deploy", [{"replicas": 1}, {"mode": "global"}])
@simulated
async def test_start_first_keeps_the_good_containers_through_a_rollback(world, deploy):
    """https://github.com/moby/moby/issues/37972"""
    releases = Releases(world)
    await releases.up(web=service(1, "start-first", deploy))
    before = {pod["metadata"]["uid"] for pod in await releases.pods()}
    await releases.refused(web=service("unhealthy", "start-first", deploy))
    assert {pod["metadata"]["uid"] for pod in await releases.pods()} == before


@simulated
async def test_a_rollback_restores_the_number_of_replicas(world):
    """https://github.com/moby/moby/issues/35312"""
    releases = Releases(world)
    await releases.up(web=service(1, deploy={"replicas": 3}))
    assert "runs its previous release again" in await releases.refused(web=service("crash"))
    assert await releases.versions() == ["1", "1", "1"]


@simulated
async def test_a_first_release_has_nothing_to_go_back_to(world):
    """https://github.com/moby/moby/issues/33427"""
    releases = Releases(world)
    assert "it has no earlier release" in await releases.refused(web=service("crash"))
    await releases.up(web=service(1))
    assert await releases.versions() == ["1"]


@simulated
async def test_the_host_of_a_removed_orphan_can_be_used_again(world):
    """https://github.com/coollabsio/coolify/issues/1690"""
    releases = Releases(world)
    await releases.up(web=service(1, **HOST))
    await releases.up(UpOptions(remove_orphans=True), app=service(2, **HOST))
    assert await releases.backends() == [("app-x-ports", 8000)]


@simulated
async def test_a_service_of_a_disabled_profile_is_no_orphan_and_keeps_its_host(world):
    """https://github.com/docker/compose/issues/11486"""
    releases, admin = Releases(world), service(1, profiles=["admin"], **HOST)
    await releases.up(web=service(2), admin=admin)
    await releases.up(UpOptions(remove_orphans=True), {"admin": admin}, web=service(2))
    assert (await releases.versions(), await releases.backends()) == (["1", "2"], [("admin-x-ports", 8000)])
