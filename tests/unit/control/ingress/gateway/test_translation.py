from __future__ import annotations

import pytest

from steersman_control.ingress.gateway.attachment import domains
from tests.unit.control.ingress.asking import service_of
from tests.unit.control.ingress.gateway.world import HTTP, HTTPS, POLICY, TO_WEB, Translated, gateway, route


def test_a_route_attaches_and_every_status_shows_it():
    cluster = Translated(gateway(HTTP), route(TO_WEB))
    assert service_of(cluster.ask("http://a.example/x")) == "web"
    assert cluster.reasons("GatewayClass", "steersman")["Accepted"] == "True/Accepted"
    assert cluster.reasons("Gateway", "edge") == {
        "Accepted": "True/Accepted",
        "Programmed": "True/Programmed",
        "ResolvedRefs": "True/ResolvedRefs",
        "steersman.io/OwnAddress": "False/SharedAddress",
    }
    assert cluster.reasons("HTTPRoute", "web") == {"Accepted": "True/Accepted", "ResolvedRefs": "True/ResolvedRefs"}
    status = cluster.status("Gateway", "edge")
    assert status["addresses"] == [{"type": "IPAddress", "value": "192.0.2.1"}]
    assert status["listeners"][0]["attachedRoutes"] == 1
    assert [one["kind"] for one in status["listeners"][0]["supportedKinds"]] == ["HTTPRoute", "GRPCRoute"]


def test_a_gateway_of_another_class_is_left_alone():
    cluster = Translated(gateway(HTTP).replace("gatewayClassName: steersman", "gatewayClassName: other"), route(TO_WEB))
    assert not cluster.ports
    assert [obj.KIND for obj, _ in cluster.outcome.statuses] == ["GatewayClass"]


def test_the_more_exact_rule_counts():
    spec = """
rules:
- {matches: [{path: {value: /}}], backendRefs: [{name: web, port: 80}]}
- matches: [{path: {type: Exact, value: /one}}, {headers: [{name: Version, value: two}]}]
  backendRefs: [{name: other, port: 80}]
"""
    cluster = Translated(gateway(HTTP), route(spec))
    responses = cluster.ask("http://a.example/one"), cluster.ask("http://a.example/x", version="two")
    assert [service_of(one) for one in responses] == ["other", "other"]
    assert service_of(cluster.ask("http://a.example/one/more")) == "web"


@pytest.mark.parametrize(
    ("listener", "hostnames", "expected"),
    [
        ("", (), ("*",)),
        ("", ("a.example",), ("a.example",)),
        ("*.example", (), ("*.example",)),
        ("*.example", ("a.example", "a.b.example", "example", "a.other"), ("a.example", "a.b.example")),
        ("a.example", ("*.example",), ("a.example",)),
        ("a.example", ("b.example",), ()),
    ],
)
def test_hosts_are_what_listener_and_route_have_in_common(listener, hostnames, expected):
    assert domains(listener, hostnames) == expected


@pytest.mark.parametrize(
    ("listener", "parent", "spec", "reason"),
    [
        (HTTP, "name: edge, sectionName: none", TO_WEB, "NoMatchingParent"),
        (HTTP, "name: edge, port: 81", TO_WEB, "NoMatchingParent"),
        (
            HTTP + ", hostname: a.example",
            "name: edge",
            TO_WEB + "\nhostnames: [b.example]",
            "NoMatchingListenerHostname",
        ),
        (HTTP + ", allowedRoutes: {kinds: [{kind: GRPCRoute}]}", "name: edge", TO_WEB, "NotAllowedByListeners"),
    ],
)
def test_why_a_route_is_not_accepted(listener, parent, spec, reason):
    cluster = Translated(gateway(listener), route(spec, parent=parent))
    assert cluster.reasons("HTTPRoute", "web")["Accepted"] == f"False/{reason}"
    assert cluster.ask("http://b.example/") is None


@pytest.mark.parametrize(
    ("allowed", "expected"),
    [("from: Same", False), ("from: All", True), ("from: Selector, selector: {matchLabels: {team: b}}", True)],
)
def test_routes_of_other_namespaces_are_allowed_by_the_listener(allowed, expected):
    spec = "rules: [{backendRefs: [{name: far, port: 80}]}]"
    listener = f"{HTTP}, allowedRoutes: {{namespaces: {{{allowed}}}}}"
    cluster = Translated(gateway(listener), route(spec, namespace="elsewhere", parent="name: edge, namespace: default"))
    assert (service_of(cluster.ask("http://a.example/")) == "far") is expected


@pytest.mark.parametrize(
    ("reference", "reason"),
    [
        ("name: none, port: 80", "BackendNotFound"),
        ("name: web, port: 81", "BackendNotFound"),
        ("name: web, kind: Bucket, group: example.com", "InvalidKind"),
        ("name: far, namespace: elsewhere, port: 80", "RefNotPermitted"),
    ],
)
def test_what_leads_nowhere_is_reported_and_answered_by_500(reference, reason):
    cluster = Translated(gateway(HTTP), route(f"rules: [{{backendRefs: [{{{reference}}}]}}]"))
    assert cluster.reasons("HTTPRoute", "web") == {"Accepted": "True/Accepted", "ResolvedRefs": f"False/{reason}"}
    assert cluster.ask("http://a.example/").backends[0].service == ""


def test_a_grant_permits_what_it_names():
    grant = """---
kind: ReferenceGrant
metadata: {name: g, namespace: elsewhere}
spec:
  from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: default}]
  to: [{group: "", kind: Service, name: far}]
"""
    spec = "rules: [{backendRefs: [{name: far, namespace: elsewhere, port: 80}]}]"
    assert service_of(Translated(gateway(HTTP), route(spec), grant).ask("http://a.example/")) == "far"


def test_https_by_the_name_that_clients_ask_for():
    cluster = Translated(gateway(HTTPS), route(TO_WEB))
    [chain] = cluster.ports["TCP", 443].chains
    assert (chain.server_names, chain.certificates) == (("a.example",), ("default/cert",))
    assert service_of(cluster.ask("https://a.example/")) == "web"
    assert cluster.ask("http://a.example/") is None


@pytest.mark.parametrize(
    ("certificate", "reason"),
    [("name: none", "InvalidCertificateRef"), ("name: cert, namespace: elsewhere", "RefNotPermitted")],
)
def test_a_listener_without_its_certificate_does_not_answer(certificate, reason):
    cluster = Translated(gateway(HTTP, HTTPS.replace("name: cert", certificate)), route(TO_WEB))
    found = cluster.reasons("Gateway", "edge", "https")
    assert (found["ResolvedRefs"], found["Programmed"]) == (f"False/{reason}", "False/Invalid")
    assert cluster.reasons("Gateway", "edge")["Accepted"] == "True/ListenersNotValid"
    assert ("TCP", 443) not in cluster.ports


def test_listeners_that_exclude_each_other():
    other = "name: tcp, port: 80, protocol: TCP"
    cluster = Translated(gateway(HTTP, other))
    assert cluster.reasons("Gateway", "edge", "http")["Conflicted"] == "True/ProtocolConflict"
    assert cluster.reasons("Gateway", "edge")["Accepted"] == "False/ListenersNotValid"
    taken = Translated(gateway(other), claims={("TCP", 80): "http"})
    assert taken.reasons("Gateway", "edge", "tcp")["Accepted"] == "False/PortUnavailable"
    unknown = Translated(gateway("name: x, port: 80, protocol: example.com/x"))
    assert unknown.reasons("Gateway", "edge", "x")["Accepted"] == "False/UnsupportedProtocol"


def test_listener_sets_add_listeners_where_the_gateway_allows_it():
    text = """---
kind: ListenerSet
metadata: {name: more}
spec:
  parentRef: {name: edge}
  listeners: [{name: b, port: 80, protocol: HTTP, hostname: b.example}, {name: again, port: 80, protocol: HTTP}]
"""
    allowed = gateway(HTTP, allowedListeners={"namespaces": {"from": "Same"}})
    cluster = Translated(allowed, text, route(TO_WEB, parent="name: more, kind: ListenerSet"))
    assert service_of(cluster.ask("http://b.example/")) == "web"
    assert cluster.status("Gateway", "edge")["attachedListenerSets"] == 1
    assert cluster.reasons("ListenerSet", "more", "again")["Conflicted"] == "True/HostnameConflict"
    assert Translated(gateway(HTTP), text).reasons("ListenerSet", "more")["Accepted"] == "False/NotAllowed"


def test_routes_for_connections():
    listeners = (
        "name: tcp, port: 5432, protocol: TCP",
        "name: udp, port: 5353, protocol: UDP",
        "name: tls, port: 8443, protocol: TLS, tls: {mode: Passthrough}",
    )
    cluster = Translated(
        gateway(*listeners),
        route(TO_WEB, kind="TCPRoute"),
        route(TO_WEB, kind="UDPRoute"),
        route(TO_WEB + "\nhostnames: [db.example]", kind="TLSRoute"),
    )
    assert cluster.ports["TCP", 5432].chains[0].backends[0].service == "default/web"
    assert cluster.ports["UDP", 5353].chains[0].backends[0].service == "default/web"
    assert cluster.ports["TCP", 8443].chains[0].server_names == ("db.example",)
    assert not cluster.ports["TCP", 8443].chains[0].tls


def test_grpc_by_service_and_method():
    spec = "rules: [{matches: [{method: {service: shop.Cart, method: Add}}], backendRefs: [{name: web, port: 80}]}]"
    cluster = Translated(gateway(HTTP), route(spec, kind="GRPCRoute"))
    found = cluster.ask("http://a.example/shop.Cart/Add", method="POST")
    assert found.backends[0].protocol == "http2"
    assert cluster.ask("http://a.example/shop.Cart/Remove", method="POST") is None


def test_filters_timeouts_and_weights():
    spec = """
rules:
- filters:
  - {type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: a, value: b}], remove: [c]}}
  - {type: URLRewrite, urlRewrite: {hostname: inner.example, path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}}
  - {type: RequestMirror, requestMirror: {backendRef: {name: other, port: 80}, percent: 10}}
  timeouts: {request: 1m30s, backendRequest: 500ms}
  backendRefs: [{name: web, port: 80, weight: 9}, {name: other, port: 80}]
"""
    found = Translated(gateway(HTTP), route(spec)).ask("http://a.example/")
    assert found.request_headers.set == (("a", "b"),)
    assert (found.rewrite.host, found.rewrite.prefix) == ("inner.example", "/new")
    assert found.mirrors[0].per_million == 100_000
    assert (found.timeout, found.try_timeout) == (90.0, 0.5)
    assert [one.weight for one in found.backends] == [9, 1]


def test_a_redirect_keeps_the_listeners_port():
    spec = "rules: [{filters: [{type: RequestRedirect, requestRedirect: {hostname: b.example}}]}]"
    cluster = Translated(gateway(HTTP, "name: more, port: 8080, protocol: HTTP"), route(spec))
    assert [cluster.ask("http://a.example/", port=port).redirect.port for port in (80, 8080)] == [0, 8080]


def test_a_filter_that_is_not_served_lets_nothing_pass():
    spec = "rules: [{filters: [{type: ExtensionRef}], backendRefs: [{name: web, port: 80}]}]"
    cluster = Translated(gateway(HTTP), route(spec))
    assert cluster.ask("http://a.example/").status == 500
    assert cluster.reasons("HTTPRoute", "web")["PartiallyInvalid"] == "True/UnsupportedValue"


def test_a_policy_has_backends_spoken_to_by_tls():
    cluster = Translated(gateway(HTTP), route(TO_WEB), POLICY)
    tls = cluster.ask("http://a.example/").backends[0].tls
    assert (tls.hostname, tls.verified) == ("web.example", True)
    assert cluster.reasons("BackendTLSPolicy", "tls") == {
        "Accepted": "True/Accepted",
        "ResolvedRefs": "True/ResolvedRefs",
    }
    missing = POLICY.replace(
        "wellKnownCACertificates: System", "caCertificateRefs: [{group: '', kind: ConfigMap, name: ca}]"
    )
    cluster = Translated(gateway(HTTP), route(TO_WEB), missing)
    assert cluster.ask("http://a.example/").backends[0].service == "", (
        "nothing is sent to a server that cannot be verified"
    )
    assert cluster.reasons("HTTPRoute", "web")["ResolvedRefs"] == "True/ResolvedRefs"
    expected = {"Accepted": "False/NoValidCACertificate", "ResolvedRefs": "False/InvalidCACertificateRef"}
    assert cluster.reasons("BackendTLSPolicy", "tls") == expected


def test_a_gateway_asks_for_addresses():
    def programmed(address):
        return Translated(gateway(HTTP, addresses=[address])).reasons("Gateway", "edge")

    assert programmed({"value": "192.0.2.1"})["Programmed"] == "True/Programmed"
    assert programmed({"value": "192.0.2.9"})["Programmed"] == "False/AddressNotUsable"
    assert programmed({"type": "Hostname", "value": "a.example"})["Accepted"] == "False/UnsupportedAddress"


def test_a_route_of_a_service_is_for_its_clients_in_the_mesh():
    parent = 'group: "", kind: Service, name: '
    meshed = """---
kind: Service
metadata: {name: meshed, namespace: default, labels: {steersman.io/mesh: enabled}}
spec: {clusterIP: 10.96.0.7, ports: [{port: 80}, {port: 81}]}
"""
    cluster = Translated(meshed, route(TO_WEB, parent=f"{parent}meshed, port: 80"))
    ((table, domains_of),) = cluster.tables.items()
    assert (table, service_of(domains_of["*"][0])) == ("mesh-default.meshed-80", "web")
    assert domains_of["*"][0].backends[0].near
    assert cluster.reasons("HTTPRoute", "web")["Accepted"] == "True/Accepted"
    assert cluster.status("HTTPRoute", "web")["parents"][0]["parentRef"] == {
        "group": "",
        "kind": "Service",
        "name": "meshed",
        "port": 80,
    }
    for name, reason in (("none", "NoMatchingParent"), ("web", "NotInMesh")):
        alone = Translated(route(TO_WEB, parent=f"{parent}{name}"))
        assert alone.reasons("HTTPRoute", "web")["Accepted"] == f"False/{reason}"
        assert not alone.tables


def test_a_line_break_in_a_filter_never_reaches_a_header():
    spec = 'rules: [{filters: [{type: CORS, cors: {allowHeaders: ["a\\r\\nX-Extra: 1"]}}], backendRefs: [{name: web, port: 80}]}]'
    cluster = Translated(gateway(HTTP), route(spec))
    assert (cluster.ask("http://a.example/").status, cluster.ask("http://a.example/").cors) == (500, None)
    assert cluster.reasons("HTTPRoute", "web")["PartiallyInvalid"] == "True/UnsupportedValue"


def test_a_consumer_route_needs_no_grant_for_its_parent_alone():
    meshed = """---
kind: Service
metadata: {name: api, namespace: elsewhere, labels: {steersman.io/mesh: enabled}}
spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
"""
    parent, api = (
        'group: "", kind: Service, name: api, namespace: elsewhere',
        "name: api, namespace: elsewhere, port: 80",
    )
    to_api = f"rules: [{{backendRefs: [{{{api}}}]}}]"
    cluster = Translated(meshed, route(to_api, parent=parent))
    assert cluster.tables["mesh-elsewhere.api-80@default"]["*"][0].backends[0].service == "elsewhere/api"
    assert len(cluster.tables) == 1, "other namespaces' clients are not affected"
    for spec in (
        to_api.replace("name: api", "name: far"),
        f"{to_api}\nparentRefs: [{{{parent}}}, {{name: edge}}]",
        f"rules: [{{filters: [{{type: RequestMirror, requestMirror: {{backendRef: {{{api}}}}}}}]}}]",
    ):
        cluster = Translated(meshed, gateway(HTTP), route(spec, parent=parent))
        assert cluster.reasons("HTTPRoute", "web")["ResolvedRefs"] == "False/RefNotPermitted", spec


def test_a_listener_set_without_a_usable_listener_is_not_attached():
    listener_set = f"""---
kind: ListenerSet
metadata: {{name: more}}
spec: {{parentRef: {{name: edge}}, listeners: [{{{HTTP}}}]}}
"""
    cluster = Translated(gateway(HTTP, allowedListeners={"namespaces": {"from": "Same"}}), listener_set)
    assert cluster.reasons("ListenerSet", "more")["Programmed"] == "False/ListenersNotValid"
    assert cluster.reasons("ListenerSet", "more", "http")["Programmed"] == "False/HostnameConflict"
    assert cluster.status("Gateway", "edge")["attachedListenerSets"] == 0


@pytest.mark.parametrize("change", ["add: [{name: Host, value: b.example}]", "remove: [host]"])
def test_a_change_of_the_host_header_that_envoy_rejects_is_reported(change):
    spec = f"rules: [{{filters: [{{type: RequestHeaderModifier, requestHeaderModifier: {{{change}}}}}]}}]"
    assert (
        Translated(gateway(HTTP), route(spec)).reasons("HTTPRoute", "web")["PartiallyInvalid"]
        == "True/UnsupportedValue"
    )


def test_a_status_has_no_more_addresses_than_its_schema_allows():
    nodes = tuple(f"192.0.2.{number}" for number in range(1, 30))
    assert len(Translated(gateway(HTTP), addresses=nodes).status("Gateway", "edge")["addresses"]) == 16


@pytest.mark.parametrize(
    ("backends", "expected"),
    [
        ("{name: none, port: 80}", [("", 1)]),
        ("{name: web, port: 80, weight: 0}", [("", 1)]),
        ("{name: none, port: 80, weight: 4}, {name: web, port: 80}", [("", 4), ("default/web", 1)]),
    ],
)
def test_the_connections_of_an_invalid_backend_are_accepted_and_closed(backends, expected):
    spec = f"rules: [{{backendRefs: [{backends}]}}]"
    [chain] = (
        Translated(gateway("name: db, port: 5432, protocol: TCP"), route(spec, kind="TCPRoute"))
        .ports["TCP", 5432]
        .chains
    )
    assert [(backend.service, backend.weight) for backend in chain.backends] == expected


def test_later_rules_of_a_tcp_route_are_reported_and_the_first_is_served():
    spec = "rules: [{backendRefs: [{name: web, port: 80}]}, {backendRefs: [{name: other, port: 80}]}]"
    cluster = Translated(gateway("name: db, port: 5432, protocol: TCP"), route(spec, kind="TCPRoute"))
    assert [backend.service for backend in cluster.ports["TCP", 5432].chains[0].backends] == ["default/web"]
    reasons = cluster.reasons("TCPRoute", "web")
    assert (reasons["Accepted"], reasons["PartiallyInvalid"]) == ("True/Accepted", "True/UnsupportedValue")


def test_the_status_says_that_a_rule_is_served_without_its_backends_filter():
    spec = "rules: [{backendRefs: [{name: web, port: 80, filters: [{type: CORS, cors: {}}]}]}]"
    cluster = Translated(gateway(HTTP), route(spec))
    assert service_of(cluster.ask("http://a.example/")) == "web"
    assert "only the filter is dropped" in cluster.status("HTTPRoute", "web")["parents"][0]["conditions"][-1]["message"]


OPEN_GATEWAY = gateway(
    f"{HTTP}, allowedRoutes: {{namespaces: {{from: All}}}}", allowedListeners={"namespaces": {"from": "All"}}
)


def team_listener(team, hostname, protocol="HTTP", port=8080):
    return f"""---
kind: ListenerSet
metadata: {{name: {team}, namespace: {team}}}
spec:
  parentRef: {{name: edge, namespace: default}}
  listeners: [{{name: {team}, port: {port}, protocol: {protocol}, hostname: "{hostname}"}}]
"""


def serving(cluster):
    return {entry.listener.name for entry in cluster.outcome.listeners if entry.serves} - {"http"}


@pytest.mark.parametrize("pool", [False, True])
@pytest.mark.parametrize("edit", [("b.example",), ("", "TCP")])
def test_a_listener_stays_with_its_holder_when_an_older_set_is_edited(pool, edit):
    holder, edited = team_listener("b", "b.example"), team_listener("a", *edit)
    cluster = Translated(OPEN_GATEWAY, team_listener("a", "a.example"), holder, pool=pool)
    for _ in range(2):
        cluster = Translated(OPEN_GATEWAY, edited, holder, pool=pool, after=cluster)
        assert serving(cluster) == {"b"}
    assert serving(Translated(OPEN_GATEWAY, edited, pool=pool, after=cluster)) == {"a"}
    assert serving(Translated(OPEN_GATEWAY, edited, holder, pool=pool)) == {"a"}  # without a holder, age decides


@pytest.mark.parametrize(
    ("team", "hostname", "accepted"),
    [("a", "b.example", False), ("a", "*.example", False), ("a", "a.example", True), ("b", "b.example", True)],
)
def test_a_narrower_listener_does_not_take_the_host_of_another_namespace(team, hostname, accepted):
    served = """---
kind: HTTPRoute
metadata: {name: web, namespace: b}
spec: {parentRefs: [{name: edge, namespace: default}], hostnames: [b.example], rules: [{}]}
"""
    before = Translated(OPEN_GATEWAY, served, pool=True)
    cluster = Translated(OPEN_GATEWAY, served, team_listener(team, hostname, port=80), pool=True, after=before)
    assert bool(serving(cluster)) is accepted


def test_tls_listeners_with_overlapping_hostnames_say_so():
    tls = "port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: pair}]}"
    hosts = {"a": "a.example", "b": "b.test", "c": "*.example"}
    cluster = Translated(gateway(*(f'name: {name}, hostname: "{host}", {tls}' for name, host in hosts.items())))
    assert [name for name in hosts if "OverlappingTLSConfig" in cluster.reasons("Gateway", "edge", name)] == ["a", "c"]
