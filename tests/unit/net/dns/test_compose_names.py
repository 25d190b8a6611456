"""What the DNS server answers about Compose services, and to their pods."""

from __future__ import annotations

from dataclasses import replace

import pytest
from dnslib import QTYPE, RCODE, RR, A, DNSHeader, DNSQuestion, DNSRecord

from steersman.types import EndpointSlice, Service
from steersman_common.annotations import DNS_ALIASES
from steersman_common.network.virtualaddresses import ADDRESS_OF, PLACEHOLDER_PORT
from steersman_common.pods.compose import COMPOSE_PROJECT, COMPOSE_SERVICE
from steersman_net.dns.entries import Client, entry_of
from steersman_net.dns.server import Question
from tests.unit.net.dns.conftest import make_server

WEB, WEB_PODS = "10.96.1.1", ["10.244.1.5", "10.244.1.6"]
API, PROXY_POD, NEW_WEB_POD, PLAIN_POD, OUTSIDE = "10.96.1.2", "10.244.1.7", "10.244.1.8", "10.244.1.9", "192.0.2.7"


def add_service(zone, project, name, address, pods, aliases=""):
    selector = {COMPOSE_PROJECT: project, COMPOSE_SERVICE: name}
    endpoints = [{"addresses": [pod]} for pod in pods]
    slices = [EndpointSlice.from_dict({"metadata": {"name": name}, "endpoints": endpoints})]
    for object_name, annotated, spec in (
        (name, {DNS_ALIASES: aliases}, {"clusterIP": "None"}),
        (f"{name}-vip", {ADDRESS_OF: name}, {"clusterIP": address, "ports": [PLACEHOLDER_PORT]}),
    ):
        metadata = {"name": object_name, "namespace": project, "annotations": annotated}
        service = Service.from_dict({"metadata": metadata, "spec": spec | {"selector": selector}})
        zone.update(service.key, entry_of(service, slices))


class Node:
    """A DNS server with the projects shop and dev. Its upstream answers every name with `rcode`, or not at all."""

    def __init__(self, monkeypatch, nameservers=("192.0.2.53",)):
        self.server, self.zone = make_server(nameservers)
        self.rcode = RCODE.NOERROR
        add_service(self.zone, "shop", "web", WEB, WEB_PODS, aliases="my_web,www.example.com")
        add_service(self.zone, "dev", "api", API, ["10.244.2.5"])
        services = {WEB_PODS[1]: "web", NEW_WEB_POD: "web", PROXY_POD: "proxy"}
        self.zone.set_clients({pod: Client(pod, "shop", f"shop/shop/{name}") for pod, name in services.items()})
        monkeypatch.setattr(self.server._upstream, "ask", self._upstream)

    async def _upstream(self, query, *, stream):
        if self.rcode is None:
            return None
        reply = DNSRecord.parse(query).reply()
        reply.header.rcode = self.rcode
        if self.rcode == RCODE.NOERROR:
            reply.add_answer(RR(reply.q.qname, QTYPE.A, rdata=A(OUTSIDE)))
        return bytes(reply.pack())

    async def ask(self, client, name, kind="A"):
        query = DNSRecord(DNSHeader(id=7, rd=1), q=DNSQuestion(name, getattr(QTYPE, kind)))
        response = self.server.respond(bytes(query.pack()), stream=False, client=client)
        if isinstance(response, Question):
            response = await self.server._resolve(response, stream=False)
        reply = DNSRecord.parse(response)
        assert all(record.rname == name for record in reply.rr)
        return RCODE[reply.header.rcode] if reply.header.rcode else [str(record.rdata) for record in reply.rr]


@pytest.fixture
def node(monkeypatch):
    return Node(monkeypatch)


@pytest.mark.parametrize("name", ["web", "my_web", "www.example.com", "web.shop", "web.shop.svc.cluster.local"])
async def test_a_service_has_its_virtual_address_under_every_name(node, name):
    assert await node.ask(PROXY_POD, name) == [WEB]
    assert await node.ask(PROXY_POD, name, "AAAA") == []


async def test_a_stopped_service_keeps_its_address(node):
    add_service(node.zone, "shop", "web", WEB, [])
    assert await node.ask(PROXY_POD, "web") == [WEB]


async def test_a_shared_alias_leaves_out_a_stopped_service(node):
    add_service(node.zone, "shop", "blue", "10.96.1.3", [], aliases="my_web")
    assert await node.ask(PROXY_POD, "my_web") == [WEB]


async def test_a_name_that_two_addresses_claim_follows_its_selector(node):
    node.zone.update("shop/app-vip", replace(node.zone._entries["dev/api-vip"], namespace="shop", address_of=("web",)))
    assert await node.ask(PROXY_POD, "web") == [WEB]


async def test_without_its_virtual_address_a_name_resolves_to_the_pods(node):
    node.zone.update("shop/web-vip", None)
    assert sorted(await node.ask(PROXY_POD, "web")) == WEB_PODS


async def test_the_virtual_address_points_back_to_the_name(node):
    assert await node.ask(PROXY_POD, "1.1.96.10.in-addr.arpa", "PTR") == ["web.shop.svc.cluster.local."]


async def test_a_service_resolves_its_own_name_to_itself_first_even_before_it_is_listed(node):
    assert await node.ask(PROXY_POD, "web") == [WEB]  # now in the cache
    assert await node.ask(WEB_PODS[1], "web") == WEB_PODS[::-1]
    assert await node.ask(NEW_WEB_POD, "my_web") == [NEW_WEB_POD, *WEB_PODS]


@pytest.mark.parametrize("name", ["tasks.web", "tasks.my_web", "tasks.web.shop.svc.cluster.local"])
async def test_tasks_lists_the_containers(node, name):
    assert sorted(await node.ask(PROXY_POD, name)) == WEB_PODS


async def test_other_pods_get_no_short_names(node):
    assert await node.ask(PROXY_POD, "web") == [WEB]
    assert await node.ask(PLAIN_POD, "web") == [OUTSIDE]
    assert await node.ask(PLAIN_POD, "web.shop.svc.cluster.local") == [WEB]


async def test_a_project_named_like_a_top_level_domain_hides_outside_names_only_on_a_shared_network(node):
    assert await node.ask(PROXY_POD, "api.dev") == [OUTSIDE]
    node.zone.set_groups({"shop": ("edge",), "dev": ("edge",)})
    assert await node.ask(PROXY_POD, "api.dev") == [API]


@pytest.mark.parametrize("rcode", [RCODE.NXDOMAIN, RCODE.REFUSED, RCODE.SERVFAIL, None])
async def test_another_namespaces_service_answers_if_the_name_as_written_fails(node, rcode):
    node.rcode = rcode
    assert await node.ask(PROXY_POD, "api.dev") == [API]
    assert await node.ask(PROXY_POD, "api.dev.svc") == [API]
    assert await node.ask(PROXY_POD, "missing.dev") == RCODE[rcode or RCODE.SERVFAIL]
    assert await node.ask(PLAIN_POD, "api.dev") == RCODE[rcode or RCODE.SERVFAIL]


async def test_another_namespaces_service_answers_without_a_nameserver(monkeypatch):
    assert await Node(monkeypatch, nameservers=()).ask(PROXY_POD, "api.dev") == [API]


async def test_a_pod_of_an_internal_network_resolves_services_but_no_outside_name(node):
    node.server.internal_clients = frozenset([PROXY_POD])
    assert await node.ask(PROXY_POD, "api.dev") == [API]
    assert await node.ask(PROXY_POD, "example.org") == "NXDOMAIN"
