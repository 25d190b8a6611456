"""Faults between nodes: the self-test names each, and traffic returns after its fix."""

from __future__ import annotations

import re
import socket
from typing import Any

import pytest

from steersman.types import Node
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.nodes.conditionfields import FailedPath
from steersman_net import selftest
from steersman_net.diagnosis import Problem
from steersman_net.paths import NO_PATIENCE, Paths
from tests.integration.net.firewalls import is_healthy, make_ready, run
from tests.support.patience import until

OVERHEAD = {"ipv4": 50, "dual": 50, "ipv6": 70}


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selftest, "WAITS_S", (0.005, 0.02, 0.02))


def drop(host: Any, match: str) -> None:
    """Drop packets as they arrive, as the network would: no firewall of the host has a rule for them."""
    chain = f"chain arriving {{ type filter hook prerouting priority -500; {match} drop; }}"
    run(host.netns, "nft", f"table inet fault {{ {chain}; }}")


def mend(host: Any) -> None:
    run(host.netns, "nft", "delete table inet fault")


def from_host(host: Any) -> str:
    return f"{'ip6' if ':' in host.address else 'ip'} saddr {host.address}"


async def carries_full_packets(world: Any, sender: Any, receiver: Any) -> bool:
    """Whether a datagram that fills the sending pod's MTU arrives."""
    family = socket.AF_INET6 if ":" in receiver.address else socket.AF_INET
    mtu = int(re.search(r"mtu (\d+)", world.ip("link", "show", "eth0", netns=sender.netns))[1])
    with (
        await world.in_netns(sender.netns, socket.socket, family, socket.SOCK_DGRAM) as client,
        await world.in_netns(receiver.netns, socket.socket, family, socket.SOCK_DGRAM) as server,
    ):
        server.bind((receiver.address, 0))
        server.settimeout(0.2)
        client.sendto(bytes(mtu - world.family.header_bytes - 8), server.getsockname())
        try:
            return bool(server.recv(1 << 16))
        except TimeoutError:
            return False


async def apply_mtu_fix(world: Any, fix: str) -> None:
    command = re.search(r"on every node, with `sudo ip (.*?)`", fix)[1]
    for host in world.hosts:
        world.ip(*command.split(), netns=host.netns)
        await host.network.repair()


async def report(world: Any, host: Any, reason: str) -> None:
    """Tell all nodes that one has a fault of all its pods."""
    document = world.nodes[host.name].to_dict()
    document["status"]["conditions"] += ({"type": "PodNetworkProblem", "status": "True", "reason": reason},)
    world.nodes[host.name] = Node.from_dict(document)
    await world.sync()


@pytest.mark.parametrize("ip_family", ["ipv4", pytest.param("ipv6", marks=pytest.mark.release)])
async def test_two_of_three_nodes_are_cut_from_each_other(world):
    first, second, third = world.hosts
    await make_ready(world, *world.hosts)
    drop(first, from_host(second))
    drop(second, from_host(first))
    problem, other_end = await first.network.self_test(), await second.network.self_test()
    assert (problem.paths, problem.partial) == ((FailedPath("node-2", False, 0),), True)
    assert "between node-1 and node-2" in problem.cause
    assert other_end.cause == problem.cause
    assert await is_healthy(third)
    mend(first)
    mend(second)
    await until(lambda: is_healthy(first), "the self-test passes")  # IPv6 must discover its neighbour again


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["ipv4", pytest.param("dual", marks=pytest.mark.release), "ipv6"])
async def test_large_packets_are_lost_between_two_of_three_nodes(world, ip_family):
    first, second, third = world.hosts
    await make_ready(world, *world.hosts)
    pods = await world.pod(first), await world.pod(second)
    drop(second, f"{from_host(first)} meta length > 1400")
    assert not await carries_full_packets(world, *pods)
    problem = await first.network.self_test()
    assert problem.paths == (FailedPath("node-2", True, 1400 - OVERHEAD[ip_family]),)
    assert "carries only 1400 bytes" in problem.cause
    assert await is_healthy(third)
    on_demand = await first.network.test_large_packets(["node-2", "node-3", "unknown"])
    assert on_demand == {"node-2": Problem(problem.reason, problem.cause, problem.fix), "node-3": None}
    await apply_mtu_fix(world, problem.fix)
    assert await carries_full_packets(world, *pods)
    for host in world.hosts:
        await until(lambda host=host: is_healthy(host), "the self-test passes")


@pytest.mark.release
@pytest.mark.parametrize("ip_family", ["dual"])
async def test_no_mtu_is_suggested_that_is_too_small_for_ipv6(world):
    await make_ready(world, *world.hosts)
    drop(world.hosts[0], "meta length > 1300")
    assert (await world.hosts[0].network.self_test()).fix == "raise the network's MTU to 1500"


@pytest.mark.release
async def test_jumbo_frames_on_one_node_of_a_bridge(world):
    jumbo, second, _ = world.hosts
    await make_ready(world, *world.hosts)
    pods = await world.pod(jumbo), await world.pod(second)
    # With this hook, Linux's bridge would fragment what a real switch drops.
    run(world.switch, "sh", "-c", "echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables || true")
    world.ip("link", "set", "h1", "mtu", "9001", netns=world.switch)
    world.ip("link", "set", "eth0", "mtu", "9001", netns=jumbo.netns)
    await jumbo.network.repair()
    assert not await carries_full_packets(world, *pods)
    problem = await jumbo.network.self_test()
    assert "the MTU of eth0 is 9001" in problem.cause
    assert "eth0 mtu 1500" in problem.fix
    assert await jumbo.network.self_test() == problem, "the measurement does not change the path"
    assert await is_healthy(second)
    await apply_mtu_fix(world, problem.fix)
    assert await carries_full_packets(world, *pods)
    assert await is_healthy(jumbo)


@pytest.mark.release
async def test_a_closed_port_is_reported_only_by_its_node(world):
    first, closed, _ = world.hosts
    await make_ready(world, *world.hosts)
    drop(closed, "udp dport 8472")
    problem = await closed.network.self_test()
    assert not problem.partial
    assert f"allow UDP port 8472 to and from node-2 ({closed.address})" in problem.fix
    await report(world, closed, problem.reason)
    assert await is_healthy(first)


@pytest.mark.release
async def test_nat_is_the_cause_on_both_ends(world):
    first, hidden, _ = world.hosts
    await make_ready(world, *world.hosts)
    metadata = {"name": hidden.name, "annotations": {OBSERVED_ADDRESS: "172.29.77.222"}}
    world.nodes[hidden.name] = Node.from_dict(world.nodes[hidden.name].to_dict() | {"metadata": metadata})
    await world.sync()
    assert await is_healthy(first), "only a failed path has a cause"
    drop(hidden, f"ip daddr {hidden.address}")
    problem = await hidden.network.self_test()
    await report(world, hidden, "TunnelBlocked")
    for cause, fix in (*problem.fields.faults(), *(await first.network.self_test()).fields.faults()):
        assert "NAT separates" in cause
        assert "node-2 (172.29.77.102, seen from outside as 172.29.77.222)" in cause
        assert "8472" not in fix


@pytest.mark.release
async def test_an_unrelated_fault_of_the_other_node_does_not_hide_a_broken_path(world):
    first, second, _ = world.hosts
    await make_ready(world, *world.hosts)
    drop(second, from_host(first))
    await report(world, second, "SourcesNotChecked")
    assert not await is_healthy(first)


@pytest.mark.release
async def test_the_direction_of_a_loss_is_named(world):
    first, closed, _ = world.hosts
    await make_ready(world, *world.hosts)
    drop(closed, "udp dport 8472")
    paths = Paths(first.name, NO_PATIENCE)
    await first.network.self_test(paths)
    await closed.network.self_test()
    assert "allow UDP port 8472 from node-1 to node-2 " in (await first.network.self_test(paths)).fix


@pytest.mark.release
async def test_a_node_that_is_not_ready_is_no_fault_of_the_others(world):
    first, dead, limited = world.hosts
    await make_ready(world, first)
    world.ip("link", "set", "eth0", "down", netns=dead.netns)
    assert await is_healthy(first)
    drop(limited, "meta length > 1300")
    problem = await first.network.self_test()
    assert (problem.is_own, problem.paths) == (False, (FailedPath("node-3", True, 1250),))


@pytest.mark.release
async def test_nodes_pass_that_ignore_pings_or_whose_agent_has_stopped(world):
    first, deaf, stopped = world.hosts
    await make_ready(world, *world.hosts)
    run(deaf.netns, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all")
    await stopped.network.stop()
    assert await is_healthy(first)
    drop(first, "meta length > 1300")
    assert [path.largest_packet for path in (await first.network.self_test()).paths] == [1250, 1250]
