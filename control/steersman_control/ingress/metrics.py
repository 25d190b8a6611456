"""Exports the validity of the certificates that Ingresses and Gateways serve. Only the leader has these series."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from cryptography import x509
from prometheus_client import Gauge

from steersman.types import Secret
from steersman.types.proxy import Port

EXPIRATION: Final = Gauge(
    "steersman_ingress_certificate_expiration_seconds",
    "Expiry time of a certificate of an Ingress or Gateway, in seconds since the Unix epoch",
    ["namespace", "secret"],
)
LIFETIME: Final = Gauge(
    "steersman_ingress_certificate_lifetime_seconds",
    "Total validity period of a certificate of an Ingress or Gateway",
    ["namespace", "secret"],
)


class CertificateMetrics:
    """Keeps the certificate metrics current.

    A certificate is parsed only when it changes. `secret` looks up a Secret by its key.
    """

    def __init__(self, secret: Callable[[str], Secret | None]) -> None:
        self._secret = secret
        self._exported: set[tuple[str, str, str]] = set()  # namespace, name and encoded certificate

    def update(self, ports: Iterable[Port]) -> None:
        """Export exactly the certificates of these ports."""
        keys = {key for port in ports for chain in port.chains for key in chain.certificates}
        secrets = filter(None, map(self._secret, keys))
        served = {(secret.namespace, secret.name, secret.data.get("tls.crt", "")) for secret in secrets}
        for namespace, name, _ in self._exported - served:
            with suppress(KeyError):
                EXPIRATION.remove(namespace, name)
                LIFETIME.remove(namespace, name)
        for namespace, name, encoded in served - self._exported:
            with suppress(ValueError, x509.InvalidVersion):  # an unreadable certificate is not served
                leaf = x509.load_pem_x509_certificate(b64decode(encoded))
                not_before, not_after = leaf.not_valid_before_utc.timestamp(), leaf.not_valid_after_utc.timestamp()
                EXPIRATION.labels(namespace, name).set(not_after)
                LIFETIME.labels(namespace, name).set(not_after - not_before)
        self._exported = served
