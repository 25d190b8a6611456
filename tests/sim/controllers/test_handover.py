"""A silent node's pod keeps its clients until a replacement without a readiness probe has opened its ports."""

from __future__ import annotations

import pytest

from steersman.clock import rfc3339
from steersman.types import EndpointSlice
from steersman_common.network.virtualaddresses import ADDRESS_OF, PLACEHOLDER_PORT
from steersman_common.pods import failover, handover
from tests.sim.controllers.conftest import bring_back
from tests.sim.controllers.silences import start, undeleted, web

ADDRESS = "10.244.200.1"
TWO_PORTS = {"ports": [{"name": "web", "port": 80}, {"name": "metrics", "port": 90}]}
COMPOSE = {"clusterIP": "None", "publishNotReadyAddresses": True}


async def replace(world, service_spec, deployment=None, annotations=None):
    """Silence the node of the only pod. Return that pod and its replacement, for which the test plays the agent."""
    spec = {"selector": {"app": "web"}, **service_spec}
    metadata = {"name": "web", "annotations": annotations or {}}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
    await start(world, deployment or web(), service)
    (original,) = world.ready()
    world.nodes.starts = lambda pod: pod.uid == original.uid
    world.nodes.alive.discard(original.spec.node_name)
    await world.advance(18, step=2)
    (replacement,) = (pod for pod in world.pods() if pod.uid != original.uid)
    return original, replacement


async def report(world, pod, open_ports):
    """Report a pod as Ready. With `open_ports=None`, it is not starting any more, or its agent is older."""
    conditions = [{"type": "Ready", "status": "True", "lastTransitionTime": rfc3339(world.clock.now())}]
    if open_ports is not None:
        conditions.append({"type": handover.STARTING, "status": "True", "reason": handover.reason_for(open_ports)})
    status = {"phase": "Running", "podIP": ADDRESS, "podIPs": [{"ip": ADDRESS}], "conditions": conditions}
    await world.client.patch("Pod", pod.name, {"status": status}, subresource="status")
    await world.fixpoint()


async def receivers(world, port=None):
    """Return the UIDs of the pods that get a port's traffic: the ready endpoints, or else the serving ones."""
    endpoints = []
    for endpoint_slice in await world.client.list(EndpointSlice):
        if port is None or port in [each.port for each in endpoint_slice.ports]:
            endpoints += endpoint_slice.endpoints
    ready = {each.target_ref.uid for each in endpoints if each.conditions.ready}
    return ready or {each.target_ref.uid for each in endpoints if each.conditions.serving}


async def test_each_port_moves_when_the_replacement_opens_it(world):
    original, replacement = await replace(world, TWO_PORTS)
    assert [handover.REPLACEMENT in pod.metadata.annotations for pod in (original, replacement)] == [False, True]

    await report(world, replacement, [])
    assert await receivers(world, 80) == await receivers(world, 90) == {original.uid}

    await report(world, replacement, ["TCP:90", "UDP:80"])
    assert (await receivers(world, 80), await receivers(world, 90)) == ({original.uid}, {replacement.uid})
    assert original.uid in undeleted(world)

    await report(world, replacement, None)
    assert await receivers(world, 80) == await receivers(world, 90) == undeleted(world) == {replacement.uid}


@pytest.mark.parametrize(
    ("spec", "annotated"),
    [(COMPOSE, {}), ({"ports": [PLACEHOLDER_PORT]}, {ADDRESS_OF: "name"})],
    ids=["name", "address"],
)
async def test_a_name_without_ports_always_has_only_the_pod_that_listens(world, spec, annotated):
    original, replacement = await replace(world, spec, annotations=annotated)
    await report(world, replacement, [])
    assert await receivers(world) == {original.uid}
    await report(world, replacement, ["TCP:5432"])
    assert await receivers(world) == {replacement.uid}
    await report(world, replacement, None)
    assert await receivers(world) == undeleted(world) == {replacement.uid}


async def test_a_node_that_returns_keeps_its_pod_instead_of_a_starting_one(world):
    original, replacement = await replace(world, TWO_PORTS)
    await report(world, replacement, [])
    await world.advance(4, step=2)
    await bring_back(world, original.spec.node_name)
    assert await receivers(world, 80) == undeleted(world) == {original.uid}


async def test_the_original_stays_for_min_ready_seconds(world):
    deployment = web()
    deployment["spec"]["minReadySeconds"] = 10
    original, replacement = await replace(world, TWO_PORTS, deployment)
    await report(world, replacement, None)
    await world.advance(8, step=2)
    assert original.uid in undeleted(world)
    await world.advance(4, step=2)
    assert original.uid not in undeleted(world)


async def test_a_condition_that_no_agent_removes_stops_counting(world):
    _, replacement = await replace(world, TWO_PORTS)
    await report(world, replacement, [])
    await world.advance(failover.WAIT_S, step=60)
    assert await receivers(world, 80) == {replacement.uid}
