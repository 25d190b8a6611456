"""The TLS Secrets that the issuer writes. Pure.

The issuer manages a Secret only while its certificate matches the digest in an annotation that the issuer wrote. A user
or another controller therefore takes over a Secret by simply writing a certificate to it.
"""

from __future__ import annotations

import datetime as dt
import hashlib
from base64 import b64decode, b64encode
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from cryptography import x509

from steersman.types import Secret
from steersman_control.ca.certificates import server_names

DIGEST: Final = "steersman.io/acme-digest"
DIRECTORY: Final = "steersman.io/acme-directory"
CERT_MANAGER: Final = "cert-manager.io/certificate-name"
CERTIFICATE, KEY = "tls.crt", "tls.key"
RENEW_AT: Final = 2 / 3  # a fraction of the lifetime; a 90-day certificate then has a month left for retries
URGENT_AT: Final = 9 / 10  # after this fraction, renewing only some hosts is better than letting all expire


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate that the CA at `directory` issued."""

    hosts: frozenset[str]
    not_before: dt.datetime
    not_after: dt.datetime
    directory: str

    def at(self, fraction: float) -> dt.datetime:
        """Return the time at which this fraction of the lifetime has passed."""
        return self.not_before + (self.not_after - self.not_before) * fraction


def is_foreign(secret: Secret | None) -> bool:
    """Whether a Secret exists and belongs to a user or to another controller."""
    if secret is None:
        return False
    annotations = secret.metadata.annotations
    return CERT_MANAGER in annotations or annotations.get(DIGEST) != _digest(secret.data.get(CERTIFICATE, ""))


def certificate_in(secret: Secret | None) -> Certificate | None:
    """Return the certificate in a managed Secret, or None if it has no usable certificate."""
    if secret is None or not secret.data.get(KEY):
        return None
    try:
        return parse(b64decode(secret.data.get(CERTIFICATE, "")), secret.metadata.annotations.get(DIRECTORY, ""))
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, x509.InvalidVersion):
        return None


@lru_cache(1 << 10)
def parse(chain: bytes, directory: str) -> Certificate:
    """Parse the leaf of a PEM chain. Raises ValueError."""
    leaf = x509.load_pem_x509_certificate(chain)
    return Certificate(frozenset(server_names(chain)), leaf.not_valid_before_utc, leaf.not_valid_after_utc, directory)


def contents(chain: bytes, key: bytes, directory: str) -> dict[str, Any]:
    """Return the fields that the issuer writes."""
    data = {CERTIFICATE: b64encode(chain).decode(), KEY: b64encode(key).decode()}
    return {"metadata": {"annotations": {DIGEST: _digest(data[CERTIFICATE]), DIRECTORY: directory}}, "data": data}


def _digest(encoded_chain: str) -> str:
    return hashlib.sha256(encoded_chain.encode()).hexdigest()[:32]
