"""Builds Envoy's certificates from Secrets and ConfigMaps.

Envoy would reject an invalid secret, and every resource that refers to it would wait. So a missing or invalid
certificate is replaced by a self-signed one, and a missing or invalid CA by one that has signed nothing else.
"""

from __future__ import annotations

import base64
import binascii
import datetime as dt
import hashlib
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID

from steersman.types import ConfigMap, Secret
from steersman.types.proxy import BackendTLS, ClientValidation
from steersman_common.transport.tls import system_bundle
from steersman_node.envoy.api import core_pb2, tls_pb2
from steersman_node.envoy.clusters import expected_names

CERTIFICATE, KEY, AUTHORITY = "tls.crt", "tls.key", "ca.crt"
MIN_RSA_BITS: Final = 2048
CURVES: Final = ("secp256r1", "secp384r1", "secp521r1")
LIFE: Final = dt.timedelta(days=3650)


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate with its chain, and its key; PEM."""

    chain: bytes
    key: bytes


def self_signed(now: dt.datetime) -> Pair:
    """Return the certificate presented for names that have none."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Steersman's proxy: no certificate for this name")])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - dt.timedelta(days=1))
        .not_valid_after(now + LIFE)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("ingress.local")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Pair(
        certificate.public_bytes(serialization.Encoding.PEM),
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
    )


def pair_of(secret: Secret | None) -> Pair | None:
    """Return a Secret's certificate and key. Return None without a matching pair, or if Envoy rejects the key type."""
    if secret is None:
        return None
    try:
        chain, key = (base64.b64decode(secret.data.get(name, "")) for name in (CERTIFICATE, KEY))
        certificate = x509.load_pem_x509_certificates(chain)[0]
        private, public = serialization.load_pem_private_key(key, None), certificate.public_key()
    except (ValueError, TypeError, IndexError, binascii.Error, UnsupportedAlgorithm):
        return None
    strong_rsa = isinstance(public, rsa.RSAPublicKey) and public.key_size >= MIN_RSA_BITS
    if not strong_rsa and not (isinstance(public, ec.EllipticCurvePublicKey) and public.curve.name in CURVES):
        return None
    encoding = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    fits = public.public_bytes(*encoding) == private.public_key().public_bytes(*encoding)
    return Pair(chain, key) if fits else None


def certificate(name: str, pair: Pair) -> tls_pb2.Secret:
    return tls_pb2.Secret(
        name=name,
        tls_certificate=tls_pb2.TlsCertificate(
            certificate_chain=core_pb2.DataSource(inline_bytes=pair.chain),
            private_key=core_pb2.DataSource(inline_bytes=pair.key),
        ),
    )


def authorities(
    name: str, tls: BackendTLS, ca_sources: Iterable[Secret | ConfigMap | None], default_pair: Pair
) -> tls_pb2.Secret:
    """Return the CAs that a backend's certificate must come from, and the names that it may have."""
    context = tls_pb2.CertificateValidationContext(match_typed_subject_alt_names=expected_names(tls))
    if tls.authorities:
        context.trusted_ca.inline_bytes = _bundle(ca_sources, default_pair)
    elif context.match_typed_subject_alt_names:  # as in ingress-nginx, proxy-ssl-verify alone verifies nothing
        context.trusted_ca.inline_bytes = _system_bundle() or default_pair.chain  # Envoy ignores system_root_certs
    return tls_pb2.Secret(name=name, validation_context=context)


def client_authorities_name(validation: ClientValidation) -> str:
    return f"client-authorities/{hashlib.blake2b(validation.encode(), digest_size=8).hexdigest()}"


def client_authorities(
    validation: ClientValidation, ca_sources: Iterable[Secret | ConfigMap | None], default_pair: Pair
) -> tls_pb2.Secret:
    """Return the CAs that a client's certificate must come from."""
    context = tls_pb2.CertificateValidationContext(
        trusted_ca=core_pb2.DataSource(inline_bytes=_bundle(ca_sources, default_pair))
    )
    if validation.optional:
        context.trust_chain_verification = context.ACCEPT_UNTRUSTED
    return tls_pb2.Secret(name=client_authorities_name(validation), validation_context=context)


def _system_bundle() -> bytes:
    """Return the CA certificates that this host trusts; empty if it has none."""
    with suppress(OSError):
        if bundle := system_bundle():
            return bundle.read_bytes().strip()
    return b""


def _bundle(ca_sources: Iterable[Secret | ConfigMap | None], default_pair: Pair) -> bytes:
    """Concatenate the CA certificates.

    An empty bundle would disable verification in Envoy, so the fallback is the proxy's own certificate, which has
    signed no others.
    """
    return b"\n".join(_authority(ca_source) for ca_source in ca_sources).strip() or default_pair.chain


def _authority(ca_source: Secret | ConfigMap | None) -> bytes:
    """Return the CA certificates in a ConfigMap or Secret; empty if they cannot be parsed."""
    text = ca_source.data.get(AUTHORITY, "") if ca_source is not None else ""
    try:
        pem = base64.b64decode(text) if isinstance(ca_source, Secret) else text.encode()
        x509.load_pem_x509_certificates(pem)
    except (ValueError, binascii.Error):
        return b""
    return pem
