"""Which Gateways have their own address, and what is served there."""

from __future__ import annotations

import pytest

from steersman_control.ingress import gatewayservices, reports
from steersman_control.ingress.gateway import addresses
from steersman_control.ingress.gateway.addresses import OWN_ADDRESS, PROXY_PORTS, SHARED_ADDRESS
from steersman_control.ingress.gateway.views import Gateway
from tests.unit.control.ingress.asking import service_of
from tests.unit.control.ingress.gateway.world import HTTP, TO_WEB, Translated, gateway, route

ADMIN = "rules: [{matches: [{path: {value: /admin}}], backendRefs: [{name: other, port: 80}]}]"
TWO_GATEWAYS = (
    gateway(HTTP, name="public"),
    gateway(HTTP, name="internal"),
    route(TO_WEB, parent="name: public"),
    route(ADMIN, name="admin", parent="name: internal"),
)
SERVICE = f"""---
kind: Service
metadata: {{name: edge-steersman, labels: {{{addresses.MANAGED_BY}: {addresses.MANAGER}}}}}
status: {{loadBalancer: {{ingress: [{{ip: 192.0.2.50}}]}}}}
"""


def test_a_route_answers_only_at_the_address_of_its_gateway():
    cluster = Translated(*TWO_GATEWAYS, pool=True)
    assert service_of(cluster.ask("http://a.example/admin", at="public")) == "web"
    assert service_of(cluster.ask("http://a.example/admin", at="internal")) == "other"
    assert cluster.ask("http://a.example/", at="internal") is None
    assert cluster.ask("http://a.example/admin") is None, "nor at the shared address"
    assert {port.gateway for port in cluster.ports.values()} == {"default/public", "default/internal"}
    assert not cluster.outcome.sharing


def test_a_gateway_is_told_when_another_shares_its_port():
    internal = gateway(HTTP, name="internal", annotations={SHARED_ADDRESS: "true"})
    apart = gateway("name: http, port: 81, protocol: HTTP", name="apart")
    cluster = Translated(TWO_GATEWAYS[0], internal, *TWO_GATEWAYS[2:], apart)
    assert service_of(cluster.ask("http://a.example/admin")) == "other"
    assert cluster.reasons("Gateway", "public")[OWN_ADDRESS] == f"False/{reports.ROUTES_SHARED}"
    assert cluster.reasons("Gateway", "apart")[OWN_ADDRESS] == "False/SharedAddress"
    messages = {shared.name: message for shared, message in cluster.outcome.sharing}
    assert messages.keys() == {"public"}
    assert "port 80 with Gateway internal" in messages["public"]


def test_sharing_with_ingresses_is_a_warning_unless_it_was_asked_for():
    ingresses = {("TCP", 80): "http"}
    [(_, message)] = Translated(gateway(HTTP), claims=ingresses).outcome.sharing
    assert "with the Ingresses" in message
    assert not Translated(gateway(HTTP, annotations={SHARED_ADDRESS: "true"}), claims=ingresses).outcome.sharing


def at(address: str, own: str = "") -> dict:
    conditions = [{"type": OWN_ADDRESS, "status": own, "lastTransitionTime": "2026-01-01T00:00:00Z"}] if own else []
    return {"addresses": [{"value": address}], "conditions": conditions}


@pytest.mark.parametrize(
    ("fields", "pool", "own"),
    [
        pytest.param({}, True, True, id="new"),
        pytest.param({}, False, False, id="new, without a pool"),
        pytest.param({"status": at("192.0.2.1")}, True, False, id="served before the upgrade"),
        pytest.param({"status": at("198.51.100.1")}, True, True, id="served by another controller before"),
        pytest.param({"status": at("198.51.100.1", "False")}, True, False, id="the pool came later"),
        pytest.param({"status": at("192.0.2.1", "True")}, True, True, id="an older member led meanwhile"),
        pytest.param({"status": at("192.0.2.50", "True")}, False, True, id="the leader lacks the pool"),
        pytest.param({"annotations": {SHARED_ADDRESS: "true"}}, True, False, id="asks to share"),
        pytest.param(
            {"annotations": {SHARED_ADDRESS: "false"}, "status": at("192.0.2.1", "False")}, False, True, id="moves out"
        ),
        pytest.param({"addresses": [{"value": "192.0.2.1"}]}, True, False, id="requests the shared address"),
        pytest.param({"addresses": [{"value": "192.0.2.50"}]}, True, True, id="requests another address"),
    ],
)
def test_a_gateway_keeps_its_kind_of_address_unless_it_asks(fields, pool, own):
    cluster = Translated(gateway(HTTP, **fields), pool=pool)
    [port] = cluster.ports.values()
    assert (port.public_number, port.number in PROXY_PORTS, bool(cluster.outcome.own)) == (80, own, own)


@pytest.mark.parametrize(
    ("service", "requested", "programmed"),
    [
        (SERVICE, [], "True/Programmed"),
        (SERVICE, ["192.0.2.50"], "True/Programmed"),
        (SERVICE, ["192.0.2.51"], "False/AddressNotUsable"),
        (SERVICE, ["192.0.2.50", "192.0.2.51"], "False/AddressNotUsable"),
        ("", [], "False/AddressNotAssigned"),
        (SERVICE.replace(addresses.MANAGER, "helm"), [], "False/AddressNotAssigned"),
    ],
)
def test_a_gateway_is_programmed_once_its_service_has_the_address(service, requested, programmed):
    cluster = Translated(gateway(HTTP, addresses=[{"value": address} for address in requested]), service, pool=True)
    assert cluster.reasons("Gateway", "edge")["Programmed"] == programmed


def test_proxy_ports_stay_assigned_and_are_not_given_to_a_shared_listener():
    assigned = PROXY_PORTS[7]
    sharer = gateway(f"name: l, port: {assigned}, protocol: HTTP", name="sharer", annotations={SHARED_ADDRESS: "true"})
    cluster = Translated(sharer, gateway(HTTP), pool=True, proxy_ports={"default/edge/TCP/80": assigned, "gone": 28100})
    assert cluster.outcome.assignment.proxy_ports == {"default/edge/TCP/80": assigned}
    assert cluster.reasons("Gateway", "sharer", "l")["Accepted"] == "False/PortUnavailable"


def test_the_last_free_proxy_port_is_found():
    assert addresses.free_proxy_port("key", set(PROXY_PORTS[1:])) == PROXY_PORTS[0]
    assert addresses.free_proxy_port("key", set(PROXY_PORTS)) is None


def test_the_service_has_one_port_for_each_number_and_transport():
    listeners = ("name: dns.tcp, port: 53, protocol: TCP", "name: dns.udp, port: 53, protocol: UDP", HTTP)
    second = "name: second, port: 80, protocol: HTTP, hostname: a.example"
    cluster = Translated(gateway(*listeners, second, infrastructure={"labels": {"team": "a"}}), pool=True)
    own = cluster.outcome.own["default/edge"]
    service, endpoints = gatewayservices.desired_objects(
        own.gateway, gatewayservices.service_ports(own, ()), {"n": ["192.0.2.1"]}
    )
    assert [port["name"] for port in service["spec"]["ports"]] == ["tcp-53", "tcp-80", "udp-53"]
    assert [port["port"] for port in endpoints["ports"]] == [port["targetPort"] for port in service["spec"]["ports"]]
    assert service["metadata"]["labels"]["team"] == "a"


@pytest.mark.parametrize("name", ["shop.example", "9lives", "x" * 253])
def test_every_gateway_name_gives_a_valid_service_name(name):
    assert addresses.SERVICE_NAME.fullmatch(addresses.service_name(Gateway.from_dict({"metadata": {"name": name}})))


def test_a_request_gets_only_the_routes_of_the_listener_that_fits_best():
    listeners = (HTTP, "name: shop, port: 80, protocol: HTTP, hostname: '*.shop.example'")
    catch_all = route(f"{TO_WEB}\nhostnames: ['*.example', b.shop.example]", parent="name: edge, sectionName: http")
    cluster = Translated(gateway(*listeners), catch_all, pool=True)
    assert service_of(cluster.ask("http://a.example/", at="edge")) == "web"
    assert cluster.ask("http://a.shop.example/", at="edge") is None
    assert cluster.ask("http://b.shop.example/", at="edge") is None
