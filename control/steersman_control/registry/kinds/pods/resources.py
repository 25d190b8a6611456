"""Rules for the resources that containers and pods ask for. Source: Kubernetes' core validation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman import quantity
from steersman_common.pods.resources import format_quantity, from_spec, limits_of, requests_of, sum_containers
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at, keyed

STANDARD: Final = ("cpu", "memory", "ephemeral-storage")
HUGE_PAGES: Final = "hugepages-"


def validate_resources(
    resources: Mapping[str, Any], path: str, errors: ErrorList, *, claims: frozenset[str] = frozenset()
) -> None:
    """Validate requests and limits. `claims` holds the names of the pod's resource claims."""
    limits, requests = resources.get("limits", {}), resources.get("requests", {})
    for kind, amounts in (("limits", limits), ("requests", requests)):
        for name, amount in amounts.items():
            item_path = keyed(f"{path}.{kind}", name)
            _validate_name(name, item_path, errors)
            validate_amount(name, amount, item_path, errors)
            if name.startswith(HUGE_PAGES) and not _is_whole(name, amount):
                errors.invalid(item_path, amount, f"{amount} is not positive integer multiple of {name}")
    for name, request in requests.items():
        limit = limits.get(name)
        if limit is None:
            if is_exact(name):
                errors.required(f"{path}.limits", "Limit must be set for non overcommitable resources")
        elif is_exact(name) and quantity.parse(request) != quantity.parse(limit):
            errors.invalid(f"{path}.requests", request, f"must be equal to {name} limit of {limit}")
        elif quantity.parse(request) > quantity.parse(limit):
            errors.invalid(f"{path}.requests", request, f"must be less than or equal to {name} limit of {limit}")
    resource_names = {*limits, *requests}
    if any(name.startswith(HUGE_PAGES) for name in resource_names) and resource_names.isdisjoint(("cpu", "memory")):
        errors.forbidden(path, "HugePages require cpu or memory")
    if "claims" in resources:
        _validate_claims(resources["claims"], f"{path}.claims", claims, errors)


def validate_pod_resources(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate a pod's overhead, and its own requests and limits. `path` is that of the spec."""
    if "overhead" in spec:
        with errors.stricter():
            validate_resources({"limits": spec["overhead"]}, f"{path}.overhead", errors)
    if "resources" not in spec:
        return
    resources, path = spec["resources"], f"{path}.resources"
    validate_resources(resources, path, errors)
    with errors.stricter():
        if spec.get("os", {}).get("name") == "windows":
            errors.forbidden(path, "may not be set for a windows pod")
        for kind in ("limits", "requests"):
            for name in resources.get(kind, ()):
                if name == "ephemeral-storage" or "/" in name:  # validate_resources has refused the other names
                    errors.unsupported(keyed(f"{path}.{kind}", name), name, ("cpu", HUGE_PAGES, "memory"))


def validate_pod_level(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that a pod's own requests and limits cover those of its containers. `path` is that of the spec."""
    pod_level, path = spec.get("resources", {}), f"{path}.resources"
    for kind, quantities_of in (("requests", requests_of), ("limits", limits_of)):
        if not pod_level.get(kind):
            continue
        for name, total in sum_containers(from_spec(spec), quantities_of).items():
            amount = pod_level[kind].get(name)
            is_summed = kind == "requests" or name.startswith(HUGE_PAGES)
            if is_summed and amount is not None and total > quantity.parse(amount):
                problem = f"must be greater than or equal to aggregate container {kind} of {format_quantity(total, str(amount))}"
                errors.invalid(keyed(f"{path}.{kind}", name), amount, problem)
    for name, pod_limit in pod_level.get("limits", {}).items():
        for index, container in enumerate(spec.get("containers", ())):
            limit = container.get("resources", {}).get("limits", {}).get(name, 0)
            if quantity.parse(limit) > quantity.parse(pod_limit):
                item_path = f"{keyed(at(f'{path}.containers', index), name)}.limits"
                errors.invalid(item_path, limit, f"must be less than or equal to pod limits of {pod_limit}")


def validate_amount(name: str, amount: Any, path: str, errors: ErrorList) -> None:
    """Check that an amount is not negative, and that an extended resource's amount is an integer."""
    value = quantity.parse(amount)
    if value < 0:
        errors.invalid(path, amount, "must be greater than or equal to 0")
    if "/" in name and value != value.to_integral_value():
        errors.invalid(path, amount, "must be an integer")


def is_exact(name: str) -> bool:
    """Whether a resource can't be overcommitted, so that request and limit must be equal."""
    return name.startswith(HUGE_PAGES) or ("/" in name and "kubernetes.io/" not in name)


def _is_whole(name: str, amount: Any) -> bool:
    """Whether an amount is a number of whole huge pages."""
    try:
        size = quantity.parse(name.removeprefix(HUGE_PAGES))
    except (ValueError, ArithmeticError):
        return False
    return size > 0 and quantity.parse(amount) % size == 0


def _validate_name(name: str, path: str, errors: ErrorList) -> None:
    if problem := formats.qualified_name(name):
        errors.invalid(path, name, problem)
    if "/" not in name:
        if name not in STANDARD and not name.startswith(HUGE_PAGES):
            errors.invalid(path, name, "must be a standard resource for containers")
    elif "kubernetes.io/" not in name and (name.startswith("requests.") or formats.qualified_name(f"requests.{name}")):
        errors.invalid(path, name, "doesn't follow extended resource name standard")


def _validate_claims(claims: Any, path: str, known: frozenset[str], errors: ErrorList) -> None:
    seen: set[tuple[str, str]] = set()
    for index, claim in enumerate(claims):
        item_path, name, request = at(path, index), claim.get("name", ""), claim.get("request", "")
        if not name:
            errors.required(item_path)
            continue
        if request:
            errors.format(f"{item_path}.request", request, formats.dns_label(request))
        if (
            (name, request) in seen
            or (name, "") in seen
            or (not request and name in {seen_name for seen_name, _ in seen})
        ):
            errors.duplicate(item_path, name)
        seen.add((name, request))
        if name not in known:
            errors.not_found(item_path, name)
