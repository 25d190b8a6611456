"""A running cluster gains pod ranges, and loses unused ones."""

from __future__ import annotations

import pytest

from steersman import ApiError
from steersman.v1.cluster_pb2 import ListPodRangesRequest, PodRangeRequest
from steersman_control.api.cluster.pod_ranges import PodRangeHandlers
from steersman_control.controllers.network.addresspool import parse_pool
from tests.unit.control.api.conftest import node, with_network

ADDED = PodRangeRequest(cidr="10.9.0.0/23")


@pytest.fixture
async def ranges(api) -> PodRangeHandlers:
    """A cluster whose only range is full."""
    client = with_network(api, cluster_cidr="10.8.0.0/23")
    await client.create(node("a") | {"status": {"addresses": [{"type": "InternalIP", "address": "192.168.1.5"}]}})
    await client.create(node("b"))
    pool = parse_pool("192.168.2.10-192.168.2.20")
    return PodRangeHandlers(api.context, pool, lambda: ("192.168.3.1:7443", "control.example:7443", ""))


async def test_new_nodes_use_an_added_range_which_then_cannot_be_removed(api, ranges):
    await ranges.add(ADDED, api.admin)
    await ranges.add(ADDED, api.admin)

    assert (await api.client.create(node("c")))["spec"]["podCIDR"] == "10.9.0.0/24"
    listed = (await ranges.list(ListPodRangesRequest(), api.admin)).ranges
    assert [(item.cidr, item.nodes, item.capacity) for item in listed] == [("10.8.0.0/23", 2, 2), ("10.9.0.0/23", 1, 2)]
    with pytest.raises(ApiError, match=r"pods in 10\.9\.0\.0/23: c\. Remove the nodes"):
        await ranges.remove(ADDED, api.admin)

    await api.client.delete("nodes", "c")
    await ranges.remove(ADDED, api.admin)
    with pytest.raises(ApiError, match="steer cluster pod-range add"):
        await api.client.create(node("c"))


@pytest.mark.parametrize(
    ("cidr", "problem"),
    [
        ("10.9.0.1/16", "host bits"),
        ("fd00::/64", "only IPv4 ranges can be added"),
        ("10.9.0.0/25", "each node needs a /24"),
        ("10.8.0.0/16", "the pod range 10.8.0.0/23"),
        ("10.96.4.0/24", "the Service range"),
        ("127.1.0.0/16", "the reserved range"),
        ("192.168.1.0/24", "192.168.1.5 of node a"),
        ("192.168.2.0/24", "--load-balancer-addresses"),
        ("192.168.3.0/24", "192.168.3.1 of the API"),
    ],
)
async def test_an_unusable_range_is_refused(api, ranges, cidr, problem):
    with pytest.raises(ApiError, match=problem):
        await ranges.add(PodRangeRequest(cidr=cidr), api.admin)


async def test_pod_ranges_and_service_cidrs_never_overlap(api, ranges):
    def service_cidr(name: str, cidr: str) -> dict:
        kind = {"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR"}
        return kind | {"metadata": {"name": name}, "spec": {"cidrs": [cidr]}}

    await ranges.add(ADDED, api.admin)
    with pytest.raises(ApiError, match="overlaps the pod range"):
        await api.client.create(service_cidr("a", "10.9.1.0/24"))
    await api.client.create(service_cidr("b", "10.97.0.0/24"))
    with pytest.raises(ApiError, match="overlaps the Service range"):
        await ranges.add(PodRangeRequest(cidr="10.97.0.0/16"), api.admin)
