"""In-place resize of the CPU and memory of a pod and of its containers.

A resize cannot remove a request or limit. It cannot change the pod's QoS class either, because the class determines the
pod's cgroup path. Source: KEP-1287, Kubernetes' core validation.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from steersman.document import Document
from steersman_common.pods.resources import from_spec, qos_class
from steersman_common.wellknown import MIRROR_POD, OS_LABEL
from steersman_control.registry.codec import copy
from steersman_control.registry.documents import copy_fields
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.pods.containers import PodContext
from steersman_control.registry.kinds.pods.resources import validate_pod_level, validate_resources
from steersman_control.registry.resources import SubresourceUpdate

RESIZABLE = ("cpu", "memory")
LISTS = ("containers", "initContainers")


def _prepare(document: Document, old: Document, _now: str) -> Document:
    """Return the stored pod with the request's resources and resize policies. Other changes are ignored.

    If the containers themselves differ, they are taken whole, so that validation rejects them.
    """
    sent, requested = document.get("spec", {}), copy({"spec": old["spec"]})["spec"]
    copy_fields(requested, sent, "resources")
    for kind in LISTS:
        if _names(sent.get(kind, ())) != _names(requested.get(kind, ())):
            copy_fields(requested, sent, kind)
            continue
        for container, sent_container in zip(requested.get(kind, ()), sent.get(kind, ()), strict=True):
            copy_fields(container, sent_container, "resources", "resizePolicy")
    if requested != old["spec"]:
        old["spec"] = requested
        old["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    return old


def _names(containers: Sequence[Document]) -> list[str | None]:
    return [container.get("name") for container in containers]


def _validate(new: Document, old: Document, errors: ErrorList) -> None:
    requested, stored = new["spec"], old["spec"]
    if stored.get("nodeSelector", {}).get(OS_LABEL) == "windows" or stored.get("os", {}).get("name") == "windows":
        errors.forbidden("", "windows pods cannot be resized")
        return
    if MIRROR_POD in old["metadata"].get("annotations", ()):
        with errors.stricter():
            errors.forbidden("", "static pods cannot be resized")
    claims = PodContext.of(stored).claims
    error_count = errors.binding_count
    # Revert the allowed changes in a copy of the spec, which must then equal the stored spec.
    reverted = copy({"spec": requested})["spec"]
    for kind in LISTS:
        if not _has_same_containers(requested.get(kind, ()), stored.get(kind, ()), kind, errors):
            return
        for index, (new_container, old_container) in enumerate(
            zip(requested.get(kind, ()), stored.get(kind, ()), strict=True)
        ):
            path = f"{at(f'spec.{kind}', index)}.resources"
            _validate_amounts(new_container.get("resources", {}), old_container.get("resources", {}), path, errors)
            validate_resources(new_container.get("resources", {}), path, errors, claims=claims)
            reverted[kind][index]["resources"] = old_container.get("resources", {})
    if requested.get("resources") != stored.get("resources"):
        _validate_pod_level_change(requested, stored, errors)
        reverted["resources"] = stored.get("resources")
        if reverted["resources"] is None:
            del reverted["resources"]
    validate_pod_level(requested, "spec", errors)
    if errors.binding_count > error_count:
        return
    if reverted != stored:
        changed = sorted(name for name in {*reverted, *stored} if reverted.get(name) != stored.get(name))
        errors.forbidden("spec", f"only cpu and memory resources are mutable by a resize, not {', '.join(changed)}")
    elif (new_class := qos_class(from_spec(requested))) != (old_class := qos_class(from_spec(stored))):
        errors.invalid(
            "spec",
            new_class,
            f"Pod QOS Class may not change as a result of resizing: it is {old_class}",
        )


def _has_same_containers(
    requested: Sequence[Document], stored: Sequence[Document], kind: str, errors: ErrorList
) -> bool:
    if len(requested) != len(stored):
        errors.forbidden(f"spec.{kind}", f"{kind} may not be added or removed on resize")
        return False
    renamed = [index for index, container in enumerate(stored) if container.get("name") != requested[index].get("name")]
    for index in renamed:
        errors.forbidden(f"{at(f'spec.{kind}', index)}.name", f"{kind} may not be renamed or reordered on resize")
    return not renamed


def _validate_pod_level_change(requested: Document, stored: Document, errors: ErrorList) -> None:
    if "resources" not in requested:
        errors.forbidden("spec.resources", "pod-level resources cannot be removed")
        return
    _validate_amounts(requested["resources"], stored.get("resources", {}), "spec.resources", errors)
    validate_resources(requested["resources"], "spec.resources", errors)


def _validate_amounts(requested: Mapping[str, Any], stored: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    if requested.get("claims", []) != stored.get("claims", []):
        errors.forbidden(f"{path}.claims", "only cpu and memory resources are mutable, not claims")
    for kind in ("limits", "requests"):
        new, old = requested.get(kind, {}), stored.get(kind, {})
        for name in sorted({*new, *old}):
            if new.get(name) == old.get(name):
                continue
            if name not in RESIZABLE:
                errors.forbidden(f"{path}.{kind}", f"only cpu and memory resources are mutable, not {name}")
            elif name not in new:
                errors.forbidden(f"{path}.{kind}", f"resource {kind} cannot be removed: {name}")


UPDATE = SubresourceUpdate(_prepare, _validate)
