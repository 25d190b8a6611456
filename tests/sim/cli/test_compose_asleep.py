"""Compose commands on a service that its autoscaler has scaled to zero."""

import pytest

from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._waiting import StartError
from steersman_common import scaledtozero
from tests.sim.cli.shop import Shop, no_invented_digests, release  # noqa: F401
from tests.sim.controllers.autoscaling import autoscaler
from tests.sim.undo.world import manifest, simulated, workload


async def sleeping(world):
    shop = Shop(world)
    await shop.up(0)
    await shop.client.patch("deployments", "web", {"spec": {"replicas": 0}}, "p")
    await shop.client.create(workload("Deployment", "p/other", replicas=0))
    for name in ("web", "other"):
        document = autoscaler(name)
        document["metadata"] |= {"namespace": "p", "annotations": {scaledtozero.ANNOTATION: "true"}}
        await shop.client.create(document)
    await world.settle()
    return shop


async def may_wake(shop, name="web"):
    return scaledtozero.may_wake(await shop.client.get(HorizontalPodAutoscaler, name, "p"))


@pytest.mark.parametrize("restarting", [False, True])
@simulated
async def test_only_a_stop_keeps_a_sleeping_service_from_waking(world, restarting):
    shop = await sleeping(world)
    await shop.remover.stop(["web"], None, restarting=restarting)
    await shop.client.patch(HorizontalPodAutoscaler, "web", {"spec": {"maxReplicas": 2}}, "p")  # starts a round
    await world.settle()
    assert await may_wake(shop) == restarting
    assert await may_wake(shop, "other")


@simulated
async def test_stop_warns_a_user_who_may_not_change_the_autoscaler_status(world):
    shop = await sleeping(world)
    rules = [
        {"apiGroups": ["", "apps", "batch"], "resources": ["*"], "verbs": ["*"]},
        {"apiGroups": ["autoscaling"], "resources": ["horizontalpodautoscalers"], "verbs": ["*"]},
    ]
    await shop.client.create(manifest("rbac.authorization.k8s.io/v1/ClusterRole", "edit", rules=rules))
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"}
    subjects = [{"kind": "User", "name": "tenant"}]
    await shop.client.create(
        manifest("rbac.authorization.k8s.io/v1/RoleBinding", "p/edit", roleRef=role, subjects=subjects)
    )
    await world.settle()
    await Remover(world.client("tenant"), "p", "p", shop.said.append).stop(["web"], None)
    assert "the next request starts it again" in shop.said[-1]


@simulated
async def test_rollback_does_not_stop_a_service_that_was_asleep(world):
    """The autoscaler has seen the new release run, so it would take zero replicas for a stop by hand."""
    shop = await sleeping(world)
    with pytest.raises(StartError, match="is back at release 1"):
        await shop.up(1, "crash")
    assert await shop.release() == release(0)


@simulated
async def test_rollback_stops_a_service_that_was_stopped_while_asleep(world):
    shop = await sleeping(world)
    await shop.remover.stop(["web"], None)
    with pytest.raises(StartError, match="is stopped, with release 1"):
        await shop.up(1, "crash")
    assert not await shop.pods()
