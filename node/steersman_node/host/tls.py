"""Loads a certificate and its key from memory, which Python's `ssl` can read only from files."""

from __future__ import annotations

import os
import ssl

from steersman._files import memfd_create


def load_key_pair(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a PEM certificate and key through an in-memory file, so that the key never reaches a disk."""
    file = memfd_create("identity")
    try:
        os.write(file, certificate + b"\n" + key)
        context.load_cert_chain(f"/proc/self/fd/{file}")
    finally:
        os.close(file)
