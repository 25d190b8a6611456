"""In-place resize of the CPU and memory of a pod and of its containers.

Only amounts change, never which are named at all, nor the pod's quality-of-service class: that decides where the pod's cgroups
are. Source: KEP-1287, Kubernetes' core validation.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from control.registry.codec import copy
from control.registry.fielderrors import ErrorList, at
from control.registry.kinds.pods.lifecycle import FINISHED
from control.registry.kinds.pods.resources import validate_pod_level, validate_resources
from control.registry.resources import SubresourceUpdate
from steersman_common.podresources import from_spec, qos_class

RESIZABLE = ("cpu", "memory")
LISTS = ("containers", "initContainers")

Document = dict[str, Any]


def _taken(document: Document, old: Document, _now: str) -> Document:
    """The stored pod with the spec that was sent: forbidden changes are refused, not ignored."""
    requested = copy({"spec": document.get("spec", {})})["spec"]
    for name in ("nodeName", "priority", "preemptionPolicy", "serviceAccountName", "serviceAccount"):
        if name in old["spec"]:
            requested.setdefault(name, old["spec"][name])
    if requested != old["spec"]:
        old["spec"] = requested
        old["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    return old


def _validate(new: Document, old: Document, errors: ErrorList) -> None:
    requested, given = new["spec"], old["spec"]
    if old.get("status", {}).get("phase") in FINISHED:
        errors.forbidden("", "a pod that has finished cannot be resized")
        return
    if (
        given.get("nodeSelector", {}).get("kubernetes.io/os") == "windows"
        or given.get("os", {}).get("name") == "windows"
    ):
        errors.forbidden("", "windows pods cannot be resized")
        return
    before = len(errors.causes)
    same = copy({"spec": requested})["spec"]
    for kind in LISTS:
        if not _has_same_containers(requested.get(kind, ()), given.get(kind, ()), kind, errors):
            return
        for index, (ours, theirs) in enumerate(zip(requested.get(kind, ()), given.get(kind, ()), strict=True)):
            where = f"{at(f'spec.{kind}', index)}.resources"
            _validate_amounts(ours.get("resources", {}), theirs.get("resources", {}), where, errors)
            validate_resources(ours.get("resources", {}), where, errors)
            same[kind][index]["resources"] = theirs.get("resources", {})
    if requested.get("resources") != given.get("resources"):
        _validate_pod_level_change(requested, given, errors)
        same["resources"] = given.get("resources")
        if same["resources"] is None:
            del same["resources"]
    validate_pod_level(requested, "spec", errors)
    if len(errors.causes) > before:
        return
    if same != given:
        changed = sorted(name for name in {*same, *given} if same.get(name) != given.get(name))
        errors.forbidden("spec", f"only cpu and memory resources are mutable by a resize, not {', '.join(changed)}")
    elif (new_class := qos_class(from_spec(requested))) != (old_class := qos_class(from_spec(given))):
        errors.invalid(
            "spec",
            new_class,
            f"Pod QOS Class may not change as a result of resizing: it is {old_class}",
        )


def _has_same_containers(
    requested: Sequence[Document], given: Sequence[Document], kind: str, errors: ErrorList
) -> bool:
    if len(requested) != len(given):
        errors.forbidden(f"spec.{kind}", f"{kind} may not be added or removed on resize")
        return False
    renamed = [index for index, container in enumerate(given) if container.get("name") != requested[index].get("name")]
    for index in renamed:
        errors.forbidden(f"{at(f'spec.{kind}', index)}.name", f"{kind} may not be renamed or reordered on resize")
    return not renamed


def _validate_pod_level_change(requested: Document, given: Document, errors: ErrorList) -> None:
    if "resources" not in requested:
        errors.forbidden("spec.resources", "pod-level resources cannot be removed")
        return
    _validate_amounts(requested["resources"], given.get("resources", {}), "spec.resources", errors)
    validate_resources(requested["resources"], "spec.resources", errors)


def _validate_amounts(requested: Mapping[str, Any], given: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for kind in ("limits", "requests"):
        new, old = requested.get(kind, {}), given.get(kind, {})
        for name in sorted({*new, *old}):
            if new.get(name) == old.get(name):
                continue
            if name not in RESIZABLE:
                errors.forbidden(f"{path}.{kind}", f"only cpu and memory resources are mutable, not {name}")
            elif name not in new:
                errors.forbidden(f"{path}.{kind}", f"resource {kind} cannot be removed: {name}")


UPDATE = SubresourceUpdate(_taken, _validate)
