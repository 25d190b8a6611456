"""Rules for the legacy annotations that name seccomp and AppArmor profiles. Source: Kubernetes' core validation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman_common.wellknown import SECCOMP_OF_POD
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.pods.lifecycle import APPARMOR
from steersman_control.registry.kinds.pods.security import containers_of

SECCOMP_OF_CONTAINER: Final = "container.seccomp.security.alpha.kubernetes.io/"
LOCALHOST: Final = "localhost/"
_TYPES: Final = {"runtime/default": "RuntimeDefault", "docker/default": "RuntimeDefault", "unconfined": "Unconfined"}


def validate_seccomp_annotations(annotations: Mapping[str, str], path: str, errors: ErrorList) -> None:
    for key, value in annotations.items():
        if (key != SECCOMP_OF_POD and not key.startswith(SECCOMP_OF_CONTAINER)) or value in _TYPES:
            continue
        file, item_path = value.removeprefix(LOCALHOST), f"{path}.{key}"
        if file == value:
            errors.invalid(item_path, value, "must be a valid seccomp profile")
        elif file.startswith("/"):
            errors.invalid(item_path, file, "must be a relative path")
        else:
            errors.format(item_path, file, formats.no_backsteps(file))


def validate_agreement(annotations: Mapping[str, str], spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check that annotations and fields name the same profiles. `path` is that of the spec."""
    if not annotations:
        return
    of_pod = spec.get("securityContext", {})
    _compare(annotations.get(SECCOMP_OF_POD), of_pod, "seccompProfile", path, errors)
    for container_path, container in containers_of(spec, path):
        name, context = container.get("name", ""), container.get("securityContext", {})
        _compare(annotations.get(SECCOMP_OF_CONTAINER + name), context, "seccompProfile", container_path, errors)
        if spec.get("os", {}).get("name") != "windows":
            _compare(annotations.get(APPARMOR + name), {**of_pod, **context}, "appArmorProfile", container_path, errors)


def _compare(annotation: str | None, context: Mapping[str, Any], field: str, path: str, errors: ErrorList) -> None:
    if annotation is None or field not in context:
        return
    profile, path = context[field], f"{path}.securityContext.{field}"
    title = field.removesuffix("Profile").lower()
    kind = "Localhost" if annotation.startswith(LOCALHOST) else _TYPES.get(annotation)
    if kind != profile.get("type"):
        errors.forbidden(f"{path}.type", f"{title} type in annotation and field must match")
    elif kind == "Localhost" and annotation.removeprefix(LOCALHOST) != profile.get("localhostProfile"):
        errors.forbidden(f"{path}.localhostProfile", f"{title} profile in annotation and field must match")
