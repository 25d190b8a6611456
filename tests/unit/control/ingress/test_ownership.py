"""Who is served when namespaces ask for the same hosts and ports, one change after the other."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from msgspec.structs import replace

from steersman.types import Namespace
from steersman.types.ingress import Ingress
from steersman.types.proxy import Chain
from steersman_control.admission import proxysettings
from steersman_control.admission.chain import CREATE, Request, View
from steersman_control.ingress import assembly, ingresses, reports
from steersman_control.ingress.claims import SHARE_WITH
from steersman_control.ingress.gateway.translation import Translator
from steersman_control.ingress.ownership import RESERVED_HOSTS, Ownership, reservations
from steersman_control.ingress.rules import covering, named_by_route
from steersman_control.registry import REGISTRY
from tests.unit.control.ingress.asking import choose, ingress, rule
from tests.unit.control.ingress.gateway.world import Translated, gateway, route

OPEN = "allowedRoutes: {namespaces: {from: All}}"


class Shared:
    """Decides after each change, as the controller does. Objects that come later have earlier creation times."""

    def __init__(self, **reserved: str) -> None:
        self.reserved = {host: frozenset({namespace}) for namespace, host in reserved.items()}
        self.ingresses: dict[str, Ingress] = {}
        self.exclusive = False
        self.manifests: list[str] = []
        self.seniority: dict[str, int] = {}
        self.port_users: dict[str, str] = {}

    def put(self, key: str, url: str, *, tls: str | None = None, share: str = "", spec: str = "", **nginx: Any) -> None:
        """An Ingress "namespace/name" for "host/path", with a certificate for the host `tls`."""
        namespace, _, name = key.partition("/")
        host, _, path = url.partition("/")
        spec = spec or rule(f"/{path}", host=host)
        if tls is not None:
            spec += f"tls: [{{hosts: {[tls] if tls else []}, secretName: cert}}]"
        new = ingress(spec, name or "site", 59 - len(self.ingresses), **nginx)
        values = new.metadata.annotations | {SHARE_WITH: share}
        self.ingresses[key] = replace(new, metadata=replace(new.metadata, namespace=namespace, annotations=values))
        self.decide()

    def apply(self, manifest: str) -> None:
        self.manifests.insert(0, manifest)
        self.decide()

    def decide(self) -> None:
        translated = [ingresses.translate(obj) for obj in reversed(self.ingresses.values())]
        self.cluster = Translated(*self.manifests)
        inputs = dataclasses.replace(self.cluster.inputs, port_users=self.port_users, claims={})
        outcome = Translator().translate(inputs, "")
        claims = [*(claim for obj in translated for claim in obj.claims), *outcome.claims]
        self.ownership = Ownership(claims, self.reserved, self.seniority, exclusive=self.exclusive)
        self.seniority, self.port_users = self.ownership.seniority, outcome.assignment.users
        tables, self.ports = assembly.combine(translated, outcome, self.ownership)
        self.hosts = assembly.routes_by_host(tables, self.ownership, self.reserved, outcome.listener_domains)
        inputs = dataclasses.replace(inputs, refusals=reports.refusals(claims, self.ownership), claims={})
        self.cluster.outcome = Translator().translate(inputs, "")

    def ask(self, url: str) -> str:
        """The namespace that answers a plain request for "host/path"; "redirect"; "": nobody."""
        host, _, path = url.partition("/")
        table = {
            key.removeprefix("http-80/"): routes for key, routes in self.hosts.items() if key.startswith("http-80/")
        }
        chosen = choose(table, host, f"/{path}", "GET", {":authority": host})
        if chosen is None:
            return ""
        if chosen.redirect is not None:
            return "redirect"
        return (
            "+".join(backend.service.partition("/")[0] for backend in chosen.backends if backend.weight)
            or chosen.name.split("/")[1]
        )

    def chain(self, host: str) -> Chain:
        [port] = (port for port in self.ports if port.number == 443)
        chains = {next(iter(chain.server_names), "*"): chain for chain in port.chains}
        return next(chains[name] for name in covering(host) if name in chains)


@pytest.mark.parametrize(
    ("url", "options"),
    [
        ("shop.example/", {}),
        ("shop.example/login", {}),
        ("shop.example/LOGIN|/x", {"use_regex": "true"}),
        ("shop.example/", {"canary": "true", "canary_weight": "100"}),
        ("shop.example/zzz", {"ssl_passthrough": "true"}),
        ("*.example/", {"ssl_passthrough": "true"}),
        ("shop.example/zzz", {"app_root": "/zzz"}),
        ("other.test/", {"tls": "shop.example"}),
        ("other.test/", {"tls": "*.example"}),
    ],
)
def test_a_later_namespace_changes_nothing_and_the_conflict_names_both(url, options):
    shared = Shared()
    shared.put("b", "shop.example/")
    chain = shared.chain("shop.example")
    shared.put("a", url, **options)
    assert (shared.ask("shop.example/"), shared.ask("shop.example/login")) == ("b", "b")
    assert shared.chain("shop.example") == chain
    assert {(conflict.claim.namespace, conflict.earlier.namespace) for conflict in shared.ownership.conflicts} == {
        ("a", "b")
    }


@pytest.mark.parametrize(
    ("first", "second", "options"),
    [
        ("api", "shop", {}),
        ("api", "", {}),
        ("api", "api-docs", {}),
        ("api(/|$)(.*)", "api-docs(/|$)(.*)", {"rewrite_target": "/$2"}),
        ("api/?.*", "shop/?.*", {"use_regex": "true"}),
    ],
)
def test_different_paths_of_one_host_are_served_for_different_namespaces(first, second, options):
    """As asked for in nginx/kubernetes-ingress#244."""
    shared = Shared()
    shared.put("a", f"x.example/{first}", **options)
    shared.put("b", f"x.example/{second}", **options)
    assert [shared.ask("x.example/" + path.split("(")[0].split("/")[0]) for path in (first, second)] == ["a", "b"]
    assert not shared.ownership.conflicts


def test_a_copy_of_an_ingress_in_another_namespace_takes_over_only_when_the_first_is_deleted():
    """The scenario of nginx/kubernetes-ingress#76."""
    shared = Shared()
    shared.put("qa", "cafe.example/", tls="cafe.example", ssl_redirect="false")
    shared.put("dev", "cafe.example/", tls="cafe.example", ssl_redirect="false")
    assert (shared.ask("cafe.example/"), shared.chain("cafe.example").certificates) == ("qa", ("qa/cert",))
    del shared.ingresses["qa"]
    shared.decide()
    assert (shared.ask("cafe.example/"), shared.chain("cafe.example").certificates) == ("dev", ("dev/cert",))


def test_an_owner_shares_its_host_and_can_take_that_back():
    shared = Shared()
    shared.put("b", "shop.example/", share="c, a")
    shared.put("a", "shop.example/api")
    shared.put("c", "shop.example/", canary="true", canary_weight="50")
    shared.put("d", "shop.example/login")
    assert [shared.ask(f"shop.example/{path}") for path in ("api", "login")] == ["a", "b+c"]
    shared.put("b", "shop.example/")
    assert shared.ask("shop.example/api") == "b"


def test_a_refused_claim_does_not_win_when_the_owner_changes_its_paths():
    shared = Shared()
    shared.put("b", "shop.example/")
    shared.put("a/login", "shop.example/login")
    shared.put("a/wildcard", "*.example/")
    shared.put("b", "shop.example/login")
    assert (shared.ask("shop.example/login"), shared.ask("shop.example/other")) == ("b", "")


def test_a_namespace_may_add_paths_below_its_own():
    shared = Shared()
    shared.put("a/api", "shop.example/api")
    shared.put("b", "shop.example/")
    shared.put("a/v2", "shop.example/api/v2")
    assert not shared.ownership.conflicts


def test_a_rule_without_a_host_gets_unmatched_paths_only_of_its_own_namespace():
    shared = Shared()
    shared.put("a/all", "/")
    shared.put("a/own", "a.example/x")
    shared.put("b", "b.example/x")
    assert [shared.ask(f"{host}.example/y") for host in "abc"] == ["a", "", "a"]
    shared.put("b/late", "a.example/y")
    assert shared.ask("a.example/y") == "a"


def test_a_wildcard_keeps_the_requests_that_it_served():
    shared = Shared()
    shared.put("b", "*.example/api")
    shared.put("a/all", "x.example/")
    shared.put("a/web", "y.example/web")
    shared.put("a/deep", "x.y.example/")
    assert [shared.ask(url) for url in ("x.example/api", "y.example/api", "y.example/web", "x.y.example/api")] == [
        *"bbaa"
    ]


def test_a_reserved_host_is_taken_from_an_earlier_namespace_and_from_wildcards():
    shared = Shared(b="*.b.example")
    shared.put("a/host", "shop.b.example/")
    shared.put("a/all", "/")
    assert (shared.ask("shop.b.example/"), shared.ask("a.example/")) == ("", "a")
    assert "reserved" in shared.ownership.conflicts[0].for_claimant()
    shared.put("a/pass", "*.example/", ssl_passthrough="true")
    shared.put("b", "shop.b.example/")
    assert (shared.ask("shop.b.example/"), shared.chain("shop.b.example").tls) == ("b", True)


def test_a_malformed_reservation_is_a_warning():
    namespace = {"metadata": {"name": "b", "annotations": {RESERVED_HOSTS: "b.example, https://b.example"}}}
    request = Request(CREATE, REGISTRY.find(kind="Namespace"), namespace)
    proxysettings.validate(request, View())
    [warning] = request.warnings
    assert "'https://b.example' is ignored" in warning


def http_route(namespace: str, path: str, section: str = "", hosts: str = "[shop.example]") -> str:
    service = "web" if namespace == "default" else "far"
    spec = f"rules: [{{matches: [{{path: {{value: {path}}}}}], backendRefs: [{{name: {service}, port: 80}}]}}]"
    return route(
        f"hostnames: {hosts}\n{spec}",
        name=namespace,
        namespace=namespace,
        parent="name: edge, namespace: default" + (f", sectionName: {section}" if section else ""),
    )


def test_routes_of_one_gateway_do_not_take_each_others_requests():
    shared = Shared()
    shared.apply(gateway(f"name: http, port: 80, protocol: HTTP, {OPEN}") + http_route("elsewhere", "/"))
    shared.apply(http_route("a", "/login"))
    shared.put("c", "shop.example/cart")
    assert (shared.ask("shop.example/login"), shared.ask("shop.example/cart")) == ("elsewhere", "elsewhere")
    assert shared.cluster.reasons("HTTPRoute", "a")["Accepted"] == "False/HostnameConflict"


def test_a_gateways_namespace_trusts_the_routes_that_it_admits():
    shared = Shared()
    shared.apply(gateway(f"name: http, port: 80, protocol: HTTP, {OPEN}") + http_route("default", "/"))
    shared.apply(http_route("elsewhere", "/api"))
    assert shared.ask("shop.example/api") == "elsewhere"


BOTH_LISTENERS = gateway(
    f"name: http, port: 80, protocol: HTTP, {OPEN}",
    f"name: https, port: 443, protocol: HTTPS, tls: {{certificateRefs: [{{name: cert}}]}}, {OPEN}",
)


def on_listener(listener: str, namespace: str, path: str = "/") -> str:
    return http_route(namespace, path, listener)


@pytest.mark.parametrize("url", ["shop.example/", "shop.example/cart/pay", "*.example/", "/"])
def test_a_path_that_is_served_only_over_https_is_not_taken_over_http(url):
    shared = Shared()
    shared.apply(BOTH_LISTENERS + on_listener("https", "b", "/cart"))
    shared.put("a", url)
    assert shared.ask("shop.example/cart/pay") == ""


def test_a_host_that_is_served_only_over_http_is_not_taken_over_https():
    shared = Shared()
    shared.apply(BOTH_LISTENERS + on_listener("http", "b"))
    shared.apply(on_listener("https", "a"))
    shared.put("c", "other.test/", tls="shop.example")
    assert not shared.hosts.get("https-443/shop.example")
    assert "c/cert" not in shared.chain("shop.example").certificates


def test_free_paths_of_an_https_host_are_served_over_http():
    shared = Shared()
    shared.apply(BOTH_LISTENERS + on_listener("https", "b", "/cart"))
    shared.put("a", "shop.example/blog")
    assert shared.ask("shop.example/blog") == "a"
    shared.exclusive = True
    shared.put("c", "shop.example/news")
    assert shared.ask("shop.example/news") == ""


def test_a_gateways_own_route_without_a_host_still_serves_its_https_hosts_over_http():
    shared = Shared()
    shared.apply(BOTH_LISTENERS + on_listener("https", "b"))
    shared.apply(http_route("default", "/", "http", hosts="[]"))
    assert shared.ask("shop.example/") == "default"


def test_a_route_on_both_protocols_leaves_the_other_paths_to_a_later_namespace():
    shared = Shared()
    shared.apply(BOTH_LISTENERS + http_route("b", "/cart"))
    shared.put("a", "shop.example/")
    assert (shared.ask("shop.example/"), shared.ask("shop.example/cart")) == ("a", "b")
    shared.manifests = [BOTH_LISTENERS + on_listener("https", "b", "/cart")]
    shared.decide()
    assert shared.ask("shop.example/cart") == ""


def test_a_stored_ledger_does_not_let_two_namespaces_serve_a_host_on_one_protocol_each():
    shared = Shared()
    shared.manifests = [BOTH_LISTENERS + on_listener("https", "b") + on_listener("http", "a")]
    claims = Translator().translate(Translated(*shared.manifests).inputs, "").claims
    shared.seniority = {claim.key: number for number, claim in enumerate(claims, 1)}
    shared.decide()
    [conflict] = shared.ownership.conflicts
    assert (conflict.earlier.namespace, conflict.claim.namespace) == ("b", "a")


def test_a_listener_does_not_replace_another_namespaces_certificate():
    shared = Shared()
    shared.put("b", "shop.example/", tls="*.example")
    shared.apply(
        gateway(
            "name: https, port: 443, protocol: HTTPS, hostname: shop.example, tls: {certificateRefs: [{name: cert}]}"
        )
    )
    assert shared.chain("shop.example").certificates == ("b/cert",)
    assert shared.cluster.reasons("Gateway", "edge", "https")["Conflicted"] == "True/HostnameConflict"


def test_a_port_stays_with_the_gateway_that_has_it():
    shared = Shared()
    shared.apply(
        gateway("name: tcp, port: 80, protocol: TCP")
        + route("rules: [{backendRefs: [{name: web, port: 80}]}]", kind="TCPRoute")
    )
    shared.apply(gateway("name: http, port: 80, protocol: HTTP", name="older"))
    shared.put("a", "a.example/")
    [port] = (port for port in shared.ports if port.number == 80)
    assert [backend.service for chain in port.chains for backend in chain.backends] == ["default/web"]
    assert shared.cluster.reasons("Gateway", "older", "http")["Accepted"] == "False/PortUnavailable"


def test_with_exclusive_hosts_the_first_namespace_owns_all_paths_until_it_shares_them() -> None:
    shared = Shared()
    shared.exclusive = True
    shared.put("shop", "shop.example/cart")
    shared.put("blog", "shop.example/blog")
    shared.put("blog/own", "blog.example/")
    assert [shared.ask(url) for url in ("shop.example/cart", "shop.example/blog", "blog.example/")] == [
        "shop",
        "",
        "blog",
    ]
    assert "Use another host, or ask" in shared.ownership.conflicts[0].for_claimant()

    shared.put("shop", "shop.example/cart", share="blog")
    shared.put("shop/more", "shop.example/more")
    assert [shared.ask(f"shop.example/{path}") for path in ("blog", "more")] == ["blog", "shop"]

    shared.put("shop", "shop.example/cart")
    assert shared.ask("shop.example/blog") == ""


def test_with_exclusive_hosts_rules_without_a_host_are_still_shared() -> None:
    shared = Shared()
    shared.exclusive = True
    shared.put("shop", "/cart")
    shared.put("blog", "/blog")
    assert [shared.ask(f"any.example/{path}") for path in ("cart", "blog")] == ["shop", "blog"]


def test_the_newer_of_two_equal_routes_in_a_namespace_is_reported():
    newer, older, elsewhere = (
        ingress(rule(path, host="shop.example"), name, minute)
        for path, name, minute in (("/", "newer", 30), ("/", "older", 10), ("/api", "api", 40))
    )
    (report,) = reports._duplicates([(obj, ingresses.translate(obj)) for obj in (newer, older, elsewhere)])
    assert report.obj is newer
    assert report.message.endswith("is not served: Ingress older already defines it")


@pytest.mark.parametrize("has_ledger", [False, True])
def test_the_older_object_wins_if_the_order_of_claims_is_unknown(has_ledger):
    """A stored ledger can have the number 0 for any number of claims."""
    shared = Shared()
    shared.put("a", "shop.example/api")
    shared.put("b", "shop.example/")
    shared.put("c", "*.test/", share="d")
    shared.put("d", "www.test/only")
    shared.seniority = dict.fromkeys(shared.seniority, 0) if has_ledger else None
    for _ in range(2):
        shared.decide()
        assert [conflict.claim.namespace for conflict in shared.ownership.conflicts] == ["a"]
        assert [shared.ask(url) for url in ("shop.example/api", "www.test/other")] == ["b", ""]


def test_namespaces_reserve_the_valid_hosts_of_their_annotation():
    namespaces = [
        Namespace.from_dict({"metadata": {"name": name, "annotations": {RESERVED_HOSTS: hosts}}})
        for name, hosts in (("a", "Shop.example, *.a.example"), ("b", "shop.example https://b.example"))
    ]
    assert reservations(namespaces) == {"shop.example": {"a", "b"}, "*.a.example": {"a"}}


@pytest.mark.parametrize(("secret", "sent"), [("ca", [("Secret", "default/ca")] * 2), ("other/ca", [])])
def test_the_proxies_get_a_backends_secret_only_from_its_own_namespace(secret, sent):
    obj = ingress(rule("/"), backend_protocol="HTTPS", proxy_ssl_verify="on", proxy_ssl_secret=secret)
    [route] = ingresses.translate(replace(obj, metadata=replace(obj.metadata, namespace="default"))).routes
    assert list(named_by_route(route.rule.route)) == sent


@pytest.mark.parametrize(
    ("namespace", "is_first", "ports"), [("a", False, {443}), ("a", True, {80, 443}), ("default", False, {80, 443})]
)
def test_a_tcp_listener_does_not_answer_for_another_namespaces_https_hosts(namespace, is_first, ports):
    https = gateway("name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}")
    tcp = gateway("name: tcp, port: 80, protocol: TCP", name="raw").replace(
        "name: raw", f"name: raw\n  namespace: {namespace}"
    )
    shared = Shared()
    for manifest in (tcp, https) if is_first else (https, tcp):
        shared.apply(manifest)
    assert shared.port_users.keys() == {f"TCP/{port}" for port in ports}
