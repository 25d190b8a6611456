"""Finds the Ingresses that explicitly ask for an automatic certificate, and do not have it yet. Pure.

Their hosts get the default certificate meanwhile, or for good if the cluster has no CA.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from steersman.types import Secret
from steersman.types.ingress import Ingress
from steersman_common.annotations import ACME_ENABLED
from steersman_common.network.ingressevents import NO_CA
from steersman_control.ingress.reports import Report


def is_automatic(ingress: Ingress) -> bool:
    return ingress.metadata.annotations.get(ACME_ENABLED, "").lower() == "true"


def awaited_secrets(
    ingresses: Iterable[Ingress], secret_of: Callable[[str], Secret | None]
) -> dict[str, list[Ingress]]:
    """Return the Ingresses that wait for each Secret, by its key."""
    awaited: dict[str, list[Ingress]] = {}
    for ingress in filter(is_automatic, ingresses):
        for entry in ingress.spec.tls:
            key = f"{ingress.namespace}/{entry.secret_name}"
            if entry.secret_name and secret_of(key) is None:
                awaited.setdefault(key, []).append(ingress)
    return awaited


def without_ca(awaited: Mapping[str, list[Ingress]]) -> Iterator[Report]:
    """Yield the warnings of a cluster that orders no certificates."""
    for key, ingresses in awaited.items():
        message = (
            "the cluster has no ACME CA, so visitors get its default certificate. Start the members with --acme-email "
            f"(docs/guides/https.md), or store your own certificate in the Secret {key.partition('/')[2]}"
        )
        for ingress in ingresses:
            yield Report(ingress, NO_CA, message)
