"""The core group's ResourceQuota and LimitRange.

Admission enforces them (`steersman_control.admission.resourcequota`, `limitranger`).
Source: Kubernetes' core defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.resources import STANDARD as STANDARD_RESOURCES
from steersman_control.registry.kinds.pods.resources import is_exact
from steersman_control.registry.resources import Column, Resource, default_spec
from steersman_control.registry.tables import created

COUNTED: Final = (
    "pods",
    "services",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
    "services.loadbalancers",
)
COMPUTE: Final = ("cpu", "memory", "ephemeral-storage")
STORAGE: Final = "requests.storage"
STORAGE_CLASS_SUFFIX: Final = ".storageclass.storage.k8s.io/"
SCOPES: Final = (
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
    "VolumeAttributesClass",
)
_COMPUTE_NAMES: Final = frozenset(
    (*COMPUTE, *(f"{kind}.{name}" for kind in ("requests", "limits") for name in COMPUTE), "pods")
)
# The standard resources that a quota with each scope may limit.
_RESOURCES_BY_SCOPE: Final[Mapping[str, frozenset[str]]] = {
    "BestEffort": frozenset(("pods",)),
    "NotBestEffort": _COMPUTE_NAMES,
    "Terminating": _COMPUTE_NAMES,
    "NotTerminating": _COMPUTE_NAMES,
    "PriorityClass": _COMPUTE_NAMES,
    "CrossNamespacePodAffinity": _COMPUTE_NAMES,
    "VolumeAttributesClass": frozenset(("persistentvolumeclaims", STORAGE)),
}
_EXCLUSIVE: Final = (("BestEffort", "NotBestEffort"), ("Terminating", "NotTerminating"))


def is_count(name: str) -> bool:
    """Whether a quota's resource counts objects, so that its amount must be a whole number."""
    return name in COUNTED or name.startswith("count/") or name.endswith("persistentvolumeclaims")


def _validate_name(name: str, path: str, errors: ErrorList) -> None:
    if problem := formats.qualified_name(name):
        errors.invalid(path, name, problem)
    elif "/" not in name and not (
        name in COUNTED
        or name in _COMPUTE_NAMES
        or name == STORAGE
        or name.startswith(("hugepages-", "requests.hugepages-"))
    ):
        errors.invalid(path, name, "must be a standard resource for quota")


def _validate_amounts(amounts: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for name, amount in amounts.items():
        item_path = keyed(path, name)
        _validate_name(name, item_path, errors)
        value = quantity.parse(amount)
        if value < 0:
            errors.invalid(item_path, amount, "must be greater than or equal to 0")
        elif is_count(name) and value != value.to_integral_value():
            errors.invalid(item_path, amount, "must be an integer")


def _validate_quota(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    hard = spec.get("hard", {})
    _validate_amounts(hard, "spec.hard", errors)
    _validate_scopes(spec.get("scopes", []), hard, errors)
    for index, term in enumerate(spec.get("scopeSelector", {}).get("matchExpressions", ())):
        _validate_term(term, hard, at("spec.scopeSelector.matchExpressions", index), errors)


def _validate_scopes(scopes: list[str], hard: Mapping[str, Any], errors: ErrorList) -> None:
    for scope in scopes:
        if scope not in SCOPES:
            errors.invalid("spec.scopes", scopes, f"unsupported scope: use {', '.join(SCOPES)}")
            return
    for scope in scopes:
        _validate_scope_resources(scope, scopes, hard, "spec.scopes", errors)
    for pair in _EXCLUSIVE:
        if set(pair) <= set(scopes):
            errors.invalid("spec.scopes", scopes, f"conflicting scopes: {pair[0]} and {pair[1]}")


def _validate_scope_resources(
    scope: str, error_value: Any, hard: Mapping[str, Any], path: str, errors: ErrorList
) -> None:
    for name in hard:
        standard = "/" not in name and not name.startswith(("hugepages-", "requests.hugepages-"))
        if standard and name not in _RESOURCES_BY_SCOPE[scope]:
            errors.invalid(path, error_value, f"unsupported scope applied to resource {name}")


def _validate_term(term: Mapping[str, Any], hard: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    scope, operator, values = term.get("scopeName", ""), term.get("operator", ""), term.get("values", [])
    if scope not in SCOPES:
        errors.invalid(f"{path}.scopeName", scope, f"unsupported scope: use {', '.join(SCOPES)}")
        return
    _validate_scope_resources(scope, scope, hard, f"{path}.scopeName", errors)
    if scope not in ("PriorityClass", "VolumeAttributesClass") and operator != "Exists":
        errors.invalid(f"{path}.operator", operator, f"must be 'Exists' when scope is {scope}")
    match operator:
        case "In" | "NotIn" if not values:
            errors.required(f"{path}.values", "must be at least one value when `operator` is 'In' or 'NotIn'")
        case "Exists" | "DoesNotExist" if values:
            errors.invalid(f"{path}.values", values, "must be no value when `operator` is 'Exists' or 'DoesNotExist'")
        case _ if operator not in ("In", "NotIn", "Exists", "DoesNotExist"):
            errors.invalid(f"{path}.operator", operator, "not a valid selector operator")


def _validate_quota_update(new: Document, old: Document, errors: ErrorList) -> None:
    errors.immutable("spec.scopes", sorted(new["spec"].get("scopes", ())), sorted(old["spec"].get("scopes", ())))


def _validate_quota_status(new: Document, _old: Document, errors: ErrorList) -> None:
    for name in ("hard", "used"):
        _validate_amounts(new.get("status", {}).get(name, {}), f"status.{name}", errors)


def _quota_warnings(document: Document, old: Document | None) -> list[str]:
    """Warn if a new quota allows more requests than limits."""
    if old is not None:
        return []
    hard, warnings = document["spec"].get("hard", {}), []
    for name in COMPUTE:
        request, limit = f"requests.{name}", f"limits.{name}"
        if request not in hard and name != "ephemeral-storage":
            request = name
        if request in hard and limit in hard and quantity.parse(hard[request]) > quantity.parse(hard[limit]):
            warnings.append(f"ResourceQuota {request} ({hard[request]}) should be less than {limit} ({hard[limit]})")
    return warnings


def _quota_row(document: Document, now: dt.datetime) -> list[Any]:
    status = document.get("status", {})
    hard, used = status.get("hard", {}), status.get("used", {})
    amounts: dict[bool, list[str]] = {False: [], True: []}  # the cells of the Request (False) and Limit (True) columns
    for name in sorted(hard):
        amounts[name.startswith("limits.")].append(f"{name}: {used.get(name, '0')}/{hard[name]}")
    return [document["metadata"]["name"], ", ".join(amounts[False]), ", ".join(amounts[True]), created(document, now)]


RESOURCE_QUOTAS = Resource(
    group="",
    version="v1",
    kind="ResourceQuota",
    plural="resourcequotas",
    short_names=("quota",),
    subresources=("status",),
    default=default_spec,
    validate=_validate_quota,
    validate_update=_validate_quota_update,
    validate_status=_validate_quota_status,
    warn=_quota_warnings,
    columns=(
        NAME,
        Column("Request", description="Usage and hard limit of each request and object count"),
        Column("Limit", description="Usage and hard limit of each resource limit"),
        AGE,
    ),
    row=_quota_row,
)

# --- LimitRange -----------------------------------------------------------------------------------------------------


LIMIT_TYPES: Final = ("Container", "PersistentVolumeClaim", "Pod")
# The pairs of amounts that must be in order, and the one that an error names.
_ORDERED_LIMITS: Final = (
    ("min", "max", "min"),
    ("min", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "max", "defaultRequest"),
    ("defaultRequest", "default", "defaultRequest"),
    ("min", "default", "default"),
    ("default", "max", "default"),
)


def _default_limits(document: Document) -> None:
    """Default a container's `default` to its `max`, and its `defaultRequest` to its `default` or else its `min`."""
    for limit in document.setdefault("spec", {}).setdefault("limits", []):
        if limit.get("type") != "Container":
            continue
        defaults = dict(limit.get("default", {}))
        for name, amount in limit.get("max", {}).items():
            defaults.setdefault(name, amount)
        requests = dict(limit.get("defaultRequest", {}))
        for name, amount in defaults.items():
            requests.setdefault(name, amount)
        for name, amount in limit.get("min", {}).items():
            requests.setdefault(name, amount)
        for key, amounts in (("default", defaults), ("defaultRequest", requests)):
            if amounts:
                limit[key] = amounts


def _validate_limits(document: Document, errors: ErrorList) -> None:
    seen: set[str] = set()
    for index, limit in enumerate(document["spec"]["limits"]):
        item_path, kind = at("spec.limits", index), limit.get("type", "")
        if not kind:
            errors.required(f"{item_path}.type")
        elif problem := formats.qualified_name(kind):
            errors.invalid(f"{item_path}.type", kind, problem)
        elif "/" not in kind and kind not in LIMIT_TYPES:
            with errors.stricter():
                errors.invalid(f"{item_path}.type", kind, "must be a standard limit type or fully qualified")
        errors.unique(f"{item_path}.type", kind, seen)
        _validate_limit(limit, kind, item_path, errors)


def _validate_limit(limit: Mapping[str, Any], kind: str, path: str, errors: ErrorList) -> None:
    for name in ("default", "defaultRequest"):
        if limit.get(name) and kind == "Pod":
            errors.forbidden(f"{path}.{name}", "may not be specified when `type` is 'Pod'")
    if kind == "PersistentVolumeClaim" and not {"storage"} & {*limit.get("min", {}), *limit.get("max", {})}:
        errors.required(
            f"{path}.limits", "either minimum or maximum storage value is required, but neither was provided"
        )
    names: set[str] = set()
    for key, amounts in limit.items():
        if not isinstance(amounts, dict):
            continue
        names.update(amounts)
        for name in amounts:
            _validate_limit_name(name, kind, keyed(f"{path}.{key}", name), errors)
    for name in sorted(names):
        _validate_order(limit, name, path, errors)


def _validate_limit_name(name: str, kind: str, path: str, errors: ErrorList) -> None:
    if problem := formats.qualified_name(name):
        errors.invalid(path, name, problem)
    elif "/" not in name and name not in (*STANDARD_RESOURCES, "storage") and not name.startswith("hugepages-"):
        errors.invalid(path, name, "must be a standard resource type or fully qualified")
    elif name == "storage" and kind in ("Container", "Pod"):
        with errors.stricter():
            errors.invalid(path, name, "must be a standard resource for containers")


def _validate_order(limit: Mapping[str, Any], name: str, path: str, errors: ErrorList) -> None:
    """Check that min <= defaultRequest <= default <= max, and that the bounds allow the ratio."""
    values = {
        key: quantity.parse(limit[key][name])
        for key in ("min", "defaultRequest", "default", "max", "maxLimitRequestRatio")
        if name in limit.get(key, {})
    }
    for low, high, named in _ORDERED_LIMITS:
        if low in values and high in values and values[low] > values[high]:
            detail = f"{low} value {limit[low][name]} is greater than {high} value {limit[high][name]}"
            errors.invalid(keyed(f"{path}.{named}", name), limit[named][name], detail)
    if (
        is_exact(name)
        and {"default", "defaultRequest"} <= values.keys()
        and values["defaultRequest"] < values["default"]
    ):
        with errors.stricter():
            detail = f"must equal the default value {limit['default'][name]}, because {name} cannot be overcommitted"
            errors.invalid(keyed(f"{path}.defaultRequest", name), limit["defaultRequest"][name], detail)
    ratio = values.get("maxLimitRequestRatio")
    if ratio is None:
        return
    item_path = keyed(f"{path}.maxLimitRequestRatio", name)
    if ratio < 1:
        errors.invalid(item_path, limit["maxLimitRequestRatio"][name], "ratio is less than 1")
    elif values.get("min") and "max" in values and ratio > values["max"] / values["min"]:
        errors.invalid(item_path, limit["maxLimitRequestRatio"][name], "ratio is greater than max/min")


LIMIT_RANGES = Resource(
    group="",
    version="v1",
    kind="LimitRange",
    plural="limitranges",
    short_names=("limits",),
    default=_default_limits,
    validate=_validate_limits,
    columns=(NAME, Column("Created At", "date", "Creation time of the object")),
    row=lambda document, _now: [document["metadata"]["name"], document["metadata"].get("creationTimestamp", "")],
    create_on_update=True,
)

RESOURCES = (RESOURCE_QUOTAS, LIMIT_RANGES)
