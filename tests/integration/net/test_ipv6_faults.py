"""More IPv6 cases between real namespaces: firewalls, failover, drift and unusual hosts."""

from __future__ import annotations

import contextlib
import socket
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from dnslib import DNSRecord

from steersman_net.firewall.ruleset import COMMENT
from steersman_net.kernel import wireguard
from steersman_net.kernel.links import NetworkError
from steersman_net.plan import BRIDGE, TUNNEL
from steersman_net.view import DualStack, OpenPort, Protection
from steersman_node.network import hostipv6
from tests.integration.net.conftest import health
from tests.integration.net.firewalls import is_blocked, is_healthy, make_ready, restart, run
from tests.integration.net.ipv6 import BALANCER, CLIENT, SERVICE, advertise_router, client, ip_family
from tests.integration.net.packets import answering, tcp, udp
from tests.integration.net.policies import PolicedPods
from tests.support.patience import PATIENCE_S, until

pytestmark = pytest.mark.release

__all__ = ["client", "ip_family"]

IP6TABLES = """*filter
:INPUT DROP
:FORWARD DROP
-A INPUT -i eth0 -p ipv6-icmp -j ACCEPT
COMMIT
"""
NFTABLES = """table inet filter {
    chain input { type filter hook input priority 0; policy drop; iifname eth0 meta l4proto 58 accept; }
    chain forward { type filter hook forward priority 0; policy drop; }
}"""
INGRESS = frozenset({OpenPort("TCP", 80)})


async def load_firewall(host: Any, program: str) -> tuple[str, ...]:
    """Load rules that deny by default, wait for the agent's rule, and return the command that lists the rules."""
    if program == "nft":
        run(host.netns, "nft", "-f", "-", script=NFTABLES)
    else:
        run(host.netns, f"{program}-restore", script=IP6TABLES)
    show = ("nft", "list", "table", "inet", "filter") if program == "nft" else (program, "-S")
    await until(lambda: COMMENT in run(host.netns, *show), "the rule is added")
    return show


@pytest.mark.parametrize("program", ["nft", "ip6tables-nft", "ip6tables-legacy"])
async def test_the_hosts_ipv6_firewall_is_opened_for_the_cluster_only(world, client, program):
    host, other, _ = world.hosts
    near, far = await world.pod(host), await world.pod(other)
    world.service("far", SERVICE, 80, [far], 8080, node_port=30041, type="NodePort")
    await make_ready(world, *world.hosts)
    show = await load_firewall(host, program)
    await until(lambda: is_healthy(host), "the self-test passes")
    async with answering(world, far.netns, 8080, "far"), answering(world, host.netns, 22, "ssh"):
        assert (await world.in_netns(near.netns, tcp, SERVICE, 80))[0] == "far"
        assert (await world.in_netns(client, tcp, host.ipv6, 30041))[0] == "far"
        for netns in (client, near.netns):
            assert await world.in_netns(netns, is_blocked, host.ipv6, 22)
    await restart(world, host, manage_firewall=False)
    await until(lambda: COMMENT not in run(host.netns, *show), "the rule is removed")
    assert "denied by default" in (await host.network.self_test()).cause


@pytest.mark.parametrize("ip_family", ["ipv4"])
async def test_an_ipv4_cluster_opens_only_the_ingress_ports_for_a_nodes_ipv6_address(world, client):
    host = world.hosts[0]
    world.ip("addr", "add", f"{host.ipv6}/64", "dev", "eth0", "nodad", netns=host.netns)
    world.service("web", "10.96.0.7", 80, [await world.pod(host)], 8080, node_port=30080, type="NodePort")
    host.addresses.append(host.ipv6)
    await host.network.sync(replace(world.view, nodes={host.name: host.node()}, proxy_ports=INGRESS))
    with pytest.raises(ConnectionRefusedError):  # at once, so that the client falls back to IPv4
        await world.in_netns(client, tcp, host.ipv6, 30080)
    show = await load_firewall(host, "ip6tables-nft")
    for port in (80, 22):
        with await world.in_netns(
            host.netns, lambda port=port: socket.create_server(("::", port), family=socket.AF_INET6)
        ):
            assert await world.in_netns(client, is_blocked, host.ipv6, port) == (port == 22)
    await host.network.sync(replace(world.view, proxy_ports=INGRESS))
    await until(lambda: COMMENT not in run(host.netns, *show), "the rule goes with the address")


@pytest.mark.dns(1)
async def test_a_load_balancer_moves_only_when_its_host_is_gone(world, client):
    first, second, _ = world.hosts
    pods = [await world.pod(first), await world.pod(second)]

    async def announce(host: Any, **spec: Any) -> None:
        spec |= {"externalTrafficPolicy": "Local", "healthCheckNodePort": 31000, "sessionAffinity": "ClientIP"}
        world.service(
            "web", SERVICE, 80, pods, 8080, type="LoadBalancer", balancer=BALANCER, announcer=host.name, **spec
        )
        await host.network.sync(world.view)

    async def answers(name: str) -> bool:
        with contextlib.suppress(OSError):
            return await world.in_netns(client, tcp, BALANCER, 80) == [name, CLIENT]
        return False

    async with answering(world, pods[0].netns, 8080, "first"), answering(world, pods[1].netns, 8080, "second"):
        await announce(first)
        await until(lambda: answers("first"), "the address answers")
        for address in first.addresses:
            assert await world.in_netns(second.netns, health, f"[{address}]" if ":" in address else address) == (200, 1)
        await restart(world, first)
        assert await answers("first")
        await announce(second)
        announcements = second.network._links.announcements
        await until(lambda: BALANCER in announcements._answered, "the first host answers the probe")
        assert not announcements.claimed
        world.ip("link", "set", "h1", "down", netns=world.switch)
        mac = world.ip("-br", "link", "show", "eth0", netns=second.netns).split()[2]
        await until(lambda: mac in world.ip("neigh", "show", BALANCER, netns=client), "neighbours are notified")
        assert await answers("second")
        await announce(second, loadBalancerSourceRanges=["0.0.0.0/0"])
        assert await world.in_netns(client, is_blocked, BALANCER, 80)
    world.services.clear()
    await second.network.sync(world.view)
    assert not world.ip("neigh", "show", "proxy", netns=second.netns)


@pytest.mark.dns(1)
async def test_dns_answers_and_udp_clients_follow_a_new_endpoint(world):
    host = world.hosts[0]
    pod, old, new = [await world.pod(host) for host in world.hosts]
    async with (
        answering(world, old.netns, 53, "old", socket.SOCK_DGRAM),
        answering(world, new.netns, 53, "new", socket.SOCK_DGRAM),
    ):
        for name, endpoint in (("old", old), ("new", new)):
            world.service("web", SERVICE, 53, [endpoint], 53, protocol="UDP")
            await world.sync()
            assert (await world.in_netns(pod.netns, udp, SERVICE, 53, 4000))[0] == name
    query = DNSRecord.question("web.default.svc.cluster.local", "AAAA")

    async def resolved() -> list[str]:
        reply = await world.in_netns(pod.netns, query.send, host.dns_ip, 53, False, PATIENCE_S, ":" in host.dns_ip)
        return [str(record.rdata) for record in DNSRecord.parse(reply).rr]

    assert await until(resolved, "the name exists") == [SERVICE]
    assert await is_healthy(host)


async def test_a_new_policy_ends_an_open_connection(world):
    cluster = PolicedPods(world)
    pod, server = await cluster.pod("client", world.hosts[0]), await cluster.pod("server", world.hosts[1])
    with (
        await world.in_netns(server.netns, lambda: socket.create_server(("::", 8080), family=socket.AF_INET6)),
        await world.in_netns(pod.netns, socket.create_connection, (server.address, 8080)) as connection,
    ):
        rule = {"to": [{"ipBlock": {"cidr": "::/0", "except": ["fd00::/8"]}}], "ports": [{"port": "http"}]}
        await cluster.policy("outside-only", policyTypes=["Egress"], egress=[rule])

        def is_reset() -> bool:
            try:
                connection.send(b"?")
            except ConnectionError:
                return True
            return False

        await until(is_reset, "the connection is reset")


async def test_damage_is_repaired_and_a_pods_router_advertisement_is_ignored(world, client):
    host, other, _ = world.hosts
    pod, far = await world.pod(host), await world.pod(other)
    await make_ready(world, *world.hosts)
    async with answering(world, far.netns, 8080, "far"):
        for command in (
            f"ip link set {BRIDGE} down",
            f"ip link del {TUNNEL}",
            f"ip link del {BRIDGE}",
            "nft flush ruleset",
        ):
            run(host.netns, *command.split())
            await host.network.repair()
            assert await host.network.repair() == 0
            assert await world.in_netns(pod.netns, tcp, far.address, 8080) == ["far", pod.address]
        world.ip("addr", "add", "fe80::9/64", "dev", "eth0", "nodad", netns=pod.netns)
        await world.in_netns(pod.netns, advertise_router, "eth0")
        world.ip("route", "add", "fd00:10::/32", "via", other.ipv6, netns=client)
        assert await world.in_netns(client, is_blocked, far.address, 8080)
        await other.network.protect(Protection(allowed_sources=("192.0.2.0/24", f"{CLIENT}/128")))
        assert await world.in_netns(client, tcp, far.address, 8080) == ["far", CLIENT]
    assert not world.ip("-6", "route", "show", "default", netns=host.netns)
    await until(lambda: is_healthy(host), "the self-test passes")


@pytest.mark.parametrize("ip_family", ["dual"])
async def test_a_public_range_is_not_masqueraded(world, client):
    host = world.hosts[0]
    await host.network.set_ranges((), DualStack("2001:cafe:42:1::/64", "2001:cafe:42::/56", "2001:cafe:43::/112"))
    pod = await world.pod(host)
    world.ip("route", "add", "2001:cafe:42:1::/64", "via", host.ipv6, netns=client)
    async with answering(world, client, 8080, "outside"), answering(world, world.hosts[1].netns, 8080, "node"):
        assert await world.in_netns(pod.netns, tcp, CLIENT, 8080) == ["outside", pod.address]
        assert await world.in_netns(pod.netns, tcp, world.hosts[1].ipv6, 8080) == ["node", host.ipv6]


@pytest.mark.parametrize("ip_family", ["ipv4"])
async def test_unusual_hosts(world):
    disabled, narrow, two_links = world.hosts
    await world.in_netns(disabled.netns, Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text, "1")
    await restart(world, disabled)
    assert await is_healthy(disabled)
    await disabled.network.set_ranges((), disabled.dual_stack)
    assert await is_healthy(disabled)

    world.ip("link", "set", "eth0", "mtu", "1280", netns=narrow.netns)
    with pytest.raises(NetworkError, match="raise the MTU of eth0 to at least 1330"):
        await restart(world, narrow, dual_stack=narrow.dual_stack)

    for command in (
        "link add wan up type veth peer name isp",
        "link set isp up",
        "addr add fd00:1::5/64 dev wan nodad",
        "route add default via fd00:1::1",
    ):
        world.ip(*command.split(), netns=two_links.netns)
    assert await world.in_netns(two_links.netns, hostipv6.detect, "eth0", "") == "fd00:1::5"
    world.ip("addr", "add", f"{two_links.ipv6}/64", "dev", "eth0", "nodad", netns=two_links.netns)
    assert await world.in_netns(two_links.netns, hostipv6.detect, "eth0", "") == two_links.ipv6


async def test_a_node_that_cannot_encrypt_has_no_route_for_other_nodes_pods(world, monkeypatch):
    monkeypatch.setattr(wireguard, "is_available", lambda: False)
    host = world.hosts[0]
    for encrypt in (True, False):
        await host.network.protect(Protection(encrypt=encrypt))
        assert await host.network.repair() == 0
        routes = world.ip("-6", "route", netns=host.netns)
        assert ("blackhole fd00:10:244::/48" in routes, "fd00:10:244:2::/64" in routes) == (encrypt, not encrypt)


@pytest.mark.parametrize("ip_family", ["dual"])
async def test_ipv4_continues_when_encryption_leaves_too_small_an_mtu_for_ipv6(world, monkeypatch):
    monkeypatch.setattr(wireguard, "is_available", lambda: False)
    host = world.hosts[0]
    world.ip("link", "set", "eth0", "mtu", "1330", netns=host.netns)
    await restart(world, host)
    pod = await world.pod(host)
    await host.network.set_ranges((), None)
    await host.network.protect(Protection(encrypt=True))
    assert "mtu 1270" in world.ip("link", "show", "eth0", netns=pod.netns)
    assert await is_healthy(host)
    assert await host.network.repair() == 0
