"""Judges the TLS Secrets of an Ingress or a Gateway, and the ACME issuer's orders for them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum
from typing import NamedTuple

from steersman.types import Event, KubeObject, Secret
from steersman_common.annotations import EVENT_SECRET
from steersman_control.ingress.acme.secrets import URGENT_AT, Certificate, certificate_in, is_foreign
from steersman_control.ingress.acme.settings import ISSUED, ORDERED
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.result import Health, Reason, waiting, wrong


class Case(Enum):
    """What is the matter with a Secret. The value continues a sentence that starts with its name."""

    ORDERED = "waits for its certificate"
    ORDER_FAILED = "cannot get its certificate"
    MISSING = "does not exist"
    UNUSABLE = "has no certificate and key"
    EXPIRED = "has an expired certificate"
    NOT_RENEWED = "has a certificate that was not renewed"


class Fault(NamedTuple):
    case: Case
    secret: str
    order: Event | None = None
    certificate: Certificate | None = None

    @property
    def health(self) -> Health:
        message = f"Secret {self.secret} {self.case.value}"
        return (
            waiting(Reason.PROGRESSING, message) if self.case is Case.ORDERED else wrong(Reason.NO_CERTIFICATE, message)
        )


def faults(obj: KubeObject, names: Iterable[str], cluster: Cluster) -> Iterator[Fault]:
    """Yield what is the matter with these Secrets in an object's namespace."""
    for name in dict.fromkeys(names):
        secret = cluster.objects.get(Secret, obj.namespace, name)
        order = None if is_foreign(secret) else _open_order(obj, name, cluster)
        if order is not None:
            yield Fault(Case.ORDERED if order.reason == ORDERED else Case.ORDER_FAILED, name, order)
        elif secret is not None:
            yield from _of_contents(secret, cluster)
        elif cluster.objects.is_missing(Secret, obj.namespace, name):
            yield Fault(Case.MISSING, name)


def _of_contents(secret: Secret, cluster: Cluster) -> Iterator[Fault]:
    certificate = certificate_in(secret)
    if certificate is None:
        yield Fault(Case.UNUSABLE, secret.name)
    elif cluster.has_come(certificate.not_after):
        yield Fault(Case.EXPIRED, secret.name, certificate=certificate)
    elif not is_foreign(secret) and cluster.has_come(certificate.at(URGENT_AT)):
        yield Fault(Case.NOT_RENEWED, secret.name, certificate=certificate)


def _open_order(obj: KubeObject, secret: str, cluster: Cluster) -> Event | None:
    """Return the issuer's latest event about a Secret, unless that reports its success."""
    for event in reversed(cluster.objects.events(obj.uid, obj.namespace)):
        if event.metadata.annotations.get(EVENT_SECRET) == secret:
            return None if event.reason == ISSUED else event
    return None
