"""Only nodes and allowed ranges can send into the pod network, and a node without WireGuard sends no clear text."""

from __future__ import annotations

import subprocess
from typing import Any

import pytest

from steersman_net.kernel import wireguard
from steersman_net.view import Protection
from tests.integration.net.packets import Capture, answering, datagram_socket, drain, tcp
from tests.support.patience import until

OUTSIDER, SERVICE = "172.29.77.9", "10.96.0.7"


async def arrivals(world: Any, pod: Any, senders: dict[bytes, tuple[str, str, str, int]]) -> set[bytes]:
    """Which of the datagrams, each given as namespace, source, destination and port, reach the pod's port 5353."""
    with await world.in_netns(pod.netns, datagram_socket, "", 5353) as receiver:
        for payload, (netns, source, address, port) in senders.items():
            with await world.in_netns(netns, datagram_socket, source) as sender:
                sender.sendto(payload, (address, port))
        async with answering(world, pod.netns, 8080, "pod"):  # a round trip on the same wire, after the datagrams
            await world.in_netns(world.hosts[1].netns, tcp, pod.address, 8080)
        return set(drain(receiver))


async def test_a_host_that_is_no_node_reaches_only_published_ports_until_its_range_is_allowed(world):
    first, second, _ = world.hosts
    pod = await world.pod(first, {"containerPort": 5353, "hostPort": 5354, "protocol": "UDP"})
    balancer = {"balancer": "172.29.77.200", "announcer": first.name}
    world.service("dns", SERVICE, 53, [pod], 5353, protocol="UDP", type="LoadBalancer", node_port=30053, **balancer)
    await world.sync()
    await until(lambda: balancer["balancer"] in world.ip("addr", netns=first.netns), "the node has claimed the address")
    world.ip("addr", "add", f"{OUTSIDER}/24", "dev", "sw0", netns=world.switch)
    world.ip("addr", "add", "10.244.9.9/32", "dev", "lo", netns=world.switch)
    world.ip("route", "add", "10.0.0.0/8", "via", first.address, netns=world.switch)
    for host in (first, second):  # otherwise the kernel drops the datagram from 10.244.9.9 by itself
        world.ip("route", "add", "default", "via", OUTSIDER, netns=host.netns)
    senders = {
        b"pod": (world.switch, OUTSIDER, pod.address, 5353),
        b"cluster IP": (world.switch, OUTSIDER, SERVICE, 53),
        b"node port": (world.switch, OUTSIDER, first.address, 30053),
        b"host port": (world.switch, OUTSIDER, first.address, 5354),
        b"load balancer": (world.switch, OUTSIDER, "172.29.77.200", 53),
        b"from a pod's address": (world.switch, "10.244.9.9", first.address, 30053),
        b"from a node's address": (second.netns, second.address, pod.address, 5353),
    }
    published = {b"node port", b"host port", b"load balancer", b"from a node's address"}
    for host in (first, second):  # resolves the neighbours, so that no datagram waits for ARP
        async with answering(world, host.netns, 9000, "host"):
            await world.in_netns(world.switch, tcp, host.address, 9000)
    world.ip("route", "add", "172.29.77.200", "via", first.address, netns=world.switch)
    assert await arrivals(world, pod, senders) == published
    await first.network.protect(Protection(allowed_sources=("172.29.77.8/30",)))
    assert await arrivals(world, pod, senders) == published | {b"pod", b"cluster IP"}
    await first.network.protect(Protection(allowed_sources=("0.0.0.0/0",)))
    assert await arrivals(world, pod, senders) == set(senders)
    assert await first.network.repair() == 0
    await first.network.protect(Protection())
    async with answering(world, world.switch, 9000, "outside"):
        assert await world.in_netns(pod.netns, tcp, OUTSIDER, 9000) == ["outside", first.address]


@pytest.mark.release
async def test_the_tunnel_accepts_a_host_only_while_it_is_a_node(world):
    first, _, third = world.hosts
    pod, client = await world.pod(first), await world.pod(third)
    senders = {b"tunnel": (client.netns, "", pod.address, 5353)}
    async with answering(world, pod.netns, 9000, "pod"):
        await world.in_netns(client.netns, tcp, pod.address, 9000)
    assert await arrivals(world, pod, senders) == {b"tunnel"}
    del world.nodes[third.name]
    await first.network.sync(world.view)
    assert await arrivals(world, pod, senders) == set()
    world.nodes[third.name] = third.node()
    await first.network.sync(world.view)
    assert await arrivals(world, pod, senders) == {b"tunnel"}


@pytest.mark.release
async def test_a_pod_cannot_use_its_nodes_address_to_reach_another_nodes_tunnel_port(world):
    first, second, _ = world.hosts
    pod = await world.pod(first)
    with await world.in_netns(world.switch, Capture) as capture:
        with await world.in_netns(pod.netns, datagram_socket) as sender:
            for vni in (7, 8):
                header = bytes((8, 0, 0, 0, 0, 0, vni, 0))
                sender.sendto(header + f"overlay {vni}".encode(), (second.address, 8472))
        async with answering(world, second.netns, 9000, "host"):
            await world.in_netns(pod.netns, tcp, second.address, 9000)
        assert (capture.saw(b"overlay 7"), capture.saw(b"overlay 8")) == (False, True)


async def test_a_node_without_wireguard_refuses_and_sends_no_clear_text(world, monkeypatch):
    monkeypatch.setattr(wireguard, "is_available", lambda: False)
    first, second, _ = world.hosts
    pod, neighbour, remote = await world.pod(first), await world.pod(first), await world.pod(second)
    world.ip("route", "add", "default", "via", second.address, netns=first.netns)
    status = await first.network.protect(Protection(encrypt=True))
    assert not status.works
    assert "this node's kernel has no WireGuard" in status.message
    assert "mtu 1440" in world.ip("link", "show", "eth0", netns=pod.netns)
    assert await first.network.repair() == 0
    with await world.in_netns(world.switch, Capture) as capture:
        with await world.in_netns(pod.netns, datagram_socket) as sender:
            sender.sendto(b"secret", (remote.address, 5353))
        async with answering(world, second.netns, 9000, "host"), answering(world, neighbour.netns, 9000, "pod"):
            await world.in_netns(pod.netns, tcp, second.address, 9000)
            await world.in_netns(pod.netns, tcp, neighbour.address, 9000)
        assert (capture.saw(b"secret"), capture.saw(b"host 172.29")) == (False, True)
    assert await first.network.protect(Protection()) is None
    assert "mtu 1450" in world.ip("link", "show", "eth0", netns=pod.netns)
    async with answering(world, remote.netns, 9000, "remote"):
        assert await world.in_netns(pod.netns, tcp, remote.address, 9000) == ["remote", pod.address]
    assert await first.network.self_test() is None


@pytest.mark.release
async def test_an_allowed_range_does_not_skip_the_rules_after_the_source_check(world):
    first = world.hosts[0]
    pod = await world.pod(first)
    world.ip("addr", "add", f"{OUTSIDER}/24", "dev", "sw0", netns=world.switch)
    world.ip("addr", "add", "10.244.9.9/32", "dev", "lo", netns=world.switch)
    world.ip("route", "add", "10.0.0.0/8", "via", first.address, "src", "10.244.9.9", netns=world.switch)
    world.ip("route", "add", "default", "via", OUTSIDER, netns=first.netns)
    await first.network.protect(Protection(allowed_sources=("10.244.9.9/32",)))
    async with answering(world, pod.netns, 8080, "pod"):
        assert await world.in_netns(world.switch, tcp, pod.address, 8080) == ["pod", "10.244.9.9"]
        strict = f"add element ip steersman strict {{ {pod.address} . 6 . 8080 }}"
        await world.in_netns(first.netns, subprocess.check_call, ["nft", strict])
        with pytest.raises(ConnectionRefusedError):
            await world.in_netns(world.switch, tcp, pod.address, 8080)
