"""What happens to the pods of a node that falls silent, with the real admission, controllers and scheduler."""

from __future__ import annotations

import random

import pytest

from steersman.types import EndpointSlice, Node
from steersman_common.pods.stopping import STOPPED_WORKLOAD
from tests.sim.controllers.conftest import bring_back, service
from tests.sim.controllers.silences import SELECTOR, UNREACHABLE, start, undeleted, web

COMPOSE = {"compose.steersman.io/project": "shop"}


def workload(api_version, kind, restart_policy="Always", **spec):
    template = web(restartPolicy=restart_policy)["spec"]["template"]
    return {
        "apiVersion": api_version,
        "kind": kind,
        "metadata": {"name": "web"},
        "spec": {"template": template, **spec},
    }


def apart(topology_key):
    term = {"topologyKey": topology_key, "labelSelector": SELECTOR}
    return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


HOST_PATH = [{"name": "data", "hostPath": {"path": "/srv"}}]
MAY_RUN_TWICE = {
    "Deployment": web(),
    "ReplicaSet": workload("apps/v1", "ReplicaSet", selector=SELECTOR),
    "ReplicationController": workload("v1", "ReplicationController"),
    "read-only hostPath": web(volumes=HOST_PATH, read_only=True),
    "Compose": web("Recreate", COMPOSE),
    "anti-affinity": web(affinity=apart("kubernetes.io/hostname")),
}
MAY_NOT_RUN_TWICE = {
    "Job": workload("batch/v1", "Job", "Never"),
    "Recreate": web("Recreate"),
    "hostPath": web(volumes=HOST_PATH),
    "Compose with data": web("Recreate", COMPOSE, volumes=HOST_PATH),
}


async def silence(world, *documents):
    """Start one pod, and silence its node. No other pod starts until the test allows it."""
    await start(world, *documents)
    (original,) = world.ready()
    world.nodes.starts = lambda pod: pod.uid == original.uid
    world.nodes.alive.discard(original.spec.node_name)
    return original


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", MAY_RUN_TWICE)
async def test_the_original_is_deleted_only_when_its_replacement_is_ready(world, name):
    original = await silence(world, MAY_RUN_TWICE[name])
    await world.advance(14.5)
    assert undeleted(world) == {original.uid}
    await world.advance(2)
    assert len(undeleted(world)) == 2
    assert all(pod.spec.node_name for pod in world.pods())

    world.nodes.starts = lambda _: True
    await world.advance(0.5)
    (replacement,) = world.ready()
    assert undeleted(world) == {replacement.uid}


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", [*MAY_RUN_TWICE, *MAY_NOT_RUN_TWICE])
async def test_a_node_that_returns_first_keeps_its_pod(world, name):
    original = await silence(world, (MAY_RUN_TWICE | MAY_NOT_RUN_TWICE)[name], service())
    await world.advance(60, step=5)
    (endpoints,) = await world.client.list(EndpointSlice)
    assert [(each.conditions.ready, each.conditions.serving) for each in endpoints.endpoints] == [(False, True)]
    await bring_back(world, original.spec.node_name)
    assert undeleted(world) == {pod.uid for pod in world.ready()} == {original.uid}


async def test_the_original_is_deleted_after_five_minutes_without_a_ready_replacement(world):
    original = await silence(world, web())
    await world.advance(305, step=5)
    assert original.uid in undeleted(world)
    await world.advance(15, step=5)
    assert original.uid not in undeleted(world)


@pytest.mark.release
@pytest.mark.parametrize("name", MAY_NOT_RUN_TWICE)
async def test_other_pods_wait_for_five_minutes(world, name):
    original = await silence(world, MAY_NOT_RUN_TWICE[name])
    await world.advance(305, step=5)
    assert undeleted(world) == {original.uid}
    assert "after 300 seconds, because it" in world.pods()[0].condition("Ready").message
    await world.advance(15, step=5)
    assert original.uid not in undeleted(world)


async def test_the_replica_set_of_an_unknown_controller_waits(world):
    owner = await world.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}})
    replica_set = workload("apps/v1", "ReplicaSet", selector=SELECTOR)
    replica_set["metadata"]["ownerReferences"] = [
        {"apiVersion": "v1", "kind": "ConfigMap", "name": "web", "uid": owner["metadata"]["uid"], "controller": True}
    ]
    original = await silence(world, replica_set)
    await world.advance(60, step=5)
    assert undeleted(world) == {original.uid}


@pytest.mark.parametrize("strategy", ["RollingUpdate", "Recreate"])
@pytest.mark.parametrize(
    "choice",
    [{"tolerations": [UNREACHABLE | {"tolerationSeconds": 5}]}, {"annotations": {"steersman.io/fencing": "lease"}}],
)
async def test_the_users_toleration_and_fencing_keep_their_effect(world, strategy, choice):
    original = await silence(world, web(strategy, **choice))
    await world.advance(17)
    assert original.uid not in undeleted(world)


async def test_a_toleration_that_was_changed_after_admission_keeps_its_effect(world):
    original = await silence(world, web())
    change = [{"op": "replace", "path": "/spec/tolerations/1/tolerationSeconds", "value": 30}]
    await world.client.patch("Pod", original.name, change, format="json")
    await world.advance(38, step=1)
    assert undeleted(world) == {original.uid}
    await world.advance(4, step=1)
    assert original.uid not in undeleted(world)


async def test_the_users_taint_evicts_from_a_silent_node_at_once(world):
    original = await silence(world, web("Recreate"))
    await world.advance(20, step=5)
    change = [{"op": "add", "path": "/spec/taints/-", "value": {"key": "retired", "effect": "NoExecute"}}]
    await world.client.patch(Node, original.spec.node_name, change, format="json")
    await world.fixpoint()
    assert original.uid not in undeleted(world)


async def test_a_finished_pod_is_not_evicted(world):
    original = await silence(world, MAY_NOT_RUN_TWICE["Job"])
    await world.client.patch("Pod", original.name, {"status": {"phase": "Succeeded"}}, subresource="status")
    await world.advance(400, step=20)
    assert undeleted(world) == {original.uid}


async def test_the_original_does_not_count_for_spreading(world):
    spread = {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule", "minDomains": 2}
    await silence(world, web(topologySpreadConstraints=[spread | {"labelSelector": SELECTOR}]))
    await world.advance(17)
    assert [bool(pod.spec.node_name) for pod in world.pods()] == [True, True]


async def test_anti_affinity_still_keeps_a_second_copy_out_of_the_domain(world):
    original = await silence(world, web(affinity=apart("rack")))
    await world.advance(17)
    assert [pod.uid for pod in world.pods() if pod.spec.node_name] == [original.uid]


async def test_scaling_to_zero_deletes_the_original_too(world):
    await silence(world, web())
    await world.advance(20)
    await world.apply(web(replicas=0))
    await world.fixpoint()
    assert not undeleted(world)


@pytest.mark.release
async def test_a_disruption_budget_does_not_block_draining_a_lost_node(world):
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"}}
    original = await silence(world, web(), budget | {"spec": {"selector": SELECTOR, "minAvailable": 1}})
    await world.advance(20)
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": original.name}}
    request = world.client.create_request(eviction, "default", subresource="eviction", name=original.name)
    await world.client.transport.unary("Objects", "Create", request)
    await world.fixpoint()
    assert original.uid not in undeleted(world)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(8))
async def test_no_sequence_of_short_silences_leaves_fewer_running_pods_than_desired(simulation, seed):
    """Nodes fall silent and return, also together, while new pods start only now and then. No node really dies."""
    rng = random.Random(seed)
    replicas = rng.randint(1, 3)
    placement = rng.choice(
        [{}, {}, {"affinity": apart("kubernetes.io/hostname")}, {"nodeSelector": {"kubernetes.io/hostname": "node-1"}}]
    )
    hard = {"pods": str(replicas + rng.choice([0, 1, 9, 9]))}
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods"}, "spec": {"hard": hard}}
    async with simulation(seed) as world:
        world.shuffled = True
        await start(world, quota, web(replicas=replicas, **placement))
        started = set()

        def enough_pods_run():
            started.update(pod.uid for pod in world.ready())
            assert len(started & undeleted(world)) >= replicas

        world.invariants.append(enough_pods_run)
        for _ in range(10):
            node = f"node-{rng.randint(1, 3)}"
            world.nodes.starts = rng.choice([lambda _: False, lambda _: False, lambda _: True])
            if node in world.nodes.alive:
                world.nodes.alive.discard(node)
            else:
                await bring_back(world, node)
            await world.advance(rng.randint(2, 28), step=2)
        await bring_back(world, "node-1", "node-2", "node-3")
        assert len(world.pods()) == len(world.ready()) == replicas


async def test_the_only_node_keeps_its_pod_through_a_reboot_of_ten_minutes(world):
    await world.nodes.add("node-1")
    await world.apply(MAY_RUN_TWICE["Compose"])
    await world.fixpoint()
    (original,) = world.ready()
    world.nodes.alive.clear()
    await world.advance(600, step=10)
    await bring_back(world, "node-1")
    await world.advance(20, step=2)
    assert undeleted(world) == {original.uid}


@pytest.mark.parametrize("name", ["Compose", "Job", "DaemonSet"])
async def test_a_stopped_workload_gets_no_pod_until_it_is_started(world, name):
    document = (MAY_RUN_TWICE | MAY_NOT_RUN_TWICE).get(name) or workload("apps/v1", name, selector=SELECTOR)
    await start(world, document | {"metadata": document["metadata"] | {"annotations": {STOPPED_WORKLOAD: "true"}}})
    assert not world.pods()
    await world.client.patch(document["kind"], "web", {"metadata": {"annotations": {STOPPED_WORKLOAD: None}}})
    await world.fixpoint()
    assert world.ready()
