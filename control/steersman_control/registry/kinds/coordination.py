"""The group coordination.k8s.io/v1: Lease."""

from __future__ import annotations

from steersman.document import Document
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource, default_spec
from steersman_control.registry.tables import created


def _validate(document: Document, errors: ErrorList) -> None:
    spec = document.get("spec", {})
    errors.at_least("spec.leaseDurationSeconds", spec.get("leaseDurationSeconds"), 1)
    errors.at_least("spec.leaseTransitions", spec.get("leaseTransitions"), 0)


LEASES = Resource(
    group="coordination.k8s.io",
    version="v1",
    kind="Lease",
    plural="leases",
    default=default_spec,
    validate=_validate,
    columns=(NAME, Column("Holder", description="Identity of the current holder"), AGE),
    row=lambda document, now: [
        document["metadata"]["name"],
        document.get("spec", {}).get("holderIdentity", ""),
        created(document, now),
    ],
    unconditional_update=False,
    create_on_update=True,
)

RESOURCES = (LEASES,)
