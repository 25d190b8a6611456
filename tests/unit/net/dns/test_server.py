from __future__ import annotations

import pytest
from dnslib import EDNS0, QTYPE, RCODE, RR, A, DNSHeader, DNSQuestion, DNSRecord
from hypothesis import given
from hypothesis import strategies as st

from steersman_net.dns.server import Question
from tests.unit.net.dns.conftest import add, make_server


def ask(server, name, kind="A", *, stream=False, edns=0, number=7):
    question = DNSRecord(DNSHeader(id=number, rd=1), q=DNSQuestion(name, getattr(QTYPE, kind)))
    if edns:
        question.add_ar(EDNS0(udp_len=edns))
    answer = server.respond(bytes(question.pack()), stream=stream)
    return DNSRecord.parse(answer) if isinstance(answer, bytes) else answer


def test_an_answer_carries_the_question_in_the_case_it_was_asked():
    server, _ = make_server()
    reply = ask(server, "WEB.default.SVC.cluster.local")
    assert str(reply.q.qname) == "WEB.default.SVC.cluster.local."
    assert str(reply.rr[0].rdata) == "10.96.0.7"
    assert (reply.header.aa, reply.header.rd, reply.header.ra) == (1, 1, 0)


def test_a_remembered_answer_has_the_number_of_its_own_question_and_dies_with_the_zones_change():
    server, zone = make_server()
    assert ask(server, "web.default.svc.cluster.local", number=1).header.id == 1
    again = ask(server, "web.default.svc.cluster.local", number=2)
    assert (again.header.id, str(again.rr[0].rdata)) == (2, "10.96.0.7")
    zone.update("default/web", None)
    assert ask(server, "web.default.svc.cluster.local", number=3).header.rcode == RCODE.NXDOMAIN


@pytest.mark.parametrize("name", ["example.org", "away.default.svc.cluster.local", "1.2.0.192.in-addr.arpa"])
def test_no_query_of_an_internal_client_is_forwarded(name):
    server, zone = make_server(["192.0.2.53"])
    add(zone, "away", {"type": "ExternalName", "externalName": "example.org"})
    server.internal_clients = frozenset(["10.244.1.5"])
    query = bytes(DNSRecord.question(name).pack())
    assert DNSRecord.parse(server.respond(query, stream=False, client="10.244.1.5")).header.rcode == RCODE.NXDOMAIN
    assert isinstance(server.respond(query, stream=False, client="10.244.1.6"), Question)


def test_negative_answers_carry_the_soa():
    server, _ = make_server()
    for name, rcode in (("nope.default.svc.cluster.local", RCODE.NXDOMAIN), ("svc.cluster.local", RCODE.NOERROR)):
        reply = ask(server, name)
        assert reply.header.rcode == rcode
        assert [record.rtype for record in reply.auth] == [QTYPE.SOA]


def test_a_cname_inside_the_cluster_is_followed():
    server, _ = make_server()
    reply = ask(server, "near.default.svc.cluster.local")
    assert [QTYPE[record.rtype] for record in reply.rr] == ["CNAME", "A"]


async def test_an_external_name_is_answered_with_the_addresses_that_it_leads_to(monkeypatch):
    server, zone = make_server(["192.0.2.53"])
    add(zone, "away", {"type": "ExternalName", "externalName": "example.org"})
    questions = []

    async def answer(query, *, stream):
        question = DNSRecord.parse(query)
        questions.append((str(question.q.qname), stream))
        reply = question.reply()
        reply.add_answer(RR("example.org", QTYPE.A, rdata=A("192.0.2.7"), ttl=60))
        return reply.pack()

    monkeypatch.setattr(server._upstream, "ask", answer)
    question = ask(server, "away.default.svc.cluster.local")
    reply = DNSRecord.parse(await server._resolve(question, stream=False))
    assert questions == [("example.org.", False)]
    assert str(reply.q.qname) == "away.default.svc.cluster.local."
    assert [str(record.rdata) for record in reply.rr] == ["example.org.", "192.0.2.7"]
    assert ask(server, "away.default.svc.cluster.local", "CNAME").rr[0].rtype == QTYPE.CNAME

    async def silent(_query, *, stream):
        return None

    monkeypatch.setattr(server._upstream, "ask", silent)
    assert DNSRecord.parse(await server._resolve(question, stream=False)).header.rcode == RCODE.SERVFAIL


@pytest.mark.parametrize(
    ("change", "rcode"),
    [
        ({"q": DNSQuestion("example.org", QTYPE.A)}, RCODE.REFUSED),
        ({"q": DNSQuestion("cluster.local", QTYPE.AXFR)}, RCODE.REFUSED),
        ({"q": DNSQuestion("web.default.svc.cluster.local", QTYPE.A, 3)}, RCODE.REFUSED),
        ({"header": DNSHeader(id=7, opcode=4), "q": DNSQuestion("cluster.local", QTYPE.SOA)}, RCODE.NOTIMP),
    ],
)
def test_a_refusal_repeats_the_question_and_speaks_edns_to_who_does(change, rcode):
    server, _ = make_server()
    for edns in (False, True):
        question = DNSRecord(**{"header": DNSHeader(id=7), **change})
        if edns:
            question.add_ar(EDNS0(udp_len=1232))
        reply = DNSRecord.parse(server.respond(bytes(question.pack()), stream=False))
        assert (reply.header.rcode, reply.header.id, reply.questions) == (rcode, 7, question.questions)
        assert [extra.rtype for extra in reply.ar] == [QTYPE.OPT] * edns


def test_what_does_not_fit_a_datagram_is_cut_and_whole_by_tcp():
    server, _ = make_server()
    plain = ask(server, "crowd.default.svc.cluster.local")
    assert (plain.header.tc, len(plain.rr)) == (1, 28), "as many as fit, and that there are more"
    more = ask(server, "crowd.default.svc.cluster.local", edns=65535)
    assert (more.header.tc, len(more.rr)) == (1, 73)
    whole = ask(server, "crowd.default.svc.cluster.local", stream=True)
    assert (whole.header.tc, len(whole.rr)) == (0, 120)


def test_clients_are_spread_by_turning_the_answer():
    server, _ = make_server()
    first = {
        str(ask(server, "crowd.default.svc.cluster.local", stream=True, number=number).rr[0].rdata)
        for number in range(9)
    }
    assert len(first) == 9


def test_names_outside_are_refused_or_asked_elsewhere():
    alone, _ = make_server()
    assert ask(alone, "example.org").header.rcode == RCODE.REFUSED
    forwarding, _ = make_server(["192.0.2.53"])
    assert isinstance(forwarding.respond(bytes(DNSRecord.question("example.org").pack()), stream=False), Question)


@pytest.mark.parametrize("kind", ["AAAA", "MX", "HTTPS"])
def test_other_types_of_a_name_that_exists_have_no_answer(kind):
    server, _ = make_server()
    reply = ask(server, "web.default.svc.cluster.local", kind)
    assert (reply.header.rcode, reply.rr) == (RCODE.NOERROR, [])


@given(st.binary(max_size=200))
def test_garbage_never_raises_and_never_starts_a_conversation_of_answers(data):
    server, _ = make_server()
    for stream in (False, True):
        answer = server.respond(data, stream=stream)
        if len(data) < 12 or data[2] & 0x80:
            assert answer is None
        else:
            assert isinstance(answer, bytes)
            assert answer[:2] == data[:2]
            assert answer[2] & 0x80


@given(st.data())
def test_a_damaged_question_is_answered_all_the_same(data):
    server, _ = make_server()
    query = bytearray(DNSRecord.question("web.default.svc.cluster.local", "SRV").pack())
    for _ in range(data.draw(st.integers(1, 4))):
        query[data.draw(st.integers(3, len(query) - 1))] = data.draw(st.integers(0, 255))
    assert isinstance(server.respond(bytes(query), stream=False), bytes)
