"""One team's objects do not change how a real Envoy serves another team, and reach only what the team may reach."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import grpc.aio
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from steersman_common.network import tracing
from steersman_node.envoy.secrets import Pair
from tests.integration.envoy.conftest import Node
from tests.integration.envoy.teams import A, B, Teams, two_teams
from tests.support.patience import PATIENCE_S, until


@pytest.fixture
async def teams(node: Node) -> AsyncIterator[Teams]:
    async with two_teams(node) as teams:
        yield teams


async def test_a_host_is_served_as_before_whatever_another_team_asks_for(teams: Teams) -> None:
    await teams.ingress(A, "older", "a.test/")
    await teams.ingress(B, "shop", "shop.test/", secret="cert")
    await teams.ingress(B, "docs", "docs.test/manual")
    await teams.settle()
    await teams.ingress(A, "older", "shop.test/login")
    await teams.ingress(A, "canary", "shop.test/", canary="true", canary_weight="100")
    await teams.ingress(A, "passthrough", "shop.test/zzz", ssl_passthrough="true")
    await teams.ingress(A, "hostless", "/")
    await teams.ingress(A, "blog", "docs.test/blog", secret="cert")
    await teams.settle()
    expected = {
        "https://shop.test/": B,
        "https://shop.test/login": B,
        "http://docs.test/manual": B,
        "http://docs.test/unmatched": 404,
        "http://docs.test/blog": A,
        "http://unclaimed.test/": A,
    }
    assert {url: await teams.get(url) for url in expected} == expected
    assert await teams.certificate_owner("shop.test") == B
    assert "namespace team-b" in await teams.warning(A, "older", "HostConflict")
    assert "namespace team-a" in await teams.warning(B, "shop", "HostConflict")


async def test_a_route_reaches_only_what_its_namespace_may_reach(teams: Teams) -> None:
    """Team B's server listens on the loopback, so it also stands for a service of the node."""
    port = teams.ports[B]
    targets = {
        "local": ("localhost", port),
        "numeric": ("2130706433", port),
        "alias": (f"web.{B}.svc.cluster.local", 80),
    }
    for name, (host, number) in targets.items():
        await teams.apply(A, "v1/Service", name, spec={"type": "ExternalName", "externalName": host})
        await teams.ingress(A, name, f"{name}.test/", service=name, port=number)
    await teams.ingress(A, "auth-local", "auth-local.test/", auth_url=f"http://127.0.0.1:{port}/")
    await teams.ingress(A, "auth-host", "auth-host.test/", auth_url=f"http://$host:{port}/")
    await teams.ingress(A, "auth-team", "auth-team.test/", auth_url=f"http://web.{B}.svc/")
    await teams.settle()
    await until(lambda: teams.node.events, "the node has resolved the numeric name")
    assert "127.0.0.1 is a loopback address" in teams.node.events[0][1]
    assert "loopback" in await teams.warning(A, "local", "BackendRefused")
    expected = dict.fromkeys(("local", "numeric", "auth-local", "auth-host"), 503) | {"alias": B, "auth-team": A}
    assert {name: await teams.get(f"http://{name}.test/") for name in expected} == expected

    deny_all = {"podSelector": {}, "policyTypes": ["Ingress"]}
    await teams.apply(B, "networking.k8s.io/v1/NetworkPolicy", "deny-all", spec=deny_all)
    for name in ("alias", "auth-team"):
        await teams.until(f"http://{name}.test/", 503)
    assert f"NetworkPolicies of namespace {B}" in await teams.warning(A, "auth-team", "BackendRefused")

    exemption = {"metadata": {"annotations": {"steersman.io/proxy-allowed-cidrs": "127.0.0.1/32"}}}
    await teams.client.patch("v1/Namespace", A, exemption)
    await teams.until("http://local.test/", B)
    await teams.until("http://auth-local.test/", A)


async def test_a_key_that_envoy_rejects_does_not_hold_back_other_certificates(teams: Teams) -> None:
    key = ed25519.Ed25519PrivateKey.generate()
    own = x509.load_pem_x509_certificate(teams.certificates[A].chain)
    builder = x509.CertificateBuilder(
        own.issuer,
        own.subject,
        key.public_key(),
        1,
        own.not_valid_before_utc.replace(tzinfo=None),
        own.not_valid_after_utc.replace(tzinfo=None),
    )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    await teams.secret(A, "odd", Pair(builder.sign(key, None).public_bytes(pem), private))
    await teams.ingress(A, "odd", "odd.test/", secret="odd")
    await teams.settle()
    assert await teams.get("https://odd.test/") == A
    assert not teams.node.events


async def test_a_collector_gets_other_teams_urls_only_once_its_namespace_is_approved(teams: Teams) -> None:
    spans = bytearray()

    async def export(request: bytes, _context: object) -> bytes:
        spans.extend(request)
        return b""

    service = "opentelemetry.proto.collector.trace.v1.TraceService"
    handler = grpc.method_handlers_generic_handler(service, {"Export": grpc.unary_unary_rpc_method_handler(export)})
    collector = grpc.aio.server(handlers=(handler,))
    port = collector.add_insecure_port("127.0.0.1:0")
    await collector.start()
    await teams.service(A, "otel", port, {tracing.LABEL: "true"})
    await teams.ingress(B, "shop", "shop.test/")
    await teams.settle()
    for _ in range(20):  # Envoy exports five spans at a time
        assert await teams.get("http://shop.test/before") == B
    await teams.client.patch("v1/Namespace", A, {"metadata": {"labels": {tracing.LABEL: "true"}}})
    async with asyncio.timeout(PATIENCE_S):
        while b"/after" not in spans:
            await teams.get("http://shop.test/after")
    await collector.stop(None)
    assert b"/before" not in spans
