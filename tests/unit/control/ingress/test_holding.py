from __future__ import annotations

import pytest
from msgspec.structs import replace

from steersman.types import Ingress, Service
from steersman_common.network.holding import HOLD_REQUESTS, MONITOR_PATHS
from steersman_control.ingress import holding, ingresses, reports
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.reach import Network, Reach
from tests.unit.control.ingress.asking import Proxies, ingress, rule
from tests.unit.control.ingress.gateway.world import HTTP, Translated, gateway

TO_GATEWAY = "{name: edge}"
TO_SERVICE = "{group: '', kind: Service, name: api}"
MESHED = """
kind: Service
metadata: {name: api, labels: {steersman.io/mesh: enabled}}
spec: {clusterIP: 10.96.0.9, ports: [{port: 80}]}
"""


def held(plain: Ingress, limit: str = "30s") -> Ingress:
    annotations = {**plain.metadata.annotations, HOLD_REQUESTS: limit}
    return replace(plain, metadata=replace(plain.metadata, annotations=annotations))


def held_route(limit: str, parents: str = TO_GATEWAY, kind: str = "HTTPRoute") -> str:
    return f"""
kind: {kind}
metadata: {{name: site, annotations: {{{HOLD_REQUESTS}: {limit}, {MONITOR_PATHS}: /up}}}}
spec: {{parentRefs: [{parents}], rules: [{{backendRefs: [{{name: web, port: 80}}]}}]}}
"""


def warnings(cluster: Translated) -> list[str]:
    reach = Reach(Network(lambda _kind, _key: None, {}, {}, lambda _: []))
    return [report.message for report in reports.warnings([], cluster.outcome, Ownership([], {}, None), reach)]


def events(obj: Ingress, **services: dict[str, object]) -> list[tuple[str, str]]:
    """The reason and message of each warning for an Ingress, given the specs of some Services."""
    by_key = {
        f"default/{name}": Service.from_dict({"metadata": {"name": name, "namespace": "default"}, "spec": spec})
        for name, spec in services.items()
    }
    reach = Reach(Network(lambda _kind, key: by_key.get(key), {}, {}, lambda _: []))
    translated = ingresses.translate(obj)
    for route in translated.routes:
        reach.rule(route.rule)
    found = reports.warnings([(obj, translated)], Translated().outcome, Ownership([], {}, None), reach)
    return [(report.reason, report.message) for report in found]


@pytest.mark.parametrize(
    ("text", "seconds"), [("30s", 30), ("45", 45), (" 1m30s", 90), ("1s", 1), ("5m", 300), ("0", 0)]
)
def test_valid_limit(text: str, seconds: float):
    assert holding.read({HOLD_REQUESTS: text}) == holding.Holding(seconds)


@pytest.mark.parametrize("text", ["true", "", "-5s", "999ms", "301s", "nan"])
def test_invalid_limit_is_ignored_with_a_warning(text: str):
    proxies = Proxies(held(ingress(rule("/")), text))
    assert proxies.ask("http://a.example/").hold == 0
    message = f"annotation {HOLD_REQUESTS}: {text!r} is ignored: write a duration from 1s to 300s, such as 30s"
    assert events(held(ingress(rule("/")), text)) == [("UnsupportedSetting", message)]


@pytest.mark.parametrize(
    ("host", "limit", "is_warned"),
    [("a.example", "30s", True), ("a.example", "0", False), ("api.default.svc", "30s", False)],
)
def test_external_backend_gets_a_warning(host: str, limit: str, is_warned: bool):
    alias = {"type": "ExternalName", "externalName": host}
    found = events(held(ingress(rule("/", service="web")), limit), web=alias, api={"ports": [{"port": 80}]})
    assert [reason for reason, _ in found] == ["UnsupportedSetting"] * is_warned
    assert all("has no effect on Service default/web" in message for _, message in found)


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        ("up", "write exact paths"),
        ("/up /ready", "write exact paths"),
        ("/up?x=1", "write exact paths"),
        ("/health/*", "write exact paths"),
        ("/" + "a" * 200, "at most 200 characters"),
        (",".join(f"/{number}" for number in range(11)), "at most 10 paths"),
    ],
)
def test_invalid_monitor_paths_are_ignored_with_a_warning(text: str, fix: str):
    settings = holding.read({HOLD_REQUESTS: "30s", MONITOR_PATHS: text})
    assert (settings.seconds, settings.monitor_paths) == (30, ())
    assert fix in settings.problems[0]


def test_default_backend_holds_requests():
    proxies = Proxies(held(ingress("defaultBackend: {service: {name: web, port: {number: 80}}}")))
    assert proxies.ask("http://a.example/").hold == 30


def test_canary_has_the_limit_of_the_main_ingress():
    canary = held(ingress(rule("/", service="next"), "next", canary="true", canary_by_header="next"), "5s")
    proxies = Proxies(held(ingress(rule("/"))), canary)
    route = proxies.ask("http://a.example/", next="always")
    assert (route.name, route.hold) == ("ingress/default/next", 30)
    assert "has no effect on a canary" in proxies.translated[1].ignored[0]


def test_passthrough_gets_a_warning():
    translated = ingresses.translate(held(ingress(rule("/", host="a.example"), ssl_passthrough="true")))
    assert "has no effect with ssl-passthrough" in translated.ignored[0]


@pytest.mark.parametrize("kind", ["HTTPRoute", "GRPCRoute"])
def test_route_holds_requests(kind: str):
    cluster = Translated(gateway(HTTP), held_route("30s", kind=kind))
    route = cluster.ask("http://a.example/")
    assert (route.hold, route.monitor_paths) == (30, ("/up",))
    assert warnings(cluster) == []


def test_route_with_an_invalid_limit_is_served_with_a_warning():
    cluster = Translated(gateway(HTTP), held_route("soon"))
    assert cluster.ask("http://a.example/").hold == 0
    assert "'soon' is ignored" in warnings(cluster)[0]


def test_route_in_the_mesh_holds_nothing_and_gets_a_warning():
    cluster = Translated(MESHED, held_route("30s", TO_SERVICE))
    assert {(route.hold, route.monitor_paths) for routes in cluster.hosts.values() for route in routes} == {(0, ())}
    assert "has no effect in the mesh" in warnings(cluster)[0]


def test_gateway_with_the_annotation_gets_a_warning():
    cluster = Translated(gateway(HTTP, annotations={HOLD_REQUESTS: "30s"}))
    assert "has no effect on a Gateway: set it on an HTTPRoute" in warnings(cluster)[0]
