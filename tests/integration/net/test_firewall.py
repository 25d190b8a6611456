"""The pod network beside the host's firewall, and the self-test that finds out when it is blocked."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from http.client import HTTPConnection

import pytest

from steersman.types import Pod
from steersman.types.networking import NetworkPolicy
from steersman_common.network.proxyhealth import ProxyHealth
from steersman_net import selftest
from steersman_net.firewall.ruleset import COMMENT
from steersman_net.view import OpenPort, PolicyView
from tests.integration.net.firewalls import FIREWALLS, is_blocked, is_healthy, make_ready, restart, run
from tests.integration.net.packets import answering, tcp
from tests.support.patience import until

CLIENT, BANNED = "172.29.77.1", "172.29.77.66"

pytestmark = pytest.mark.skipif(not shutil.which("iptables-nft"), reason="iptables is not installed")


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selftest, "WAITS_S", (0.005, 0.05, 0.1))


@pytest.mark.sample(1)
@pytest.mark.dns(1)
@pytest.mark.parametrize("name", FIREWALLS)
async def test_the_cluster_works_beside_a_firewall_and_nothing_else_is_opened(world, name):
    firewall, (host, other, _) = FIREWALLS[name], world.hosts
    client, near, far = await world.pod(host), await world.pod(host), await world.pod(other)
    world.service("near", "10.96.0.40", 80, [near], 8080, node_port=30040, type="NodePort")
    world.service("far", "10.96.0.41", 80, [far], 8080, node_port=30041, type="NodePort")
    on_host = type(near)("on-host", host, host.netns, host.address)
    world.service("on-host", "10.96.0.42", 80, [on_host], 9090, node_port=30042, type="NodePort")
    await make_ready(world, *world.hosts)
    view = replace(world.view, proxy_ports=frozenset({OpenPort("TCP", 80)}))
    await host.network.sync(view)
    for address in (CLIENT, BANNED):
        world.ip("addr", "add", f"{address}/24", "dev", "sw0", netns=world.switch)
    world.ip("route", "add", host.pod_cidr, "via", host.address, netns=world.switch)

    for _reload in range(2):
        run(host.netns, *firewall.load, script=firewall.rules)
        await until(lambda: COMMENT in run(host.netns, *firewall.show), "the rule is added")
        await until(lambda: is_healthy(host), "the self-test passes")

    async with (
        answering(world, near.netns, 8080, "near"),
        answering(world, far.netns, 8080, "far"),
        answering(world, world.switch, 8080, "outside"),
        answering(world, host.netns, 9090, "on-host"),
        answering(world, host.netns, 80, "ingress"),
        answering(world, host.netns, 2222, "ssh"),
        answering(world, host.netns, 10250, "kubelet"),
    ):
        for netns, address, port, server in (
            (client.netns, near.address, 8080, "near"),
            (client.netns, far.address, 8080, "far"),
            (far.netns, near.address, 8080, "near"),
            (client.netns, "10.96.0.41", 80, "far"),
            (client.netns, "10.96.0.42", 80, "on-host"),
            (client.netns, CLIENT, 8080, "outside"),
            (client.netns, host.address, 10250, "kubelet"),
            (far.netns, host.address, 10250, "kubelet"),
            (host.netns, "10.96.0.41", 80, "far"),
            (world.switch, host.address, 30040, "near"),
            (world.switch, host.address, 30041, "far"),
            (world.switch, host.address, 30042, "on-host"),
            (world.switch, host.address, 80, "ingress"),
            (world.switch, host.address, 2222, "ssh"),
        ):
            assert (await world.in_netns(netns, tcp, address, port))[0] == server

        policy = {"metadata": {"name": "deny", "namespace": "default"}, "spec": {"policyTypes": ["Egress"]}}
        pod = {"metadata": {"name": "client", "namespace": "default", "uid": client.uid}}
        closed = {
            "the host's port, from outside": (world.switch, host.address, 9090),
            "the host's port, from a pod": (near.netns, host.address, 9090),
            "the kubelet API, from outside": (world.switch, host.address, 10250),
            "a pod, routed from outside": (world.switch, near.address, 8080),
            "the Ingress, from a banned client": (world.switch, host.address, 80, BANNED),
            "a node port, from a banned client": (world.switch, host.address, 30040, BANNED),
            "a pod, against a NetworkPolicy": (client.netns, near.address, 8080),
        }
        policies = PolicyView(
            {"default/deny": NetworkPolicy.from_dict(policy)}, {"default/client": Pod.from_dict(pod)}, number=1
        )
        await host.network.sync(replace(view, policies=policies))
        blocked = await asyncio.gather(*(world.in_netns(netns, is_blocked, *to) for netns, *to in closed.values()))
        assert [what for what, is_closed in zip(closed, blocked, strict=True) if not is_closed] == []

    await host.network.stop(leave_pods=False)
    assert "steersman" not in run(host.netns, *firewall.show) + run(host.netns, "nft", "list", "tables")


@pytest.mark.release
@pytest.mark.parametrize("mode", ["iptables", "userspace"])
async def test_services_work_beside_a_firewall_in_the_other_proxy_modes(world, mode):
    host, firewall = world.hosts[0], FIREWALLS["iptables-nft"]
    await restart(world, host, proxy_mode=mode)
    client, server = await world.pod(host), await world.pod(world.hosts[1])
    world.service("web", "10.96.0.43", 80, [server], 8080, node_port=30043, type="NodePort")
    await world.sync()
    world.ip("addr", "add", f"{CLIENT}/24", "dev", "sw0", netns=world.switch)
    run(host.netns, *firewall.load, script=firewall.rules)
    await until(lambda: COMMENT in run(host.netns, *firewall.show), "the rule is added")
    async with answering(world, server.netns, 8080, "server"):
        assert (await world.in_netns(client.netns, tcp, "10.96.0.43", 80))[0] == "server"
        assert (await world.in_netns(world.switch, tcp, host.address, 30043))[0] == "server"


@pytest.mark.release
async def test_a_host_without_a_firewall_gets_no_rules_and_loses_them_when_its_firewall_stops(world):
    host = world.hosts[0]
    run(host.netns, "iptables-nft", "-P", "FORWARD", "DROP")
    await until(lambda: COMMENT in run(host.netns, "iptables-nft", "-S"), "the rule is added")
    assert "steersman-firewall" not in run(world.hosts[1].netns, "nft", "list", "tables")
    run(host.netns, "iptables-nft", "-P", "FORWARD", "ACCEPT")
    await until(lambda: COMMENT not in run(host.netns, "iptables-nft", "-S"), "the rule is removed")
    assert "steersman-firewall" not in run(host.netns, "nft", "list", "tables")


@pytest.mark.release
async def test_ports_that_docker_publishes_keep_their_clients_address(world):
    host, container = world.hosts[0], world.netns(f"{world.prefix}-docker")
    world.ip("link", "add", "docker0", "type", "veth", "peer", "name", "eth0", "netns", container, netns=host.netns)
    for netns, link, address in (
        (host.netns, "docker0", "172.17.0.1"),
        (container, "eth0", "172.17.0.2"),
        (world.switch, "sw0", CLIENT),
    ):
        world.ip("addr", "add", f"{address}/24", "dev", link, netns=netns)
        world.ip("link", "set", link, "up", netns=netns)
    world.ip("route", "add", "default", "via", "172.17.0.1", netns=container)
    run(host.netns, "sh", "-c", "iptables-nft -t nat -A PREROUTING -p tcp --dport 8000 -j DNAT --to 172.17.0.2:80")
    async with answering(world, container, 80, "container"):
        assert await world.in_netns(world.switch, tcp, host.address, 8000) == ["container", CLIENT]


@pytest.mark.release
async def test_an_agent_that_must_not_manage_the_firewall_removes_its_rule_and_names_the_cause(world):
    host, firewall = world.hosts[0], FIREWALLS["nftables.conf"]
    run(host.netns, *firewall.load, script=firewall.rules)
    await until(lambda: COMMENT in run(host.netns, *firewall.show), "the rule is added")
    await restart(world, host, manage_firewall=False)
    await until(lambda: COMMENT not in run(host.netns, *firewall.show), "the rule is removed")
    problem = await host.network.self_test()
    assert problem.reason == "ForwardingBlocked"
    assert "nftables table inet filter" in problem.cause
    assert "--no-manage-firewall" in problem.cause


@pytest.mark.release
@pytest.mark.dns(1)
async def test_the_self_test_names_the_path_that_a_specific_rule_blocks(world):
    host = world.hosts[0]
    await make_ready(world, *world.hosts)
    assert await is_healthy(host)
    for rule, reason in (
        ("OUTPUT -o st-br0", "NodeCannotReachPods"),
        ("INPUT -s 10.244.0.0/16", "PodsCannotReachNode"),
        ("FORWARD -s 10.244.0.0/16", "ForwardingBlocked"),
        ("INPUT -p tcp --dport 53", "DNSBlocked"),
        ("INPUT -p udp --dport 8472", "TunnelBlocked"),
        ("INPUT -m length --length 1400:", "TunnelDropsLargePackets"),
    ):
        run(host.netns, "iptables-nft", "-A", *rule.split(), "-j", "DROP")
        problem = await host.network.self_test()
        assert problem.reason == reason
        assert ("MTU" if reason == "TunnelDropsLargePackets" else "iptables-nft -S") in problem.fix
        run(host.netns, "iptables-nft", "-F")
    assert await is_healthy(host)
    assert await host.network.repair() == 0, "the probes are no drift"


@pytest.mark.release
@pytest.mark.dns(1)
async def test_the_nodes_health_check_passes_the_firewall_and_outlives_the_agent(world):
    host, firewall = world.hosts[0], FIREWALLS["iptables-nft"]
    await host.network.sync(replace(world.view, proxy_health=ProxyHealth(10256, healthy=True, node_eligible=True)))
    world.ip("addr", "add", f"{CLIENT}/24", "dev", "sw0", netns=world.switch)
    run(host.netns, *firewall.load, script=firewall.rules)
    await until(lambda: COMMENT in run(host.netns, *firewall.show), "the rule is added")

    def passes() -> bool:
        with suppress(OSError), closing(HTTPConnection(host.address, 10256, timeout=1)) as connection:
            connection.request("GET", "/healthz")
            return connection.getresponse().status == 200
        return False

    await until(lambda: world.in_netns(world.switch, passes), "the check passes")
    await host.network.stop()
    await until(lambda: world.in_netns(world.switch, passes), "the check passes without the agent")


@pytest.mark.release
@pytest.mark.dns(1)
async def test_a_private_node_opens_its_health_check_only_to_private_sources_on_its_interface(world):
    host, firewall = world.hosts[0], FIREWALLS["iptables-nft"]
    await restart(world, host, private_ports=True)
    health = ProxyHealth(10256, healthy=True, node_eligible=True)
    await host.network.sync(replace(world.view, proxy_health=health, proxy_ports=frozenset({OpenPort("TCP", 80)})))
    for address in (CLIENT, "203.0.113.1"):
        world.ip("addr", "add", f"{address}/24", "dev", "sw0", netns=world.switch)
    world.ip("route", "add", "203.0.113.0/24", "dev", "eth0", netns=host.netns)
    world.ip("link", "add", "wan", "type", "veth", "peer", "name", "eth1", "netns", host.netns, netns=world.switch)
    try:
        for netns, link, address in ((world.switch, "wan", "192.168.77.1"), (host.netns, "eth1", "192.168.77.2")):
            world.ip("addr", "add", f"{address}/24", "dev", link, netns=netns)
            world.ip("link", "set", link, "up", netns=netns)
        run(host.netns, *firewall.load, script=firewall.rules)

        async def reaches(address: str, port: int, source: str) -> bool:
            return not await world.in_netns(world.switch, is_blocked, address, port, source)

        await until(lambda: reaches(host.address, 10256, CLIENT), "a private client is admitted")
        async with answering(world, host.netns, 80, "ingress"):
            for address, source in ((host.address, "203.0.113.1"), ("192.168.77.2", "192.168.77.1")):
                await until(partial(reaches, address, 80, source), "the Ingress is open to everyone")
                assert not await reaches(address, 10256, source)
    finally:
        world.ip("link", "delete", "wan", netns=world.switch)
