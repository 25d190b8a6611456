"""A running cluster becomes dual stack, and then allocates addresses of both families."""

from __future__ import annotations

from typing import Any

import pytest

from steersman import ApiError
from steersman.v1.cluster_pb2 import Ipv6Ranges
from steersman_control.api.cluster.pod_ranges import PodRangeHandlers
from steersman_control.config import networkflags
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.ranges import dualstack
from tests.unit.control.api.conftest import node, with_network


async def enable(api: Any, obstacles: dict[str, str] | None = None, **ranges: str) -> None:
    handlers = PodRangeHandlers(api.context, parse_pool("fd00:1::/64"), tuple, lambda: obstacles or {})
    await handlers.enable_ipv6(Ipv6Ranges(**ranges), api.admin)


def service(name: str, **spec: Any) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}], **spec}}


async def patched(api: Any, name: str, **spec: Any) -> dict[str, Any]:
    return (await api.client.patch("services", name, {"spec": spec}, "default"))["spec"]


async def test_nodes_gain_a_range_and_services_only_when_their_policy_changes(api):
    await api.client.create(node("a"))
    before = (await api.client.create(service("web", ipFamilyPolicy="PreferDualStack")))["spec"]["clusterIPs"]
    await enable(api, {"a": ""}, cluster_cidr="fc00:a0::/64")
    await enable(api)

    assert (await api.client.patch("nodes", "a", {}))["spec"]["podCIDRs"] == ["10.244.0.0/24", "fc00:a0::/80"]
    assert (await api.client.create(node("b")))["spec"]["podCIDRs"] == ["10.244.1.0/24", "fc00:a0:0:0:1::/80"]
    assert (await patched(api, "web", sessionAffinity="ClientIP"))["clusterIPs"] == before
    first, second = (await patched(api, "web", ipFamilyPolicy="RequireDualStack"))["clusterIPs"]
    assert [first] == before
    with pytest.raises(ApiError, match="already allocated"):
        await api.client.create(service("other", clusterIP=second.upper()))
    assert (await patched(api, "web", ipFamilyPolicy="SingleStack"))["clusterIPs"] == before
    assert (await api.client.create(service("other", clusterIP=second)))["spec"]["ipFamilies"] == ["IPv6"]
    with pytest.raises(ApiError, match="cannot be changed"):
        await enable(api, cluster_cidr="fd00:2::/48")
    with pytest.raises(ApiError, match="must be a /80 of"):
        await api.client.create(
            node("c") | {"spec": {"podCIDR": "10.244.7.0/24", "podCIDRs": ["10.244.7.0/24", "::/0"]}}
        )


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({}, "a: the agent is not connected"),
        ({"obstacles": {"a": "the kernel has no IPv6"}}, "a: the kernel has no IPv6"),
        ({"cluster_cidr": "10.0.0.0/8"}, "not an IPv6 range"),
        ({"cluster_cidr": "fe80::/64"}, "must be a part of fd00::/8"),
        ({"cluster_cidr": "fd00:2::/120"}, "prefix length from 40 to 104"),
        ({"cluster_cidr": "fd00:1::/48"}, "overlaps --load-balancer-addresses"),
        ({"service_cidr": "fd00:10:244::/112"}, "overlap"),
    ],
)
async def test_a_refusal_changes_nothing(api, arguments, message):
    await api.client.create(node("a"))
    with pytest.raises(ApiError, match=message):
        await enable(api, **arguments)
    assert dualstack.stored(api.store) is None


async def test_an_ipv6_only_cluster_has_no_ipv4(api):
    flags = networkflags.resolve("ipv6", networkflags.IPV4_DEFAULTS)
    assert flags.pop("dns_ip") == "fd00:10:96::a"
    client = with_network(api, **flags)
    assert (await client.create(node("a")))["spec"]["podCIDRs"] == ["fd00:10:244::/64"]
    assert (await client.create(service("a", ipFamilyPolicy="PreferDualStack")))["spec"]["ipFamilies"] == ["IPv6"]
    with pytest.raises(ApiError, match="not configured on this cluster"):
        await client.create(service("b", ipFamilies=["IPv4"]))


def test_the_flags_of_k3s_and_kubeadm_select_dual_stack():
    flags = {"cluster_cidr": "10.42.0.0/16,fc00:a0::/64", "service_cidr": "10.43.0.0/16,2001:cafe:42:1::/112"}
    assert networkflags.resolve("", flags) == {
        "cluster_cidr": "10.42.0.0/16",
        "service_cidr": "10.43.0.0/16",
        "dual_stack": dualstack.Ipv6Ranges("fc00:a0::/64", "2001:cafe:42:1::/112"),
    }
    for family, cluster_cidr in (
        ("ipv4", flags["cluster_cidr"]),
        ("ipv6", "10.42.0.0/16"),
        ("", "fd00::/48,10.0.0.0/16"),
    ):
        with pytest.raises(ValueError, match="--cluster-cidr"):
            networkflags.resolve(family, flags | {"cluster_cidr": cluster_cidr})


async def test_an_address_with_a_zone_is_invalid(api):
    for spec in ({"externalIPs": ["fd00::1%x"]}, {"type": "LoadBalancer", "loadBalancerSourceRanges": ["fd00::%x/64"]}):
        with pytest.raises(ApiError, match="must be a valid"):
            await api.client.create(service("a", **spec))
