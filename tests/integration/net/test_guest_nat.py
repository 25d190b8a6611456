"""Pod traffic across real NAT, on a kernel that has WireGuard. `tests/vm` runs these tests in a guest.

The switch is the internet. A router drops what it does not forward, and has no hairpin NAT.
"""

from __future__ import annotations

import asyncio
import socket
import subprocess
from contextlib import asynccontextmanager, suppress
from itertools import permutations

import msgspec
import pytest

from steersman.types import Node
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.network import podencryption
from steersman_net.encryption import keeper
from steersman_net.view import Protection
from tests.support.conditions import with_fields
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest")]

ON, ROTATING = Protection(encrypt=True), Protection(encrypt=True, key_rotation_s=0)
PAYLOAD = bytes(20_000)


class Sites:
    """Puts hosts behind routers, and does what the agents and the control plane do."""

    def __init__(self, world) -> None:
        self.world, self.pods = world, {}
        self.observed, self.external = {}, {}

    def router(self, public: str, hosts: dict, *, forwards: bool = False, keeps_ports: bool = False) -> str:
        """`hosts` has each host's new address. With `forwards`, the router is 1:1 NAT for its only host."""
        ip, switch = self.world.ip, self.world.switch
        router, port = self.world.netns(f"{self.world.prefix}-r{len(self.world.made)}"), f"r{len(self.world.made)}"
        ip("link", "add", port, "type", "veth", "peer", "name", "wan", "netns", router, netns=switch)
        ip("link", "set", port, "master", "sw0", "up", netns=switch)
        ip("link", "add", "lan", "type", "bridge", netns=router)
        gateway = next(iter(hosts.values())).rpartition(".")[0] + ".1"
        for link, address in (("wan", public), ("lan", gateway)):
            ip("address", "add", f"{address}/24", "dev", link, netns=router)
            ip("link", "set", link, "up", netns=router)
        for host, address in hosts.items():
            cable = host.netns.rpartition("-")[2]
            ip("link", "set", cable, "netns", router, netns=switch)
            ip("link", "set", cable, "master", "lan", "up", netns=router)
            ip("address", "flush", "dev", "eth0", netns=host.netns)
            ip("address", "add", f"{address}/24", "dev", "eth0", netns=host.netns)
            ip("route", "add", "default", "via", gateway, netns=host.netns)
            host.address, host.addresses = address, [address]
            host.network = host.make_network()
            (self.external if forwards else self.observed)[host.name] = public
        inward = f"iifname wan dnat to {address};" if forwards else ""
        ports = "" if forwards or keeps_ports else "random"
        rules = f"""table ip router {{
            chain arriving {{ type nat hook prerouting priority -100; {inward} }}
            chain leaving {{ type nat hook postrouting priority 100; oifname wan masquerade {ports}; }}
            chain own {{ type filter hook input priority 0; drop; }}
        }}"""
        script = "echo 1 >/proc/sys/net/ipv4/ip_forward; nft -f -"
        subprocess.run(["ip", "netns", "exec", router, "sh", "-c", script], input=rules, text=True, check=True)
        return router

    @asynccontextmanager
    async def running(self):
        try:
            for host in self.world.hosts:
                await host.network.protect(ON)
                await host.network.start(host.pod_cidr)
                self.pods[host] = await self.world.pod(host)
            yield
        finally:
            for host in self.world.hosts:
                await host.network.stop(leave_pods=False)

    async def step(self, protection: Protection = ON) -> None:
        for host in self.world.hosts:
            status = await host.network.protect(protection)
            node = msgspec.to_builtins(host.node())
            node["metadata"]["annotations"] = {OBSERVED_ADDRESS: self.observed.get(host.name, "")}
            external = (
                [{"type": "ExternalIP", "address": self.external[host.name]}] if host.name in self.external else []
            )
            node["status"]["addresses"] = [*node["status"]["addresses"], *external]
            node["status"]["conditions"] = [
                {"type": "Ready", "status": "True"},
                {"type": podencryption.CONDITION, "status": "True", "message": status.message},
            ]
            self.world.nodes[host.name] = Node.from_dict(with_fields(node, status.fields))
        await self.world.sync()

    async def delivers(self, source: str, destination: str, address: str, timeout_s: float = 2) -> bool:
        """Whether a new connection from one namespace to another carries several full packets."""
        with await self.world.in_netns(destination, socket.create_server, ("", 0)) as listener, suppress(OSError):
            target = (address, listener.getsockname()[1])
            with await self.world.in_netns(source, socket.create_connection, target, timeout_s) as near:
                far, _ = listener.accept()
                with far, far.makefile("rb") as stream:
                    far.settimeout(PATIENCE_S)
                    near.sendall(PAYLOAD)
                    return await asyncio.to_thread(stream.read, len(PAYLOAD)) == PAYLOAD
        return False

    async def connect(self, *pairs) -> None:
        """Wait until the pods of each pair of hosts reach each other."""
        async with asyncio.timeout(4 * PATIENCE_S):
            for one, other in pairs:
                while not await self.delivers(self.pods[one].netns, self.pods[other].netns, self.pods[other].address):
                    await self.step()

    def generation(self) -> int:
        return min(podencryption.published_keys(node).generation for node in self.world.nodes.values())


@pytest.fixture
def sites(bare_world, monkeypatch: pytest.MonkeyPatch) -> Sites:
    monkeypatch.setattr(keeper, "SETTLE_S", 0)
    monkeypatch.setattr(keeper, "SAVE_WAIT_S", None)
    return Sites(bare_world)


async def test_two_home_nodes_and_a_server_stay_connected_through_rotations_and_a_new_public_address(sites):
    server, first, second = sites.world.hosts
    router = sites.router("172.29.77.200", {first: "192.168.1.10", second: "192.168.1.11"})
    everyone = list(permutations(sites.world.hosts, 2))
    async with sites.running():
        await sites.connect(*everyone)
        client, target = sites.pods[server], sites.pods[second]
        async with asyncio.timeout(4 * PATIENCE_S):
            while sites.generation() < 3:
                await sites.step(ROTATING)
                assert await sites.delivers(client.netns, target.netns, target.address, PATIENCE_S)
        sites.world.ip("address", "flush", "dev", "wan", netns=router)
        sites.world.ip("address", "add", "172.29.77.201/24", "dev", "wan", netns=router)
        sites.observed = dict.fromkeys(sites.observed, "172.29.77.201")
        await sites.connect(*everyone)


async def test_homes_with_the_same_private_address_reach_a_server_at_its_external_address(sites):
    """The routers' addresses must be public: a node that members see at a private one counts as in their network."""
    server, first, second = sites.world.hosts
    sites.router("203.0.113.200", {server: "10.0.0.11"}, forwards=True)
    sites.router("203.0.113.201", {first: "192.168.1.10"})
    sites.router("203.0.113.202", {second: "192.168.1.10"})
    async with sites.running():
        await sites.connect((first, server), (server, first), (second, server), (server, second))
        await first.network.stop()
        first.network = first.make_network()
        await first.network.protect(ON)
        await first.network.start(first.pod_cidr)
        await sites.step()
        client, target = sites.pods[server], sites.pods[first]
        assert await sites.delivers(client.netns, target.netns, target.address, PATIENCE_S)


async def test_two_routers_that_keep_port_numbers_need_no_port_forward(sites):
    """Each node's packets open its own router for those of the other."""
    _, first, second = sites.world.hosts
    sites.router("172.29.77.201", {first: "192.168.1.10"}, keeps_ports=True)
    sites.router("172.29.77.202", {second: "192.168.1.11"}, keeps_ports=True)
    async with sites.running():
        await sites.connect((first, second), (second, first))
