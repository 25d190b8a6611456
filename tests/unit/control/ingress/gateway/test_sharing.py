"""Which Gateways stay pending instead of answering at the shared address."""

from __future__ import annotations

import pytest

from steersman_common.wellknown import SOURCE_RANGES
from steersman_control.ingress.gateway.addresses import OWN_ADDRESS, SHARED_ADDRESS
from tests.unit.control.ingress.asking import service_of
from tests.unit.control.ingress.gateway.world import HTTP, HTTPS, TO_WEB, Translated, gateway, route

PRIVATE = "10.0.0.1"  # of a node that also has a public address
SHARES = {SHARED_ADDRESS: "true"}
OTHER_PORT = "name: other, port: 81, protocol: HTTP"
PUBLIC = gateway(HTTP, name="public")
INTERNAL_ROUTE = route(f"{TO_WEB}\nhostnames: [internal.example]", parent="name: internal")


def answers(cluster: Translated, port: int = 80) -> bool:
    return service_of(cluster.ask("http://internal.example/", port=port)) == "web"


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"addresses": [{"value": "192.168.1.241"}]}, "AddressNotUsable"),
        ({"addresses": [{"value": "192.168.1.241"}], "annotations": SHARES}, "AddressNotUsable"),
        ({"addresses": [{"value": PRIVATE}]}, "AddressNotUsable"),
        ({"infrastructure": {"annotations": {"metallb.io/address-pool": "internal"}}}, "AddressNotUsable"),
        ({"infrastructure": {"annotations": {"metallb.io/loadBalancerIPs": "192.168.1.241"}}}, "AddressNotUsable"),
        ({"infrastructure": {"annotations": {SOURCE_RANGES: "10.0.0.0/8"}}}, "AddressNotUsable"),
        ({"addresses": [{"type": "Hostname", "value": "internal.example"}]}, "Invalid"),
        ({"infrastructure": {"parametersRef": {"name": "internal"}}}, "Invalid"),
    ],
)
def test_a_gateway_that_asks_for_another_address_opens_no_port(fields, reason):
    cluster = Translated(gateway(HTTP, name="internal", **fields), INTERNAL_ROUTE, private_addresses=(PRIVATE,))
    assert not cluster.ports
    assert cluster.reasons("Gateway", "internal")["Programmed"] == f"False/{reason}"
    assert cluster.reasons("Gateway", "internal", "http")["Programmed"] == "False/Pending"


@pytest.mark.parametrize(
    "fields", [{"addresses": [{"value": "192.0.2.1"}]}, {"addresses": [{"value": PRIVATE}], "annotations": SHARES}]
)
def test_a_gateway_that_names_the_public_address_or_accepts_it_is_served(fields):
    assert answers(Translated(gateway(HTTP, name="internal", **fields), INTERNAL_ROUTE, private_addresses=(PRIVATE,)))


def test_a_later_gateway_on_a_used_port_opens_none_of_its_ports():
    cluster = Translated(PUBLIC, gateway(HTTP, OTHER_PORT, name="internal"), INTERNAL_ROUTE)
    assert not answers(cluster)
    assert list(cluster.ports) == [("TCP", 80)]
    assert cluster.reasons("Gateway", "public")["Programmed"] == "True/Programmed"
    assert cluster.reasons("Gateway", "internal")["Programmed"] == "False/AddressNotAssigned"
    assert f"{SHARED_ADDRESS}=true" in cluster.outcome.pending["default/internal"].message


def test_a_pending_gateway_stays_pending_without_the_first_until_its_owner_chooses():
    status = Translated(PUBLIC, gateway(HTTP, name="internal")).status("Gateway", "internal")
    assert not answers(Translated(gateway(HTTP, name="internal", status=status), INTERNAL_ROUTE))
    assert answers(Translated(gateway(HTTP, name="internal", status=status, annotations=SHARES), INTERNAL_ROUTE))
    with_pool = Translated(gateway(HTTP, name="internal", status=status), pool=True)
    assert with_pool.reasons("Gateway", "internal")[OWN_ADDRESS] == "True/OwnAddress"


def test_an_older_gateway_that_adds_a_used_port_keeps_only_the_ports_that_it_had():
    before = Translated(gateway(OTHER_PORT, name="internal"), PUBLIC)
    older = gateway(OTHER_PORT, HTTP, name="internal", status=before.status("Gateway", "internal"))
    cluster = Translated(older, gateway(HTTP, name="public", status=before.status("Gateway", "public")), INTERNAL_ROUTE)
    assert answers(cluster, port=81)
    assert not answers(cluster)
    assert cluster.reasons("Gateway", "internal", "http")["Accepted"] == "False/PortNotShared"


def test_a_listener_with_the_experimental_validation_of_clients_is_not_served():
    validation = "frontendValidation: {caCertificateRefs: [{name: ca}]}, certificateRefs"
    assert Translated(gateway(HTTPS)).ports
    assert not Translated(gateway(HTTPS.replace("certificateRefs", validation))).ports
