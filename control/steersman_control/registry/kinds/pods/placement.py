"""Rules for where a pod may run: node selectors, affinity, tolerations, topology spread.

Source: Kubernetes' core validation.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.metadata import validate_labels
from steersman_control.registry.selectors import validate_selector

TAINT_EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")
WEIGHTS: Final = (1, 100)
REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"


def validate_placement(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate a pod spec's scheduling constraints."""
    validate_labels(spec.get("nodeSelector", {}), f"{path}.nodeSelector", errors)
    affinity = spec.get("affinity", {})
    _validate_node_affinity(affinity.get("nodeAffinity", {}), f"{path}.affinity.nodeAffinity", errors)
    for kind in ("podAffinity", "podAntiAffinity"):
        _validate_pod_affinity(affinity.get(kind, {}), f"{path}.affinity.{kind}", errors)
    validate_tolerations(spec.get("tolerations", ()), f"{path}.tolerations", errors)
    _validate_spread(spec.get("topologySpreadConstraints", ()), f"{path}.topologySpreadConstraints", errors)


def _validate_node_affinity(affinity: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    if REQUIRED in affinity:
        validate_node_selector(affinity[REQUIRED], f"{path}.{REQUIRED}", errors)
    for index, preferred in enumerate(affinity.get(PREFERRED, ())):
        item_path = at(f"{path}.{PREFERRED}", index)
        _validate_weight(preferred, item_path, errors)
        _validate_node_term(preferred.get("preference", {}), f"{item_path}.preference", errors)


def validate_node_selector(selector: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check a v1 NodeSelector."""
    terms = selector.get("nodeSelectorTerms", ())
    if not terms:
        errors.required(f"{path}.nodeSelectorTerms", "must have at least one node selector term")
    for index, term in enumerate(terms):
        _validate_node_term(term, at(f"{path}.nodeSelectorTerms", index), errors, strict=True)


def _validate_node_term(term: Mapping[str, Any], path: str, errors: ErrorList, *, strict: bool = False) -> None:
    """Validate a NodeSelectorTerm. With `strict`, its values must be valid label values."""
    for index, requirement in enumerate(term.get("matchExpressions", ())):
        item_path, key, values = at(f"{path}.matchExpressions", index), requirement.get("key", ""), _values(requirement)
        match requirement.get("operator", ""):
            case "In" | "NotIn" if not values:
                errors.required(f"{item_path}.values", "must be specified when `operator` is 'In' or 'NotIn'")
            case "Exists" | "DoesNotExist" if values:
                errors.forbidden(
                    f"{item_path}.values", "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
                )
            case "Gt" | "Lt" if len(values) != 1:
                errors.required(f"{item_path}.values", "must be specified single value when `operator` is 'Lt' or 'Gt'")
            case "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt":
                pass
            case other:
                errors.invalid(f"{item_path}.operator", other, "not a valid selector operator")
        errors.format(f"{item_path}.key", key, formats.qualified_name(key))
        for value_index, value in enumerate(values if strict else ()):
            errors.format(at(f"{item_path}.values", value_index), value, formats.label_value(value))
    for index, requirement in enumerate(term.get("matchFields", ())):
        item_path, key, values = at(f"{path}.matchFields", index), requirement.get("key", ""), _values(requirement)
        if requirement.get("operator") not in ("In", "NotIn"):
            errors.invalid(f"{item_path}.operator", requirement.get("operator", ""), "not a valid selector operator")
        elif len(values) != 1:
            errors.required(
                f"{item_path}.values",
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
            )
        if key != "metadata.name":
            errors.invalid(f"{item_path}.key", key, "not a valid field selector key")
            continue
        with errors.stricter():
            for value_index, value in enumerate(values):
                errors.format(at(f"{item_path}.values", value_index), value, formats.dns_subdomain(value))


def _values(requirement: Mapping[str, Any]) -> list[str]:
    return requirement.get("values", [])


def _validate_weight(preferred: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    weight = preferred.get("weight", 0)
    if not WEIGHTS[0] <= weight <= WEIGHTS[1]:
        errors.invalid(f"{path}.weight", weight, "must be in the range 1-100")


def _validate_pod_affinity(affinity: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for index, term in enumerate(affinity.get(REQUIRED, ())):
        _validate_pod_term(term, at(f"{path}.{REQUIRED}", index), errors)
    for index, preferred in enumerate(affinity.get(PREFERRED, ())):
        item_path = at(f"{path}.{PREFERRED}", index)
        _validate_weight(preferred, item_path, errors)
        _validate_pod_term(preferred.get("podAffinityTerm", {}), f"{item_path}.podAffinityTerm", errors)


def _validate_pod_term(term: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for name in ("labelSelector", "namespaceSelector"):
        if name in term:
            validate_selector(term[name], f"{path}.{name}", errors)
    for name in term.get("namespaces", ()):
        errors.format(f"{path}.namespace", name, formats.dns_label(name))
    _validate_label_keys(term, path, ("matchLabelKeys", "mismatchLabelKeys"), errors)
    key = term.get("topologyKey", "")
    if not key:
        errors.required(f"{path}.topologyKey", "can not be empty")
    errors.format(f"{path}.topologyKey", key, formats.qualified_name(key))


def _validate_label_keys(term: Mapping[str, Any], path: str, names: tuple[str, ...], errors: ErrorList) -> None:
    """Validate matchLabelKeys and mismatchLabelKeys.

    Creating the pod merges these keys into the label selector, so a match key may appear there once, but not twice.
    """
    selector, match_keys = term.get("labelSelector"), term.get("matchLabelKeys", ())
    for name in names:
        if term.get(name) and selector is None:
            errors.forbidden(f"{path}.{name}", "must not be specified when labelSelector is not set")
            continue
        for index, key in enumerate(term.get(name, ())):
            errors.format(at(f"{path}.{name}", index), key, formats.qualified_name(key))
    selector_keys = set((selector or {}).get("matchLabels", ()))
    for expression in (selector or {}).get("matchExpressions", ()):
        key = expression.get("key", "")
        if key in match_keys and key in selector_keys:
            errors.invalid(at(path, match_keys.index(key)), key, "exists in both matchLabelKeys and labelSelector")
        selector_keys.add(key)
    for index, key in enumerate(match_keys):
        if key in term.get("mismatchLabelKeys", ()):
            item_path = at(f"{path}.matchLabelKeys", index)
            errors.invalid(item_path, key, "exists in both matchLabelKeys and mismatchLabelKeys")


def validate_tolerations(tolerations: Any, path: str, errors: ErrorList) -> None:
    for index, toleration in enumerate(tolerations):
        item_path = at(path, index)
        key, value = toleration.get("key", ""), toleration.get("value", "")
        operator, effect = toleration.get("operator", ""), toleration.get("effect", "")
        if key:
            errors.format(f"{item_path}.key", key, formats.qualified_name(key))
        elif operator != "Exists":
            errors.invalid(
                f"{item_path}.operator",
                operator,
                'operator must be Exists when `key` is empty, which means "match all values and all keys"',
            )
        if "tolerationSeconds" in toleration and effect != "NoExecute":
            errors.invalid(f"{item_path}.effect", effect, "effect must be 'NoExecute' when `tolerationSeconds` is set")
        match operator:
            case "" | "Equal":
                errors.format(f"{item_path}.operator", value, formats.label_value(value))
            case "Exists" if value:
                errors.invalid(f"{item_path}.operator", value, "value must be empty when `operator` is 'Exists'")
            case "Exists":
                pass
            case _:
                errors.unsupported(f"{item_path}.operator", operator, ("Equal", "Exists"))
        if effect:
            errors.one_of(f"{item_path}.effect", effect, TAINT_EFFECTS)


def _validate_spread(constraints: Any, path: str, errors: ErrorList) -> None:
    pairs = [(constraint.get("topologyKey", ""), constraint.get("whenUnsatisfiable", "")) for constraint in constraints]
    last_index = {pair: index for index, pair in enumerate(pairs)}
    for index, constraint in enumerate(constraints):
        item_path, (key, action) = at(path, index), pairs[index]
        if constraint.get("maxSkew", 0) <= 0:
            errors.invalid(f"{item_path}.maxSkew", constraint.get("maxSkew", 0), "must be greater than zero")
        if not key:
            errors.required(f"{item_path}.topologyKey", "can not be empty")
        errors.one_of(f"{item_path}.whenUnsatisfiable", action, ("DoNotSchedule", "ScheduleAnyway"))
        if last_index[key, action] > index:
            errors.duplicate(f"{item_path}.{{topologyKey, whenUnsatisfiable}}", f"{{{key}, {action}}}")
        if "minDomains" in constraint:
            min_domains = constraint["minDomains"]
            if min_domains <= 0:
                errors.invalid(f"{item_path}.minDomains", min_domains, "must be greater than zero")
            if action != "DoNotSchedule":
                errors.invalid(
                    f"{item_path}.minDomains",
                    min_domains,
                    f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}",
                )
        for name in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            if name in constraint:
                errors.one_of(f"{item_path}.{name}", constraint[name], ("Honor", "Ignore"))
        _validate_label_keys(constraint, item_path, ("matchLabelKeys",), errors)
        if "labelSelector" in constraint:
            validate_selector(constraint["labelSelector"], f"{item_path}.labelSelector", errors)
