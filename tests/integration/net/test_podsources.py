"""A pod sends only with its own addresses, unless an administrator lets it route for others."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from steersman.types import Namespace
from steersman_common.network.podsources import ALLOWED_SOURCES
from steersman_net.kernel import guards
from steersman_net.kernel.ruleset import Table
from steersman_net.plan import POD_ROLE, mac_of
from tests.integration.net.packets import answering, datagram_socket, drain, tcp
from tests.integration.net.policies import PolicedPods

PORT = 5353


@pytest.fixture(params=["ipv4", "dual", "ipv6"])
def ip_family(request):
    return request.param


async def annotate(cluster, namespace, key, value):
    cluster.namespaces[namespace] = Namespace.from_dict({"metadata": {"name": namespace, "annotations": {key: value}}})
    await cluster.sync()


def send(source: str, destination: str) -> None:
    with datagram_socket(source) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        sender.sendto(source.encode(), (destination, PORT))


def senders(receiver: socket.socket) -> list[str]:
    return [payload.decode() for payload in (receiver.recv(100), *drain(receiver))]


@pytest.mark.sample(1)
async def test_other_source_addresses_need_an_administrators_permission(world):
    host, cluster = world.hosts[0], PolicedPods(world)
    router, near, server = [
        await cluster.pod(name, host, space) for name, space in (("r", "b"), ("n", "c"), ("s", "c"))
    ]
    far = await cluster.pod("far", world.hosts[1])
    client = world.family.first(("10.244.200.5", "fd00:10:244:c8::5"))
    world.ip("route", "add", client, "via", router.address, netns=host.netns)
    sources = [near.address, far.address, client, router.address]
    for address in sources[:-1]:
        world.ip("addr", "add", address, "dev", "eth0", "nodad", netns=router.netns)

    async def accepted() -> list[str]:
        with await world.in_netns(server.netns, datagram_socket, server.address, PORT) as receiver:
            for source in sources:
                await world.in_netns(router.netns, send, source, server.address)
            return senders(receiver)

    ranges = "10.244.200.1/24, nonsense fe80::%a/64 fd00:10:244:c8::/64"
    await annotate(cluster, "c", ALLOWED_SOURCES, ranges)
    assert await accepted() == [router.address]
    await annotate(cluster, "b", ALLOWED_SOURCES, ranges)
    assert await accepted() == [client, router.address]
    assert await host.network.self_test() is None
    world.ip("netns", "exec", host.netns, "nft", "add table ip other")  # so that the tables are compared
    assert await host.network.repair() == 0

    await host.network.stop()
    host.network = host.make_network()
    await host.network.start(host.pod_cidr)
    await cluster.sync()
    assert await accepted() == [client, router.address], "after a restart, before the pods are attached again"


@pytest.mark.release
async def test_a_new_pod_cannot_take_a_neighbours_mac_address_and_leaves_no_rules(world):
    host, cluster = world.hosts[0], PolicedPods(world)
    await cluster.sync()
    pod, server = await world.pod(host), await world.pod(host)
    mac = mac_of(server.addresses[0], POD_ROLE)
    world.ip("link", "set", "eth0", "address", mac, netns=pod.netns)
    await world.in_netns(pod.netns, send, pod.address, server.address)
    async with answering(world, server.netns, 8080, "server"):
        assert await cluster.reaches(host, server.address)
    await host.network.detach(server.uid)
    await cluster.sync()
    assert mac not in world.ip("netns", "exec", host.netns, "nft", "list table bridge steersman")


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["ipv4"])
async def test_in_a_lab_pods_reach_load_balancers_but_exchange_no_loopback_packets(world):
    host, cluster = world.hosts[0], PolicedPods(world)
    await host.network.stop()
    host.network = host.make_network(loopback_balancer_cidr="127.77.0.0/24")
    await host.network.start(host.pod_cidr)
    pod, server = await cluster.pod("pod", host), await cluster.pod("server", host)
    await world.in_netns(server.netns, Path("/proc/sys/net/ipv4/conf/eth0/rp_filter").write_text, "0")
    world.ip("route", "add", "127.0.0.5", "dev", "eth0", "table", "local", netns=pod.netns)
    with await world.in_netns(server.netns, datagram_socket, "", PORT) as receiver:
        for mac in (mac_of(server.address, POD_ROLE), "ff:ff:ff:ff:ff:ff", "01:00:5e:00:00:01"):
            world.ip("neigh", "replace", "127.0.0.5", "lladdr", mac, "dev", "eth0", netns=pod.netns)
            await world.in_netns(pod.netns, send, pod.address, "127.0.0.5")
        for destination in (server.address, "255.255.255.255", "224.0.0.1"):
            await world.in_netns(pod.netns, send, "127.0.0.2", destination)
        await world.in_netns(pod.netns, send, pod.address, "224.0.0.1")
        assert senders(receiver) == [pod.address]

    world.service("web", "10.96.0.7", 80, [server], 8080, type="LoadBalancer", balancer="127.77.0.9")
    await cluster.sync()
    async with answering(world, server.netns, 8080, "server"):
        for client in (pod, server):
            assert (await world.in_netns(client.netns, tcp, "127.77.0.9", 80))[0] == "server"


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["ipv4"])
async def test_a_kernel_that_refuses_the_table_runs_pods_and_is_reported(unowned_tables, world, monkeypatch):
    refused = Table(guards.BRIDGE_TABLE, {}, {"set": "no_such_type"}, optional=True)
    monkeypatch.setattr(guards, "bridge_table", lambda _rules: refused)
    host = world.hosts[0]
    world.ip("netns", "exec", host.netns, "nft", f"delete table {refused.name}")
    await PolicedPods(world).sync()
    await world.pod(host)
    assert (await host.network.self_test()).reason == "SourcesNotChecked"
