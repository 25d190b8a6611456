"""Owner references, and the adoption and release of dependents.

An object has at most one controller. An owner adopts the orphans that match its selector, and releases the dependents
that no longer match. Both are patches with the UID as a precondition.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeVar

from steersman._reconciliation.intents import Patch, Plan
from steersman.selectors import Selector
from steersman.types import KubeObject, OwnerReference

K = TypeVar("K", bound=KubeObject)


def controller_reference(owner: KubeObject) -> dict[str, Any]:
    """Return the ownerReferences entry for the objects that `owner` creates."""
    return {
        "apiVersion": owner.API_VERSION,
        "kind": owner.KIND,
        "name": owner.name,
        "uid": owner.uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }


def is_kind(reference: OwnerReference, kind: type[KubeObject]) -> bool:
    """Return whether a reference points to this kind, in any version."""
    if reference.kind != kind.KIND:
        return False
    return reference.api_version.rpartition("/")[0] == kind.API_VERSION.rpartition("/")[0]


def controlled_by(obj: KubeObject, owner: KubeObject) -> bool:
    """Whether `owner` is the object's controller."""
    reference = obj.metadata.controller
    return reference is not None and reference.uid == owner.uid


def claim(
    owner: KubeObject, selector: Selector, candidates: Iterable[K], plan: Plan, *, finalizer: str = ""
) -> list[K]:
    """Add adoptions and releases to `plan`, and return the candidates that then belong to `owner`.

    `finalizer` is added on adoption and removed on release. A terminating owner neither adopts nor releases, and a
    terminating object is not adopted.
    """
    claimed = []
    for obj in candidates:
        reference = obj.metadata.controller
        matches = selector.matches(obj.metadata.labels)
        if reference is not None:
            if reference.uid != owner.uid:
                continue
            if matches or owner.deleting:
                claimed.append(obj)
            else:
                plan.add(
                    _reference_patch(
                        obj, {"$patch": "delete", "uid": owner.uid}, "$deleteFromPrimitiveList/finalizers", finalizer
                    ),
                    f"release {obj.KIND} {obj.name}: the selector {selector} no longer matches it",
                )
        elif matches and not owner.deleting and not obj.deleting:
            plan.add(
                _reference_patch(obj, controller_reference(owner), "finalizers", finalizer),
                f"adopt {obj.KIND} {obj.name}: the selector {selector} matches it and it has no controller",
            )
            claimed.append(obj)
    return claimed


def _reference_patch(obj: KubeObject, entry: dict[str, Any], field: str, finalizer: str) -> Patch:
    metadata: dict[str, Any] = {"ownerReferences": [entry]}
    if finalizer:
        metadata[field] = [finalizer]
    return Patch.of(obj, {"metadata": metadata}, format="strategic")


def add_finalizer(obj: KubeObject, finalizer: str) -> Patch:
    """Add a finalizer, unless the object has changed: the patch replaces the whole list."""
    return Patch.of(obj, {"metadata": {"finalizers": [*obj.metadata.finalizers, finalizer]}}, if_unchanged=True)


def remove_finalizer(obj: KubeObject, finalizer: str) -> Patch:
    """Remove a finalizer, unless the object has changed: the patch replaces the whole list."""
    remaining = [name for name in obj.metadata.finalizers if name != finalizer]
    return Patch.of(obj, {"metadata": {"finalizers": remaining}}, if_unchanged=True)
