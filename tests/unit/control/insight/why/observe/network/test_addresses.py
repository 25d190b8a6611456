"""The port and the path that a client really asks for, also if no setting spells them out."""

import pytest
from msgspec.structs import replace

from steersman.types.proxy import PathMatch, RequestMatch, Rewrite
from steersman_common.nodes.inspections import FindRoute, Response, SendRequest
from steersman_control.insight.why.answer import overview
from tests.unit.control.insight.why.situations import ROUTE, ROUTING, WEB, client_and_service, env, failing, site
from tests.unit.control.insight.why.world import above_evidence, pod

REFUSED = "cannot connect to db: connection refused"


@pytest.mark.parametrize(
    ("settings", "line", "port"),
    [
        (env(URL="http://db/", PORT="5432"), REFUSED, 80),
        (env(URL="mysql://shop@db/orders"), REFUSED, 3306),
        (env(DB_HOST="db", DB_PORT="3306"), REFUSED, 3306),
        (env(DB_HOST="db"), "dial tcp db:3306: connection refused", 3306),
    ],
)
def test_a_port_that_the_service_lacks_is_the_cause(settings, line, port):
    answer = failing(line, settings).why("Pod", "web")
    assert answer.cause == f"Service db has no port {port} (it has 5432)"
    assert answer.fix == f"use port 5432 instead, or add port {port} to Service db"


@pytest.mark.parametrize(
    "settings",
    [
        env(URL="http://db", DB_PORT="5432"),
        env(CONF="server db:5432; pass http://db/;"),
        env(URL="http://db:$(P)/"),
        env(DB_HOST="db", HTTP_PORT="8080"),
    ],
)
def test_a_port_is_not_guessed(settings):
    assert "has no port" not in failing(REFUSED, settings).why("Pod", "web").cause


def test_the_variable_with_the_wrong_port_is_shown():
    answer = failing(REFUSED, env(DB_HOST="db", DB_PORT="3306")).why("Pod", "web")
    assert "env[DB_PORT].value=3306" in above_evidence(answer)


def test_a_policy_with_the_services_port_is_told_the_pods_port():
    world = client_and_service(target=8080)
    world.agents.replies = {}
    world.put("""
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: web}
        spec: {podSelector: {}, policyTypes: [Ingress], ingress: [ports: [{port: 80, protocol: TCP}]]}
    """)
    assert world.why("Service", "web").fix == "change port 80 to 8080 in spec.ingress"


def not_found(path="/cart", rewrite=None):
    world = site()
    route = replace(ROUTE, match=RequestMatch(path=PathMatch(value=path)), rewrite=rewrite)
    world.agents.replies |= {FindRoute: replace(ROUTING, route=route), SendRequest: Response(404)}
    return world


def test_a_prefix_that_the_application_does_not_know_is_a_note_about_the_rewrite():
    world = not_found()
    answer = world.why("Ingress", "shop")
    assert answer.cause == "the application behind Service web has nothing at /cart, which it receives unchanged"
    assert (answer.severity, "rewrite-target" in answer.fix) == ("info", True)
    assert answer.cause in [note.cause for note in overview.answer(world.view(), "", lambda: False).notes]


@pytest.mark.parametrize("world", [not_found("/"), not_found(rewrite=Rewrite(prefix="/"))])
def test_no_rewrite_is_suggested_where_none_is_missing(world):
    assert not world.why("Ingress", "shop").cause


def test_no_rewrite_is_suggested_if_a_probe_uses_the_prefix():
    world, probe = not_found(), {"readinessProbe": {"httpGet": {"path": "/cart/health", "port": 80}}}
    world.put(pod("web-1", ready=True, labels=WEB, container=probe, status={"podIP": "10.0.0.1"}))
    assert not world.why("Ingress", "shop").cause
