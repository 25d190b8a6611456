"""Validates claim specs, for claims, claim templates and ephemeral volumes. Source: Kubernetes' core validation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman import quantity
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, keyed
from steersman_control.registry.selectors import validate_selector

ACCESS_MODES: Final = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}
VOLUME_MODES: Final = ("Block", "Filesystem")


def modes_text(modes: Any) -> str:
    """Abbreviate access modes for a table column: RWO,ROX."""
    return ",".join(short for mode, short in ACCESS_MODES.items() if mode in modes)


def default_claim_spec(spec: dict[str, Any]) -> None:
    """Fill in the defaults of a claim or a claim template."""
    spec.setdefault("volumeMode", "Filesystem")


def without_empty_groups(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return a spec to compare with another. A data source's empty apiGroup means the same as none."""
    comparable = dict(spec)
    for name in ("dataSource", "dataSourceRef"):
        if name in spec and not spec[name].get("apiGroup"):
            comparable[name] = {key: value for key, value in spec[name].items() if key != "apiGroup"}
    return comparable


def validate_modes(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate the accessModes and volumeMode of a volume or claim."""
    modes = spec.get("accessModes", [])
    if not modes:
        errors.required(f"{path}.accessModes", "at least 1 access mode is required")
    for mode in modes:
        if mode not in ACCESS_MODES:
            errors.unsupported(f"{path}.accessModes", mode, sorted(ACCESS_MODES))
    if "ReadWriteOncePod" in modes and len(modes) > 1:
        errors.forbidden(f"{path}.accessModes", "may not use ReadWriteOncePod with other access modes")
    if spec.get("volumeMode"):
        errors.one_of(f"{path}.volumeMode", spec["volumeMode"], VOLUME_MODES)


def validate_claim_spec(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check a claim's spec, or that of a template."""
    validate_modes(spec, path, errors)
    if "selector" in spec:
        validate_selector(spec["selector"], f"{path}.selector", errors)
    requested = spec.get("resources", {}).get("requests", {}).get("storage")
    if requested is None:
        errors.required(keyed(f"{path}.resources", "storage"))
    elif quantity.parse(requested) <= 0:
        errors.invalid(keyed(f"{path}.resources", "storage"), requested, "must be greater than zero")
    if spec.get("storageClassName"):
        name = spec["storageClassName"]
        errors.format(f"{path}.storageClassName", name, formats.dns_subdomain(name))
    for name in ("dataSource", "dataSourceRef"):
        if name in spec:
            _validate_data_source(spec[name], f"{path}.{name}", errors)
    with errors.stricter():
        _validate_sources_agree(spec, path, errors)
        if name := spec.get("volumeAttributesClassName"):
            errors.format(f"{path}.volumeAttributesClassName", name, formats.dns_subdomain(name))


def _validate_sources_agree(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    comparable = without_empty_groups(spec)
    source, reference = comparable.get("dataSource"), comparable.get("dataSourceRef")
    if source is None or reference is None:
        return
    if reference.get("namespace"):
        errors.invalid(path, "dataSource", "may not be specified when dataSourceRef.namespace is specified")
    elif any(source.get(name) != reference.get(name) for name in ("apiGroup", "kind", "name")):
        errors.invalid(path, "dataSource", "must match dataSourceRef")


def _validate_data_source(source: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    errors.required_fields(path, source, ("name", "kind"))
    if group := source.get("apiGroup"):
        with errors.stricter():
            errors.format(f"{path}.apiGroup", group, formats.dns_subdomain(group))
    elif source.get("kind") != "PersistentVolumeClaim":
        errors.invalid(
            path, source.get("kind", ""), "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
        )
