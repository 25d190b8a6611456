"""Requests keep waiting for a service that Compose restarts, but not for one that it stops."""

from types import SimpleNamespace

import pytest

from steersman.types.proxy import STOPPED
from steersman_cli.commands.insight.dashboardactions import Compose
from steersman_cli.compose.conversion import _hosts
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from steersman_common.network.holding import HOLD_REQUESTS
from steersman_control.controllers.workloads.wake import state_of
from tests.sim.cli.shop import HOST, Shop, no_invented_digests  # noqa: F401
from tests.sim.undo.world import simulated

PROJECT = Project("p", {"name": "p", "services": {"web": {"image": "x", "restart": "always"}}}, ())


async def started(world):
    """Start the project. `states` gets the state of each later version of its Deployment that has no replicas."""
    client = world.client()
    runner = ProjectRunner(client, "p", "p", print)
    conversion = convert(PROJECT, local=False, namespace="p")
    states = set()

    async def up(**options):
        await runner.up(conversion, PROJECT, ["web"], 60, UpOptions(wait=False, **options))
        await world.settle()

    def record(_old, deployment):
        if deployment.spec.replicas == 0:
            states.add(state_of([deployment], None))

    await up()
    world.cluster.controllers.caches["Deployment"].subscribe(record)
    return SimpleNamespace(up=up, states=states, client=client, remover=Remover(client, "p", "p", print))


@simulated
async def test_force_recreate_is_not_a_stop(world):
    project = await started(world)
    await project.up(force_recreate=True)
    assert project.states == {""}


@pytest.mark.parametrize(("verb", "state"), [("restart", ""), ("stop", STOPPED)])
@simulated
async def test_only_stop_is_a_stop(world, verb, state):
    project = await started(world)
    await Compose(namespace="p", project="p", verb=verb).perform(project.client)
    await world.settle()
    assert project.states == {state}


@simulated
async def test_stop_after_an_interrupted_restart_is_a_stop(world):
    project = await started(world)
    await project.remover.stop(["web"], None, restarting=True)
    await project.remover.stop(["web"], None)
    await world.settle()
    assert project.states == {"", STOPPED}


@simulated
async def test_existing_host_begins_to_hold_requests_without_a_restart(world, monkeypatch):
    shop, listed = Shop(world), {"x-ports": [f"{HOST}:8000/https"]}
    monkeypatch.delitem(_hosts._ANNOTATIONS, HOLD_REQUESTS)
    await shop.up(0, **listed)
    monkeypatch.setitem(_hosts._ANNOTATIONS, HOLD_REQUESTS, "30s")
    (before,) = await shop.pods()
    await shop.up(0, **listed)
    assert await shop.pods() == (before,)
    (ingress,) = await shop.client.list("ingresses", "p")
    assert ingress["metadata"]["annotations"][HOLD_REQUESTS] == "30s"
