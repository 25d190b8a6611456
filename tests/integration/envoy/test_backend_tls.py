"""A real Envoy verifies a backend's certificate, as a BackendTLSPolicy asks."""

import datetime as dt
import ssl

import pytest
from msgspec.structs import replace

from steersman.types import ConfigMap
from steersman.types.proxy import BackendTLS
from steersman_node.envoy.secrets import self_signed
from steersman_node.host.tls import load_key_pair
from tests.integration.envoy.conftest import named
from tests.unit.control.ingress.asking import ingress, rule

NAME = "ingress.local"  # in the certificates of `self_signed`


@pytest.mark.parametrize(
    ("system_ca", "system_status"), [("right", 200), ("other", 502), ("damaged", 502), ("the host's", 502)]
)
async def test_a_backend_needs_a_trusted_certificate_with_its_name(
    node, session, tmp_path, monkeypatch, system_ca, system_status
):
    right, other = (self_signed(dt.datetime.now(dt.UTC)) for _ in range(2))
    for name, pem in {"right": right.chain, "other": other.chain, "damaged": b""}.items():
        node.assignments.objects["ConfigMap"][f"default/{name}"] = ConfigMap(data={"ca.crt": pem.decode()})
        (tmp_path / name).write_bytes(pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / system_ca))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, right.chain, right.key)
    node.service("web", await node.backend(named("web"), context))
    cases = {
        "right": (BackendTLS(NAME, True, ("ConfigMap/default/right",)), 200),
        "alias": (BackendTLS("web.example", True, ("ConfigMap/default/right",), (f"DNS:{NAME}",)), 200),
        "misnamed": (BackendTLS("web.example", True, ("ConfigMap/default/right",)), 502),
        "other": (BackendTLS(NAME, True, ("ConfigMap/default/other",)), 502),
        "damaged": (BackendTLS(NAME, True, ("ConfigMap/default/damaged",)), 502),
        "nothing-to-verify": (BackendTLS("", True), 200),
        "system": (BackendTLS(NAME, True), system_status),
        "system-misnamed": (BackendTLS("web.example", True), 502),
    }
    node.serve(*(ingress(rule("/", host=name), name) for name in cases))
    hosts = node.assignments.objects["ProxyHost"]
    for name, (tls, _) in cases.items():
        [route] = hosts[f"http-80/{name}"].routes
        route = replace(route, backends=(replace(route.backends[0], tls=tls),))
        hosts[f"http-80/{name}"] = replace(hosts[f"http-80/{name}"], routes=(route,))
    await node.until(session, lambda status, _: status == 200, headers={"host": "right"})
    for name, (_, status) in cases.items():
        async with session.get(node.url(), headers={"host": name}) as response:
            assert response.status == status, (name, await response.text())
    assert not node.events
