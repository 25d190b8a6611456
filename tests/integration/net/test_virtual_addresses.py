"""A Compose service's virtual address, and Docker's resolver address, with real packets."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from dnslib import DNSRecord

from steersman.types import Service
from steersman_common.network.virtualaddresses import ADDRESS_OF, PLACEHOLDER_PORT
from steersman_common.pods.compose import COMPOSE_PROJECT, COMPOSE_SERVICE
from steersman_net.services import ipvs
from steersman_net.services.modes import MODES as ALL_MODES
from tests.integration.net.packets import answering, datagram_socket, tcp, udp
from tests.integration.net.policies import PolicedPods
from tests.support.patience import PATIENCE_S, until

MODES = [mode for mode in ALL_MODES if mode != "ipvs" or ipvs.is_available()]
NUMBERS = {"web": 7, "proxy": 8}


class Project(PolicedPods):
    """The pods and Services of a Compose project."""

    def address(self, name: str) -> str:
        return self.world.family.first((f"10.96.0.{NUMBERS[name]}", f"fd00:10:96::{NUMBERS[name]}"))

    async def container(self, name: str, host: Any) -> Any:
        return await self.pod(f"{name}-{len(self.pods)}-{self.world.entropy.suffix()}", host, **labels(name))

    async def serve(self, name: str, *pods: Any) -> None:
        """Make these pods the service's containers."""
        spec = {"clusterIP": self.address(name), "selector": labels(name), "ports": [PLACEHOLDER_PORT]}
        self._add_service(f"{name}-vip", spec, {ADDRESS_OF: name})
        self._add_service(name, {"clusterIP": "None", "selector": labels(name)}, {})
        self.world.endpoints(f"{name}-vip", list(pods), 9, "UDP")
        await self.sync()

    def _add_service(self, name: str, spec: dict[str, Any], annotations: dict[str, str]) -> None:
        metadata = {"name": name, "namespace": "default", "annotations": annotations}
        self.world.services[f"default/{name}"] = Service.from_dict({"metadata": metadata, "spec": spec})

    async def remove(self, pod: Any) -> None:
        self.pods = {key: entry for key, entry in self.pods.items() if entry[0] is not pod}
        await pod.host.network.detach(pod.uid)
        await self.sync()


def labels(name: str) -> dict[str, str]:
    return {COMPOSE_PROJECT: "shop", COMPOSE_SERVICE: name}


@pytest.fixture
def mode() -> str:
    return "nftables"


@pytest.fixture
async def project(bare_world: Any, mode: str) -> AsyncIterator[Project]:
    hosts = bare_world.hosts = bare_world.hosts[:2]
    try:
        for host in hosts:
            host.network = host.make_network(proxy_mode=mode)
            await host.network.start(host.pod_cidr)
        await bare_world.sync()
        yield Project(bare_world)
    finally:
        for host in hosts:
            await host.network.stop(leave_pods=False)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("mode", "ip_family"), [*((mode, "ipv4") for mode in MODES), ("nftables", "dual"), ("nftables", "ipv6")]
)
async def test_the_address_follows_its_service_on_any_port_and_shows_the_clients_service(project, mode, ip_family):
    world = project.world
    proxy = await project.container("proxy", world.hosts[0])
    await project.serve("proxy", proxy)
    for host in world.hosts:
        web = await project.container("web", host)
        await project.serve("web", web)
        expected = [web.name, project.address("proxy")]
        async with answering(world, web.netns, 8000, web.name):
            assert await world.in_netns(proxy.netns, tcp, project.address("web"), 8000) == expected
            assert (await world.in_netns(web.netns, tcp, project.address("web"), 8000))[0] == web.name
            assert (await world.in_netns(world.hosts[0].netns, tcp, project.address("web"), 8000))[0] == web.name
        async with answering(world, web.netns, 8125, web.name, socket.SOCK_DGRAM):  # the same socket address each time
            assert await world.in_netns(proxy.netns, udp, project.address("web"), 8125, 40000) == expected
    await project.serve("web")
    with pytest.raises(ConnectionRefusedError):
        await world.in_netns(proxy.netns, tcp, project.address("web"), 8000)
    for host in world.hosts:
        assert await host.network.repair(links=False) == 0


@pytest.mark.release
async def test_replicas_and_pods_outside_compose_see_real_sources(project):
    world = project.world
    client = await project.container("web", world.hosts[0])
    replicas = [await project.container("web", host) for host in world.hosts]
    other = await project.pod("other", world.hosts[0])
    await project.serve("web", client, *replicas)
    for server in (*replicas, other):
        async with answering(world, server.netns, 8000, "server"):
            assert await world.in_netns(client.netns, tcp, server.address, 8000) == ["server", client.address]


@pytest.mark.release
async def test_policies_see_the_real_source(project):
    world = project.world
    web = await project.container("web", world.hosts[0])
    clients = [await project.container("proxy", host) for host in world.hosts]
    await project.serve("web", web)
    await project.serve("proxy", *clients)
    async with answering(world, web.netns, 8080, "web"):
        for allowed in ("proxy", "web"):
            await project.policy("network", ingress=[{"from": [{"podSelector": {"matchLabels": labels(allowed)}}]}])
            for client in clients:
                assert await project.reaches(client, project.address("web")) == (allowed == "proxy")


@pytest.mark.release
async def test_datagrams_between_fixed_ports_reach_the_replacement_of_the_pod_that_spoke_first(project):
    """What the server sends counts as a reply to the old pod, until that conntrack entry is deleted."""
    world = project.world
    web = await project.container("web", world.hosts[0])
    old = await project.container("proxy", world.hosts[1])
    await project.serve("web", web)
    await project.serve("proxy", old)
    with await world.in_netns(web.netns, datagram_socket, "", 5000) as server:
        with await world.in_netns(old.netns, datagram_socket, "", 5000) as first:
            first.sendto(b"hello", (project.address("web"), 5000))
            assert await asyncio.to_thread(server.recvfrom, 100) == (b"hello", (project.address("proxy"), 5000))
        new = await project.container("proxy", world.hosts[1])
        await project.serve("proxy", new)
        await project.remove(old)
        with await world.in_netns(new.netns, datagram_socket, "", 5000) as second:
            server.sendto(b"again", (project.address("proxy"), 5000))
            assert await asyncio.to_thread(second.recv, 100) == b"again"


@pytest.mark.dns(1)
async def test_dockers_resolver_answers_a_bare_name_and_leaves_port_53_to_the_pod(project):
    world = project.world
    proxy = await project.container("proxy", world.hosts[0])
    await project.serve("web")

    async def addresses(*, over_tcp: bool = False) -> list[str]:
        query = DNSRecord.question("web")
        reply = await world.in_netns(proxy.netns, lambda: query.send("127.0.0.11", tcp=over_tcp, timeout=PATIENCE_S))
        return [str(record.rdata) for record in DNSRecord.parse(reply).rr]

    async with answering(world, proxy.netns, 53, "pihole", socket.SOCK_DGRAM):
        await until(addresses, "the DNS server knows the pod and the service")
        assert await addresses() == await addresses(over_tcp=True) == [project.address("web")]
        assert (await world.in_netns(proxy.netns, udp, "127.0.0.1", 53))[0] == "pihole"


@pytest.mark.release
@pytest.mark.dns(1)
async def test_the_resolver_does_not_open_a_pods_loopback_to_its_node(project):
    world = project.world
    host = world.hosts[0]
    pod = await project.container("web", host)
    world.ip("route", "add", "127.0.0.99", "via", pod.address, "dev", "st-br0", "table", "local", netns=host.netns)
    assert await world.in_netns(pod.netns, Path("/proc/sys/net/ipv4/conf/all/route_localnet").read_text) == "1\n"
    async with answering(world, pod.netns, 8080, "web"):
        assert await project.reaches(host, pod.address)
        assert not await project.reaches(host, "127.0.0.99")
