"""Renews a member's certificate at half of its lifetime, or when it is not valid, and exports its expiry time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from steersman._validity import validity_of_pem
from steersman._wallclock import Alarm
from steersman.clock import Clock, rfc3339
from steersman_common import strictpath
from steersman_control.ca import identity
from steersman_control.ca.certificates import CertificateError, load_certificate, needs_renewal, server_names
from steersman_control.ca.files import PkiFolder, renew_member, replace_member
from steersman_control.config.member import ConfigError

log = logging.getLogger("control.certificate")

CHECK_PERIOD_S: Final = 60.0  # between checks of the certificate's age


class ServingCertificate:
    """The member's TLS certificate, with automatic renewal. Raises ConfigError when it cannot be used."""

    def __init__(self, pki: PkiFolder, name: str, clock: Clock, registry: CollectorRegistry, *addresses: str) -> None:
        """Check the certificate, and renew it if it lacks one of `addresses`.

        These are the addresses that all members share, such as the API's cluster IP.
        """
        ensure_valid(pki, name, clock)
        names = server_names(pki.read(pki.certificate))
        if missing := [address for address in addresses if address and address not in names]:
            renew_member(pki, name, [*names, *missing], clock)
        self._pki = pki
        self._name = name
        self._clock = clock
        self._expiry = Gauge(
            "steersman_certificate_expiration_seconds",
            "Expiry time of this member's certificate and of the cluster CA, in seconds since the Unix epoch",
            ["certificate"],
            registry=registry,
        )

    async def keep(self, renewed: Callable[[], None]) -> None:
        """Renew the certificate at half of its lifetime, until cancelled.

        `renewed` makes the servers present the new certificate at the next handshake.
        """
        pki, alarm = self._pki, Alarm(self._clock)
        while True:
            pem = pki.read(pki.certificate)
            if needs_renewal(pem, self._clock) and self._is_ca_valid():
                await asyncio.to_thread(renew_member, pki, self._name, server_names(pem), self._clock)
                renewed()
                log.info("renewed the certificate of member %s", self._name)
            for label, path in (("member", pki.certificate), ("ca", pki.ca_certificate)):
                expiry = load_certificate(pki.read(path), str(path)).not_valid_after_utc
                self._expiry.labels(label).set(expiry.timestamp())
            await alarm.wait(CHECK_PERIOD_S)

    def _is_ca_valid(self) -> bool:
        """Whether the CA is valid now. If not, the clock is probably wrong, and would replace a good certificate."""
        validity, now = validity_of_pem(self._pki.authority(self._clock).signer_pem.decode()), self._clock.now()
        if not validity.includes(now):
            log.error(
                "the cluster CA is valid from %s to %s, and the time on this host is %s: correct the clock, or "
                "replace the CA with `steer-control pki rotate-ca`",
                *map(rfc3339, (*validity, now)),
            )
        return validity.includes(now)


def ensure_valid(pki: PkiFolder, name: str, clock: Clock) -> None:
    """Renew this member's certificate if it has expired, or if the CA was rotated. Raises ConfigError when it cannot be used."""
    try:
        pki.read(pki.key)
        pem = pki.read(pki.certificate)
        expires = load_certificate(pem, str(pki.certificate)).not_valid_after_utc
    except CertificateError as error:
        raise ConfigError(str(error)) from None
    user = identity.SubjectCache().caller(pem).user
    if user != identity.member(name).user:
        raise ConfigError(
            f"{pki.certificate} was issued to {user!r}, not to member {name}: give this member its own --pki-dir"
        )
    try:
        if strictpath.exists(pki.ca_key) and not pki.authority(clock).is_signer_of(pem):
            replace_member(pki, name, server_names(pem), clock)
            log.warning("the certificate of member %s was from another CA, and was replaced", name)
            return
    except (CertificateError, OSError) as error:
        raise ConfigError(f"cannot use the CA in {pki.path}: {error}") from None
    if expires > clock.now():
        return
    problem = f"{pki.certificate} expired on {expires:%Y-%m-%d} and cannot be renewed"
    if not strictpath.exists(pki.ca_key):
        raise ConfigError(f"{problem} without the CA's key: copy ca.key from another member to {pki.path}")
    try:
        renew_member(pki, name, server_names(pem), clock)
    except (CertificateError, OSError) as error:
        raise ConfigError(f"{problem}: {error}") from None
    log.warning("the certificate of member %s expired on %s and was renewed", name, expires.date())
