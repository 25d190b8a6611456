"""Checks the certificate and key of a TLS Secret. The messages are those of Go's crypto/tls, as in Kubernetes."""

from __future__ import annotations


def key_pair_problem(certificate_pem: bytes, key_pem: bytes) -> str | None:
    """Return why a server could not use this certificate and key, or None."""
    if b"-----BEGIN " not in certificate_pem:
        return "tls: failed to find any PEM data in certificate input"
    if b"-----BEGIN CERTIFICATE-----" not in certificate_pem:
        return 'tls: failed to find "CERTIFICATE" PEM block in certificate input'
    if b"-----BEGIN " not in key_pem:
        return "tls: failed to find any PEM data in key input"
    return _mismatch(certificate_pem, key_pem)


def _mismatch(certificate_pem: bytes, key_pem: bytes) -> str | None:
    from cryptography import x509  # noqa: PLC0415 - a big import, needed by few kinds
    from cryptography.exceptions import UnsupportedAlgorithm  # noqa: PLC0415
    from cryptography.hazmat.primitives.serialization import load_pem_private_key  # noqa: PLC0415

    try:
        public_key = x509.load_pem_x509_certificate(certificate_pem).public_key()
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        return "x509: malformed certificate"
    try:
        # Validating an RSA key would block the event loop, and the key is not used for anything.
        private_key = load_pem_private_key(key_pem, None, unsafe_skip_rsa_key_validation=True)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        return "tls: failed to parse private key"
    if private_key.public_key() != public_key:
        return "tls: private key does not match public key"
    return None
