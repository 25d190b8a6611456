"""ClusterTrustBundle: certificates of authorities, and nothing else in PEM."""

from __future__ import annotations

import time
from typing import Any

import pytest

from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.registry import prepare_create

AUTHORITY, ROOT = CertificateAuthority.create(SystemClock())
OTHER = CertificateAuthority.create(SystemClock())[1].certificate.decode()
FIRST = ROOT.certificate.decode()


def created(client: Any, bundle: str) -> None:
    kind = {"apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle"}
    resource, decoded, _ = client.decode({**kind, "metadata": {"name": "roots"}, "spec": {"trustBundle": bundle}})
    prepare_create(resource, decoded, client.context)


def test_certificates_of_authorities_are_taken_with_words_between_them(client: Any) -> None:
    created(client, f"The old one - for a while:\n{FIRST}\n---- and the new one:\n{OTHER}")


@pytest.mark.parametrize(
    ("bundle", "why"),
    [
        ("", "at least one trust anchor"),
        (FIRST + FIRST, "entry 1 is a duplicate"),
        (FIRST + ROOT.key.decode(), "must be certificates, found"),
        (
            FIRST + AUTHORITY.issue_user("jane", ()).certificate.decode(),
            "entry 1 is not a CA certificate",
        ),
    ],
)
def test_what_else_is_in_a_bundle_is_refused_with_its_place(client: Any, bundle: str, why: str) -> None:
    with pytest.raises(ApiError, match=why):
        created(client, bundle)


def test_a_large_bundle_of_blocks_without_an_end_is_refused_at_once(client: Any) -> None:
    begun = time.process_time()
    with pytest.raises(ApiError, match="at least one trust anchor"):
        created(client, "-----BEGIN CERTIFICATE-----\n" * 10_000)
    assert time.process_time() - begun < 5  # a search from every beginning to the end takes minutes
