"""A Gateway's `spec.tls`: the certificates of its clients, and its own certificate for backends."""

from __future__ import annotations

import pytest

from tests.unit.control.ingress.gateway.world import HTTP, HTTPS, POLICY, TO_WEB, Translated, gateway, route

CA = "---\nkind: ConfigMap\nmetadata: {name: ca}\ndata: {ca.crt: '-----BEGIN CERTIFICATE-----'}\n"


def validation(**ref: str) -> dict:
    return {"validation": {"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca", **ref}]}}


def test_routes_behind_client_validation_are_not_in_the_shared_table():
    cluster = Translated(gateway(HTTPS, tls={"frontend": {"default": validation()}}), route(TO_WEB), CA)
    [chain] = cluster.ports["TCP", 443].chains
    assert chain.client_validation.authorities == ("ConfigMap/default/ca",)
    assert list(cluster.tables) == [chain.table]
    assert cluster.ask("https://a.example/") is None, "an Ingress's connections would reach them"


def test_a_port_overrides_the_default_validation():
    frontend = {"default": validation(), "perPort": [{"port": 443, "tls": {}}]}
    [chain] = Translated(gateway(HTTPS, tls={"frontend": frontend}), CA).ports["TCP", 443].chains
    assert chain.client_validation is None


@pytest.mark.parametrize(
    ("ref", "reason"),
    [
        ({"name": "none"}, "InvalidCACertificateRef"),
        ({"kind": "Service"}, "InvalidCACertificateKind"),
        ({"namespace": "elsewhere"}, "RefNotPermitted"),
    ],
)
def test_without_a_usable_ca_only_the_https_listener_is_closed(ref, reason):
    cluster = Translated(gateway(HTTP, HTTPS, tls={"frontend": {"default": validation(**ref)}}), CA)
    reasons = cluster.reasons("Gateway", "edge", "https")
    assert (reasons["Accepted"], reasons["ResolvedRefs"]) == ("False/NoValidCACertificate", f"False/{reason}")
    assert list(cluster.ports) == [("TCP", 80)]


@pytest.mark.parametrize(
    ("ref", "presented", "resolved"),
    [
        ({"name": "cert"}, "default/cert", "True/ResolvedRefs"),
        ({"name": "none"}, "", "False/InvalidClientCertificateRef"),
        ({"name": "cert", "namespace": "elsewhere"}, "", "False/RefNotPermitted"),
    ],
)
def test_the_gateway_presents_its_certificate_to_backends_with_tls(ref, presented, resolved):
    cluster = Translated(gateway(HTTP, tls={"backend": {"clientCertificateRef": ref}}), route(TO_WEB), POLICY)
    assert cluster.ask("http://a.example/").backends[0].tls.certificate == presented
    assert cluster.reasons("Gateway", "edge")["ResolvedRefs"] == resolved
