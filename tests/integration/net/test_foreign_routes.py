"""The pod network beside other programs' routes and routing rules: a LAN, an earlier network plug-in, a VPN."""

from __future__ import annotations

import socket
import subprocess
from ipaddress import ip_network
from typing import Any

import pytest

from steersman_common.network.ipfamilies import IPV4, IPV6_SERVICE_RANGE
from steersman_net.kernel.pyroute import IPRoute
from steersman_net.kernel.routes import HostRoutes
from steersman_net.plan import WIREGUARD_LINKS, Route
from steersman_net.view import Protection
from tests.integration.net.conftest import inside
from tests.integration.net.packets import answering, tcp
from tests.support.patience import until

BOTH_FAMILIES = pytest.mark.parametrize("ip_family", ["ipv4", "dual"])
TAILSCALE = (
    "rule add pref 5210 fwmark 0x80000/0xff0000 lookup main",
    "rule add pref 5250 fwmark 0x80000/0xff0000 unreachable",
    "rule add pref 5270 lookup 52",
)
WITHOUT_PRIORITY = "rule add not fwmark 51820 table 52"
WG_QUICK = (WITHOUT_PRIORITY, "rule add table main suppress_prefixlength 0")


@pytest.fixture
async def hosts(bare_world: Any):
    """Two hosts, of which only the second has started its pod network."""
    bare_world.hosts = first, second = bare_world.hosts[:2]
    await second.network.start(second.pod_cidr)
    await second.network.sync(bare_world.view)
    yield first, second
    for host in bare_world.hosts:
        await host.network.stop(leave_pods=False)


async def start(world: Any, host: Any) -> None:
    await host.network.start(host.pod_cidr)
    await host.network.sync(world.view)


def ip(world: Any, host: Any, command: str) -> str:
    return world.ip("-4" if world.family is IPV4 else "-6", *command.split(), netns=host.netns)


def add_lan(world: Any, host: Any, cidr: str, *options: str) -> tuple[str, str]:
    """Connect a host to a further network. Return the namespace and the address of its router, which is the first."""
    network, router = ip_network(cidr), world.netns(f"{world.prefix}-lan")
    world.ip("link", "add", "lan0", "type", "veth", "peer", "name", "eth0", "netns", router, netns=host.netns)
    flags = () if network.version == 4 else ("nodad",)
    for netns, link, index, extra in ((router, "eth0", 1, ()), (host.netns, "lan0", 50, options)):
        world.ip("link", "set", link, "up", netns=netns)
        world.ip("addr", "add", f"{network[index]}/{network.prefixlen}", "dev", link, *flags, *extra, netns=netns)
    return router, str(network[1])


async def reaches(world: Any, client: str, server: str, address: str) -> bool:
    async with answering(world, server, 8080, "server"):
        return (await world.in_netns(client, tcp, address, 8080))[0] == "server"


def service_range(world: Any) -> str:
    return "10.96.0.0/16" if world.family is IPV4 else IPV6_SERVICE_RANGE


@pytest.mark.sample(1)
@BOTH_FAMILIES
@pytest.mark.parametrize(("taken", "metric"), [("own", "0"), ("own", "2000"), ("peer", "2000"), ("services", "0")])
async def test_a_lan_with_one_of_the_clusters_ranges_stays_reachable_and_is_reported(bare_world, hosts, taken, metric):
    world, (host, other) = bare_world, hosts
    peer_range = "10.244.3.0/24" if world.family is IPV4 else "fd00:10:244:3::/64"
    cidr = {"own": host.pod_cidrs[-1], "peer": peer_range, "services": service_range(world)}[taken]
    router, address = add_lan(world, host, cidr, "metric", metric)
    before = ip(world, host, f"route show {cidr}").replace("linkdown ", "")

    await start(world, host)

    assert await reaches(world, host.netns, router, address)
    assert ip(world, host, f"route show {cidr}") == before
    problem = await host.network.self_test()
    assert problem.reason == "RouteConflict"
    assert f"{cidr} on lan0" in problem.cause
    if taken != "own":
        near, far = await world.pod(host), await world.pod(other)
        cluster_ip = str(ip_network(service_range(world))[7])
        world.service("web", cluster_ip, 8080, [far], 8080)
        await world.sync()
        assert await reaches(world, near.netns, far.netns, cluster_ip)
    await host.network.repair()
    assert await host.network.repair() == 0
    await host.network.stop(leave_pods=False)
    assert ip(world, host, f"route show {cidr}") == before


@pytest.mark.release
@pytest.mark.parametrize("cidr", ["10.244.1.0/25", "10.244.0.0/16"])
async def test_the_bridge_does_not_take_the_address_of_the_hosts_router(bare_world, hosts, cidr):
    world, (host, _) = bare_world, hosts
    router, _ = add_lan(world, host, cidr)
    world.ip("addr", "replace", "10.244.1.1/32", "dev", "eth0", netns=router)
    ip(world, host, "route add default via 10.244.1.1")
    await start(world, host)
    assert await reaches(world, host.netns, router, "10.244.1.1")
    assert (await host.network.self_test()).reason == "RouteConflict"


@pytest.mark.release
async def test_a_wider_route_is_no_conflict(bare_world, hosts):
    world, (host, _) = bare_world, hosts
    add_lan(world, host, "10.0.0.0/8")
    await start(world, host)
    assert await host.network.self_test() is None


@pytest.mark.release
@BOTH_FAMILIES
@pytest.mark.parametrize("kind", ["blackhole", "unreachable"])
async def test_a_route_that_only_announces_the_nodes_range_is_no_conflict(bare_world, hosts, kind):
    world, (host, other) = bare_world, hosts
    ip(world, host, f"route add {kind} {host.pod_cidrs[-1]} metric 4000")
    await start(world, host)
    near, far = await world.pod(host), await world.pod(other)
    assert await reaches(world, far.netns, near.netns, near.address)
    assert await host.network.self_test() is None


@pytest.mark.release
async def test_an_earlier_plug_ins_bridge_is_named_and_the_printed_command_cures_it(bare_world, hosts):
    world, (host, other) = bare_world, hosts
    ip(world, host, "link add cni0 type veth peer name cni1")
    ip(world, host, "addr add 10.244.1.1/24 dev cni0")
    ip(world, host, "link set cni0 up")
    await start(world, host)
    near, far = await world.pod(host), await world.pod(other)

    fix = (await host.network.self_test()).fix
    assert "cni0 has no carrier" in fix
    ip(world, host, fix.split("`")[1].removeprefix("ip "))

    await until(lambda: "st-br0" in ip(world, host, "route show 10.244.1.0/24"), "the route is added")
    await host.network.repair()
    assert await host.network.self_test() is None
    assert await reaches(world, far.netns, near.netns, near.address)


@pytest.mark.release
@BOTH_FAMILIES
async def test_a_later_route_is_reported_and_takes_no_pods_away_even_after_a_restart(bare_world, hosts):
    world, (host, other) = bare_world, hosts
    await start(world, host)
    far = await world.pod(other)
    ip(world, host, f"route add {other.pod_cidrs[-1]} dev eth0 metric 2000")

    await until(host.network.self_test, "the conflict is noticed")
    await host.network.stop()
    host.network = host.make_network()
    await start(world, host)

    assert "both routes exist" in (await host.network.self_test()).cause
    assert await reaches(world, host.netns, far.netns, far.address)
    assert "dev eth0" in ip(world, host, f"route show {other.pod_cidrs[-1]}")


@pytest.mark.release
@BOTH_FAMILIES
@pytest.mark.parametrize("verb", ["replace", "prepend", "append"])
async def test_a_route_with_our_metric_survives_changes_of_ours(bare_world, hosts, verb):
    world, (host, other) = bare_world, hosts
    await start(world, host)
    cidr, gateway = other.pod_cidrs[-1], other.addresses[-1]
    ip(world, host, f"route {verb} {cidr} via {gateway} dev eth0")

    other.addresses[0] = "172.29.77.150"  # changes our IPv6 next hop
    world.nodes[other.name] = other.node()
    await host.network.sync(world.view)
    await host.network.repair()
    assert f"via {gateway} dev eth0" in ip(world, host, f"route show {cidr}")
    assert await host.network.repair() == 0

    del world.nodes[other.name]
    await host.network.sync(world.view)
    (remaining,) = ip(world, host, f"route show {cidr}").splitlines()
    assert f"via {gateway} dev eth0" in remaining


def add_vpn(world: Any, host: Any, *commands: str) -> None:
    """Send everything but the nodes' own network into a link that leads nowhere."""
    world.ip("link", "add", "vpn0", "up", "type", "veth", "peer", "name", "vpn1", netns=host.netns)
    world.ip("link", "set", "vpn1", "up", netns=host.netns)
    lan = "172.29.77.0/24" if world.family is IPV4 else "fd00:77::/64"
    for command in (f"route add throw {lan} table 52", "route add default dev vpn0 table 52", *commands):
        ip(world, host, command)


@pytest.mark.sample(1)
@BOTH_FAMILIES
@pytest.mark.parametrize("rules", [TAILSCALE, WG_QUICK, (*TAILSCALE, WITHOUT_PRIORITY)], ids=["exit", "wg", "two"])
async def test_a_vpns_default_route_does_not_capture_the_clusters_ranges(bare_world, hosts, rules):
    world, (host, other) = bare_world, hosts
    await start(world, host)
    near, far = await world.pod(host), await world.pod(other)
    cluster_ip = str(ip_network(service_range(world))[7])
    world.service("web", cluster_ip, 8080, [far], 8080)
    await world.sync()
    assert "proto 83" not in ip(world, host, "rule")
    add_vpn(world, host)

    for rule in rules:
        ip(world, host, rule)
        await host.network.repair()

    assert await reaches(world, far.netns, near.netns, near.address)
    assert await reaches(world, near.netns, far.netns, cluster_ip)
    assert await reaches(world, host.netns, far.netns, cluster_ip)
    assert await host.network.repair() == 0
    others = [line for line in ip(world, host, "rule").splitlines() if "proto 83" not in line]
    await host.network.stop(leave_pods=False)
    assert ip(world, host, "rule").splitlines() == others


@pytest.mark.release
@BOTH_FAMILIES
async def test_a_vpns_subnet_in_our_range_stays_reachable_until_it_gets_a_default_route(bare_world, hosts):
    world, (host, _) = bare_world, hosts
    subnet = next(ip_network(service_range(world)).subnets(prefixlen_diff=8))
    add_vpn(world, host, "route delete default table 52", f"route add {subnet} dev vpn0 table 52", *TAILSCALE)
    await start(world, host)
    assert "vpn0" in ip(world, host, f"route get {subnet[9]}")

    ip(world, host, "route add default dev vpn0 table 52")
    await until(lambda: "proto 83" in ip(world, host, "rule"), "the rules are added")


@pytest.mark.release
async def test_the_rules_follow_added_ranges_and_come_back_when_networkd_deletes_them(bare_world, hosts):
    world, (host, other) = bare_world, hosts
    other.pod_cidr = "10.250.2.0/24"
    world.nodes[other.name] = other.node()
    await start(world, host)
    ip(world, host, "route add default via 172.29.77.1")
    add_vpn(world, host, *TAILSCALE)
    await host.network.set_ranges(("10.250.0.0/16",))
    assert "st-vx0" in ip(world, host, "route get 10.250.2.9")
    assert "vpn0" in ip(world, host, "route get 10.250.9.9"), "an address without a node does not bypass the VPN"

    ip(world, host, "rule delete to 10.250.0.0/16")
    await until(lambda: "st-vx0" in ip(world, host, "route get 10.250.2.9"), "the rule is restored")
    ip(world, host, "rule delete pref 5270")
    await until(lambda: "proto 83" not in ip(world, host, "rule"), "the rules go with the VPN")


@pytest.mark.release
async def test_with_encryption_packets_for_a_node_without_keys_do_not_enter_the_vpn(bare_world, hosts, monkeypatch):
    world, (host, _) = bare_world, hosts
    monkeypatch.setattr("steersman_net.kernel.wireguard.is_available", lambda: False)
    add_vpn(world, host, *TAILSCALE)
    await start(world, host)
    await host.network.protect(Protection(encrypt=True))
    with pytest.raises(subprocess.CalledProcessError):  # the blackhole
        ip(world, host, "route get 10.244.2.9")


@BOTH_FAMILIES
def test_a_route_moves_between_the_wireguard_links_as_in_a_key_rotation(bare_world):
    world, host = bare_world, bare_world.hosts[0]
    cidr = world.hosts[1].pod_cidrs[-1]
    first, second = WIREGUARD_LINKS
    ip(world, host, f"link add {first} up type veth peer name {second}")
    ip(world, host, f"link set {second} up")

    def rotate() -> None:
        with IPRoute() as netlink:
            routes = HostRoutes(netlink, socket.if_nametoindex)
            for link in (first, second, first, second):
                routes.add(Route(cidr, link))

    inside(host.netns, rotate)
    (route,) = ip(world, host, f"route show {cidr}").splitlines()
    assert f"dev {second} proto 83" in route
