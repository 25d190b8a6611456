"""NetworkPolicies between real namespaces: what goes through, what does not, and what happens to what was open."""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator
from itertools import product
from typing import Any

import pytest

from steersman.types import EndpointSlice
from steersman_common.network.ipfamilies import IPV4, IPV6
from steersman_net.kernel.mesh import DSCP
from tests.integration.net.packets import answering, tcp, udp
from tests.integration.net.policies import PolicedPods
from tests.support.patience import PATIENCE_S, until


@pytest.fixture(params=["ipv4", "dual"])
def ip_family(request: pytest.FixtureRequest) -> str:
    """The tests use a pod's last address, so a dual-stack cluster is tested over IPv6."""
    return request.param


@pytest.fixture
async def cluster(world: Any) -> AsyncIterator[PolicedPods]:
    """A web server on the first host; clients beside it and on the second."""
    cluster = PolicedPods(world)
    cluster.web = await cluster.pod("web", world.hosts[0])
    cluster.near = await cluster.pod("near", world.hosts[0])
    cluster.far = await cluster.pod("far", world.hosts[1])
    async with answering(world, cluster.web.netns, 8080, "web"), answering(world, cluster.web.netns, 9090, "web"):
        yield cluster


FROM_FAR = {"podSelector": {"matchLabels": {"app": "far"}}}


@pytest.mark.sample(1)
async def test_only_whom_a_rule_names_comes_in_at_its_port_also_through_a_service(cluster, world):
    web, near, far = cluster.web, cluster.near, cluster.far
    world.service("web", cluster.service_ip, 80, [web], 8080)
    await cluster.sync()
    assert await cluster.reaches(near, web.address)
    await cluster.policy(
        "p", podSelector={"matchLabels": {"app": "web"}}, ingress=[{"from": [FROM_FAR], "ports": [{"port": "http"}]}]
    )
    assert await cluster.reaches(far, web.address)
    assert await cluster.reaches(far, cluster.service_ip, 80)
    assert not await cluster.reaches(far, web.address, 9090)
    assert not await cluster.reaches(near, web.address)
    assert not await cluster.reaches(near, cluster.service_ip, 80)
    assert (await world.in_netns(world.hosts[0].netns, tcp, web.address, 8080))[0] == "web", "its node probes it"
    late = await cluster.pod("late", world.hosts[1], app="far")
    assert await cluster.reaches(late, web.address)
    cluster.policies.clear()
    await cluster.sync()
    assert await cluster.reaches(near, web.address, 9090)


@pytest.mark.sample(1)
async def test_egress_is_kept_to_blocks_and_pods(cluster, world):
    web, near, far = cluster.web, cluster.near, cluster.far
    async with answering(world, far.netns, 53, "dns", socket.SOCK_DGRAM):
        assert await cluster.reaches(near, far.address, 53, udp)
        all_pods = world.family.first(("10.244.0.0/16", "fd00:10:244::/48"))
        block = {"ipBlock": {"cidr": all_pods, "except": [f"{far.address}/{world.family.bits}"]}}
        subject = {"matchLabels": {"app": "near"}}
        await cluster.policy("out", podSelector=subject, policyTypes=["Egress"], egress=[{"to": [block]}])
        assert await cluster.reaches(near, web.address)
        assert not await cluster.reaches(near, far.address, 53, udp)
        dns = {"to": [FROM_FAR], "ports": [{"port": 53, "protocol": "UDP"}]}
        await cluster.policy("dns", podSelector=subject, policyTypes=["Egress"], egress=[dns])
        assert await cluster.reaches(near, far.address, 53, udp)


@pytest.mark.sample(1)
async def test_a_pod_is_protected_from_its_first_moment(cluster, world):
    await cluster.policy("deny")
    fresh = await cluster.pod("fresh", world.hosts[0])
    async with answering(world, fresh.netns, 8080, "fresh"):
        assert not await cluster.reaches(cluster.near, fresh.address)
        assert not await cluster.reaches(cluster.far, fresh.address)
        cluster.policies.clear()
        await cluster.sync()
        assert await cluster.reaches(cluster.far, fresh.address)


@pytest.mark.release
async def test_a_policy_ends_the_open_connections_that_it_forbids_and_no_others(cluster, world):
    world.service("web", cluster.service_ip, 80, [cluster.web], 7070)
    await cluster.sync()

    def listen() -> socket.socket:
        channel = socket.socket(world.family.socket_family)
        channel.bind(("", 7070))
        channel.listen(8)
        return channel

    def connect(address: str, port: int) -> socket.socket:
        return socket.create_connection((address, port), PATIENCE_S)

    server = await world.in_netns(cluster.web.netns, listen)
    opened = []
    for pod, address, port in ((cluster.near, cluster.service_ip, 80), (cluster.far, cluster.web.address, 7070)):
        client = await world.in_netns(pod.netns, connect, address, port)
        opened.append((client, server.accept()[0]))
    (near, near_server), (far, far_server) = opened
    await cluster.policy("p", podSelector={"matchLabels": {"app": "web"}}, ingress=[{"from": [FROM_FAR]}])

    def ended(channel: socket.socket) -> bool:
        try:
            channel.send(b"?")
        except OSError:
            return True
        return False

    await until(lambda: ended(near), "the forbidden connection ends")
    await until(lambda: ended(near_server), "for its server, too")
    far.send(b"hello")
    far_server.settimeout(PATIENCE_S)
    assert far_server.recv(5) == b"hello"
    for channel in (server, near, near_server, far, far_server):
        channel.close()


@pytest.mark.release
async def test_an_agent_that_starts_again_finds_its_rules_right(cluster, world):
    await cluster.policy("p", podSelector={"matchLabels": {"app": "web"}}, ingress=[{"from": [FROM_FAR]}])
    host = world.hosts[0]
    await host.network.stop()
    assert not await cluster.reaches(cluster.near, cluster.web.address)
    host.network = host.make_network()
    await host.network.start(host.pod_cidr)
    await cluster.sync()
    assert not await cluster.reaches(cluster.near, cluster.web.address), "also before the pods are attached again"
    for pod in (cluster.web, cluster.near):
        await host.network.attach(pod.uid, f"/run/netns/{pod.netns}", pod.addresses[0], (), *pod.addresses[1:])
    await cluster.sync()
    assert not await cluster.reaches(cluster.near, cluster.web.address)
    assert await cluster.reaches(cluster.far, cluster.web.address)
    assert await host.network.repair() == 0, "what is there is what should be"


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["dual"])
@pytest.mark.parametrize(("family", "is_ready"), [(IPV4, True), (IPV6, False)], ids=["IPv4", "IPv6-unready"])
async def test_the_strict_mesh_closes_every_address_of_a_pod(cluster, world, family, is_ready):
    web = cluster.web
    world.family, web.address = family, family.first(web.addresses)
    world.service("web", family.first(("10.96.0.7", "fd00:10:96::7")), 80, [web], 8080)
    endpoint_slice = world.slices["default/web-a"].to_dict()
    endpoint_slice["endpoints"][0]["conditions"] = {"ready": is_ready}
    world.slices["default/web-a"] = EndpointSlice.from_dict(endpoint_slice)
    for mode in ("strict", "enabled"):
        cluster.mesh["default/web"] = mode
        await cluster.sync()
        for client, address in product((cluster.near, cluster.far), web.addresses):
            assert await cluster.reaches(client, address) == (mode == "enabled")
            assert await cluster.reaches(client, address, 9090), "a port that the Service does not have"


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["dual"])
async def test_a_strict_pod_is_closed_before_an_endpointslice_lists_it(cluster, world):
    world.service("late", cluster.service_ip, 8080, [], 8080, selector={"app": "late"})
    cluster.mesh["default/late"] = "strict"
    await cluster.sync()
    late = await cluster.pod("late", world.hosts[0])
    async with answering(world, late.netns, 8080, "late"):
        for address in late.addresses:
            assert not await cluster.reaches(cluster.far, address)
        cluster.mesh.clear()
        await cluster.sync()
        assert await cluster.reaches(cluster.far, late.address)


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["ipv4"])
async def test_a_node_without_a_proxy_closes_only_its_strict_pods(cluster, world):
    def as_another_proxy(port: int) -> bytes:
        with socket.socket() as channel:
            channel.setsockopt(socket.SOL_IP, socket.IP_TOS, DSCP << 2)
            channel.settimeout(PATIENCE_S)
            channel.connect((cluster.web.address, port))
            return channel.recv(3)

    world.service("web", cluster.service_ip, 80, [cluster.web], 8080)
    cluster.mesh["default/web"], cluster.proxy_listens = "strict", False
    await cluster.sync()
    for client in (cluster.near, cluster.far):
        assert not await cluster.reaches(client, cluster.web.address)
        assert not await cluster.reaches(client, cluster.service_ip, 80)
    with pytest.raises(ConnectionRefusedError):
        await world.in_netns(cluster.far.netns, as_another_proxy, 8080)
    assert await world.in_netns(cluster.far.netns, as_another_proxy, 9090) == b"web"
