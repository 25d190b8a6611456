"""Which Secrets get a certificate for which hosts."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from steersman.types import Secret
from steersman.types.ingress import Ingress
from steersman_control.ingress import ingresses
from steersman_control.ingress.acme import secrets
from steersman_control.ingress.acme.requests import collect
from steersman_control.ingress.ownership import Ownership
from tests.unit.control.ingress.gateway.world import Translated

OURS = Secret.from_dict(secrets.contents(b"chain", b"key", "https://ca.test"))


def site(key: str, *hosts: str, path: str = "/", secret: str = "tls", annotations: Any = None) -> Ingress:
    namespace, _, name = key.partition("/")
    paths = [{"path": path, "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}]
    spec = {
        "rules": [{"host": host, "http": {"paths": paths}} for host in hosts],
        "tls": [{"secretName": secret}] * bool(secret),
    }
    metadata = {"namespace": namespace, "name": name, "uid": key, "annotations": annotations or {}}
    return Ingress.from_dict({"metadata": metadata, "spec": spec})


def gateway(namespace: str, listener: str) -> str:
    """A Gateway with one listener, and a route."""
    return f"""
kind: Gateway
metadata: {{name: g, namespace: {namespace}}}
spec: {{gatewayClassName: steersman, listeners: [{{name: l, hostname: shop.test, {listener}}}]}}
---
kind: HTTPRoute
metadata: {{name: r, namespace: {namespace}}}
spec: {{parentRefs: [{{name: g}}], rules: [{{backendRefs: [{{name: web, port: 80}}]}}]}}
"""


def requested(*objects: Ingress | str, stored: Secret | None = None, reserved: Any = None) -> dict[str, Any]:
    """The hosts of each Secret, or else its first problem. The objects are applied one after the other."""
    seniority: dict[str, int] = {}
    for count in range(1, len(objects) + 1):
        translated = [(obj, ingresses.translate(obj)) for obj in objects[:count] if isinstance(obj, Ingress)]
        outcome = Translated(*(obj for obj in objects[:count] if isinstance(obj, str))).outcome
        claims = [*(claim for _, ingress in translated for claim in ingress.claims), *outcome.claims]
        ownership = Ownership(claims, reserved or {}, seniority)
        seniority = ownership.seniority
    requests = collect(translated, outcome.listeners, claims, ownership, lambda _key: stored)
    return {request.secret: sorted(request.hosts) or request.problems[0] for request in requests}


def test_ingresses_that_name_one_secret_share_a_certificate_without_the_wildcards():
    assert requested(site("a/one", "x.test", "*.x.test"), site("a/two", "y.test")) == {"a/tls": ["x.test", "y.test"]}
    assert "DNS-01" in requested(site("a/one", "*.x.test"))["a/tls"]
    assert "needs a host name" in requested(site("a/one", ""))["a/tls"]


@pytest.mark.parametrize(
    "stored",
    [
        Secret(),
        replace(OURS, data={**OURS.data, "tls.crt": "b3du"}),
        replace(
            OURS, metadata=replace(OURS.metadata, annotations=OURS.metadata.annotations | {secrets.CERT_MANAGER: "c"})
        ),
    ],
)
def test_a_secret_that_somebody_else_wrote_is_left_alone(stored):
    assert requested(site("a/one", "x.test"), stored=OURS)
    assert requested(site("a/one", "x.test"), stored=stored) == {}


@pytest.mark.parametrize("annotations", [{"cert-manager.io/cluster-issuer": "prod"}, {"steersman.io/acme": "false"}])
def test_one_object_opts_out_for_all_that_share_its_secret(annotations):
    assert requested(site("a/one", "x.test"), site("a/two", "y.test", annotations=annotations)) == {}


def test_the_first_namespace_on_a_host_gets_its_certificate():
    result = requested(site("a/cart", "shop.test", path="/cart"), site("b/blog", "shop.test", path="/blog"))
    assert result["a/tls"] == ["shop.test"]
    assert "in namespace a" in result["b/tls"]
    shared = site("a/cart", "shop.test", secret="", annotations={"steersman.io/share-hosts-with": "b"})
    assert requested(shared, site("b/blog", "shop.test", path="/blog")) == {"b/tls": ["shop.test"]}
    assert "reserved" in requested(site("b/blog", "shop.test"), reserved={"*.test": frozenset("a")})["b/tls"]


def test_another_port_is_no_way_to_a_certificate_for_a_foreign_host():
    on_8443 = gateway("b", "port: 8443, protocol: HTTPS, tls: {certificateRefs: [{name: tls}]}")
    assert requested(on_8443) == {"b/tls": ["shop.test"]}
    assert "in namespace a" in requested(site("a/shop", "shop.test", secret=""), on_8443)["b/tls"]
    assert "in namespace a" in requested(site("a/all", "*.test", secret=""), on_8443)["b/tls"]
    assert (
        "in namespace a" in requested(gateway("a", "port: 8080, protocol: HTTP"), site("b/shop", "shop.test"))["b/tls"]
    )


def test_no_secret_is_written_in_another_namespace():
    assert (
        requested(gateway("b", "port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: x, namespace: a}]}")) == {}
    )


def test_a_gateway_with_its_own_address_answers_challenges_at_its_own_port_80():
    listener = "port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: tls}]}"
    outcome = Translated(gateway("a", listener), pool=True).outcome
    [request] = collect([], outcome.listeners, outcome.claims, Ownership(outcome.claims, {}, {}), lambda _key: None)
    [(host, port)] = request.ports
    assert (host, port.gateway, port.public_number, port.chains[0].table) == ("shop.test", "a/g", 80, "http-80.a.g")
