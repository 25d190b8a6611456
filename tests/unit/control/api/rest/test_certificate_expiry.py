"""How long the certificates that clients show will last."""

from __future__ import annotations

import datetime as dt
import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from prometheus_client import CollectorRegistry

from steersman.clock import SystemClock
from steersman_control.api.rest.certificate_expiry import CertificateExpiry
from steersman_control.ca.certificates import CertificateAuthority

NAME = "apiserver_client_certificate_expiration_seconds"


class Later(SystemClock):
    """The machine's clock, ahead by so many days."""

    days = 0

    def now(self) -> dt.datetime:
        return super().now() + dt.timedelta(days=self.days)


def test_each_request_counts_by_the_life_that_its_certificate_has_left() -> None:
    clock, registry = Later(), CollectorRegistry()
    authority, _ = CertificateAuthority.create(clock)
    certificate = ssl.PEM_cert_to_DER_cert(authority.issue_user("ada", []).certificate.decode())
    lives = CertificateExpiry(registry, clock)

    def within(days: int) -> float | None:
        return registry.get_sample_value(f"{NAME}_bucket", {"le": str(days * 86400.0)})

    lives.observe(certificate)
    lives.observe(certificate)
    lives.observe(None)
    assert (within(360), registry.get_sample_value(f"{NAME}_count")) == (0, 2)
    clock.days = 360
    assert within(7) == 0
    lives.observe(certificate)
    assert (within(4), within(7), registry.get_sample_value(f"{NAME}_count")) == (0, 1, 3)


def test_a_nodes_certificate_is_not_counted() -> None:
    clock, registry = SystemClock(), CollectorRegistry()
    authority, _ = CertificateAuthority.create(clock)
    request = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(
        ec.generate_private_key(ec.SECP256R1()), SHA256()
    )
    certificate = authority.sign_node(request.public_bytes(Encoding.PEM), "node-1")
    CertificateExpiry(registry, clock).observe(ssl.PEM_cert_to_DER_cert(certificate.decode()))
    assert registry.get_sample_value(f"{NAME}_count") == 0


def test_the_short_lived_certificate_of_a_scheduled_backup_is_not_counted() -> None:
    clock, registry = SystemClock(), CollectorRegistry()
    authority, _ = CertificateAuthority.create(clock)
    certificate = authority.issue_user("backup", [], dt.timedelta(hours=12)).certificate
    CertificateExpiry(registry, clock).observe(ssl.PEM_cert_to_DER_cert(certificate.decode()))
    assert registry.get_sample_value(f"{NAME}_count") == 0


def test_certificates_do_not_accumulate_without_scrapes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman_control.api.rest.certificate_expiry.MAX_UNPARSED", 2)
    clock, registry = SystemClock(), CollectorRegistry()
    authority, _ = CertificateAuthority.create(clock)
    expiry = CertificateExpiry(registry, clock)
    for _ in range(4):
        expiry.observe(ssl.PEM_cert_to_DER_cert(authority.issue_user("ada", []).certificate.decode()))
    assert len(expiry._requests) <= 2
    assert registry.get_sample_value(f"{NAME}_count") == 4
