"""Addresses, ports and ranges: held by one object at a time, never leaked."""

from __future__ import annotations

import asyncio
import json

import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.writes.allocation import CLUSTER_IPS, NODE_CIDRS, NODE_PORTS, Allocator
from steersman_control.api.writes.manifests import Create
from tests.unit.control.api.conftest import node, with_network


def service(name: str, **spec) -> dict:
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"ports": [{"port": 80}], **spec},
    }


async def test_a_service_gets_an_address_and_gives_it_back(api):
    created = await api.client.create(service("a"))
    address = created["spec"]["clusterIP"]
    assert created["spec"]["clusterIPs"] == [address]
    assert await api.keys(CLUSTER_IPS) == [address]
    await api.client.delete("services", "a")
    assert await api.keys(CLUSTER_IPS) == []


async def test_simultaneous_services_get_different_addresses(api):
    made = await asyncio.gather(*(api.client.create(service(f"s{n}")) for n in range(30)))
    assert len({one["spec"]["clusterIP"] for one in made}) == 30


async def test_a_batch_of_services_gets_different_addresses(api):
    results = await api.client.batch([api.client.create_request(service(f"s{n}")) for n in range(30)])
    assert len({result.document["spec"]["clusterIP"] for result in results}) == 30


async def test_every_address_of_the_range_can_be_had_and_then_none(api):
    client = with_network(api, service_cidr="10.9.0.0/28")
    made = [await client.create(service(f"s{n}")) for n in range(14)]
    assert len({one["spec"]["clusterIP"] for one in made}) == 14
    with pytest.raises(ApiError) as refused:
        await client.create(service("more"))
    assert "10.9.0.0/28 has no free addresses" in refused.value.message


async def test_a_wish_is_granted_once(api):
    await api.client.create(service("a", clusterIP="10.96.0.77"))
    with pytest.raises(ApiError) as refused:
        await api.client.create(service("b", clusterIP="10.96.0.77"))
    assert refused.value.code == 422
    assert refused.value.causes[0].field == "spec.clusterIPs"
    assert "provided IP is already allocated" in refused.value.message


async def test_a_wish_outside_the_range_is_refused(api):
    with pytest.raises(ApiError) as refused:
        await api.client.create(service("a", clusterIP="10.1.0.1"))
    assert (
        "failed to allocate IP 10.1.0.1: the provided IP (10.1.0.1) is not in the valid range" in refused.value.message
    )
    assert await api.keys(CLUSTER_IPS) == []


async def test_a_wish_that_cannot_be_is_refused_before_anything_else_is_looked_at(api):
    """As Kubernetes does, which allocates before it validates."""
    body = service("a", clusterIP="1.2.3.4", ports=[{"port": 80}, {"port": 81}], sessionAffinity="Always")
    with pytest.raises(ApiError) as refused:
        await api.client.create(body)
    assert refused.value.message == (
        'Service "a" is invalid: spec.clusterIPs: Invalid value: ["1.2.3.4"]: failed to allocate IP 1.2.3.4: '
        "the provided IP (1.2.3.4) is not in the valid range. The range of valid IPs is 10.96.0.0/16"
    )
    body["spec"]["clusterIP"] = "not-an-address"
    with pytest.raises(ApiError) as refused:
        await api.client.create(body)
    assert len(refused.value.causes) > 1


async def test_a_refused_service_holds_nothing(api):
    await api.client.create(service("a"))
    for body in (service("a"), service("b", type="Wrong")):
        with pytest.raises(ApiError):
            await api.client.create(body)
    assert len(await api.keys(CLUSTER_IPS)) == 1


async def test_headless_and_external_services_hold_no_address(api):
    headless = await api.client.create(service("h", clusterIP="None"))
    assert headless["spec"]["clusterIP"] == "None"
    await api.client.create(service("x", type="ExternalName", externalName="example.com", ports=[]))
    assert await api.keys(CLUSTER_IPS) == []


async def test_a_service_that_becomes_external_gives_its_address_back(api):
    await api.client.create(service("a"))
    patch = {"spec": {"type": "ExternalName", "externalName": "example.com"}}
    await api.client.patch("services", "a", patch)
    assert await api.keys(CLUSTER_IPS) == []
    back = await api.client.patch("services", "a", {"spec": {"type": "ClusterIP", "externalName": None}})
    assert await api.keys(CLUSTER_IPS) == [back["spec"]["clusterIP"]]


async def test_an_update_keeps_the_address(api):
    created = await api.client.create(service("a"))
    body = service("a", selector={"app": "web"})
    updated = await api.client.update(body)
    assert updated["spec"]["clusterIP"] == created["spec"]["clusterIP"]
    assert len(await api.keys(CLUSTER_IPS)) == 1


async def test_node_ports_come_and_go_with_the_type(api):
    made = await api.client.create(service("a", type="NodePort"))
    port = made["spec"]["ports"][0]["nodePort"]
    assert 30_000 <= port < 32_768
    assert await api.keys(NODE_PORTS) == [f"TCP-{port}"]
    with pytest.raises(ApiError) as refused:
        await api.client.create(service("b", type="NodePort", ports=[{"port": 80, "nodePort": port}]))
    assert "provided port is already allocated" in refused.value.message
    await api.client.delete("services", "a")
    assert await api.keys(NODE_PORTS) == []


async def test_the_protocols_of_one_port_share_a_node_port(api):
    ports = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}]
    made = await api.client.create(service("a", type="NodePort", ports=ports))
    number = made["spec"]["ports"][0]["nodePort"]
    assert await api.keys(NODE_PORTS) == [f"TCP-{number}", f"UDP-{number}"]


async def test_a_port_whose_node_port_moves_to_another_gets_a_new_one(api):
    await api.client.create(service("a", type="NodePort", ports=[{"name": "old", "port": 80, "nodePort": 30_000}]))
    ports = [{"name": "old", "port": 80}, {"name": "new", "port": 81, "nodePort": 30_000}]
    await api.client.patch("services", "a", {"spec": {"ports": ports}})
    assert len(await api.keys(NODE_PORTS)) == 2


async def test_the_lowest_node_ports_are_left_to_services_that_name_theirs(api):
    given = [await api.client.create(service(f"s{n}", type="NodePort")) for n in range(50)]
    assert min(one["spec"]["ports"][0]["nodePort"] for one in given) >= 30_086
    await api.client.create(service("wish", type="NodePort", ports=[{"port": 80, "nodePort": 30_000}]))


async def test_each_node_gets_a_range_of_its_own(api):
    made = await asyncio.gather(*(api.client.create(node(f"n{n}")) for n in range(5)))
    assert sorted(one["spec"]["podCIDR"] for one in made) == [f"10.244.{n}.0/24" for n in range(5)]
    await api.client.delete("nodes", "n2", "")
    assert len(await api.keys(NODE_CIDRS)) == 4
    again = await api.client.create(node("n9"))
    assert again["spec"]["podCIDR"] == "10.244.5.0/24", (
        "a range rests before others get it, while routes to it may remain"
    )


async def test_a_range_that_was_given_back_is_had_again_when_the_others_are_held(api):
    client = with_network(api, cluster_cidr="10.9.0.0/22")
    made = [await client.create(node(f"n{n}")) for n in range(4)]
    await client.delete("nodes", "n1", "")
    assert (await client.create(node("n9")))["spec"]["podCIDR"] == made[1]["spec"]["podCIDR"]


async def test_a_range_that_is_taken_is_refused(api):
    await api.client.create(node("a", podCIDR="10.244.7.0/24"))
    with pytest.raises(ApiError) as refused:
        await api.client.create(node("b", podCIDR="10.244.7.0/24"))
    assert "already allocated to another node" in refused.value.message


async def test_without_a_free_range_the_error_gives_the_remedy(api):
    client = with_network(api, cluster_cidr="10.8.0.0/24", node_cidr_mask=25)
    await client.create(node("a"))
    await client.create(node("b"))
    with pytest.raises(ApiError) as refused:
        await client.create(node("c"))
    assert "steer cluster pod-range add" in refused.value.message


async def test_a_service_gets_families_that_the_cluster_has(api):
    spec = (await api.client.create(service("a")))["spec"]
    assert (spec["ipFamilies"], spec["ipFamilyPolicy"]) == (["IPv4"], "SingleStack")
    written_by_hand = (await api.client.create(service("h", clusterIP="None")))["spec"]
    assert (written_by_hand["ipFamilies"], written_by_hand["ipFamilyPolicy"]) == (["IPv4", "IPv6"], "RequireDualStack")
    with pytest.raises(ApiError) as refused:
        await api.client.create(service("b", ipFamilyPolicy="RequireDualStack", ipFamilies=["IPv6"]))
    assert [cause.field for cause in refused.value.causes] == ["spec.ipFamilyPolicy", "spec.ipFamilies[0]"]


async def test_a_dry_run_gives_a_node_no_range(api):
    tried = await api.client.create(node("n"), dry_run=True)
    assert "podCIDR" not in tried["spec"]
    assert await api.keys(NODE_CIDRS) == []


def service_cidr(name: str, *cidrs: str) -> dict:
    metadata = {"name": name}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": metadata, "spec": {"cidrs": cidrs}}


async def test_a_service_cidr_adds_addresses_until_it_is_deleted(api):
    client = with_network(api, service_cidr="10.96.0.0/30")
    created = await client.create(service_cidr("more", "203.0.113.0/24"))
    assert [(condition["type"], condition["status"]) for condition in created["status"]["conditions"]] == [
        ("Ready", "True")
    ]
    await client.create(service("requested", clusterIP="203.0.113.10"))
    addresses = [(await client.create(service(name)))["spec"]["clusterIP"] for name in "abc"]
    assert [address.startswith("10.96.") for address in addresses] == [True, True, False]
    await client.delete("servicecidrs", "more")
    await client.patch("services", "requested", {"metadata": {"labels": {"keeps": "its-address"}}})
    with pytest.raises(ApiError, match="not in the valid range"):
        await client.create(service("late", clusterIP="203.0.113.11"))


async def test_a_service_cidr_may_not_overlap_the_pod_range(api):
    with pytest.raises(ApiError, match="overlaps the pod range"):
        await api.client.create(service_cidr("wrong", "10.244.8.0/24"))


async def test_an_ipv6_service_cidr_in_an_ipv4_cluster_gets_a_warning(api, caplog):
    await api.client.create(service_cidr("six", "2001:db8::/64"))
    assert "has no effect: this cluster has no IPv6" in caplog.text


async def test_a_headless_service_that_gains_a_selector_needs_the_families_of_the_cluster(api):
    await api.client.create(service("h", clusterIP="None"))
    with pytest.raises(ApiError) as refused:
        await api.client.patch("services", "h", {"spec": {"selector": {"app": "web"}}}, "default", format="merge")
    assert [cause.field for cause in refused.value.causes] == ["spec.ipFamilyPolicy", "spec.ipFamilies[1]"]


async def test_a_write_that_is_planned_again_chooses_the_same_address_and_port(api):
    body = json.dumps(service("a", type="NodePort")).encode()
    write = Create(api.context, Allocator(api.context), body, "default", pb.WriteOptions(), api.admin, None)
    first = await write.plan()
    first.release()
    second = await write.plan()
    assert [op.key for op in second.ops] == [op.key for op in first.ops]
