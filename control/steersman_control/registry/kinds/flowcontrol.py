"""The group flowcontrol.apiserver.k8s.io/v1: FlowSchema and PriorityLevelConfiguration.

`control/steersman_control/api/flowcontrol` enforces them. Source: Kubernetes' defaults and validation of the group, KEP-1040.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry.documents import condition
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import NONE, created

GROUP: Final = "flowcontrol.apiserver.k8s.io"
PRECEDENCE_MAX: Final = 10_000
QUEUES_MAX: Final = 10_000_000
HAND_BITS_MAX: Final = 60  # bits of a flow's hash that shuffle sharding may use to pick its queues
ANY: Final = "*"

# The field that identifies a subject of each kind, and its required parts.
_SUBJECTS: Final = {
    "User": ("user", ("name",)),
    "Group": ("group", ("name",)),
    "ServiceAccount": ("serviceAccount", ("namespace", "name")),
}


def _default_flow(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec["matchingPrecedence"] = spec.get("matchingPrecedence") or 1000
    spec.setdefault("priorityLevelConfiguration", {}).setdefault("name", "")


def _validate_flow(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    errors.between("spec.matchingPrecedence", spec["matchingPrecedence"], 1, PRECEDENCE_MAX)
    if not spec["priorityLevelConfiguration"]["name"]:
        errors.required("spec.priorityLevelConfiguration.name", "must reference a priority level")
    if method := spec.get("distinguisherMethod"):
        errors.one_of("spec.distinguisherMethod.type", method.get("type"), ("ByNamespace", "ByUser"))
    for index, rule in enumerate(spec.get("rules") or ()):
        _validate_rule(rule, at("spec.rules", index), errors)


def _validate_rule(rule: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    if not rule.get("subjects"):
        errors.required(f"{path}.subjects", "subjects must contain at least one value")
    for index, subject in enumerate(rule.get("subjects") or ()):
        item_path, kind = at(f"{path}.subjects", index), subject.get("kind")
        if kind not in _SUBJECTS:
            errors.unsupported(f"{item_path}.kind", kind, _SUBJECTS)
            continue
        name, parts = _SUBJECTS[kind]
        for other, _ in _SUBJECTS.values():
            if other != name and subject.get(other) is not None:
                errors.forbidden(f"{item_path}.{other}", f"{other} is forbidden when subject kind is not '{kind}'")
        for part in parts:
            if not (subject.get(name) or {}).get(part):
                errors.required(f"{item_path}.{name}.{part}")
    if not rule.get("resourceRules") and not rule.get("nonResourceRules"):
        errors.required(path, "at least one of resourceRules and nonResourceRules has to be non-empty")
    for index, resource_rule in enumerate(rule.get("resourceRules") or ()):
        item_path = at(f"{path}.resourceRules", index)
        _validate_names(resource_rule, item_path, ("verbs", "apiGroups", "resources"), errors)
        if not resource_rule.get("namespaces") and not resource_rule.get("clusterScope"):
            errors.required(
                f"{item_path}.namespaces", "resource rules that are not cluster scoped must supply namespaces"
            )
    for index, url_rule in enumerate(rule.get("nonResourceRules") or ()):
        _validate_names(url_rule, at(f"{path}.nonResourceRules", index), ("verbs", "nonResourceURLs"), errors)


def _validate_names(rule: Mapping[str, Any], path: str, fields: tuple[str, ...], errors: ErrorList) -> None:
    for name in fields:
        values = rule.get(name) or []
        if not values:
            errors.required(f"{path}.{name}")
        elif ANY in values and len(values) > 1:
            errors.invalid(f"{path}.{name}", values, "if '*' is present, must not specify others")


def _flow_row(document: Document, now: dt.datetime) -> list[Any]:
    spec = document["spec"]
    return [
        document["metadata"]["name"],
        spec["priorityLevelConfiguration"]["name"],
        spec["matchingPrecedence"],
        (spec.get("distinguisherMethod") or {}).get("type", NONE),
        created(document, now),
        condition(document, "Dangling").get("status", "?"),
    ]


def _validate_status(new: Document, _old: Document, errors: ErrorList) -> None:
    types: set[str] = set()
    with errors.stricter():
        for index, entry in enumerate(new["status"].get("conditions", ())):
            path = at("status.conditions", index)
            errors.required_fields(path, entry, ("type",))
            errors.unique(f"{path}.type", entry.get("type", ""), types)


FLOW_SCHEMAS = Resource(
    group=GROUP,
    version="v1",
    kind="FlowSchema",
    plural="flowschemas",
    namespaced=False,
    subresources=("status",),
    default=_default_flow,
    validate=_validate_flow,
    validate_status=_validate_status,
    columns=(
        NAME,
        Column("PriorityLevel", description="The priority level for matching requests"),
        Column("MatchingPrecedence", "string", "Among matching FlowSchemas, the lowest value wins"),
        Column("DistinguisherMethod", description="How requests are divided into flows"),
        AGE,
        Column("MissingPL", description="Whether the referenced priority level is missing"),
    ),
    row=_flow_row,
    has_generation=True,
    status_metadata=(),
)

# --- PriorityLevelConfiguration -----------------------------------------------------------------------------------------


def _default_level(document: Document) -> None:
    spec = document.setdefault("spec", {})
    if spec.get("type") == "Exempt":
        exempt = spec.setdefault("exempt", {})
        exempt.setdefault("nominalConcurrencyShares", 0)
        exempt.setdefault("lendablePercent", 0)
    if (limited := spec.get("limited")) is not None:
        limited.setdefault("nominalConcurrencyShares", 30)
        limited.setdefault("lendablePercent", 0)
        if (queuing := limited.get("limitResponse", {}).get("queuing")) is not None:
            for name, value in (("queues", 64), ("handSize", 8), ("queueLengthLimit", 50)):
                queuing.setdefault(name, value)


def _validate_level(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    kind, limited, exempt = spec.get("type"), spec.get("limited"), spec.get("exempt")
    errors.one_of("spec.type", kind, ("Exempt", "Limited"))
    if kind == "Exempt" and limited is not None:
        errors.forbidden("spec.limited", "must be nil if the type is not Limited")
    if kind == "Limited" and exempt is not None:
        errors.forbidden("spec.exempt", "must be nil if the type is Limited")
    if kind == "Limited" and limited is None:
        errors.required("spec.limited", "must not be empty when type is Limited")
    for name, part in (("limited", limited), ("exempt", exempt)):
        if part is not None:
            errors.at_least(f"spec.{name}.nominalConcurrencyShares", part.get("nominalConcurrencyShares"), 0)
            errors.between(f"spec.{name}.lendablePercent", part.get("lendablePercent"), 0, 100)
    if limited is not None:
        errors.at_least("spec.limited.borrowingLimitPercent", limited.get("borrowingLimitPercent"), 0)
        _validate_response(limited.get("limitResponse") or {}, "spec.limited.limitResponse", errors)


def _validate_response(response: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    kind, queuing = response.get("type"), response.get("queuing")
    errors.one_of(f"{path}.type", kind, ("Queue", "Reject"))
    if kind == "Reject" and queuing is not None:
        errors.forbidden(f"{path}.queuing", "must be nil if limited.limitResponse.type is not Limited")
    if kind == "Queue" and queuing is None:
        errors.required(f"{path}.queuing", "must not be empty if limited.limitResponse.type is Limited")
    if queuing is not None:
        errors.between(f"{path}.queuing.queues", queuing["queues"], 1, QUEUES_MAX)
        queues, hand_size = queuing["queues"], queuing["handSize"]
        errors.between(f"{path}.queuing.handSize", hand_size, 1, queues)
        if 1 <= hand_size <= queues and math.ceil(math.log2(queues) * hand_size) > HAND_BITS_MAX:
            detail = f"required entropy bits of deckSize {queues} and handSize {hand_size}"
            errors.invalid(
                f"{path}.queuing.handSize", hand_size, f"{detail} should not be greater than {HAND_BITS_MAX}"
            )
        errors.at_least(f"{path}.queuing.queueLengthLimit", queuing["queueLengthLimit"], 1)


def _level_row(document: Document, now: dt.datetime) -> list[Any]:
    spec = document["spec"]
    limited = spec.get("limited") or {}
    queuing = limited.get("limitResponse", {}).get("queuing") or {}
    return [
        document["metadata"]["name"],
        spec.get("type"),
        (limited or spec.get("exempt") or {}).get("nominalConcurrencyShares", NONE),
        queuing.get("queues", NONE),
        queuing.get("handSize", NONE),
        queuing.get("queueLengthLimit", NONE),
        created(document, now),
    ]


PRIORITY_LEVELS = Resource(
    group=GROUP,
    version="v1",
    kind="PriorityLevelConfiguration",
    plural="prioritylevelconfigurations",
    namespaced=False,
    subresources=("status",),
    default=_default_level,
    validate=_validate_level,
    validate_status=_validate_status,
    columns=(
        NAME,
        Column("Type", description="Limited or Exempt"),
        Column("NominalConcurrencyShares", description="Share of the server's concurrency limit"),
        Column("Queues", description="Number of queues"),
        Column("HandSize", description="Number of queues that a flow can use"),
        Column("QueueLengthLimit", description="Maximum number of requests in a queue"),
        AGE,
    ),
    row=_level_row,
    has_generation=True,
    status_metadata=(),
)

RESOURCES = (FLOW_SCHEMAS, PRIORITY_LEVELS)
