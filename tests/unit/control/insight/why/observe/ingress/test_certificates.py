"""An Ingress whose automatic certificate is pending, has failed, or is not renewed."""

from __future__ import annotations

import datetime as dt

from steersman_control.ingress.acme import secrets
from steersman_node.envoy.secrets import LIFE, self_signed
from tests.unit.control.insight.why.tls import tls_secret
from tests.unit.control.insight.why.world import Scene

INGRESS = "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: shop}, spec: {tls: [{secretName: tls}]}}"


def test_the_latest_event_explains_a_missing_secret_until_a_user_provides_it() -> None:
    world = Scene()
    world.put(INGRESS)
    world.event(
        "Ingress", "shop", "CertificateOrdered", "Secret tls: ordering a certificate", warning=False, secret="tls"
    )
    assert world.why("Ingress", "shop").code == "certificate-ordered"
    world.later(1)
    world.event("Ingress", "shop", "CertificateFailed", "Secret tls: the CA refuses shop.local", secret="tls")
    assert world.why("Ingress", "shop").code == "certificate-order-failed"
    world.put(tls_secret("tls", "shop.local", world.now + dt.timedelta(days=1)))
    assert world.why("Ingress", "shop").code == "awaiting-address"


def test_a_certificate_that_no_leader_renews_is_reported() -> None:
    world = Scene()
    world.put(INGRESS)
    pair = self_signed(world.now - LIFE + dt.timedelta(days=1))
    secret = secrets.contents(pair.chain, pair.key, "https://ca.test")
    world.put({"apiVersion": "v1", "kind": "Secret", **secret, "metadata": {"name": "tls", **secret["metadata"]}})
    assert "--acme-email" in world.why("Ingress", "shop").remedy


def test_a_missing_or_wrongly_keyed_password_secret_is_the_cause() -> None:
    world = Scene()
    annotations = {
        f"nginx.ingress.kubernetes.io/auth-{key}": value for key, value in (("type", "basic"), ("secret", "users"))
    }
    metadata = {"name": "shop", "annotations": annotations}
    world.put({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": {}})
    assert "Secret users, which its annotation auth-secret names, does not exist" in world.why("Ingress", "shop").cause
    world.put("{apiVersion: v1, kind: Secret, metadata: {name: users}, data: {htpasswd: YTpi}}")
    assert world.why("Ingress", "shop").cause.endswith("has no key auth")
