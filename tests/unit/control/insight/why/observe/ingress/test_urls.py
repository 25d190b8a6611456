"""A URL or an Ingress is called served only after its application has responded."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from steersman.types.proxy import Redirect
from steersman_common.nodes.inspections import FindRoute, Response, Routing, SendRequest, Url
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.cluster.inspector import Inspector
from tests.unit.control.insight.why.observe.ingress.asking import ask
from tests.unit.control.insight.why.situations import DAY, ROUTE, ROUTING, site, with_certificate
from tests.unit.control.insight.why.world import START, texts


def test_success_names_the_rule_the_certificate_and_the_status() -> None:
    world = site()
    answer = ask(world)
    assert answer.answer == "https://shop.example/cart is routed by Ingress shop to Service web, and returns 200."
    assert "Secret tls is valid for shop.example until" in texts(answer)
    assert "is served at 192.0.2.1, and returns 200" in world.why("Ingress", "shop").answer


@pytest.mark.parametrize(
    ("reply", "cause"),
    [
        (with_certificate(not_after=START - DAY), "the certificate in Secret tls expired on 2025-12-31"),
        (with_certificate(names=("example",)), "is valid only for example, not for shop.example"),
        (with_certificate(usable=False), "Secret tls has no certificate with a matching key"),
        (with_certificate(secret="theirs/private", exists=False), "a Secret of another namespace does not exist"),
        (replace(ROUTING, rejection="invalid regex"), "Envoy rejected its rule for /cart: invalid regex"),
        (replace(ROUTING, port_problem="port 443 is in use", port_taken=True), "on node node-1, port 443 is in use"),
        (Response(500), "the application behind Service web responds with that error"),
        (Response(502, proxy_error="upstream connect error. reset reason: protocol error"), "no valid response"),
    ],
)
def test_a_fault_that_only_a_node_sees_is_the_cause_for_url_and_ingress(reply: Routing | Response, cause: str) -> None:
    world = site()
    world.agents.replies[FindRoute if isinstance(reply, Routing) else SendRequest] = reply
    for answer in (ask(world), world.why("Ingress", "shop")):
        assert (answer.state, cause in answer.cause) == ("wrong", True), answer.answer


def test_the_default_certificate_is_checked_for_a_tls_host_without_a_secret() -> None:
    world = site()
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    rule = {"host": "shop.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
    world.change("Ingress", "shop", spec={"tls": [{"hosts": ["shop.example"]}], "rules": [rule]})
    world.agents.replies[FindRoute] = with_certificate(secret="kube-system/wildcard", not_after=START - DAY)
    assert world.why("Ingress", "shop").code == "certificate-expired"


def test_a_url_without_a_route_is_compared_with_the_rules() -> None:
    world = site()
    world.agents.replies[FindRoute] = Routing(has_port=True)
    answer = ask(world, "http://shop.example/cart/1")
    assert answer.cause == "no path of Ingress shop matches /cart/1 (it has /cart (Exact))"
    assert answer.details[0].text.startswith("Ingress shop: spec.rules")
    assert (
        "has the host shpo.example (the closest hosts: shop.example in Ingress shop)"
        in ask(world, "http://shpo.example").cause
    )


def test_a_route_that_the_caller_may_not_read_looks_like_none() -> None:
    world = site()
    world.forbidden = {"ingresses"}
    hidden = ask(world)
    world.agents.replies[FindRoute] = Routing()
    assert hidden == ask(world)
    assert not any(isinstance(question, SendRequest) for question in world.agents.asked)


@pytest.mark.parametrize("obstacle", ["no right", "ExternalName", "old agent"])
def test_without_a_request_nothing_is_called_served(obstacle: str) -> None:
    world = site(type="ExternalName", externalName="db.example") if obstacle == "ExternalName" else site()
    world.agents.forbidden = {"services/proxy"} if obstacle == "no right" else set()
    if obstacle == "old agent":
        world.agents.replies = {}
    assert ask(world).state == "unknown"
    assert "no request was sent" in world.why("Ingress", "shop").problem
    assert not any(isinstance(question, SendRequest) for question in world.agents.asked)


def test_a_passive_question_checks_the_route_and_sends_no_request() -> None:
    world = site()
    view = world.view()
    view.nodes = Inspector(world.agents, passive=True)
    assert overview.answer(view, "default", lambda: False, ()).state == "fine"
    asked = {type(question) for question in world.agents.asked}
    assert (FindRoute in asked, SendRequest in asked) == (True, False)


@pytest.mark.parametrize(
    "url", ["ftp://a.example", "http://a b/", "http://u:p@a/", "http://a/b/%2e%2E/c", "http://a:x/"]
)
def test_a_url_that_the_proxy_would_read_differently_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match=r"write it as|remove the|Port"):
        Url.parse(url)


@pytest.mark.parametrize("location", ["/cart", "https://shop.example/cart", "https://shop.example:443/cart"])
def test_a_redirect_to_the_same_url_is_a_problem(location: str) -> None:
    world = site()
    world.agents.replies[SendRequest] = Response(307, location=location)
    for answer in (ask(world), world.why("Ingress", "shop")):
        assert (answer.state, answer.code, answer.undecided) == ("wrong", "redirect-loop", False)
    (problem,) = overview.answer(world.view(), "default", lambda: False).problems
    assert (problem.code, problem.severity) == ("redirect-loop", "critical")


@pytest.mark.parametrize(("redirect", "state"), [(Redirect(scheme="https"), "wrong"), (None, "fine")])
def test_a_redirect_to_http_is_a_loop_if_the_proxy_redirects_back(redirect: Redirect | None, state: str) -> None:
    world = site()
    plain = replace(ROUTING, tls=False, route=replace(ROUTE, redirect=redirect))
    world.agents.replies[FindRoute] = lambda question: ROUTING if question.url.scheme == "https" else plain
    world.agents.replies[SendRequest] = Response(301, location="http://shop.example/cart")
    assert ask(world).state == state


@pytest.mark.parametrize("location", ["/login", "https://login.example/cart", "http://["])
def test_another_redirect_is_a_response(location: str) -> None:
    world = site()
    world.agents.replies[SendRequest] = Response(302, location=location)
    assert ask(world).state == "fine"
