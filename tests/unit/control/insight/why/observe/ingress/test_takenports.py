"""A URL or an Ingress whose visitors reach a Service instead of the proxies is unreachable, whatever the proxies say."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pytest
from msgspec.structs import replace

from steersman.answers import Answer
from steersman.types.proxy import Redirect
from steersman_common.nodes.inspections import FindRoute, SendRequest, Url
from steersman_control.ingress.takenports import PORT_TAKEN, STATUS_ERROR
from steersman_control.insight.why.answer import questions
from tests.unit.control.insight.why.situations import ROUTE, ROUTING, site
from tests.unit.control.insight.why.world import Scene, texts

FIRST_NODE = "192.0.2.1"
SECOND_NODE = "192.0.2.2"
SECURE = "https://shop.example/cart"
PLAIN_ROUTING = replace(ROUTING, tls=False, certificate=None)


def ask(world: Scene, url: str = SECURE) -> Answer:
    return questions.answer_url(world.view(), Url.parse(url), "default")


def add_service(world: Scene, port: int, address: str = FIRST_NODE, namespace: str = "default") -> None:
    spec = {"type": "ClusterIP", "ports": [{"port": port, "protocol": "TCP"}], "externalIPs": [address]}
    world.put(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "nginx", "namespace": namespace}, "spec": spec}
    )


def report(world: Scene, taken: Mapping[str, Sequence[int]], error: str = STATUS_ERROR) -> None:
    """Write the Ingress's status, with the taken ports of each address."""
    entries = [
        {"ip": address, "ports": [{"port": port, "protocol": "TCP", "error": error} for port in ports]}
        for address, ports in taken.items()
    ]
    world.change("Ingress", "shop", status={"loadBalancer": {"ingress": entries}})


def conflict(port: int = 443, namespace: str = "default") -> Scene:
    world = site()
    add_service(world, port, namespace=namespace)
    report(world, {FIRST_NODE: [port]})
    return world


def test_the_service_is_named_and_no_request_is_sent() -> None:
    world = conflict()
    for answer in (ask(world), world.why("Ingress", "shop")):
        assert (answer.state, answer.code) == ("wrong", "load-balancer-port-conflict")
        assert answer.cause == "Service nginx has port 443 at 192.0.2.1, and gets the requests"
        assert not answer.details, "no setting of the Ingress is to blame"
    assert not any(isinstance(question, SendRequest) for question in world.agents.asked)


def test_the_objects_are_enough() -> None:
    world = conflict()
    world.agents.replies = {}
    assert "Service nginx has port 443" in ask(world).cause


def test_another_teams_service_is_not_named() -> None:
    world = conflict(namespace="theirs")
    world.forbidden_namespaces = {"", "kube-system", "theirs"}
    for answer in (ask(world), world.why("Ingress", "shop")):
        assert (answer.state, answer.code) == ("wrong", "load-balancer-port-conflict")
        assert "nginx" not in str(answer).replace("nginx:1.27", "")
        assert "theirs" not in str(answer)


@pytest.mark.parametrize("forbidden", [set(), {"", "kube-system"}], ids=["administrator", "member of both teams"])
def test_another_teams_service_is_named_to_those_who_may_read_it(forbidden: set[str]) -> None:
    world = conflict(namespace="theirs")
    world.forbidden_namespaces = forbidden
    for answer in (ask(world), world.why("Ingress", "shop")):
        assert "Service nginx in namespace theirs has port 443" in answer.cause


def test_a_url_on_the_other_port_works() -> None:
    world = conflict(80)
    assert ask(world).state == "fine"
    assert world.why("Ingress", "shop").problem.endswith("is unreachable on port 80")


def test_a_redirect_is_followed_to_the_taken_port() -> None:
    world = conflict()
    world.agents.replies[FindRoute] = replace(PLAIN_ROUTING, route=replace(ROUTE, redirect=Redirect(scheme="https")))
    answer = ask(world, "http://shop.example/cart")
    assert f"redirects to {SECURE}" in answer.problem
    assert "Service nginx has port 443" in answer.cause


def test_port_443_does_not_concern_an_ingress_without_tls() -> None:
    world = conflict()
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    world.change("Ingress", "shop", spec={"defaultBackend": backend})
    world.agents.replies[FindRoute] = PLAIN_ROUTING
    assert world.why("Ingress", "shop").state == "fine"


def test_a_url_with_an_address_is_judged_at_that_address() -> None:
    world = conflict(80)
    world.agents.replies[FindRoute] = PLAIN_ROUTING
    report(world, {FIRST_NODE: [80], SECOND_NODE: []})
    assert ask(world, "http://shop.example/cart").problem.endswith("is unreachable at some addresses")
    assert ask(world, f"http://{FIRST_NODE}/cart").problem.endswith("is unreachable")
    assert ask(world, f"http://{SECOND_NODE}/cart").state == "fine"


def test_a_url_with_a_services_own_address_does_not_reach_the_ingress() -> None:
    world = site()
    world.agents.replies[FindRoute] = PLAIN_ROUTING
    add_service(world, 80, "192.0.2.200")
    assert "Service nginx has port 80 at 192.0.2.200" in ask(world, "http://192.0.2.200/cart").cause
    assert ask(world, "http://shop.example/cart").state == "fine"


def test_tls_passthrough_is_judged_by_its_ingress() -> None:
    world = conflict()
    world.agents.replies[FindRoute] = replace(ROUTING, route=replace(ROUTE, name="service/default/web"))
    assert "Service nginx has port 443" in ask(world).cause


def test_the_event_of_a_past_conflict_is_not_shown() -> None:
    world = conflict()
    world.event("Ingress", "shop", PORT_TAKEN, "port 443/TCP is used by Service nginx")
    world.delete("Service", "nginx")
    report(world, {FIRST_NODE: []})
    for answer in (ask(world), world.why("Ingress", "shop")):
        assert answer.state == "fine"
        assert "nginx" not in texts(answer)


def test_ports_that_another_controller_lists_are_no_conflict() -> None:
    world = site()
    report(world, {FIRST_NODE: [80, 443]}, error="")
    assert world.why("Ingress", "shop").state == "fine"
