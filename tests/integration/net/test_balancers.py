"""Load balancers' addresses on a real segment, for a client that is no host of the cluster."""

from __future__ import annotations

import contextlib
import json
import socket
from typing import Any

import pytest

from tests.integration.net.conftest import health
from tests.integration.net.packets import answering, tcp
from tests.support.patience import until

CLIENT, BALANCER = "172.29.77.9", "172.29.77.200"


@pytest.fixture
def client(world: Any) -> str:
    """A machine beside the hosts: the namespace that it is."""
    world.ip("addr", "add", f"{CLIENT}/24", "dev", "sw0", netns=world.switch)
    return world.switch


def balanced(world: Any, announcer: Any, pods: Any, **spec: Any) -> None:
    spec = {"type": "LoadBalancer", "balancer": BALANCER, "announcer": announcer.name, **spec}
    world.service("web", "10.96.0.7", 80, pods, 8080, **spec)


async def reached(world: Any, client: str, port: int = 80) -> list[str]:
    """What answers, as soon as something does."""

    async def found() -> Any:
        with contextlib.suppress(OSError):
            return await world.in_netns(client, tcp, BALANCER, port)

    return await until(found, "the load balancer answers")


async def test_an_address_answers_and_moves_only_when_its_host_is_gone(world, client):
    first, second, third = world.hosts
    pod = await world.pod(third)
    async with answering(world, pod.netns, 8080, "pod"):
        balanced(world, first, [pod])
        await world.sync()
        assert (await reached(world, client))[0] == "pod"
        assert (await world.in_netns(second.netns, tcp, BALANCER, 80))[0] == "pod", "hosts need no neighbour for it"

        balanced(world, second, [pod])  # the control plane does not hear from the first, which lives
        await second.network.sync(world.view)
        assert "another host's" in await until(lambda: _waiting(second), "it asks first")
        assert _neighbour(world, client) == _mac(world, first)

        world.ip("link", "set", "eth0", "down", netns=first.netns)
        await until(lambda: BALANCER in second.network._links.announcements.claimed, "the second takes over")
        assert (await reached(world, client))[0] == "pod"
        await until(lambda: _neighbour(world, client) == _mac(world, second), "neighbours are notified")


@pytest.mark.release
@pytest.mark.parametrize("change", ["recreated", "mac", "second interface"])
async def test_neighbours_are_notified_when_the_interface_changes(world, client, change):
    host, mac = world.hosts[0], "02:00:00:00:77:01"
    address, name = ("172.29.78.200", "eth1") if change == "second interface" else (BALANCER, "eth0")
    balanced(world, host, [], balancer=address)
    await world.sync()
    await host.network._links.announcements._tasks[address]
    world.ip("neigh", "replace", address, "lladdr", _mac(world, host), "dev", "sw0", "nud", "stale", netns=client)
    if change == "mac":
        world.ip("link", "set", name, "address", mac, netns=host.netns)
    else:
        if change == "recreated":
            world.ip("link", "del", name, netns=host.netns)
        pair = f"link add new up master sw0 type veth peer name {name} address {mac} netns {host.netns}"
        world.ip(*pair.split(), netns=client)
        own = host.addresses[0] if change == "recreated" else "172.29.78.1"
        world.ip("addr", "add", f"{own}/24", "dev", name, netns=host.netns)
        world.ip("link", "set", name, "up", netns=host.netns)
    await until(lambda: mac in world.ip("neigh", "show", address, netns=client), "the neighbour has the new MAC")


@pytest.mark.release
async def test_pods_follow_the_mtu_of_the_interface(world):
    pod = await world.pod(world.hosts[0])
    world.ip("link", "set", "eth0", "mtu", "1400", netns=world.hosts[0].netns)
    await until(lambda: "mtu 1350" in world.ip("link", "show", "eth0", netns=pod.netns), "the pod has the new MTU")


def _waiting(host: Any) -> str:
    announcements = host.network._links.announcements
    return "another host's" if BALANCER in announcements._answered and BALANCER not in announcements.claimed else ""


def _neighbour(world: Any, client: str) -> str:
    (found,) = json.loads(world.ip("-j", "neigh", "show", BALANCER, netns=client))
    return found.get("lladdr", "")


def _mac(world: Any, host: Any) -> str:
    (link,) = json.loads(world.ip("-j", "link", "show", "eth0", netns=host.netns))
    return link["address"]


@pytest.mark.release
async def test_an_address_outlives_the_agent_and_goes_when_it_is_wanted_no_more(world, client):
    host = world.hosts[0]
    pod = await world.pod(host)
    async with answering(world, pod.netns, 8080, "pod"):
        balanced(world, host, [pod])
        await world.sync()
        await reached(world, client)
        await host.network.stop()
        assert (await world.in_netns(client, tcp, BALANCER, 80))[0] == "pod"
        host.network = host.make_network()
        await host.network.start(host.pod_cidr)
        assert (await world.in_netns(client, tcp, BALANCER, 80))[0] == "pod"
        await host.network.sync(world.view)
        assert host.network._links.announcements.claimed == {BALANCER}
        world.services.clear()
        await host.network.sync(world.view)
        assert BALANCER not in world.ip("addr", netns=host.netns)


@pytest.mark.release
@pytest.mark.dns(1, 2)
async def test_with_local_traffic_pods_see_their_clients_and_balancers_ask_where_pods_are(world, client):
    first, second, _ = world.hosts
    pod = await world.pod(first)
    async with answering(world, pod.netns, 8080, "pod"):
        balanced(world, first, [pod], externalTrafficPolicy="Local", healthCheckNodePort=31000)
        await world.sync()
        assert await reached(world, client) == ["pod", CLIENT]
        assert await world.in_netns(client, health, first.address) == (200, 1)
        assert await world.in_netns(client, health, second.address) == (503, 0)
        await first.network.stop()
        assert await world.in_netns(client, health, first.address) == (200, 1), "also while no agent runs"


async def test_only_the_named_ranges_come_in_and_other_ports_are_refused(world, client):
    host = world.hosts[0]
    pod = await world.pod(host)
    async with answering(world, pod.netns, 8080, "pod"), answering(world, host.netns, 22, "host"):
        balanced(world, host, [pod], loadBalancerSourceRanges=[f"{CLIENT}/32"])
        await world.sync()
        assert (await reached(world, client))[0] == "pod"
        assert (await world.in_netns(client, tcp, host.address, 22))[0] == "host"
        with pytest.raises(ConnectionRefusedError):
            await world.in_netns(client, tcp, BALANCER, 22)
        balanced(world, host, [pod], loadBalancerSourceRanges=["192.0.2.0/24"])
        await world.sync()
        with pytest.raises(TimeoutError):
            await world.in_netns(client, _soon)


def _soon() -> None:
    socket.create_connection((BALANCER, 80), 0.5).close()
