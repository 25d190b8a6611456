"""The advice for the objects that Compose's `x-ports` creates is in terms that its user can act on."""

import pytest
from msgspec.structs import replace

from steersman_common.annotations import ACME_ENABLED
from steersman_common.nodes.inspections import Certificate, FindRoute, ListSockets, Socket, Sockets, Url
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_control.insight.why.answer.questions import answer_url
from tests.unit.control.insight.why.situations import ROUTING, WEB, service, site


def test_automatic_certificate_that_is_missing_needs_a_ca():
    world = site()
    world.delete("Secret", "tls")
    world.change("Ingress", "shop", metadata={"annotations": {ACME_ENABLED: "true"}})
    world.agents.replies[FindRoute] = replace(ROUTING, certificate=Certificate())
    for answer in (
        world.why("Ingress", "shop"),
        answer_url(world.view(), Url.parse("https://shop.example/cart"), "default"),
    ):
        assert answer.code == "no-certificate"
        assert "--acme-email" in answer.fix
        assert "Secret tls" in answer.fix


@pytest.mark.parametrize(("name", "key"), [("web-x-ports", "x-ports"), ("web-ports", "ports")])
@pytest.mark.parametrize(("listening", "port"), [([8000], "8000"), ([8000, 9000], "one that it listens on")])
def test_wrong_port_names_the_compose_key(name, key, listening, port):
    world = site()
    world.put(service(WEB, clusterIP="10.96.0.8") | {"metadata": {"name": name, "labels": {COMPOSE_PROJECT: "shop"}}})
    world.agents.replies[ListSockets] = Sockets(tuple(Socket("TCP", "0.0.0.0", number) for number in listening), {})
    assert f"set the container's port in `{key}` to {port}" in world.why("Service", name).fix
