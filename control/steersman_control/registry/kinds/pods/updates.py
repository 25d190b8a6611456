"""Which parts of a pod an update may change. Source: Kubernetes' core validation.

An existing pod is mostly immutable and has to be replaced instead, so that what runs on a node never differs from what
the API shows.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman_common.wellknown import MIRROR_POD
from steersman_control.registry.codec import copy
from steersman_control.registry.documents import copy_fields, value_at
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds.pods.lifecycle import APPARMOR
from steersman_control.registry.kinds.pods.placement import REQUIRED


def validate_pod_update(new: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    """Reject changes to a pod's immutable fields.

    An update may change images, lower the deadline, add tolerations and remove scheduling gates. The allowed changes
    are reverted in a copy of the spec, which must then equal the stored spec.
    """
    requested, stored = new["spec"], old["spec"]
    with errors.stricter():
        validate_annotation_changes(new, old, errors)
    if requested == stored:
        return
    if not _validate_deadline(requested, stored, errors):
        return
    _validate_added_tolerations(requested, stored, errors)
    old_gates = {gate.get("name") for gate in stored.get("schedulingGates", ())}
    for index, gate in enumerate(requested.get("schedulingGates", ())):
        if gate.get("name") not in old_gates:
            errors.forbidden(
                f"{at('spec.schedulingGates', index)}.name",
                f"only deletion is allowed, but found new scheduling gate '{gate.get('name')}'",
            )
    for kind in ("containers", "initContainers"):
        if len(requested.get(kind, ())) != len(stored.get(kind, ())):
            errors.forbidden(f"spec.{kind}", "pod updates may not add or remove containers")
            return
    reverted = copy({"spec": requested})["spec"]
    copy_fields(reverted, stored, "activeDeadlineSeconds", "tolerations", "schedulingGates")
    if stored.get("schedulingGates"):  # a gated pod's node selection may still be narrowed (KEP-3838)
        _validate_narrowing(requested, stored, errors)
        copy_fields(reverted, stored, "nodeSelector")
        revert_node_affinity(reverted, stored)
    for kind in ("containers", "initContainers"):
        for new_container, old_container in zip(reverted.get(kind, ()), stored.get(kind, ()), strict=True):
            copy_fields(new_container, old_container, "image")
    differing = sorted(name for name in {*reverted, *stored} if reverted.get(name) != stored.get(name))
    if differing:
        remedy = "Delete the pod and create it again"
        if _resources(requested) != _resources(stored):
            remedy += ", or change cpu and memory in place with `--subresource resize`"
        errors.forbidden(
            "spec",
            "pod updates may not change fields other than `spec.containers[*].image`, "
            "`spec.initContainers[*].image`, `spec.activeDeadlineSeconds` (only lowering), `spec.tolerations` (only "
            f"additions) and `spec.schedulingGates` (only removals), but these differ: {', '.join(differing)}. {remedy}",
        )


def _resources(spec: Mapping[str, Any]) -> list[Any]:
    """Return the requests and limits of a pod and of each of its containers."""
    return [part.get("resources") for part in (spec, *spec.get("initContainers", ()), *spec.get("containers", ()))]


def _validate_added_tolerations(new: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    """Check that every existing toleration is kept; only its seconds may change."""

    def without_seconds(spec: Mapping[str, Any]) -> set[frozenset[tuple[str, Any]]]:
        return {
            frozenset(item for item in toleration.items() if item[0] != "tolerationSeconds")
            for toleration in spec.get("tolerations", ())
        }

    if not without_seconds(old) <= without_seconds(new):
        errors.forbidden("spec.tolerations", "existing toleration can not be modified except its tolerationSeconds")


def validate_annotation_changes(new: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    """Reject changes to the annotations that only take effect when a pod is created."""
    annotations, old_annotations = new["metadata"].get("annotations", {}), old["metadata"].get("annotations", {})
    if annotations == old_annotations:
        return
    for key in sorted({*annotations, *old_annotations}):
        if annotations.get(key) == old_annotations.get(key) or not (key == MIRROR_POD or key.startswith(APPARMOR)):
            continue
        action = "remove or update" if key in old_annotations else "add"
        subject = "mirror pod annotation" if key == MIRROR_POD else "AppArmor annotations"
        errors.forbidden(keyed("metadata.annotations", key), f"may not {action} {subject}")


def _validate_narrowing(new: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    """Check that the node selector and the required node affinity only gain requirements."""
    selector = new.get("nodeSelector", {})
    if not old.get("nodeSelector", {}).items() <= selector.items():
        detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
        errors.invalid("spec.nodeSelector", selector, detail)
    parts = ("affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms")
    terms, old_terms, path = value_at(new, parts) or [], value_at(old, parts), ".".join(("spec", *parts))
    if not old_terms:
        return
    if len(terms) != len(old_terms):
        errors.invalid(path, terms, "no additions/deletions to non-empty NodeSelectorTerms list are allowed")
        return
    for index, (term, old_term) in enumerate(zip(terms, old_terms, strict=True)):
        extends = all(term.get(name, [])[: len(existing)] == existing for name, existing in old_term.items())
        if not extends or (term and not old_term):  # an empty term matches no node
            errors.invalid(at(path, index), term, "only additions are allowed (no mutations or deletions)")


def revert_node_affinity(spec: dict[str, Any], old_spec: Mapping[str, Any]) -> None:
    """Give a pod spec the node affinity of another."""
    affinity = dict(spec.get("affinity", {}))
    copy_fields(affinity, old_spec.get("affinity", {}), "nodeAffinity")
    if affinity or "affinity" in old_spec:
        spec["affinity"] = affinity
    else:
        spec.pop("affinity", None)


def _validate_deadline(new: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> bool:
    """Check that activeDeadlineSeconds is not raised or removed. Return whether that holds."""
    before, after = old.get("activeDeadlineSeconds"), new.get("activeDeadlineSeconds")
    if before is not None and (after is None or after > before):
        errors.invalid("spec.activeDeadlineSeconds", after, f"must be less than or equal to previous value ({before})")
        return False
    return True
