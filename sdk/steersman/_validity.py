"""When a certificate expires. The client is installed without `cryptography`, so the two dates are read from the DER here."""

from __future__ import annotations

import datetime as dt
import re
import shlex
import ssl
from pathlib import Path
from typing import Final, NamedTuple

from steersman._contexts import is_embedded
from steersman._der import elements
from steersman.clock import SystemClock
from steersman.config import ConfigError

_VERSION_TAG: Final = 0xA0
_UTC_TIME_TAG: Final = 0x17


class Validity(NamedTuple):
    not_before: dt.datetime
    not_after: dt.datetime

    def includes(self, now: dt.datetime) -> bool:
        return self.not_before <= now < self.not_after

    def needs_renewal(self, now: dt.datetime) -> bool:
        """Whether half of the period has passed, or it has not begun because the issuer's clock was ahead."""
        return not self.not_before <= now < self.not_before + (self.not_after - self.not_before) / 2


def check_not_expired(certificate: Path | None) -> None:
    """Raises ConfigError for an expired client certificate, which a server would refuse without saying why."""
    if certificate is None:
        return
    try:
        not_after = read(certificate).not_after
    except (OSError, ValueError):
        return  # reported when the file is loaded
    if not_after < SystemClock().now():
        raise ConfigError(f"the client certificate expired on {not_after:%Y-%m-%d}: {how_to_renew(certificate)}")


def how_to_renew(certificate: Path) -> str:
    """The command that renews a user's certificate, and where to run it."""
    if is_embedded(certificate):
        return "ask an administrator for a new kubeconfig from `steer user add`"
    if certificate.with_name("ca.key").exists():
        return f"renew it with `steer-control pki renew {shlex.quote(str(certificate))}`"
    return (
        f"copy {certificate} to a control host, renew it there with "
        f"`sudo /usr/local/bin/steer-control pki renew {shlex.quote(certificate.name)} "
        "--ca-dir /etc/steersman/pki`, and copy it back"
    )


def read(path: Path) -> Validity:
    """The validity of the first certificate in a PEM file. Raises OSError and ValueError."""
    return validity_of_pem(path.read_text(encoding="ascii", errors="replace"))


def validity_of_pem(text: str) -> Validity:
    """The validity of the first certificate in PEM text. Raises ValueError."""
    block = re.search(f"{ssl.PEM_HEADER}[^-]*{ssl.PEM_FOOTER}", text, re.DOTALL)
    if block is None:
        raise ValueError("it contains no PEM certificate")
    return validity_of(ssl.PEM_cert_to_DER_cert(block[0]))


def validity_of(der: bytes) -> Validity:
    """The validity of an X.509 certificate (RFC 5280, section 4.1). Raises ValueError."""
    try:
        certificate = elements(der)[0][1]
        fields = [content for tag, content in elements(elements(certificate)[0][1]) if tag != _VERSION_TAG]
        not_before, not_after = elements(fields[3])  # after serial number, signature algorithm and issuer
        return Validity(_time(*not_before), _time(*not_after))
    except (IndexError, ValueError):
        raise ValueError("the certificate is corrupt") from None


def _time(tag: int, content: bytes) -> dt.datetime:
    text = content.decode("ascii")
    if tag == _UTC_TIME_TAG:
        text = ("19" if text >= "50" else "20") + text
    return dt.datetime.fromisoformat(f"{text[:8]}T{text[8:]}").astimezone(dt.UTC)
