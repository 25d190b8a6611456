"""Which objects belong to which controller: references, adoption, release.

An object has at most one controlling owner. A controller adopts an object without one whose labels its selector
matches, and releases one of its own that its selector no longer matches. Both are patches with the uid as a
precondition.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeVar

from steersman._reconciliation.intents import Patch, Plan
from steersman.selectors import Selector
from steersman.types import KubeObject, OwnerReference

K = TypeVar("K", bound=KubeObject)


def controller_reference(owner: KubeObject) -> dict[str, Any]:
    """The ownerReferences entry of what `owner` creates."""
    return {
        "apiVersion": owner.API_VERSION,
        "kind": owner.KIND,
        "name": owner.name,
        "uid": owner.uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }


def is_kind(reference: OwnerReference, kind: type[KubeObject]) -> bool:
    """Whether a reference names an object of a kind, in whichever version."""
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
    """The candidates that belong to `owner`, after the adoptions and releases that are added to `plan`.

    `finalizer` is put on what is adopted and taken from what is released.
    An owner that is being deleted adopts and releases nothing; an object that is being deleted is not adopted.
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
    return Patch(type(obj), obj.name, {"metadata": metadata}, obj.namespace, format="strategic", uid=obj.uid)
