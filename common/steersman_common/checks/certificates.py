"""Findings about certificates that have expired or will soon."""

from __future__ import annotations

import datetime as dt
from typing import Final, NamedTuple

from steersman._validity import Validity
from steersman_common.checks.findings import Finding, error, ok, warning

CHECK: Final = "certificates"
# How long before expiry to warn, as in the Prometheus alerts. Replacing the CA affects every host, so its warning comes
# earliest.
NOTICE: Final = dt.timedelta(days=30)
CA_NOTICE: Final = dt.timedelta(days=180)
SET_CLOCK: Final = (
    "set the clock of this machine or of the control hosts, whichever is wrong (`sudo timedatectl set-ntp true`)"
)


class Certificate(NamedTuple):
    description: str  # "the client certificate"
    validity: Validity
    renew: str  # how to get a new one
    notice: dt.timedelta = NOTICE


def judge(certificates: list[Certificate], now: dt.datetime) -> list[Finding]:
    """Return a finding for each certificate that is invalid or expires soon. Otherwise, report the next expiry."""
    findings = []
    for description, (not_before, not_after), renew, notice in certificates:
        if now < not_before:
            message = (
                f"{description} is valid from {not_before:%Y-%m-%d %H:%M} UTC, and it is {now:%Y-%m-%d %H:%M} UTC here"
            )
            findings.append(error(CHECK, message, f"{SET_CLOCK}. If both are right: {renew}"))
        elif now > not_after:
            findings.append(error(CHECK, f"{description} expired on {not_after:%Y-%m-%d}", renew))
        elif not_after - now < notice:
            findings.append(warning(CHECK, f"{description} expires on {not_after:%Y-%m-%d %H:%M} UTC", renew))
    if findings or not certificates:
        return findings
    first = min(certificates, key=lambda certificate: certificate.validity.not_after)
    return [ok(CHECK, f"valid; the first to expire is {first.description}, on {first.validity.not_after:%Y-%m-%d}")]
