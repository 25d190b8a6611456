"""What every proxy mode does for Services: one suite for all."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest

from steersman_net.services import ipvs
from steersman_net.services.modes import MODES as ALL
from tests.integration.net.packets import answering, tcp, udp
from tests.support.patience import PATIENCE_S

MODES = [mode for mode in ALL if mode != "ipvs" or ipvs.is_available()]
SERVICE = "10.96.0.7"


@pytest.fixture(params=MODES)
async def world(bare_world: Any, request: Any) -> AsyncIterator[Any]:
    """Two hosts whose pod networks have one proxy mode."""
    hosts = bare_world.hosts = bare_world.hosts[:2]
    try:
        for host in hosts:
            host.network = host.make_network(proxy_mode=request.param)
            await host.network.start(host.pod_cidr)
        await bare_world.sync()
        yield bare_world
    finally:
        for host in hosts:
            await host.network.stop(leave_pods=False)


async def answers(world: Any, netns: str, address: str, port: int, how: Any = tcp, times: int = 24) -> set[str]:
    """Who answers when a client asks again and again."""
    return {(await world.in_netns(netns, how, address, port))[0] for _ in range(times)}


async def restart(world, host, mode, *pods):
    await host.network.stop()
    host.network = host.make_network(proxy_mode=mode)
    await host.network.sync(world.view)
    await host.network.start(host.pod_cidr)
    for one in pods:
        await host.network.attach(one.uid, f"/run/netns/{one.netns}", one.address)


async def test_pods_hosts_and_clients_outside_reach_every_endpoint(world):
    first, second = world.hosts
    pods, client = [await world.pod(first), await world.pod(second)], await world.pod(first)
    world.ip("addr", "add", "172.29.77.9/24", "dev", "sw0", netns=world.switch)
    world.service("web", SERVICE, 80, pods, 8080, type="NodePort", node_port=30080)
    world.service("dns", "10.96.0.53", 53, pods, 5353, protocol="UDP")
    await world.sync()
    async with contextlib.AsyncExitStack() as stack:
        for pod in pods:
            await stack.enter_async_context(answering(world, pod.netns, 8080, pod.name))
            await stack.enter_async_context(answering(world, pod.netns, 5353, pod.name, socket.SOCK_DGRAM))
        everybody = {pod.name for pod in pods}
        assert await answers(world, client.netns, SERVICE, 80) == everybody
        assert await answers(world, first.netns, SERVICE, 80) == everybody
        assert await answers(world, pods[0].netns, SERVICE, 80) == everybody, "a pod reaches itself, too"
        assert await answers(world, world.switch, second.address, 30080) == everybody
        assert await answers(world, client.netns, "10.96.0.53", 53, udp) == everybody
        world.endpoints("web", pods[:1], 8080)
        await world.sync()
        assert await answers(world, client.netns, SERVICE, 80, times=8) == {pods[0].name}
        world.endpoints("web", [], 8080)
        await world.sync()
        with pytest.raises(ConnectionRefusedError):
            await world.in_netns(client.netns, tcp, SERVICE, 80)


@pytest.mark.release
async def test_a_client_stays_with_its_endpoint_where_it_is_asked_for(world):
    first, second = world.hosts
    pods, client = [await world.pod(first), await world.pod(second)], await world.pod(first)
    world.service("web", SERVICE, 80, pods, 8080, sessionAffinity="ClientIP")
    await world.sync()
    async with contextlib.AsyncExitStack() as stack:
        for pod in pods:
            await stack.enter_async_context(answering(world, pod.netns, 8080, pod.name))
        assert len(await answers(world, client.netns, SERVICE, 80)) == 1
        for only in (*pods, *pods):  # each leaves, and comes back
            world.endpoints("web", [only], 8080)
            await world.sync()
            assert await answers(world, client.netns, SERVICE, 80, times=2) == {only.name}


@pytest.mark.release
@pytest.mark.parametrize("world", [mode for mode in MODES if mode != "userspace"], indirect=True)
async def test_a_connection_outlives_the_agent_and_its_endpoints_readiness(world):
    host = world.hosts[0]
    pod, client = await world.pod(host), await world.pod(host)
    world.service("web", SERVICE, 80, [pod], 8080)
    await world.sync()
    with (
        await world.in_netns(pod.netns, socket.create_server, ("0.0.0.0", 8080)) as server,
        await world.in_netns(client.netns, socket.create_connection, (SERVICE, 80), PATIENCE_S) as near,
        server.accept()[0] as far,
    ):
        await restart(world, host, host.network.host.proxy_mode, pod, client)
        world.endpoints("web", [], 8080)
        await world.sync()
        await host.network.repair()
        far.settimeout(PATIENCE_S)
        for sender, receiver in ((near, far), (far, near)):
            sender.sendall(b"x")
            assert receiver.recv(1) == b"x"


@pytest.mark.release
async def test_an_agent_may_start_again_in_another_mode(world):
    host = world.hosts[0]
    pod, client = await world.pod(host), await world.pod(host)
    world.service("web", SERVICE, 80, [pod], 8080)
    await world.sync()
    async with answering(world, pod.netns, 8080, pod.name):
        for mode in (*MODES, MODES[0]):
            await restart(world, host, mode, pod, client)
            assert await answers(world, client.netns, SERVICE, 80, times=3) == {pod.name}, mode
            assert await host.network.repair() == 0
