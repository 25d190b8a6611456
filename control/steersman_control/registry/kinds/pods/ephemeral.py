"""Ephemeral containers: added to a running pod through its subresource for debugging, and never changed or removed.

Source: Kubernetes' core validation. Ephemeral containers have no ports, probes, hooks or resources of their own and are
never restarted.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman.document import Document
from steersman_common.wellknown import MIRROR_POD
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.pods import containers
from steersman_control.registry.kinds.pods.handlers import PROBES
from steersman_control.registry.resources import SubresourceUpdate

FORBIDDEN = (
    "ports",
    *PROBES,
    "lifecycle",
    "resources",
    "resizePolicy",
    "restartPolicy",
)
PATH = "spec.ephemeralContainers"


def _prepare(document: Document, old: Document, _now: str) -> Document:
    """Return the stored pod with the request's ephemeral containers."""
    requested = document.get("spec", {}).get("ephemeralContainers", [])
    if requested != old["spec"].get("ephemeralContainers", []):
        old["spec"]["ephemeralContainers"] = requested
        old["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    return old


def _validate(new: Document, old: Document, errors: ErrorList) -> None:
    spec = new["spec"]
    if MIRROR_POD in old["metadata"].get("annotations", ()):
        with errors.stricter():
            errors.forbidden("", "static pods do not support ephemeral containers")
    requested, existing = spec.get("ephemeralContainers", []), old["spec"].get("ephemeralContainers", [])
    requested_by_name = {container.get("name"): container for container in requested}
    for container in existing:
        name = container["name"]
        if name not in requested_by_name:
            errors.forbidden(PATH, f'existing ephemeral containers "{name}" may not be removed')
        elif requested_by_name[name] != container:
            errors.forbidden(PATH, f'existing ephemeral containers "{name}" may not be changed')
    validate_ephemeral_containers(spec, errors)


def validate_ephemeral_containers(spec: Mapping[str, Any], errors: ErrorList) -> None:
    pod = containers.PodContext.of(spec)
    pod.names.update(
        container.get("name", "") for kind in ("containers", "initContainers") for container in spec.get(kind, ())
    )
    target_names = frozenset(pod.names)
    for index, container in enumerate(spec.get("ephemeralContainers", ())):
        path = at(PATH, index)
        containers.validate_container(container, path, pod, errors)
        containers.validate_image(container, path, errors)
        _validate_restrictions(container, path, target_names, errors)


def _validate_restrictions(
    container: Mapping[str, Any], path: str, target_names: frozenset[str], errors: ErrorList
) -> None:
    for name in FORBIDDEN:
        if container.get(name):
            errors.forbidden(f"{path}.{name}", "cannot be set for an Ephemeral Container")
    for index, mount in enumerate(container.get("volumeMounts", ())):
        for name in ("subPath", "subPathExpr"):
            if mount.get(name):
                errors.forbidden(
                    f"{at(f'{path}.volumeMounts', index)}.{name}", "cannot be set for an Ephemeral Container"
                )
    target = container.get("targetContainerName")
    if target and target not in target_names:
        errors.not_found(f"{path}.targetContainerName", target)


UPDATE = SubresourceUpdate(_prepare, _validate)
