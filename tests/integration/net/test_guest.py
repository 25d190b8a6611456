"""Encrypted pod traffic, on a kernel that has WireGuard. `tests/vm` runs these tests in a guest."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import socket
import stat
import struct
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import msgspec
import pytest

from steersman.types import Node
from steersman_common.network import podencryption
from steersman_net.encryption import keeper
from steersman_net.encryption.keys import PrivateKeys
from steersman_net.view import Protection
from tests.integration.net.packets import Capture, answering, datagram_socket, tcp
from tests.support.conditions import with_fields
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest")]

ON, ROTATING, OFF = Protection(encrypt=True), Protection(encrypt=True, key_rotation_s=0), Protection()
SECRET = b"the known payload"


@pytest.fixture(autouse=True)
def no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """`step` gives every node its turn, which is what `SETTLE_S` waits for."""
    monkeypatch.setattr(keeper, "SETTLE_S", 0)
    monkeypatch.setattr(keeper, "BLOCKED_S", 0)
    monkeypatch.setattr(keeper, "SAVE_WAIT_S", None)  # a step waits for its keys, however slow the guest is


async def step(world: Any, protection: Protection, hosts: Any = None, *, publish: bool = True) -> list[Any]:
    """Do for each host what its agent and the control plane do."""
    statuses = []
    for host in hosts or world.hosts:
        statuses.append(status := await host.network.protect(protection))
        conditions = [{"type": "Ready", "status": "True"}]
        if status:
            conditions.append({"type": podencryption.CONDITION, "status": "True", "message": status.message})
        if publish:
            document = with_fields(msgspec.to_builtins(host.node()), status and status.fields)
            world.nodes[host.name] = Node.from_dict(
                {**document, "status": {**document["status"], "conditions": conditions}}
            )
            await world.sync()
    return statuses


async def settle(world: Any) -> None:
    """Wait until all nodes use their newest keys."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            statuses = await step(world, ON)
            if len({keys.generation for keys in published(world)}) == 1 and all(
                status.reason == podencryption.ENCRYPTING for status in statuses
            ):
                return


def published(world: Any) -> list[Any]:
    return [podencryption.published_keys(node) for node in world.nodes.values()]


@contextlib.asynccontextmanager
async def connection(world: Any, client: Any, server: Any, address: str = "") -> AsyncIterator[Any]:
    """One TCP connection. Yields a function that sends several full packets in each direction."""
    with await world.in_netns(
        server.netns, partial(socket.create_server, ("", 7000), family=world.family.socket_family)
    ) as listener:
        near = await world.in_netns(
            client.netns, socket.create_connection, (address or server.address, 7000), PATIENCE_S
        )
        far, _ = listener.accept()
    far.settimeout(PATIENCE_S)

    def exchange() -> None:
        for sender, receiver in ((near, far), (far, near)):
            sender.sendall(SECRET * 500)
            with receiver.makefile("rb") as stream:
                assert stream.read(len(SECRET) * 500) == SECRET * 500

    with near, far:
        yield lambda: asyncio.to_thread(exchange)


async def test_the_payload_is_on_the_wire_only_without_encryption_and_the_connection_survives_both_switches(world):
    first, second, _ = world.hosts
    client, server = await world.pod(first), await world.pod(second)
    world.service("web", "10.96.0.7", 7000, [server], 7000)
    await world.sync()
    await (
        first.network.repair()
    )  # sets conntrack's timeouts, which did not exist until the first rule loaded its module
    async with connection(world, client, server, "10.96.0.7") as exchange:
        for protection, mtu in ((OFF, 1450), (ON, 1440), (OFF, 1450)):
            await step(world, protection, [first])
            with await world.in_netns(world.switch, Capture) as capture:
                in_flight = asyncio.ensure_future(exchange())  # while the two nodes disagree
                await step(world, protection)
                await in_flight
                await exchange()
                assert capture.saw(SECRET) != protection.encrypt
                datagrams = [frame for frame in capture.frames() if frame[12:14] == b"\x08\x00"]
                assert not any(struct.unpack_from(">H", frame, 20)[0] & 0x3FFF for frame in datagrams), "fragments"
                assert len(datagrams) > 4
            assert f"mtu {mtu}" in world.ip("link", "show", "eth0", netns=client.netns)
            assert await first.network.self_test() is None  # sends packets of the full size
            assert await first.network.repair() == 0
    assert "st-wg" not in world.ip("link", netns=first.netns)
    assert not (first.state / keeper.KEY_FILE).exists()


@pytest.mark.parametrize(("ip_family", "mtu"), [("dual", 1440), ("ipv6", 1420)])
async def test_ipv6_is_encrypted_with_the_first_and_with_rotated_keys(world, mtu):
    first, second, _ = world.hosts
    client, server = await world.pod(first), await world.pod(second)
    world.service("web", "fd00:10:96::7", 7000, [server], 7000)
    await world.sync()
    await first.network.repair()
    async with connection(world, client, server, "fd00:10:96::7") as exchange:
        for protection in (OFF, ON, ROTATING):
            await step(world, protection)
            if protection.encrypt:
                await settle(world)
            with await world.in_netns(world.switch, Capture) as capture:
                await exchange()
                assert capture.saw(SECRET) != protection.encrypt
            assert await first.network.self_test() is None  # sends packets of the full size
            assert await first.network.repair() == 0
    assert f"mtu {mtu}" in world.ip("link", "show", "eth0", netns=client.netns)


async def test_nodes_and_forwarded_clients_reach_pods_encrypted_through_a_firewall_that_denies_by_default(world):
    first, second, _ = world.hosts
    pod = await world.pod(second)
    world.ip("addr", "add", "172.29.77.9/24", "dev", "sw0", netns=world.switch)
    world.service("web", "10.96.0.7", 80, [pod], 8080, type="NodePort", node_port=30080)
    rules = "table inet host {" + "".join(
        f" chain {hook} {{ type filter hook {hook} priority 0; policy drop; }};" for hook in ("input", "forward")
    )
    for host in (first, second):
        world.ip("netns", "exec", host.netns, "nft", rules + " }")
    await step(world, ON)
    await settle(world)
    async with answering(world, pod.netns, 8080, "marker"):
        with await world.in_netns(world.switch, Capture) as capture:
            assert await world.in_netns(first.netns, tcp, pod.address, 8080) == ["marker", "10.244.1.1"]
            assert (await world.in_netns(first.netns, tcp, pod.address, 8080, first.address))[0] == "marker"
            assert not capture.saw(b"marker")
        assert (await world.in_netns(world.switch, tcp, first.address, 30080))[0] == "marker"


async def test_rotations_replace_every_key_and_lose_no_packet(world):
    first, second, _ = world.hosts
    client, server = await world.pod(first), await world.pod(second)
    await step(world, ON)
    await settle(world)
    before = {key for keys in published(world) for key in keys.keys}
    near = await world.in_netns(client.netns, datagram_socket, "", 5353)
    far = await world.in_netns(server.netns, datagram_socket, "", 5353)
    done = False

    def ping_pong() -> int:
        count = 0
        while not done:  # nothing is sent twice, so a lost datagram is a timeout
            near.sendto(SECRET, (server.address, 5353))
            far.sendto(*far.recvfrom(100))
            near.recv(100)
            count += 1
        return count

    with near, far, await world.in_netns(world.switch, Capture) as capture:
        stream = asyncio.ensure_future(asyncio.to_thread(ping_pong))
        try:
            for _ in range(3):
                await step(world, ON)
                await step(world, ROTATING, [first])
                await settle(world)
        finally:
            done = True
        assert await stream > 0
        assert not capture.saw(SECRET)
    assert [keys.generation for keys in published(world)] == [3, 3, 3]
    assert before.isdisjoint(key for keys in published(world) for key in keys.keys)
    file = first.state / keeper.KEY_FILE
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    for private in msgspec.json.decode(file.read_bytes(), type=PrivateKeys).keys:
        assert base64.b64encode(private) not in msgspec.json.encode(world.nodes)


async def test_traffic_survives_a_rotation_that_is_not_published_a_restart_and_a_deleted_link(world):
    first, second, _ = world.hosts
    client, server = await world.pod(first), await world.pod(second)
    await step(world, ON)
    await settle(world)
    async with connection(world, client, server) as exchange:
        for _ in range(3):  # the control plane is down
            (status,) = await step(world, ROTATING, [first], publish=False)
            await exchange()
        assert status.reason == podencryption.ROTATION_BLOCKED
        assert status.message.startswith("key generation 1,")
        await settle(world)
        keys, links = published(world), world.ip("-o", "link", "show", "type", "wireguard", netns=first.netns)
        await first.network.stop()
        first.network = first.make_network()
        await first.network.protect(ON)
        await first.network.start(first.pod_cidr)
        await exchange()  # before the new agent knows the other nodes
        await first.network.attach(client.uid, f"/run/netns/{client.netns}", client.address)
        await world.sync()
        await settle(world)
        assert published(world) == keys
        assert world.ip("-o", "link", "show", "type", "wireguard", netns=first.netns) == links
        with await world.in_netns(world.switch, Capture) as capture:
            world.ip("route", "add", "default", "via", second.address, netns=first.netns)
            world.ip("link", "del", "st-wg1", netns=first.netns)
            await exchange()  # the agent repairs it
            assert not capture.saw(SECRET)
