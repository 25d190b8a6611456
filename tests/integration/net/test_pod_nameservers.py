"""A Compose service's `dns` key, with real packets. Each nameserver gives every name its own address."""

from __future__ import annotations

import asyncio
import contextlib
import socket

import pytest
from dnslib import RCODE, RR, A, DNSRecord

from steersman.types import Service
from steersman.types.networking import NetworkPolicy
from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, ContainerOptions, encoded
from tests.integration.net.policies import PolicedPods
from tests.support.patience import PATIENCE_S, until

pytestmark = pytest.mark.dns(1)

OF_NODE, OF_POD, OF_PEER = "192.0.2.1", "192.0.2.2", "192.0.2.3"
OUTSIDE = "mail.partner.example"


@contextlib.asynccontextmanager
async def nameserver(world, netns, answer):
    """Serve UDP and TCP, and yield the names that were asked. `answer` is an address, or a function of the query."""
    asked = []

    async def respond(query):
        record = DNSRecord.parse(query)
        asked.append(str(record.q.qname))
        if callable(answer):
            return await answer(query)
        reply = record.reply()
        reply.add_answer(RR(record.q.qname, rdata=A(answer)))
        return reply.pack()

    def listen():
        datagrams = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        datagrams.bind(("127.0.0.1" if netns == world.hosts[0].netns else "", 53))
        return datagrams, socket.create_server(datagrams.getsockname())

    async def serve_stream(reader, writer):
        reply = await respond(await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big")))
        writer.write(len(reply).to_bytes(2, "big") + reply)
        writer.close()

    async def serve_datagram(query, client):
        datagrams.sendto(await respond(query), client)

    async def serve_datagrams():
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(serve_datagram(*await asyncio.get_running_loop().sock_recvfrom(datagrams, 4096)))

    datagrams, streams = await world.in_netns(netns, listen)
    with datagrams:
        async with await asyncio.start_server(serve_stream, sock=streams):
            task = asyncio.create_task(serve_datagrams())
            try:
                yield asked
            finally:
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)


class Project(PolicedPods):
    async def container(self, name, *dns, host=0):
        annotations = {CONTAINER_OPTIONS: encoded(ContainerOptions(dns=dns))}
        labels = {COMPOSE_PROJECT: "shop", "app": name}
        pod = await self.pod(name, self.world.hosts[host], annotations=annotations, **labels)
        spec = {"clusterIP": "None", "selector": labels}
        self.world.services[f"default/{name}"] = Service.from_dict(
            {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
        )
        self.world.endpoints(name, [pod], 53, "UDP")
        await self.sync()
        if host == 0:
            await until(lambda: self._knows(pod, name), "the DNS server knows the pod")
        return pod

    async def _knows(self, pod, name):
        return await self.lookup(pod, name) == pod.address

    async def send(self, pod, query, *, tcp=False):
        return await self.world.in_netns(pod.netns, lambda: query.send("127.0.0.11", tcp=tcp, timeout=PATIENCE_S))

    async def lookup(self, pod, name=OUTSIDE, *, tcp=False):
        """Return the address, or else the response code."""
        query = DNSRecord.question(name)
        reply = DNSRecord.parse(await self.send(pod, query, tcp=tcp))
        assert (reply.header.id, str(reply.q.qname)) == (query.header.id, f"{name}.")
        return str(reply.a.rdata) if reply.rr else RCODE[reply.header.rcode]


@pytest.fixture
async def project(bare_world, tmp_path):
    """The first node's own nameserver is on its loopback."""
    hosts = bare_world.hosts = bare_world.hosts[:2]
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    hosts[0].network = hosts[0].make_network(resolv_conf=str(tmp_path / "resolv.conf"))
    try:
        for host in hosts:
            await host.network.start(host.pod_cidr)
        await bare_world.sync()
        async with nameserver(bare_world, hosts[0].netns, OF_NODE):
            yield Project(bare_world)
    finally:
        for host in hosts:
            await host.network.stop(leave_pods=False)


@pytest.mark.release
async def test_each_pod_asks_its_own_servers_and_still_resolves_its_project(project):
    world = project.world
    peer = await project.container("peer", host=1)
    expected = {
        await project.container("plain"): OF_NODE,
        await project.container("circular", "127.0.0.11", "10.96.0.10"): OF_NODE,
        await project.container("by-address", peer.address): OF_PEER,
        await project.container("by-name", "peer"): OF_PEER,
    }
    async with nameserver(world, peer.netns, OF_PEER) as asked:
        for tcp in (False, False, True):
            for pod, address in expected.items():
                assert await project.lookup(pod, tcp=tcp) == address
                assert await project.lookup(pod, "peer", tcp=tcp) == peer.address
        assert set(asked) == {f"{OUTSIDE}."}


async def test_loopback_is_the_pods_own_and_never_the_nodes(project):
    pihole = await project.container("pihole", "127.0.0.1")
    assert await project.lookup(pihole) == await project.lookup(pihole, tcp=True) == "SERVFAIL"
    async with nameserver(project.world, pihole.netns, OF_POD):
        assert await project.lookup(pihole) == await project.lookup(pihole, tcp=True) == OF_POD


@pytest.mark.release
@pytest.mark.parametrize(("annotations", "refusal"), [({}, "SERVFAIL"), ({INTERNAL_NETWORK: "true"}, "NXDOMAIN")])
async def test_a_query_reaches_only_what_the_pods_policies_allow(project, annotations, refusal):
    world = project.world
    peer = await project.container("peer", host=1)
    web = await project.container("web", peer.address)

    async def allow(name):
        metadata = {"name": "egress", "namespace": "default", "annotations": annotations}
        rule = {"to": [{"podSelector": {"matchLabels": {"app": name}}}]}
        spec = {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Egress"], "egress": [rule]}
        project.policies["default/egress"] = NetworkPolicy.from_dict({"metadata": metadata, "spec": spec})
        await project.sync()

    async with nameserver(world, peer.netns, OF_PEER) as asked:
        await allow("peer")
        assert await project.lookup(web) == OF_PEER
        await allow("other")
        asked.clear()
        assert await project.lookup(web) == await project.lookup(web, tcp=True) == refusal
        assert not asked


@pytest.mark.release
async def test_a_server_that_forwards_back_is_asked_once_and_then_the_next_one(project):
    world = project.world
    peer = await project.container("peer", host=1)
    pihole = await project.container("pihole", "127.0.0.1", peer.address)

    async def forward(query):
        return await project.send(pihole, DNSRecord.parse(query))

    async with nameserver(world, pihole.netns, forward) as asked, nameserver(world, peer.netns, OF_PEER):
        answers = await asyncio.gather(*(project.lookup(pihole, name) for name in (OUTSIDE, OUTSIDE.upper())))
        assert answers == [OF_PEER, OF_PEER]
        assert [name.lower() for name in asked].count(f"{OUTSIDE}.") == 1


@pytest.mark.release
async def test_a_restarted_agent_keeps_the_servers_before_it_attaches_the_pod(project, tmp_path):
    world = project.world
    host = world.hosts[0]
    pihole = await project.container("pihole", "127.0.0.1")
    await host.network.stop()
    host.network = host.make_network(resolv_conf=str(tmp_path / "resolv.conf"))
    await project.update(host)
    await host.network.start(host.pod_cidr)
    await project.container("later")
    async with nameserver(world, pihole.netns, OF_POD):
        assert await project.lookup(pihole) == OF_POD
