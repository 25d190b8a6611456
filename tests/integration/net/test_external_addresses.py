"""Pods and hosts use the nodes' external addresses, behind a router that has no hairpin NAT.

The router has those addresses itself. It answers where a test lets it, which shows that a packet was not translated.
"""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest

from steersman.types import EndpointSlice, Namespace, Node, Service
from steersman_common.network.externaladdresses import ENABLED, ExternalPorts
from steersman_common.network.ipfamilies import IPV4
from steersman_common.network.podencryption import WIREGUARD_PORTS
from tests.integration.net.packets import answering, tcp, udp
from tests.integration.net.policies import PolicedPods
from tests.support.conditions import with_fields
from tests.support.patience import PATIENCE_S, until


@pytest.fixture
def proxy_mode() -> str:
    return "nftables"


@pytest.fixture
async def cluster(bare_world: Any, proxy_mode: str) -> AsyncIterator[Any]:
    """Three hosts. `cluster.external` is an address of their router."""
    world, cluster = bare_world, PolicedPods(bare_world)
    is_ipv4 = world.family is IPV4
    cluster.external = "203.0.113.1" if is_ipv4 else "2001:db8::1"
    router, prefix = ("172.29.77.1", ("172.29.77.1/24",)) if is_ipv4 else ("fd00:77::1", ("fd00:77::1/64", "nodad"))
    world.ip("addr", "add", *prefix, "dev", "sw0", netns=world.switch)
    world.ip("addr", "add", cluster.external, "dev", "lo", netns=world.switch)
    system = {"metadata": {"name": "kube-system", "annotations": {ENABLED: "true"}}}
    cluster.namespaces["kube-system"] = Namespace.from_dict(system)
    try:
        for host in world.hosts:
            world.ip("route", "add", "default", "via", router, netns=host.netns)
            host.network = host.make_network(proxy_mode=proxy_mode)
            await host.network.start(host.pod_cidr)
        await cluster.sync()
        yield cluster
    finally:
        for host in world.hosts:
            await host.network.stop(leave_pods=False)


def give_address(cluster: Any, host: Any, ports: str = "", *, ready: bool = True) -> None:
    document = host.node().to_dict()
    document["status"]["addresses"] += ({"type": "ExternalIP", "address": cluster.external},)
    document["status"]["conditions"] = [
        {"type": "Ready", "status": str(ready)},
        {"type": "ExternalPorts", "status": "True", "message": ports},
    ]
    cluster.world.nodes[host.name] = Node.from_dict(
        with_fields(document, ExternalPorts(tuple(filter(None, ports.split(", ")))))
    )


def add_balancer(cluster: Any, pods: list[Any]) -> None:
    world = cluster.world
    world.service(
        "web", cluster.service_ip, 81, pods, 8080, type="LoadBalancer", node_port=30080, externalTrafficPolicy="Local"
    )
    entry = {"ip": cluster.external, "ipMode": "Proxy", "ports": [{"port": 81, "protocol": "TCP"}]}
    status = {"loadBalancer": {"ingress": [entry]}, "conditions": [{"type": "ServedByNodes", "status": "True"}]}
    world.services["default/web"] = Service.from_dict(world.services["default/web"].to_dict() | {"status": status})


def add_api(cluster: Any, host: Any) -> None:
    cluster.world.slices["default/kubernetes"] = EndpointSlice.from_dict(
        {
            "metadata": {"name": "k", "namespace": "default", "labels": {"kubernetes.io/service-name": "kubernetes"}},
            "addressType": cluster.world.family.name,
            "ports": [{"port": 6443}],
            "endpoints": [{"addresses": [host.addresses[-1]]}],
        }
    )


async def server_at(cluster: Any, client: Any, port: int) -> str:
    return (await cluster.world.in_netns(client.netns, tcp, cluster.external, port))[0]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("ip_family", "proxy_mode"),
    [("ipv4", "nftables"), ("ipv4", "iptables"), ("ipv4", "userspace"), ("dual", "nftables")],
)
async def test_every_node_and_its_pods_reach_the_clusters_ports_and_the_router_keeps_the_others(cluster):
    world = cluster.world
    public, second, third = world.hosts
    web = await world.pod(third)
    published = await world.pod(public, {"containerPort": 8080, "hostPort": 82})
    await world.pod(second, {"containerPort": 8080, "hostPort": 82}, {"containerPort": 8080, "hostPort": 83})
    give_address(cluster, public, "80/TCP, 82/TCP, 7443/TCP, nonsense, 99999/TCP")
    add_balancer(cluster, [web])
    add_api(cluster, public)
    await cluster.sync()
    near, far = await world.pod(public), await world.pod(second)
    expected = {80: "proxy", 82: "host-port", 30080: "web", 6443: "api", 83: "router", 7443: "router"}
    async with (
        answering(world, public.netns, 80, "proxy"),
        answering(world, public.netns, 6443, "api"),
        answering(world, published.netns, 8080, "host-port"),
        answering(world, web.netns, 8080, "web"),
        answering(world, world.switch, 83, "router"),
        answering(world, world.switch, 7443, "router"),
    ):
        for client in (near, far, public, second):
            assert {port: await server_at(cluster, client, port) for port in expected} == expected
        assert [await server_at(cluster, client, 81) for client in (far, second, web)] == ["web"] * 3
        assert await server_at(cluster, published, 82) == "host-port"
        assert await world.in_netns(far.netns, tcp, cluster.external, 80) == ["proxy", far.address]
    assert [await host.network.repair(links=False) for host in world.hosts] == [0, 0, 0]


@pytest.mark.release
@pytest.mark.parametrize("proxy_mode", ["nftables", "iptables"])
async def test_wireguard_reaches_the_router_even_at_a_node_port(cluster):
    world = cluster.world
    public, other, _ = world.hosts
    web = await world.pod(public)
    give_address(cluster, public)
    world.service("web", cluster.service_ip, 80, [web], 8080, type="NodePort", node_port=30080, protocol="UDP")
    await cluster.sync()
    with await world.in_netns(world.switch, socket.socket, socket.AF_INET, socket.SOCK_DGRAM) as router:
        router.bind((cluster.external, 30080))
        router.settimeout(PATIENCE_S)
        async with answering(world, web.netns, 8080, "web", socket.SOCK_DGRAM):
            assert (await world.in_netns(other.netns, udp, cluster.external, 30080))[0] == "web"
        with await world.in_netns(other.netns, socket.socket, socket.AF_INET, socket.SOCK_DGRAM) as tunnel:
            tunnel.bind(("", WIREGUARD_PORTS[0]))
            tunnel.sendto(b"handshake", (cluster.external, 30080))
        assert router.recv(100) == b"handshake"


@pytest.mark.release
@pytest.mark.parametrize("proxy_mode", ["nftables", "iptables"])
async def test_nothing_is_translated_without_the_default_and_the_api_is_not_for_a_node_beyond_nat(cluster):
    world = cluster.world
    public, other, _ = world.hosts
    give_address(cluster, public)
    add_api(cluster, public)
    add_balancer(cluster, [await world.pod(public)])
    await cluster.sync()
    async with (
        answering(world, world.switch, 6443, "router"),
        answering(world, world.switch, 81, "router"),
        answering(world, world.switch, 30080, "router"),
    ):
        policies = replace(world.view.policies, namespaces=cluster.namespaces)
        await other.network.sync(replace(world.view, policies=policies, reaches_members=False))
        assert await server_at(cluster, other, 6443) == "router"

        del cluster.namespaces["kube-system"]
        await cluster.sync()
        assert [await server_at(cluster, other, port) for port in (6443, 81, 30080)] == ["router"] * 3


@pytest.mark.release
async def test_a_shared_address_leads_to_a_ready_node_that_has_the_port(cluster):
    world = cluster.world
    first, second, third = world.hosts
    give_address(cluster, first, "80/TCP")
    give_address(cluster, second, "80/TCP, 82/TCP")
    await cluster.sync()
    async with (
        answering(world, first.netns, 80, "first"),
        answering(world, second.netns, 80, "second"),
        answering(world, second.netns, 82, "second"),
    ):
        assert [await server_at(cluster, host, 80) for host in world.hosts] == ["first", "second", "first"]
        assert await server_at(cluster, first, 82) == "second"
        give_address(cluster, first, "80/TCP", ready=False)
        await cluster.sync()
        assert await server_at(cluster, third, 80) == "second"


@pytest.mark.release
async def test_egress_policies_see_the_external_address_also_when_they_review_open_connections(cluster):
    world = cluster.world
    public, other, _ = world.hosts
    give_address(cluster, public, "80/TCP, 82/TCP")
    clients = await cluster.pod("near", public), await cluster.pod("far", other)

    async def allow(cidr: str) -> None:
        await cluster.policy("out", policyTypes=["Egress"], egress=[{"to": [{"ipBlock": {"cidr": cidr}}]}])

    await allow("10.0.0.0/8")
    async with answering(world, public.netns, 80, "proxy"):
        assert [await cluster.reaches(client, cluster.external, 80) for client in clients] == [False, False]
        await allow("203.0.113.0/24")
        assert [await server_at(cluster, client, 80) for client in clients] == ["proxy", "proxy"]

    with (
        await world.in_netns(public.netns, socket.create_server, ("", 82)) as server,
        await world.in_netns(clients[1].netns, socket.create_connection, (cluster.external, 82), PATIENCE_S) as client,
        server.accept()[0] as connection,
    ):
        await allow("203.0.113.1/32")
        await until(other.network._require_resources()._reviewing.done, "the open connections are reviewed")
        client.send(b"still open")
        connection.settimeout(PATIENCE_S)
        assert connection.recv(100) == b"still open"

        await allow("10.0.0.0/8")
        await until(other.network._require_resources()._reviewing.done, "the open connections are reviewed")
        client.send(b"forbidden")
        with pytest.raises(ConnectionResetError):
            client.recv(100)
