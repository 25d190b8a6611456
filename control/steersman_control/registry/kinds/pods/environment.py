"""Rules for a container's environment, and for references to fields and resources of its own pod.

Source: Kubernetes' core validation.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.pods.security import containers_of

SOURCES: Final = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")
ENV_FIELDS: Final = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)
VOLUME_FIELDS: Final = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)
# All fields that can be referred to; the context decides which of them are allowed.
_FIELDS: Final = frozenset(
    (*ENV_FIELDS, *VOLUME_FIELDS, "spec.host", "spec.restartPolicy", "spec.schedulerName", "status.phase")
)
_RESOURCES: Final = tuple(
    f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "ephemeral-storage", "memory")
)
_DIVISORS: Final = ("0", "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei")
_CPU_DIVISORS: Final = ("0", "1m", "1")


def validate_env(variables: Any, path: str, errors: ErrorList) -> None:
    """Validate a container's `env`."""
    for index, variable in enumerate(variables):
        item_path, name = at(path, index), variable.get("name", "")
        errors.required_format(f"{item_path}.name", name, formats.env_name)
        if "valueFrom" in variable:
            _validate_value_from(variable, f"{item_path}.valueFrom", errors)


def _validate_value_from(variable: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    source = variable["valueFrom"]
    for kind, reference in source.items():
        source_path = f"{path}.{kind}"
        match kind:
            case "fieldRef":
                validate_field_ref(reference, source_path, ENV_FIELDS, errors)
            case "resourceFieldRef":
                validate_resource_ref(reference, source_path, errors)
            case "configMapKeyRef" | "secretKeyRef":
                name = reference.get("name", "")
                errors.format(f"{source_path}.name", name, formats.dns_subdomain(name))
                errors.required_format(f"{source_path}.key", reference.get("key"), formats.config_key)
            case "fileKeyRef":
                _validate_file_ref(reference, source_path, errors)
    if not source:
        errors.invalid(path, "", f"must specify one of: {', '.join(f'`{kind}`' for kind in SOURCES)}")
    elif variable.get("value"):
        errors.invalid(path, "", "may not be specified when `value` is not empty")
    elif len(source) > 1:
        errors.invalid(path, "", "may not have more than one field specified at a time")


def _validate_file_ref(reference: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for name, check in (("key", formats.env_name), ("volumeName", formats.dns_label), ("path", formats.no_backsteps)):
        value = reference.get(name, "")
        errors.required_format(f"{path}.{name}", value, check)


def validate_file_volumes(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that variables from files name emptyDir volumes of the pod."""
    for container_path, container in containers_of(spec, path):
        for index, variable in enumerate(container.get("env", ())):
            if "fileKeyRef" not in variable.get("valueFrom", ()):
                continue
            name = variable["valueFrom"]["fileKeyRef"].get("volumeName", "")
            name_path = f"{at(f'{container_path}.env', index)}.valueFrom.fileKeyRef.volumeName"
            volume = next((volume for volume in spec.get("volumes", ()) if volume.get("name") == name), None)
            with errors.stricter():
                if volume is None:
                    errors.not_found(name_path, name)
                elif "emptyDir" not in volume:
                    errors.invalid(name_path, name, "referenced volume must be of type emptyDir")


def validate_env_from(sources: Any, path: str, errors: ErrorList) -> None:
    """Validate a container's `envFrom`."""
    for index, source in enumerate(sources):
        item_path = at(path, index)
        if source.get("prefix"):
            errors.format(f"{item_path}.prefix", source["prefix"], formats.env_name(source["prefix"]))
        present = [kind for kind in ("configMapRef", "secretRef") if kind in source]
        for kind in present:
            name = source[kind].get("name", "")
            errors.required_format(f"{item_path}.{kind}.name", name, formats.dns_subdomain)
        if not present:
            errors.invalid(path, "", "must specify one of: `configMapRef` or `secretRef`")
        elif len(present) > 1:
            errors.invalid(path, "", "may not have more than one field specified at a time")


def validate_field_ref(reference: Mapping[str, Any], path: str, supported: tuple[str, ...], errors: ErrorList) -> None:
    """Check a reference to one of the pod's own fields, `metadata.labels['key']` included."""
    field_path = reference.get("fieldPath", "")
    if not field_path:
        errors.required(f"{path}.fieldPath")
        return
    if (version := reference.get("apiVersion", "v1")) != "v1":
        with errors.stricter():
            detail = f"error converting fieldPath: unsupported pod version: {version}"
            errors.invalid(f"{path}.fieldPath", field_path, detail)
    map_path, subscript, key = field_path.partition("['")
    if subscript and key.endswith("']"):
        key = key[:-2]
        if map_path == "metadata.annotations":
            errors.format(path, key, formats.qualified_name(key.lower()))
        elif map_path == "metadata.labels":
            errors.format(path, key, formats.qualified_name(key))
        else:
            detail = f"error converting fieldPath: field label does not support subscript: {field_path}"
            errors.invalid(f"{path}.fieldPath", field_path, detail)
    elif field_path not in _FIELDS:
        errors.invalid(
            f"{path}.fieldPath", field_path, f"error converting fieldPath: field label not supported: {field_path}"
        )
    elif field_path != "spec.host":  # the old name of spec.nodeName
        errors.one_of(f"{path}.fieldPath", field_path, supported)


def validate_resource_ref(
    reference: Mapping[str, Any], path: str, errors: ErrorList, *, in_volume: bool = False
) -> None:
    """Validate a reference to a container's requests or limits. In a volume, containerName is required."""
    resource, divisor = reference.get("resource", ""), reference.get("divisor", "0")
    is_hugepages = resource.startswith(("limits.hugepages-", "requests.hugepages-"))
    if in_volume and not reference.get("containerName"):
        errors.required(f"{path}.containerName")
    elif not resource:
        errors.required(f"{path}.resource")
    elif not is_hugepages:
        errors.one_of(f"{path}.resource", resource, _RESOURCES)
    if resource in _RESOURCES or is_hugepages:
        divisors = _CPU_DIVISORS if resource.endswith(".cpu") else _DIVISORS
        if divisor not in divisors:
            errors.invalid(
                f"{path}.divisor",
                resource,
                f"only divisor's values {', '.join(divisors[1:])} are supported with this resource",
            )
