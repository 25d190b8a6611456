"""The groups scheduling.k8s.io/v1 (PriorityClass) and node.k8s.io/v1 (RuntimeClass)."""

from __future__ import annotations

import datetime as dt
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.placement import validate_tolerations
from steersman_control.registry.kinds.pods.resources import validate_resources
from steersman_control.registry.kinds.pods.validation import PREEMPTION_POLICIES
from steersman_control.registry.kinds.pods.warnings import NODE_LABELS
from steersman_control.registry.metadata import validate_labels
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.tables import created

USER_PRIORITY_MAX: Final = 1_000_000_000  # higher values are reserved for the system classes
SYSTEM_PREFIX: Final = "system-"
# The value and description of each built-in PriorityClass.
SYSTEM_CLASSES: Final[dict[str, tuple[int, str]]] = {
    "system-cluster-critical": (
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
    ),
    "system-node-critical": (
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
}


def _default_priority(document: Document) -> None:
    document.setdefault("value", 0)
    document.setdefault("preemptionPolicy", "PreemptLowerPriority")


def _prepare_priority(document: Document) -> None:
    document["metadata"]["generation"] = 1  # as in Kubernetes, no update raises it


def _validate_priority(document: Document, errors: ErrorList) -> None:
    name, value = document["metadata"].get("name", ""), document["value"]
    if name.startswith(SYSTEM_PREFIX):
        system_class = SYSTEM_CLASSES.get(name)
        if system_class is None or system_class[0] != value or document.get("globalDefault"):
            errors.forbidden(
                "metadata.name",
                "priority class names with 'system-' prefix are reserved for system use only",
            )
    elif value > USER_PRIORITY_MAX:
        errors.forbidden(
            "value", f"maximum allowed value of a user defined priority is {USER_PRIORITY_MAX}: {value} is above it"
        )
    errors.one_of("preemptionPolicy", document["preemptionPolicy"], PREEMPTION_POLICIES)


def _validate_priority_update(new: Document, old: Document, errors: ErrorList) -> None:
    for name in ("value", "preemptionPolicy"):
        if new.get(name) != old.get(name):
            errors.forbidden(name, "may not be changed in an update.")


PRIORITY_CLASSES = Resource(
    group="scheduling.k8s.io",
    version="v1",
    kind="PriorityClass",
    plural="priorityclasses",
    short_names=("pc",),
    namespaced=False,
    default=_default_priority,
    prepare_for_create=_prepare_priority,
    validate=_validate_priority,
    validate_update=_validate_priority_update,
    columns=(
        NAME,
        Column("Value", "integer", "The priority. Higher values are more important"),
        Column("Global-Default", "boolean", "Whether this is the default for pods without a priorityClassName"),
        AGE,
        Column("PreemptionPolicy", description="Whether pods of this class may preempt lower-priority pods"),
    ),
    row=lambda document, now: [
        document["metadata"]["name"],
        document["value"],
        bool(document.get("globalDefault")),
        created(document, now),
        document.get("preemptionPolicy", ""),
    ],
)

# --- RuntimeClass ---------------------------------------------------------------------------------------------------


def _validate_runtime(document: Document, errors: ErrorList) -> None:
    handler = document.get("handler", "")
    errors.required_format("handler", handler, formats.dns_label)
    overhead = document.get("overhead", {})
    validate_resources({"limits": overhead.get("podFixed", {})}, "overhead.podFixed", errors)
    scheduling = document.get("scheduling", {})
    validate_labels(scheduling.get("nodeSelector", {}), "scheduling.nodeSelector", errors)
    tolerations = scheduling.get("tolerations", [])
    validate_tolerations(tolerations, "scheduling.tolerations", errors)
    first_index: dict[frozenset[tuple[str, object]], int] = {}
    for index, toleration in enumerate(tolerations):
        if first_index.setdefault(frozenset(toleration.items()), index) < index:
            errors.duplicate(f"scheduling.tolerations[{index}]", toleration)


def _runtime_warnings(document: Document, _old: Document | None) -> list[str]:
    selector = document.get("scheduling", {}).get("nodeSelector", ())
    return [f"scheduling.nodeSelector: {NODE_LABELS[key]}" for key in selector if key in NODE_LABELS]


def _runtime_row(document: Document, now: dt.datetime) -> list[Any]:
    return [document["metadata"]["name"], document.get("handler", ""), created(document, now)]


RUNTIME_CLASSES = Resource(
    group="node.k8s.io",
    version="v1",
    kind="RuntimeClass",
    plural="runtimeclasses",
    namespaced=False,
    validate=_validate_runtime,
    warn=_runtime_warnings,
    validate_update=immutable("handler"),
    columns=(NAME, Column("Handler", description="The runtime handler that runs the containers"), AGE),
    row=_runtime_row,
    create_on_update=True,
    unconditional_update=False,
)

RESOURCES = (PRIORITY_CLASSES, RUNTIME_CLASSES)
