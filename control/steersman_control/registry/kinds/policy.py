"""The group policy/v1: PodDisruptionBudget. (An Eviction is the body of pods/eviction, not a stored kind.)"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.apps import validate_count, validate_share
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.statuses import validate_conditions
from steersman_control.registry.resources import Column, Resource, default_spec
from steersman_control.registry.selectors import validate_selector
from steersman_control.registry.tables import created

NOT_SET = "N/A"
COUNTS = ("disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods")


def _validate(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    bounds = [name for name in ("minAvailable", "maxUnavailable") if name in spec]
    if len(bounds) > 1:
        errors.invalid("spec", spec, "minAvailable and maxUnavailable cannot be both set")
    for name in bounds:
        value = spec[name]
        validate_count(f"spec.{name}", value, errors)
        validate_share(f"spec.{name}", value, errors)
    if "selector" in spec:
        validate_selector(spec["selector"], "spec.selector", errors)
    policy = spec.get("unhealthyPodEvictionPolicy")
    if policy is not None:
        errors.one_of("spec.unhealthyPodEvictionPolicy", policy, ("AlwaysAllow", "IfHealthyBudget"))


def _validate_status(new: Document, _old: Document, errors: ErrorList) -> None:
    for name in COUNTS:
        errors.at_least(f"status.{name}", new.get("status", {}).get(name), 0)
    with errors.stricter():
        validate_conditions(new["status"].get("conditions", ()), "status.conditions", errors)


def _row(document: Document, now: dt.datetime) -> list[Any]:
    spec = document["spec"]
    return [
        document["metadata"]["name"],
        str(spec.get("minAvailable", NOT_SET)),
        str(spec.get("maxUnavailable", NOT_SET)),
        document.get("status", {}).get("disruptionsAllowed", 0),
        created(document, now),
    ]


POD_DISRUPTION_BUDGETS = Resource(
    group="policy",
    version="v1",
    kind="PodDisruptionBudget",
    plural="poddisruptionbudgets",
    short_names=("pdb",),
    name_format=formats.path_segment,
    subresources=("status",),
    default=default_spec,
    validate=_validate,
    validate_status=_validate_status,
    initial_status=lambda _: dict.fromkeys(COUNTS, 0),
    columns=(
        NAME,
        Column("Min Available", description="Minimum number of pods that must be available"),
        Column("Max Unavailable", description="Maximum number of pods that may be unavailable"),
        Column("Allowed Disruptions", "integer", "Number of pods that may be evicted now"),
        AGE,
    ),
    row=_row,
    has_generation=True,
    unconditional_update=False,
)

RESOURCES = (POD_DISRUPTION_BUDGETS,)
