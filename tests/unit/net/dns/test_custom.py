"""The ConfigMap `coredns-custom`, from its text to the DNS server's responses."""

import pytest
from dnslib import RCODE, RR, DNSRecord
from hypothesis import given
from hypothesis import strategies as st

from steersman_common.corefile import parse
from steersman_net.clusterstate import ClusterState
from steersman_net.dns.custom import CustomNames
from steersman_net.dns.server import Question
from steersman_net.dns.upstream import Upstream
from steersman_net.view import NetworkView
from tests.unit.net.dns.conftest import add, make_server

WEB = "web.default.svc.cluster.local"
DATA = {
    "main.override": rf"""
        rewrite name login.example {WEB}
        rewrite stop {{
            name regex (.*)\.svc\.example\.$ {{1}}.default.svc.cluster.local
            answer name (.*)\.default\.svc\.cluster\.local {{1}}.svc.example
        }}
        hosts {{
            192.0.2.1 one.example  # a comment
        }}
        forward corp 192.0.2.54:5353 {{
            except public.corp
        }}""",
    "zones.server": r"""
        lan:53, home 192.0.2.0/24 {
            errors
            hosts /etc/coredns/custom/names {
                2001:db8::7 nas.lan
                fallthrough lan
            }
            rewrite continue name prefix old- new-
            rewrite name suffix .apps.lan .lan answer auto
            forward . 192.0.2.55
            acl {
                block type A net 10.244.9.0/24
            }
        }
        local {
            forward . 192.0.2.56
        }
        again {
            rewrite name a.again one.example
            forward . 127.0.0.1
        }
        wild {
            template IN A {
                match "^ip-(?P<a>\d+)-(\d+)\.wild\.$"
                answer "{{ .Name }} 60 IN A 192.0.{{ .Group.a }}.{{ index .Match 2 }}"
                fallthrough
            }
            template IN A {
                answer "{{.Name}} IN CNAME nas.lan"
            }
            template ANY AAAA {
                rcode NXDOMAIN
            }
        }
        zone {
            file /etc/coredns/custom/db
        }""",
    "names": "192.0.2.7 NAS.lan\n192.0.2.8 new-tv.lan tv.home\n",
    "db": """$TTL 1h
@ IN SOA ns admin (1 ; serial
    2h 1h 2w 60)
  IN 5m A 192.0.2.9
www CNAME @
*.apps in a 192.0.2.10
a.b TXT "x; (y)"
_http._tcp SRV 0 1 80 www
loop CNAME loop
""",
}
LIKE_COREDNS = [
    ("one.example", "A", "192.0.2.1"),
    ("NAS.lan", "A", "192.0.2.7"),
    ("nas.lan", "AAAA", "2001:db8::7"),
    ("tv.home", "AAAA", "NOERROR"),
    ("7.2.0.192.in-addr.arpa", "PTR", "nas.lan."),
    ("ip-2-3.wild", "A", "192.0.2.3"),
    ("ip-2-300.wild", "A", "SERVFAIL"),
    ("x.y.wild", "A", "nas.lan. 192.0.2.7"),
    ("x.wild", "AAAA", "NXDOMAIN"),
    ("x.wild", "MX", "SERVFAIL"),
    ("www.zone", "A", "zone. 192.0.2.9"),
    ("x.y.apps.zone", "A", "192.0.2.10"),
    ("a.b.zone", "TXT", '"x; (y)"'),
    ("_http._tcp.zone", "SRV", "0 1 80 www.zone."),
    ("b.zone", "A", "NOERROR"),
    ("c.zone", "A", "NXDOMAIN"),
]


@pytest.fixture
def server(monkeypatch):
    async def answer_with_own_address(_self, query, address, port):
        reply = DNSRecord.parse(query).reply()
        reply.add_answer(*RR.fromZone(f"{reply.q.qname} TXT {address}:{port}"))
        return bytes(reply.pack())

    monkeypatch.setattr(Upstream, "_ask_by_datagram", answer_with_own_address)
    server, zone = make_server(["192.0.2.53"])
    add(zone, "nas", {"type": "ExternalName", "externalName": "nas.lan"})
    customize(server, DATA)
    return server


def customize(server, data):
    server.customize(CustomNames(data, server._zone, "10.96.0.10", lambda: ["192.0.2.53"]))


async def lookup(server, name, kind="A", client="10.244.0.2"):
    response = server.respond(bytes(DNSRecord.question(name, kind).pack()), stream=False, client=client)
    if isinstance(response, Question):
        response = await server._resolve(response, stream=False)
    reply = DNSRecord.parse(response)
    assert all(record.rname == name for record in reply.rr[:1])
    return " ".join(str(record.rdata) for record in reply.rr) or RCODE[reply.header.rcode]


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        *LIKE_COREDNS,
        ("old-tv.apps.lan", "A", "192.0.2.8"),
        ("loop.zone", "A", "SERVFAIL"),
        (WEB, "A", "10.96.0.7"),
        ("login.example", "A", "10.96.0.7"),
        ("web.svc.example", "A", "10.96.0.7"),
        ("nas.default.svc.cluster.local", "A", "nas.lan. 192.0.2.7"),
        ("a.again", "A", "192.0.2.1"),
        ("other.home", "A", "NXDOMAIN"),
        ("other.example", "TXT", '"192.0.2.53:53"'),
        ("git.corp", "TXT", '"192.0.2.54:5353"'),
        ("www.public.corp", "TXT", '"192.0.2.53:53"'),
        ("other.lan", "TXT", '"192.0.2.55:53"'),
        ("other.plan", "TXT", '"192.0.2.53:53"'),
    ],
)
async def test_answers(server, name, kind, expected):
    assert await lookup(server, name, kind) == expected


async def test_cached_answers_bypass_neither_a_new_configuration_nor_an_acl(server):
    assert await lookup(server, WEB) == "10.96.0.7"
    customize(server, {"a.override": f"hosts {{\n 192.0.2.1 {WEB}\n}}"})
    assert await lookup(server, WEB) == "192.0.2.1"
    customize(server, {"a.override": "acl {\n allow net 10.244.0.0/24\n block\n}"})
    assert await lookup(server, WEB) == "10.96.0.7"
    assert await lookup(server, WEB, client="10.244.1.2") == "REFUSED"


async def test_an_invalid_acl_fails_closed(server):
    customize(server, {"a.override": "acl corp {\n block net nonsense\n}"})
    assert await lookup(server, "git.corp") == "REFUSED"


def test_a_supported_configuration_has_no_problems():
    assert parse(DATA).problems == ()


@pytest.mark.parametrize(
    ("key", "text", "problem"),
    [
        ("Corefile", "lan {\n}", "must end in .server"),
        ("a.server", "lan {\n errors", "'}' is missing"),
        ("a.server", "lan:5353 {\n errors\n}", "port 53"),
        ("a.server", "hosts {\n 192.0.2.1 a\n}", "ends in .override"),
        ("a.server", "lan {\n hosts {\n 192.0.2.1 a.home\n}\n}", "in other zones"),
        ("a.override", "lan:53 {\n errors\n}", "ends in .server"),
        ("a.override", "\nk8s_external lan", "a.override, line 2: 'k8s_external' is ignored"),
        ("a.override", "forward . dns.example", "IPv4 or IPv6 address"),
        ("a.override", "forward . 192.0.2.1 {\n next NXDOMAIN\n}", "'next NXDOMAIN' is ignored"),
        ("a.override", "hosts {\n 192.0.2.1 *.lan\n}", "wildcards"),
        ("a.override", "file db.lan", "as the key 'db.lan'"),
        ("a.override", "acl {\n block", "restricts nobody"),
        ("a.server", ":53 {\n kubernetes {\n endpoint_pod_names\n}\n}", "'endpoint_pod_names' is ignored"),
        ("a.override", "rewrite name regex ( a", "regular expression"),
        ("a.override", "rewrite name regex a {1}", "uses a group"),
        ("a.override", "rewrite name a 192.0.2.1", "not a DNS name"),
        ("a.override", 'template IN A {\n answer "{{ .Remote }} A 192.0.2.1"\n}', "'.Remote' is not supported"),
        ("a.override", 'template IN A {\n answer "{{ .Name }} A nas"\n}', "invalid"),
        pytest.param("a.override", "#" * 300_000, "exceeds 256 KiB", id="large"),
    ],
)
def test_whatever_has_no_effect_is_reported(key, text, problem):
    (message,) = parse({key: text}).problems
    assert problem in message


@given(st.sampled_from(list(DATA)), st.integers(0, 1200), st.integers(0, 20), st.text('{}" \n.*(é0', max_size=3))
def test_a_damaged_configuration_still_has_the_default_block(key, start, length, insertion):
    assert "." in parse(DATA | {key: DATA[key][:start] + insertion + DATA[key][start + length :]}).blocks


def test_the_dns_process_gets_the_configuration_only_when_it_changes():
    state = ClusterState("node-1")
    state.view = NetworkView(custom_dns=DATA)
    assert state.dns_update(()).custom == DATA
    assert state.dns_update(()) is None
    assert state.dns_update(["default/web"]).custom is None
    state.view = NetworkView()
    assert state.dns_update(()).custom == {}


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("near.default.svc.cluster.local", f"{WEB}. 10.96.0.7"),
        ("login.example", "10.96.0.7"),
        ("one.example", "192.0.2.1"),
        ("db.corp", "NXDOMAIN"),
        ("away.default.svc.cluster.local", "example.org."),  # without an address
    ],
)
async def test_an_internal_client_gets_the_answers_that_need_no_other_server(server, name, expected):
    add(server._zone, "away", {"type": "ExternalName", "externalName": "example.org"})
    server.internal_clients = frozenset(["10.244.0.2"])
    assert await lookup(server, name) == expected


async def test_a_template_against_ipv6_does_not_hide_services_from_an_internal_client(server):
    """To musl, NXDOMAIN for one type means that the name does not exist."""
    customize(server, {"ipv4.override": "template ANY AAAA {\n rcode NOERROR\n}"})
    server.internal_clients = frozenset(["10.244.0.2"])
    assert await lookup(server, WEB, "AAAA") == "NOERROR"
