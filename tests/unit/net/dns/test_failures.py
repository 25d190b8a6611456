"""The DNS server's record of failed lookups, over real sockets."""

import asyncio
import socket
from unittest.mock import MagicMock

import msgspec
from dnslib import DNSRecord

from steersman_net.dns.failures import REPORT_PREFIX, RecentResponses, ReportRequest, count_lookups
from steersman_node.inspection import names
from tests.support.patience import PATIENCE_S
from tests.unit.net.dns.conftest import make_server

SEARCHES = ("default.svc.cluster.local", "svc.cluster.local", "cluster.local")
POD = "127.0.0.2"


def look_up_and_ask(address):
    request = ReportRequest(POD, 60, SEARCHES)
    with socket.socket(type=socket.SOCK_DGRAM) as pod:
        pod.settimeout(PATIENCE_S)
        pod.bind((POD, 0))
        pod.connect(address)
        for name in ("web.default", "web.default.svc.cluster.local", "wbe", "db.other.svc.cluster.local") * 3:
            for candidate in (*(f"{name}.{domain}" for domain in SEARCHES), name):
                pod.send(DNSRecord.question(candidate).pack())
                if DNSRecord.parse(pod.recv(512)).rr:
                    break
        assert count_lookups(address, request) == {"wbe": 3, "db.other": 3}
        pod.send(REPORT_PREFIX + msgspec.json.encode(request))
        assert b"wbe" not in pod.recv(512)
    assert count_lookups(address, request) == {"wbe": 3, "db.other": 3}
    assert count_lookups(address, ReportRequest(POD, 0, SEARCHES)) == {}
    assert count_lookups(address, ReportRequest(POD, 60, SEARCHES, services=True)) == {"web.default.svc": 6}


async def test_only_the_host_learns_of_failures_and_search_domains_cause_none(monkeypatch):
    monkeypatch.setattr("steersman_net.dns.failures.REPORT_TIMEOUT_S", PATIENCE_S)
    server, _ = make_server()
    with socket.socket(type=socket.SOCK_DGRAM) as datagrams, socket.create_server(("127.0.0.1", 0)) as streams:
        datagrams.bind(("127.0.0.1", 0))
        datagrams.setblocking(False)
        await server.start(datagrams, streams)
        try:
            await asyncio.to_thread(look_up_and_ask, datagrams.getsockname())
        finally:
            await server.stop()


def test_the_lookups_of_steer_why_do_not_count_as_the_pods(monkeypatch):
    server, _ = make_server()
    recent = RecentResponses()
    channel = MagicMock()
    channel.__enter__.return_value = channel

    def answer(query):
        channel.recv.return_value = server.respond(bytes(query), stream=False)
        recent.record(POD, channel.recv.return_value, now=0)

    channel.send.side_effect = answer
    monkeypatch.setattr(socket, "socket", lambda *_: channel)
    assert names._query("127.0.0.1", "web.default.svc.cluster.local", "A") == ("10.96.0.7",)
    assert names._query("127.0.0.1", "wbe.default.svc.cluster.local", "A") == ()
    for services in (True, False):
        assert recent.report(msgspec.json.encode(ReportRequest(POD, 60, SEARCHES, services)), now=1) == b"{}"
