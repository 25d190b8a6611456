"""A pod cannot avoid the host's rules by sending straight to a neighbour, or over IPv6 in an IPv4 cluster.

The pods here are reconfigured with `ip`. A real pod can send the same frames with CAP_NET_RAW.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from pathlib import Path

from steersman_net.plan import BRIDGE, POD_ROLE, mac_of
from tests.integration.net.packets import answering, datagram_socket, drain, tcp
from tests.integration.net.policies import PolicedPods

PORT = 5353


def send(address: str) -> None:
    with datagram_socket("::" if ":" in address else "") as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        sender.sendto(address.encode(), (address, PORT))


async def test_an_isolated_pod_reaches_nothing_by_mac_address_or_link_local_address(world):
    host, cluster = world.hosts[0], PolicedPods(world)
    client, server = await cluster.pod("client", host), await cluster.pod("server", host)
    await cluster.policy("deny-all", policyTypes=["Ingress", "Egress"])
    for number, (netns, link) in enumerate(((host.netns, BRIDGE), (server.netns, "eth0"), (client.netns, "eth0")), 1):
        await world.in_netns(netns, Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text, "0")
        world.ip("addr", "add", f"fe80::{number}/64", "dev", link, "nodad", netns=netns)
    world.ip("route", "add", server.address, "dev", "eth0", netns=client.netns)
    mac = mac_of(server.address, POD_ROLE)
    world.ip("neigh", "add", server.address, "lladdr", mac, "dev", "eth0", netns=client.netns)
    with (
        await world.in_netns(server.netns, datagram_socket, "::", PORT) as in_pod,
        await world.in_netns(host.netns, datagram_socket, "::", PORT) as on_host,
    ):
        for address in (server.address, "fe80::1", "fe80::2", "ff02::1", "255.255.255.255"):
            await world.in_netns(client.netns, send, address)
        received = [[receiver.recv(100), *drain(receiver)] for receiver in (in_pod, on_host)]
    assert received == [[b"255.255.255.255"]] * 2
    assert await host.network.repair() == 0

    cluster.policies.clear()
    world.service("web", "10.96.0.7", 80, [server], 8080)
    await cluster.sync()
    await host.network.stop()  # or the agent would reset the sysctl
    with suppress(FileNotFoundError):  # as Docker does when it starts; the bridge then switches translated packets
        await world.in_netns(host.netns, Path("/proc/sys/net/bridge/bridge-nf-call-iptables").write_text, "1")
    async with answering(world, server.netns, 8080, "server"):
        assert await world.in_netns(client.netns, tcp, "10.96.0.7", 80) == ["server", client.address]
