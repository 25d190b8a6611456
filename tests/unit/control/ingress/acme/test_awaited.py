"""Which certificate a host gets while its automatic one is missing."""

from __future__ import annotations

import pytest

from steersman.types import Secret
from steersman_common.annotations import ACME_ENABLED
from steersman_control.ingress import ingresses, joining
from steersman_control.ingress.acme.awaited import awaited_secrets
from tests.unit.control.ingress.asking import ingress, rule


@pytest.mark.parametrize(
    ("annotation", "secret", "served"),
    [("true", None, "edge/wildcard"), ("true", Secret(), "default/own"), ("", None, "default/own")],
)
def test_only_a_missing_automatic_certificate_is_replaced_by_the_default(annotation, secret, served):
    site = ingress(rule("/", host="shop.example") + "tls: [{hosts: [shop.example], secretName: own}]")
    site.metadata.annotations[ACME_ENABLED] = annotation
    awaited = awaited_secrets([site], lambda _key: secret)
    _, ports = joining.join([ingresses.translate(site)], "edge/wildcard", awaited)
    (chain,) = (chain for port in ports for chain in port.chains if "shop.example" in repr(chain))
    assert chain.certificates == (served,)
