"""A Compose service's published port at the nodes' own addresses, with real packets."""

from __future__ import annotations

import socket
from dataclasses import replace

import pytest

from steersman_net.view import NodeEndpoint
from tests.integration.net.packets import answering, tcp, udp


@pytest.mark.sample(1)
@pytest.mark.parametrize("mode", ["nftables", "iptables"])
@pytest.mark.parametrize(
    ("protocol", "ask", "kind"), [("TCP", tcp, socket.SOCK_STREAM), ("UDP", udp, socket.SOCK_DGRAM)]
)
async def test_outsiders_keep_their_address_and_containers_use_any_node(bare_world, mode, protocol, ask, kind):
    world = bare_world
    home, other, outsider = world.hosts
    del world.nodes[outsider.name]
    try:
        for host in (home, other):
            host.network = host.make_network(proxy_mode=mode)
            await host.network.start(host.pod_cidr)
            await host.network.sync(world.view)
        server, neighbour, remote = [await world.pod(host) for host in (home, home, other)]
        spec = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "protocol": protocol}
        world.service("web", "10.96.0.7", 8080, [server], 80, **spec)
        for host in (home, other):
            endpoints = {NodeEndpoint(host.address, protocol, 8080, inside_only=host is other)}
            if host is home:
                endpoints.add(NodeEndpoint("127.0.0.1", protocol, 8080, inside_only=True))
            await host.network.sync(replace(world.view, node_endpoints={"default/web": frozenset(endpoints)}))
        async with answering(world, server.netns, 80, "web", kind):
            assert await world.in_netns(outsider.netns, ask, home.address, 8080) == ["web", outsider.address]
            with pytest.raises(ConnectionRefusedError):
                await world.in_netns(outsider.netns, ask, other.address, 8080)
            for client in (server, neighbour, remote, home, other):
                assert (await world.in_netns(client.netns, ask, home.address, 8080))[0] == "web"
            assert (await world.in_netns(home.netns, ask, "127.0.0.1", 8080))[0] == "web"
            for client in (remote, other):
                assert (await world.in_netns(client.netns, ask, other.address, 8080))[0] == "web"
    finally:
        for host in (home, other):
            await host.network.stop(leave_pods=False)
