"""IPv6 between real namespaces, in dual-stack and IPv6-only clusters. test_ipv6_faults.py has more cases."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.integration.net.ipv6 import BALANCER, CLIENT, SERVICE, advertise_router, client, ip_family
from tests.integration.net.packets import answering, datagram_socket, drain, tcp
from tests.integration.net.policies import PolicedPods
from tests.support.patience import until

__all__ = ["client", "ip_family"]  # fixtures


@pytest.mark.sample(1)
async def test_pods_services_published_ports_and_policies_work_over_ipv6(world, client):
    first, second, _ = world.hosts
    cluster = PolicedPods(world)
    server, near, far = [await cluster.pod(*place) for place in (("server", first), ("near", first), ("far", second))]
    on_loopback = {"containerPort": 8080, "hostPort": 8082, "hostIP": "::1"}
    published = await world.pod(first, {"containerPort": 8080, "hostPort": 8081}, on_loopback)
    balancer = {"type": "LoadBalancer", "balancer": BALANCER, "announcer": second.name}
    world.service("web", SERVICE, 80, [server], 8080, node_port=30080, **balancer)
    await cluster.sync()
    await until(lambda: BALANCER in world.ip("neigh", "show", "proxy", netns=second.netns), "the address is taken")
    async with (
        answering(world, server.netns, 8080, "server"),
        answering(world, published.netns, 8080, "published"),
        answering(world, client, 8080, "outside"),
    ):
        for netns, address, port, expected in (
            (near.netns, server.address, 8080, ["server", near.address]),
            (far.netns, SERVICE, 80, ["server", far.address]),
            (server.netns, SERVICE, 80, ["server", "fd00:10:244:1::1"]),
            (second.netns, SERVICE, 80, ["server", "fd00:10:244:2::1"]),
            (client, second.ipv6, 30080, ["server", "fd00:10:244:2::1"]),
            (client, BALANCER, 80, ["server", "fd00:10:244:2::1"]),
            (client, first.ipv6, 8081, ["published", CLIENT]),
            (far.netns, CLIENT, 8080, ["outside", second.ipv6]),
        ):
            assert await world.in_netns(netns, tcp, address, port) == expected
        assert await world.in_netns(first.netns, tcp, "::1", 8082, first.ipv6) == ["published", first.ipv6]
        for netns, address, port in ((far.netns, SERVICE, 81), (first.netns, "::1", 30080), (client, first.ipv6, 8082)):
            with pytest.raises(ConnectionRefusedError):
                await world.in_netns(netns, tcp, address, port)

        world.ip("route", "add", "fd00:10::/32", "via", first.ipv6, netns=client)
        peers = [
            {"podSelector": {"matchLabels": {"app": "far"}}},
            *({"ipBlock": {"cidr": cidr}} for cidr in ("0.0.0.0/0", f"{CLIENT}/128")),
        ]
        await cluster.policy("from-far", ingress=[{"from": peers}])
        with await world.in_netns(server.netns, datagram_socket, "::", 5353) as receiver:
            for payload, netns in ((b"no node", client), (b"near", near.netns), (b"far", far.netns)):
                with await world.in_netns(netns, datagram_socket, "::") as sender:
                    sender.sendto(payload, (server.address, 5353))
            assert [receiver.recv(100), *drain(receiver)] == [b"far"]
    assert await first.network.self_test() is None
    assert [await host.network.repair() for host in (first, second)] == [0, 0]


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["ipv4"])
async def test_a_running_network_gains_ipv6_and_keeps_its_pods_and_its_advertised_default_route(world):
    first, second, _ = world.hosts
    old = await world.pod(first)
    world.ip("addr", "add", "fe80::9/64", "dev", "sw0", "nodad", netns=world.switch)

    def has_default_route() -> bool:
        return "fe80::9" in world.ip("-6", "route", "show", "default", netns=first.netns)

    async def is_advertised() -> bool:
        await world.in_netns(world.switch, advertise_router)
        return has_default_route()

    await until(is_advertised, "the host learns its default route")
    for host in (first, second):
        await host.network.set_ranges((), host.dual_stack)
        world.nodes[host.name] = host.node()
    await world.sync()
    assert await world.in_netns(first.netns, Path("/proc/sys/net/ipv6/conf/all/forwarding").read_text) == "1\n"
    assert has_default_route()

    here, there = await world.pod(first), await world.pod(second)
    for pod in (old, here):
        with (
            await world.in_netns(pod.netns, datagram_socket, pod.address, 5353) as receiver,
            await world.in_netns(there.netns, datagram_socket, there.addresses[len(pod.addresses) - 1]) as sender,
        ):
            sender.sendto(b"hello", (pod.address, 5353))
            assert receiver.recvfrom(100) == (b"hello", sender.getsockname())
    assert "inet6" not in world.ip("addr", "show", "eth0", netns=old.netns)
    assert await first.network.self_test() is None
    assert await first.network.repair() == 0
