"""Converts a user's private key to the form that every Kubernetes client reads.

Java's fabric8 client, which Spark uses, takes every PKCS 8 key for RSA. It recognizes an EC key only in SEC 1 form.
The client package has no cryptography library, but the keys that Steersman issues are all on the curve P-256. In both
forms, such a key is a fixed header, the secret, and the public key.
"""

from __future__ import annotations

import base64
import textwrap
from typing import Final

_BEGIN: Final = b"-----BEGIN PRIVATE KEY-----"
_END: Final = b"-----END PRIVATE KEY-----"
_CURVE: Final = bytes.fromhex("06082a8648ce3d030107")  # the object identifier of P-256
_VERSION_AND_SECRET: Final = bytes.fromhex("0201010420")  # version 1, and the start of a string of 32 bytes
_PKCS8_HEADER: Final = (
    bytes.fromhex("308187020100301306072a8648ce3d0201") + _CURVE + bytes.fromhex("046d306b") + _VERSION_AND_SECRET
)
_SEC1_HEADER: Final = bytes.fromhex("3077") + _VERSION_AND_SECRET
_SEC1_PARAMETERS: Final = bytes.fromhex("a00a") + _CURVE
_SECRET_BYTES: Final = 32
_PEM_COLUMNS: Final = 64


def in_sec1_form(pem: bytes) -> bytes:
    """Convert a P-256 key from PKCS 8 to SEC 1. Anything else is returned unchanged."""
    text = pem.strip()
    if not (text.startswith(_BEGIN) and text.endswith(_END)):
        return pem
    try:
        der = base64.b64decode(text.removeprefix(_BEGIN).removesuffix(_END))
    except ValueError:
        return pem
    if not der.startswith(_PKCS8_HEADER):
        return pem
    body = der.removeprefix(_PKCS8_HEADER)
    secret, public_key = body[:_SECRET_BYTES], body[_SECRET_BYTES:]
    encoded = base64.b64encode(_SEC1_HEADER + secret + _SEC1_PARAMETERS + public_key).decode()
    lines = ["-----BEGIN EC PRIVATE KEY-----", *textwrap.wrap(encoded, _PEM_COLUMNS), "-----END EC PRIVATE KEY-----"]
    return "".join(f"{line}\n" for line in lines).encode()
