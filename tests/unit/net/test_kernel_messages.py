"""What is read from and written to netlink by hand."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman_common.network.ipfamilies import IPV4
from steersman_net.kernel import conntrack, nft, tables, watch
from steersman_net.kernel.fixedrules import family_table
from steersman_net.kernel.ruleset import RuleTable
from steersman_net.view import HostNetwork


def message(kind, body=b""):
    return struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body + b"\0" * (-len(body) % 4)


def link(index, flags):
    return struct.pack("=BBHiII", 0, 0, 0, index, flags, 0)


def test_removals_and_own_links_that_go_down_are_hints_and_pods_that_start_are_not():
    new_pod = message(watch.RTM_NEWLINK, link(9, 0)) + message(watch.RTM_NEWLINK, link(9, watch.IFF_UP))
    assert not watch.links_disturbed(new_pod, {3, 4})
    assert watch.links_disturbed(new_pod + message(watch.RTM_NEWLINK, link(3, 0)), {3, 4})
    assert not watch.links_disturbed(message(watch.RTM_NEWLINK, link(3, watch.IFF_UP)), {3, 4})
    assert watch.links_disturbed(new_pod + message(watch.RTM_DELROUTE, bytes(12)), {3, 4})


def test_a_committed_transaction_is_a_hint():
    assert not watch.rules_changed(message(nft.GET_GENERATION))
    assert watch.rules_changed(message(nft.GET_GENERATION, b"12345") + message(nft.NEW_GENERATION))


@given(st.binary(max_size=300))
def test_garbage_from_a_socket_raises_nothing(data):
    watch.links_disturbed(data, {1})
    watch.rules_changed(data)
    nft.parse_generation(data)


def test_the_generation_is_read_from_the_kernels_answer():
    attribute = struct.pack("=HH", 8, nft.NFTA_GEN_ID) + struct.pack(">I", 4711)
    assert nft.parse_generation(message(nft.NEW_GENERATION, bytes(4) + attribute)) == 4711


def attribute(kind, payload):
    return struct.pack("=HH", 4 + len(payload), kind) + payload + b"\0" * (-len(payload) % 4)


def flow(address_kind, address, port_kind, port):
    numbers = attribute(conntrack.CTA_PROTO_NUM, b"\x11") + attribute(port_kind, struct.pack(">H", port))
    return attribute(conntrack.CTA_TUPLE_IP, attribute(address_kind, bytes(address))) + attribute(
        conntrack.CTA_TUPLE_PROTO, numbers
    )


def test_connections_are_known_by_where_they_go_and_who_answers():
    key = flow(conntrack.CTA_IP_DST[IPV4], (10, 96, 0, 7), conntrack.CTA_PROTO_DST_PORT, 53)
    reply = flow(conntrack.CTA_IP_SRC[IPV4], (10, 244, 1, 5), conntrack.CTA_PROTO_SRC_PORT, 5353)
    entry = attribute(conntrack.CTA_TUPLE_ORIG | conntrack.NESTED, key) + attribute(conntrack.CTA_TUPLE_REPLY, reply)
    found = conntrack.Entry((17, "10.96.0.7", 53), (17, "10.244.1.5", 5353), key)
    assert list(conntrack.entries(iter([entry, b"", entry[:-9]]))) == [found]
    assert key in conntrack.deletion(key)


@pytest.mark.parametrize(
    ("destination", "endpoint", "stale"),
    [
        (("10.96.0.7", 53), ("10.244.1.5", 53), True),  # which left
        (("10.244.1.5", 53), ("10.244.1.5", 53), False),  # spoken to directly
        (("10.96.0.7", 53), ("10.244.1.6", 53), False),  # which serves
        (("10.96.0.8", 53), ("10.96.0.8", 53), True),  # sent before anything stood behind that address
        (("127.0.0.1", 30053), ("127.0.0.1", 30053), True),  # a port of the host, likewise
        (("192.0.2.1", 30053), ("192.0.2.1", 30053), False),  # of another host
    ],
)
def test_what_leads_nowhere_any_more_is_forgotten(destination, endpoint, stale):
    entry = conntrack.Entry((17, *destination), (17, *endpoint), b"")
    opened = {(17, "10.96.0.8", 53), (17, "", 30053)}
    assert conntrack._is_stale(entry, {(17, "10.244.1.5", 53)}, opened, {(17, "10.244.1.6", 53)}) is stale


def test_of_tcp_only_unanswered_connections_are_asked_for():
    open_ones_too = struct.pack(">I", conntrack.TRANSLATED | conntrack.SEEN_REPLY)
    assert open_ones_too in conntrack.question(6)
    assert open_ones_too not in conntrack.question(17)
    for protocol in (6, 17, 132):
        message = conntrack.question(protocol)
        assert struct.unpack_from("=I", message)[0] == len(message)


def test_a_listed_table_compares_equal_to_what_was_written():
    host, services = HostNetwork("n", "172.29.0.101"), RuleTable()
    expected = tables.expected_content(family_table(host, "10.244.1.0/24", services))
    listed = [{"metainfo": {}}, {"table": {"name": "steersman"}}]
    listed += [{"set": {"name": name}} for name in expected.sets]
    for name, marks in expected.chains.items():
        listed.append({"chain": {"name": name}})
        listed += [{"rule": {"chain": name, "comment": mark}} for mark in marks]
    assert tables.content_of(listed) == expected
    assert tables.content_of(listed[:-1]) != expected
    element = [{"concat": ["10.96.0.7", 6, 80]}, {"goto": {"target": "service-x"}}]
    content = tables.content_of([{"map": {"name": "services", "elem": [element]}}])
    assert content.elements == {("services", "10.96.0.7 . 6 . 80"): "goto service-x"}
