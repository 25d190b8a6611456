"""The flags `--acme-…`, and the names that `steer why` shares with the issuer."""

from __future__ import annotations

import re
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Final

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"
ORDERED, ISSUED = "CertificateOrdered", "CertificateIssued"  # the reasons of events


@dataclass(frozen=True, slots=True)
class AcmeSettings:
    """The ACME flags. `ca_file` has the CAs that verify the directory's TLS certificate (None: the host's trust store)."""

    email: str
    directory: str
    ca_file: Path | None = None


def from_flags(email: str, directory: str, ca_file: Path | None) -> AcmeSettings | None:
    """Validate the flags. Return None if automatic certificates are off. Raises ValueError, naming the flag."""
    if not email:
        if directory or ca_file:
            raise ValueError("--acme-directory and --acme-ca-file require --acme-email")
        return None
    if not re.fullmatch(r"[^@\s,:]+@[^@\s,.]+\.[^@\s,]+", email):
        raise ValueError(f"--acme-email {email!r} is not one e-mail address")
    if directory and not directory.startswith("https://"):
        raise ValueError(f"--acme-directory {directory!r} must begin with https://")
    if ca_file is not None:
        try:
            ssl.create_default_context(cafile=ca_file)
        except OSError as error:
            raise ValueError(f"--acme-ca-file {ca_file}: cannot read PEM certificates: {error.strerror}") from None
    return AcmeSettings(email, directory or LETS_ENCRYPT, ca_file)
