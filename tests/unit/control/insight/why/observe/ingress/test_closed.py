"""`why` names the restriction for which an Ingress rejects requests."""

import pytest
from msgspec.structs import replace

from steersman_common.components import switches
from steersman_common.components.switches import Detection
from steersman_common.nodes.inspections import FindRoute
from steersman_control.ingress.nginx.values import PREFIX
from tests.unit.control.insight.why.observe.ingress.asking import ask
from tests.unit.control.insight.why.situations import ROUTING, site


def test_why_names_a_restriction_that_cannot_be_enforced():
    world = site()
    world.change("Ingress", "shop", metadata={"annotations": {f"{PREFIX}auth-secret": "users"}})
    answer = world.why("Ingress", "shop")
    assert answer.code == "unsupported-setting"
    assert "auth-type: basic" in answer.cause


@pytest.mark.parametrize("is_administrator", [False, True])
def test_why_names_the_middlewares_of_traefik(is_administrator):
    world = site()
    world.change("Ingress", "shop", spec={"ingressClassName": "steersman"}, metadata={"uid": "early"})
    detection = Detection("Traefik", installed=True, closed=frozenset(["early"]))
    metadata = {"name": "kube-system", "annotations": {switches.DETECTIONS[switches.INGRESS]: detection.encode()}}
    world.put({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    if not is_administrator:
        world.forbidden_namespaces = {"", "kube-system"}
    answer = world.why("Ingress", "shop")
    assert answer.code == "add-on-conflict"
    assert "middlewares on an entry point" in answer.cause


def test_why_names_that_restriction_for_a_url_too():
    world = site()
    world.change("Ingress", "shop", metadata={"annotations": {f"{PREFIX}auth-secret": "users"}})
    world.agents.replies[FindRoute] = replace(ROUTING, route=ROUTING.route.closed())
    assert "auth-type: basic" in ask(world).cause
