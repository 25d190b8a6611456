from __future__ import annotations

import pytest

from steersman.types.ingress import Ingress
from steersman_common.components.ingressclass import Rule
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_control.ingress.ingresses import translate
from steersman_control.ingress.joining import join
from tests.unit.control.ingress.asking import Proxies, ingress, rule, service_of

# The examples of Kubernetes' documentation of path types: type, path, request, whether it matches.
DOCUMENTED = """
Prefix  /          /any/where     yes
Exact   /foo       /foo           yes
Exact   /foo       /bar           no
Exact   /foo       /foo/          no
Exact   /foo/      /foo           no
Prefix  /foo       /foo           yes
Prefix  /foo       /foo/          yes
Prefix  /foo/      /foo           yes
Prefix  /foo/      /foo/          yes
Prefix  /aaa/bb    /aaa/bbb       no
Prefix  /aaa/bbb   /aaa/bbb       yes
Prefix  /aaa/bbb/  /aaa/bbb       yes
Prefix  /aaa/bbb   /aaa/bbb/      yes
Prefix  /aaa/bbb   /aaa/bbb/ccc   yes
Prefix  /aaa/bbb   /aaa/bbbxyz    no
Prefix  /Foo       /foo           no
"""


@pytest.mark.parametrize("example", DOCUMENTED.strip().splitlines())
def test_paths_match_as_documented(example):
    kind, path, request, expected = example.split()
    found = Proxies(ingress(rule(path, kind))).ask(f"http://a.example{request}")
    assert service_of(found) == ("web" if expected == "yes" else "")


def test_the_longest_path_counts_then_the_exact_one():
    proxies = Proxies(
        ingress(rule("/", service="all"), "a"),
        ingress(rule("/aaa", service="aaa"), "b"),
        ingress(rule("/aaa/bbb", service="bbb"), "c"),
        ingress(rule("/aaa", "Exact", service="exact"), "d"),
    )
    services = {
        path: service_of(proxies.ask(f"http://a.example{path}")) for path in ("/aaa/bbb", "/aaa/ccc", "/ccc", "/aaa")
    }
    assert services == {"/aaa/bbb": "bbb", "/aaa/ccc": "aaa", "/ccc": "all", "/aaa": "exact"}


@pytest.mark.parametrize(
    ("host", "expected"),
    [("bar.foo.example", "wild"), ("baz.bar.foo.example", "all"), ("foo.example", "all"), ("own.foo.example", "own")],
)
def test_a_wildcard_stands_for_one_label(host, expected):
    proxies = Proxies(
        ingress(rule("/", service="wild", host="*.foo.example"), "a"),
        ingress(rule("/", service="own", host="own.foo.example"), "b"),
        ingress(rule("/", service="all"), "c"),
    )
    assert service_of(proxies.ask(f"http://{host}/")) == expected


def test_of_two_ingresses_with_the_same_path_the_older_counts():
    proxies = Proxies(ingress(rule("/", service="newer"), "a", 2), ingress(rule("/", service="older"), "b", 1))
    assert service_of(proxies.ask("http://a.example/")) == "older"


def test_what_matches_no_rule_goes_to_the_default_backend():
    spec = "defaultBackend: {service: {name: rest, port: {name: http}}}\n" + rule("/cart", host="shop.example")
    proxies = Proxies(ingress(spec))
    assert [service_of(proxies.ask(f"http://shop.example{path}")) for path in ("/cart", "/other")] == ["web", "rest"]
    assert proxies.ask("http://other.example/") is None


def test_each_name_has_its_certificate_and_plain_requests_are_sent_to_it():
    spec = "tls: [{hosts: [a.example], secretName: cert}]\n" + rule("/", host="a.example")
    proxies = Proxies(ingress(spec), ingress(rule("/", host="b.example"), "plain"))
    chains = {chain.server_names: chain.certificates for chain in proxies.port(443).chains}
    assert chains == {("a.example",): ("default/cert",), (): ()}
    assert proxies.ask("http://a.example/x").redirect.scheme == "https"
    assert service_of(proxies.ask("https://a.example/x")) == service_of(proxies.ask("http://b.example/")) == "web"


def test_challenges_of_a_certificates_issuer_are_answered_without_one():
    spec = "tls: [{hosts: [a.example], secretName: cert}]\n" + rule("/", host="a.example")
    solver = rule("/.well-known/acme-challenge/abc", "Exact", "solver", "a.example")
    proxies = Proxies(ingress(spec), ingress(solver, "solver", 1))
    assert service_of(proxies.ask("http://a.example/.well-known/acme-challenge/abc")) == "solver"


def test_a_backend_that_is_no_service_is_reported():
    spec = "rules: [{http: {paths: [{path: /, pathType: Exact, backend: {resource: {kind: Bucket, name: b}}}]}}]"
    proxies = Proxies(ingress(spec))
    assert proxies.ask("http://a.example/").status == 503
    assert "resource backends are not supported" in proxies.translated[0].problems[0]


def test_nothing_listens_without_an_ingress():
    assert Proxies().ports == ()


@pytest.mark.parametrize(
    ("name", "annotation", "controllers", "expected"),
    [
        ("steersman", "", {"steersman": BUILT_IN_CONTROLLER}, True),
        ("nginx", "", {"steersman": BUILT_IN_CONTROLLER}, True),
        ("", "nginx", {"steersman": BUILT_IN_CONTROLLER}, True),
        ("nginx", "", {"nginx": "k8s.io/ingress-nginx"}, False),
        ("traefik", "", {"steersman": BUILT_IN_CONTROLLER}, True),
        ("haproxy", "", {"steersman": BUILT_IN_CONTROLLER}, False),
        ("ours", "", {"ours": BUILT_IN_CONTROLLER}, True),
        ("", "", {"steersman": BUILT_IN_CONTROLLER}, True),
        ("", "", {"steersman": BUILT_IN_CONTROLLER, "other": "example.com/other"}, False),
    ],
)
def test_which_classes_are_served(name, annotation, controllers, expected):
    annotations = {"kubernetes.io/ingress.class": annotation} if annotation else {}
    document = {"metadata": {"annotations": annotations}, "spec": {"ingressClassName": name}}
    assert Rule(controllers).serves(Ingress.from_dict(document)) is expected


def test_a_listed_host_gets_its_own_certificate_and_the_others_get_all():
    tls = "\ntls: [{secretName: one}, {secretName: two}, {secretName: own, hosts: [a.example]}]"
    _, (_, https) = join([translate(ingress("rules: [{host: a.example}, {host: b.example}]" + tls))])
    assert {chain.name: chain.certificates for chain in https.chains if chain.server_names} == {
        "a.example": ("default/own",),
        "b.example": ("default/one", "default/two", "default/own"),
    }
