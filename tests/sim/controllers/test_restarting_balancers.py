"""A silent node keeps its load balancer addresses while its agent restarts as announced, and no longer."""

from __future__ import annotations

import asyncio

import pytest

from steersman.clock import rfc3339
from steersman.types import Service
from steersman_common.annotations import AGENT_RESTARTED_AT, ANNOUNCED_BY
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_control.controllers.network import announcer, loadbalancer
from steersman_control.controllers.nodes.nodelifecycle import RESTART_S
from tests.sim.controllers.balancers import BALANCERS, POOL, Cluster, simulate

ENDINGS = {
    "withdrawn": {"annotations": {AGENT_RESTARTED_AT: None}},
    "excluded": {"labels": {EXCLUDED: ""}},
    "expired": None,
    "deleted": None,
}


async def add_second_node(cluster: Cluster) -> None:
    await cluster.plane.nodes.add("node-2")
    status = {"addresses": [{"type": "InternalIP", "address": "198.51.100.2"}]}
    await cluster.client.patch("nodes", "node-2", {"status": status}, subresource="status")


async def silence_first_node(cluster: Cluster, announcement: str | None) -> None:
    await add_second_node(cluster)
    await cluster.client.patch("nodes", "node-1", {"metadata": {"annotations": {AGENT_RESTARTED_AT: announcement}}})
    cluster.plane.nodes.alive.remove("node-1")
    status = {"conditions": [{"type": "Ready", "status": "Unknown"}]}
    await cluster.client.patch("nodes", "node-1", {"status": status}, subresource="status")
    await asyncio.sleep(30)


def endpoint_slice(*endpoints):
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "web", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "endpoints": list(endpoints),
    }


def serving(service: Service) -> set[str]:
    if announcing := service.metadata.annotations.get(ANNOUNCED_BY):
        return {announcing}
    return {address.replace("198.51.100.", "node-") for address in loadbalancer.addresses(service)}


@BALANCERS
@pytest.mark.parametrize("ending", ENDINGS)
def test_the_node_serves_until_its_announcement_ends(pool, ending):
    async def test(cluster):
        await cluster.create("web")
        await silence_first_node(cluster, rfc3339(cluster.plane.clock.now()))
        await cluster.change_leader(pool)
        assert "node-1" in serving(await cluster.settled())
        if ending == "deleted":
            await cluster.client.delete("nodes", "node-1")
        elif metadata := ENDINGS[ending]:
            await cluster.client.patch("nodes", "node-1", {"metadata": metadata})
        else:
            await asyncio.sleep(RESTART_S)
        assert serving(await cluster.settled()) == {"node-2"}

    simulate(pool, test)


@BALANCERS
@pytest.mark.parametrize("announcement", ["2001-01-01T00:00:00Z", "2999-01-01T00:00:00Z", "soon"])
def test_a_stale_or_invalid_announcement_delays_nothing(pool, announcement):
    async def test(cluster):
        assert "node-1" in serving(await cluster.create("web"))
        await silence_first_node(cluster, announcement)
        assert serving(await cluster.settled()) == {"node-2"}

    simulate(pool, test)


@BALANCERS
@pytest.mark.parametrize("terminating", [False, True])
def test_a_silent_node_with_the_only_local_endpoint_serves_until_it_is_excluded(pool, terminating):
    conditions = {"ready": False, "serving": True, "terminating": terminating}
    endpoint = {"addresses": ["10.244.0.5"], "nodeName": "node-1", "conditions": conditions}

    async def test(cluster):
        await cluster.create("web", externalTrafficPolicy="Local")
        await cluster.client.create(endpoint_slice(endpoint))
        await silence_first_node(cluster, None)
        assert "node-1" in serving(await cluster.settled())
        await cluster.client.patch("nodes", "node-1", {"metadata": ENDINGS["excluded"]})
        assert serving(await cluster.settled()) == {"node-2"}

    simulate(pool, test)


@pytest.mark.parametrize(("terminating", "expected"), [(False, "node-1"), (True, "node-2")])
def test_a_live_node_keeps_an_address_for_a_pod_that_is_unreported_but_not_for_one_that_ends(terminating, expected):
    conditions = {"ready": False, "serving": True, "terminating": terminating}
    first = {"addresses": ["10.244.0.5"], "nodeName": "node-1", "conditions": conditions}
    second = {"addresses": ["10.244.1.5"], "nodeName": "node-2", "conditions": {"ready": True}}

    async def test(cluster):
        await cluster.create("web", externalTrafficPolicy="Local")
        await add_second_node(cluster)
        await cluster.client.create(endpoint_slice(first, second))
        assert serving(await cluster.settled()) == {expected}

    simulate(POOL, test)


def test_an_address_stays_with_a_terminating_pod_before_its_silent_node_counts_as_lost():
    conditions = {"ready": False, "serving": True, "terminating": True}
    endpoint = {"addresses": ["10.244.0.5"], "nodeName": "node-1", "conditions": conditions}

    async def test(cluster):
        await cluster.create("web", externalTrafficPolicy="Local")
        await add_second_node(cluster)
        await cluster.client.create(endpoint_slice(endpoint))
        cluster.plane.nodes.alive.remove("node-1")
        await asyncio.sleep(2 * announcer.SILENT_S)
        assert serving(await cluster.client.get(Service, "web", "default")) == {"node-1"}

    simulate(POOL, test)


def test_the_address_of_the_api_does_not_wait():
    namespace, name = announcer.API_SERVICE.split("/")
    spec = {"type": "LoadBalancer", "loadBalancerClass": announcer.API_CLASS, "ports": [{"port": 6443}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": namespace}, "spec": spec}
    status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.100"}]}}

    async def test(cluster):
        await cluster.client.create(service)
        await cluster.client.patch(Service, name, {"status": status}, namespace=namespace, subresource="status")
        await asyncio.sleep(3)
        assert "node-1" in serving(await cluster.client.get(Service, name, namespace))
        await silence_first_node(cluster, rfc3339(cluster.plane.clock.now()))
        assert serving(await cluster.client.get(Service, name, namespace)) == {"node-2"}

    simulate(POOL, test)
