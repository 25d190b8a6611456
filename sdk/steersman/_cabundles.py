"""The files in which operating systems keep their CA certificates."""

from typing import Final

# Pythons from conda, uv and python.org do not look here.
SYSTEM_BUNDLES: Final = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # Fedora 44 has none of the others
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
