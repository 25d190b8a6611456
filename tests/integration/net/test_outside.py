"""Pods and the world outside the cluster: the host's nameservers, and routes with a small MTU."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from dnslib import EDNS0, QTYPE, RCODE, RR, DNSRecord
from dnslib.server import DNSLogger, DNSServer

from steersman_net.dns.upstream import Upstream
from tests.support.patience import PATIENCE_S, until

ZONE = """
www.example.test. 60 CNAME cdn.example.test.
cdn.example.test. 60 CNAME edge.example.test.
edge.example.test. 60 A 192.0.2.7
edge.example.test. 60 AAAA 2001:db8::7
""" + "".join(f"many.example.test. 60 A 192.0.2.{number}\n" for number in range(1, 101))


class Resolver:
    """Answers from `ZONE` and follows CNAMEs. Like some real nameservers, it never truncates."""

    def __init__(self, rcode: int = RCODE.NOERROR) -> None:
        self.rcode = rcode
        self.records = RR.fromZone(ZONE)

    def resolve(self, request: DNSRecord, _handler: Any) -> DNSRecord:
        reply, name = request.reply(), request.q.qname
        reply.header.rcode = self.rcode
        if not self.rcode:
            for record in self.records:
                if record.rname == name and record.rtype in (request.q.qtype, QTYPE.CNAME):
                    reply.add_answer(record)
                    name = record.rdata.label if record.rtype == QTYPE.CNAME else name
        return reply


@contextlib.contextmanager
def serving(*servers: DNSServer) -> Iterator[None]:
    for server in servers:
        server.start_thread()
    try:
        yield
    finally:
        for server in servers:
            server.stop()
            server.server.server_close()


def nameserver(address: str, port: int = 53, rcode: int = RCODE.NOERROR, *, tcp: bool = False) -> DNSServer:
    return DNSServer(Resolver(rcode), address, port, tcp, DNSLogger(logf=lambda _line: None))


def ask(name: str, kind: str = "A", edns: int = 0, tcp: bool = False) -> DNSRecord:
    query = DNSRecord.question(name, kind)
    if edns:
        query.add_ar(EDNS0(udp_len=edns))
    response = query.send("10.96.0.10", 53, tcp=tcp, timeout=PATIENCE_S)
    assert tcp or len(response) <= max(edns, 512)
    return DNSRecord.parse(response)


@pytest.fixture
async def host(bare_world: Any) -> AsyncIterator[Any]:
    """A host whose cluster DNS follows the file `resolv.conf` in its state directory."""
    host = bare_world.hosts[0]
    host.network = host.make_network(resolv_conf=str(host.state / "resolv.conf"))
    await host.network.start(host.pod_cidr)
    await host.network.sync(bare_world.view)
    yield host
    await host.network.stop(leave_pods=False)


@pytest.mark.dns(1)
async def test_cluster_dns_forwards_to_the_nameservers_that_the_host_has_now(bare_world, host):
    pod = await bare_world.pod(host)

    async def lookup(*query: Any) -> DNSRecord:
        return await bare_world.in_netns(pod.netns, ask, *query)

    assert (await lookup("www.example.test")).header.rcode == RCODE.REFUSED
    (host.state / "resolv.conf").write_text("nameserver 10.96.0.10\n")
    assert (await lookup("www.example.test")).header.rcode == RCODE.REFUSED, "it does not forward to itself"
    (host.state / "resolv.conf").write_text("nameserver ::1\nnameserver 127.0.0.53\n")
    assert (await lookup("www.example.test")).header.rcode == RCODE.SERVFAIL, "nothing listens there yet"

    servers = await bare_world.in_netns(host.netns, lambda: [nameserver("127.0.0.53", tcp=tcp) for tcp in (0, 1)])
    with serving(*servers):

        async def resolves() -> bool:
            return bool((await lookup("www.example.test")).rr)

        await until(resolves, "the nameserver is used")
        chain = [str(record.rdata) for record in (await lookup("www.example.test", "AAAA")).rr]
        assert chain == ["cdn.example.test.", "edge.example.test.", "2001:db8::7"]
        plain = await lookup("many.example.test")
        assert plain.header.tc
        assert 0 < len(plain.rr) < 100
        for whole in (await lookup("many.example.test", "A", 4096), await lookup("many.example.test", "A", 0, True)):
            assert (whole.header.tc, len(whole.rr)) == (0, 100)


async def test_a_silent_nameserver_is_skipped_until_it_responds_again(monkeypatch):
    monkeypatch.setattr("steersman_net.dns.upstream.TIMEOUT_S", 0.2)
    first = nameserver("127.0.0.1", 0, RCODE.NXDOMAIN)  # bound, but it does not read yet
    port = first.server.server_address[1]
    upstream = Upstream(lambda: ["127.0.0.1", "127.0.0.2", "127.0.0.3"], port)

    async def responds_with(rcode: int, down: set[str]) -> bool:
        response = await upstream.ask(bytes(DNSRecord.question("www.example.test").pack()), stream=False)
        return response is not None and DNSRecord.parse(response).header.rcode == rcode and upstream.down == down

    with serving(nameserver("127.0.0.2", port, RCODE.REFUSED), nameserver("127.0.0.3", port)):
        await until(lambda: responds_with(RCODE.NOERROR, {"127.0.0.1"}), "the third nameserver answers")
        with serving(first):
            await until(lambda: responds_with(RCODE.NXDOMAIN, set()), "the first nameserver is preferred again")
    upstream.close()
    await asyncio.sleep(0)


async def test_connections_to_the_outside_announce_segments_that_fit_the_route(bare_world, host):
    pod, outside = await bare_world.pod(host), bare_world.switch
    bare_world.ip("addr", "add", "172.29.77.1/24", "dev", "sw0", netns=outside)
    bare_world.ip("route", "add", "172.29.77.1/32", "dev", "eth0", "mtu", "1280", netns=host.netns)
    with await bare_world.in_netns(outside, socket.create_server, ("172.29.77.1", 8080)) as server:
        with await bare_world.in_netns(pod.netns, socket.create_connection, ("172.29.77.1", 8080), PATIENCE_S):
            connection, (client, _) = server.accept()
        with connection:
            assert client == host.address
            assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= 1280 - 40
