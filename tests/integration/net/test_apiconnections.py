"""Idle connections through the Service `kubernetes`, as their clients see them."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from steersman_net import apiconnections
from tests.support.patience import PATIENCE_S

TCP_REPAIR = 19  # such a socket closes without a packet
PORT = 6443

pytestmark = pytest.mark.parametrize(
    ("ip_family", "mode"),
    [
        ("ipv4", "nftables"),
        pytest.param("ipv6", "nftables", marks=pytest.mark.release),
        pytest.param("ipv4", "iptables", marks=pytest.mark.release),
    ],
)


@pytest.fixture
async def scene(bare_world, mode, monkeypatch) -> AsyncIterator[SimpleNamespace]:
    """A pod and its host are connected to one of two members. The pod also reaches it through another Service."""
    monkeypatch.setattr(apiconnections, "PERIOD_S", 0.6)  # the kernel answers two challenges a second
    monkeypatch.setattr(apiconnections, "ATTEMPT_S", 0.2)
    world = bare_world
    node, *hosts = world.hosts
    world.hosts = [node]
    first, second = (SimpleNamespace(address=host.address, host=host) for host in hosts)
    prefix = "10.96.0." if world.ip_family == "ipv4" else "fd00:10:96::"
    world.service("kubernetes", f"{prefix}1", 443, [first], PORT)
    world.service("other", f"{prefix}2", 443, [first], PORT)
    node.network = node.make_network(proxy_mode=mode)
    await node.network.start(node.pod_cidr)
    await world.sync()
    pod = await world.pod(node)

    async def connect(netns: str, address: str) -> tuple[socket.socket, socket.socket]:
        client = await world.in_netns(netns, socket.create_connection, (address, 443), PATIENCE_S)
        return stack.enter_context(client), stack.enter_context(listener.accept()[0])

    async def remove_member() -> None:
        for name in ("kubernetes", "other"):
            world.endpoints(name, [second], PORT)
        await world.sync()

    with ExitStack() as stack:
        family = world.family.socket_family
        listener = await world.in_netns(first.host.netns, lambda: socket.create_server(("", PORT), family=family))
        stack.enter_context(listener)
        yield SimpleNamespace(
            api=[await connect(netns, f"{prefix}1") for netns in (pod.netns, node.netns)],
            other=await connect(pod.netns, f"{prefix}2"),
            remove_member=remove_member,
            plug=lambda *state: world.ip("link", "set", "h2", *state, netns=world.switch),
            check=lambda: node.network._api_connections.check(node.network._running.rules_thread),
        )
    await node.network.stop(leave_pods=False)


async def assert_reset(*connections) -> None:
    for client, _ in connections:
        with pytest.raises(ConnectionResetError):
            await asyncio.to_thread(client.recv, 1)


async def assert_open(*connections) -> None:
    for client, server in connections:
        server.send(b"x")
        assert await asyncio.to_thread(client.recv, 1) == b"x"


async def test_only_api_connections_to_a_dead_member_are_reset(scene) -> None:
    scene.plug("nomaster")
    await scene.remove_member()
    await assert_reset(*scene.api)
    scene.plug("master", "sw0")
    await assert_open(scene.other)


async def test_connections_to_a_member_that_rebooted_unnoticed_are_reset(scene) -> None:
    for _, server in scene.api:
        server.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
        server.close()
    await assert_reset(*scene.api)


async def test_a_member_that_the_leader_or_the_node_reaches_keeps_its_connections(scene, monkeypatch) -> None:
    scene.plug("nomaster")
    await scene.check()
    scene.plug("master", "sw0")
    await assert_open(*scene.api)
    monkeypatch.setattr(apiconnections, "ATTEMPT_S", PATIENCE_S)
    await scene.remove_member()
    await scene.check()
    await assert_open(*scene.api)
