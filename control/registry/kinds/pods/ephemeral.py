"""Ephemeral containers: added to a running pod through its subresource for debugging, and never changed or removed.

Source: Kubernetes' core validation. They have no ports, probes, hooks or resources of their own and are never restarted.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from control.registry.fielderrors import ErrorList, at
from control.registry.kinds.pods import containers
from control.registry.kinds.pods.handlers import PROBES
from control.registry.resources import SubresourceUpdate

FORBIDDEN = (
    "ports",
    *PROBES,
    "lifecycle",
    "resources",
    "resizePolicy",
    "restartPolicy",
)
WHERE = "spec.ephemeralContainers"

Document = dict[str, Any]


def _taken(document: Document, old: Document, _now: str) -> Document:
    """The stored pod with the list that was sent."""
    requested = document.get("spec", {}).get("ephemeralContainers", [])
    if requested != old["spec"].get("ephemeralContainers", []):
        old["spec"]["ephemeralContainers"] = requested
        old["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    return old


def _validate(new: Document, old: Document, errors: ErrorList) -> None:
    spec = new["spec"]
    requested, given = spec.get("ephemeralContainers", []), old["spec"].get("ephemeralContainers", [])
    kept = {container.get("name"): container for container in requested}
    for container in given:
        name = container["name"]
        if name not in kept:
            errors.forbidden(WHERE, f'existing ephemeral containers "{name}" may not be removed')
        elif kept[name] != container:
            errors.forbidden(WHERE, f'existing ephemeral containers "{name}" may not be changed')
    validate_ephemeral_containers(spec, errors)


def validate_ephemeral_containers(spec: Mapping[str, Any], errors: ErrorList) -> None:
    """Check those of a pod's spec."""
    pod = containers.Pod.of(spec)
    pod.names.update(one.get("name", "") for kind in ("containers", "initContainers") for one in spec.get(kind, ()))
    others = frozenset(one.get("name", "") for one in spec.get("containers", ()))
    for index, container in enumerate(spec.get("ephemeralContainers", ())):
        where = at(WHERE, index)
        containers.validate_container(container, where, pod, errors)
        containers.validate_image(container, where, errors)
        _validate_one(container, where, others, errors)


def _validate_one(container: Mapping[str, Any], where: str, others: frozenset[str], errors: ErrorList) -> None:
    for name in FORBIDDEN:
        if container.get(name):
            errors.forbidden(f"{where}.{name}", "cannot be set for an Ephemeral Container")
    for number, mount in enumerate(container.get("volumeMounts", ())):
        for name in ("subPath", "subPathExpr"):
            if mount.get(name):
                errors.forbidden(
                    f"{at(f'{where}.volumeMounts', number)}.{name}", "cannot be set for an Ephemeral Container"
                )
    target = container.get("targetContainerName")
    if target and target not in others:
        errors.not_found(f"{where}.targetContainerName", target)


UPDATE = SubresourceUpdate(_taken, _validate)
