"""Pure functions that turn what a reconcile function asked for into intents, which describe API writes.

Every intent either creates an object, or has the UID and revision of the object that was checked as its preconditions.
A stale cache therefore causes a conflict, but never a write to somebody else's object.
"""

from __future__ import annotations

import base64
import hashlib
from typing import Any, Final

import msgspec

from steersman._reconciliation.intents import Apply, Create, Delete, Patch
from steersman.controller._drift import contains, fields_of, overlaps
from steersman.controller._watches import Stored
from steersman.document import Document

CONTROLLER_LABEL: Final = "steersman.io/controller"  # tells apart two controllers of the same kind
# A hash of the desired object, which changes when a field is no longer set.
HASH_ANNOTATION: Final = "steersman.io/applied-hash"


class StaleError(Exception):
    """The cluster changed during the reconciliation. A retry normally succeeds."""


def is_owned(obj: Stored, owner: Stored, controller: str) -> bool:
    reference = obj.metadata.controller
    if reference is None or reference.uid != owner.uid:
        return False
    if CONTROLLER_LABEL in obj.metadata.labels:
        return obj.metadata.labels[CONTROLLER_LABEL] == controller
    entries = obj.to_dict()["metadata"].get("managedFields", ())  # somebody may have removed the label
    own_fields = fields_of(entry for entry in entries if entry.get("manager") == controller)
    return "f:ownerReferences" in own_fields.get("f:metadata", ())


def shares_status(obj: Stored, controller: str) -> bool:
    """Return whether somebody else has written a part of the object's status."""
    entries = obj.to_dict()["metadata"].get("managedFields", ())
    return bool(fields_of(entry for entry in entries if entry.get("manager") != controller).get("f:status"))


def require_owned(obj: Stored, owner: Stored, controller: str) -> None:
    """Raise unless `controller` created the object for `owner`."""
    if is_owned(obj, owner, controller):
        return
    reference = obj.metadata.controller
    if reference and (reference.kind, reference.name) == (owner.kind, owner.name) and reference.uid != owner.uid:
        raise StaleError(f"{obj.kind} {obj.key} of an earlier {owner.kind} with this name has not been deleted yet")
    raise PermissionError(
        f"{obj.kind} {obj.key} is not owned by this {owner.kind}, and was left unchanged. Use another name, or give "
        f"it a controller reference to the {owner.kind} and the label {CONTROLLER_LABEL}={controller}"
    )


def owned_document(document: Document, namespace: str, owner: Stored, controller: str) -> Document:
    """Return the document with the marks of ownership, and without the fields that the server sets."""
    desired = {field: value for field, value in document.items() if field != "status"}
    metadata = document["metadata"]
    reference = {"apiVersion": owner.api_version, "kind": owner.kind, "name": owner.name, "uid": owner.uid}
    other_owners = [other for other in metadata.get("ownerReferences", ()) if other["uid"] != owner.uid]
    annotations = {key: value for key, value in metadata.get("annotations", {}).items() if key != HASH_ANNOTATION}
    desired["metadata"] = {
        **{field: metadata[field] for field in ("name", "finalizers") if field in metadata},
        **({"namespace": namespace} if namespace else {}),
        "labels": {**metadata.get("labels", {}), CONTROLLER_LABEL: controller},
        "annotations": annotations,
        "ownerReferences": [{**reference, "controller": True, "blockOwnerDeletion": True}, *other_owners],
    }
    hashed = desired
    if (desired["apiVersion"], desired["kind"]) == ("v1", "Secret"):
        # Server-side apply cannot remove a key that was written as stringData.
        encoded = {key: base64.b64encode(text.encode()).decode() for key, text in desired.pop("stringData", {}).items()}
        desired["data"] = {**desired.get("data", {}), **encoded}
        hashed = {**desired, "data": sorted(desired["data"])}  # a hash of the values would help to guess them
    annotations[HASH_ANNOTATION] = hashlib.sha256(msgspec.json.encode(hashed, order="sorted")).hexdigest()[:16]
    return desired


def apply(desired: Document, current: Stored | None, manager: str) -> Create | Patch | Apply | None:
    """Return the next write that makes an owned object match `desired`. After a `Patch`, call this again.

    A missing object is created, because server-side apply would overwrite an object that appeared in the meantime. The
    `Patch` later marks created and repaired fields as applied, as kubectl does, so that an apply can remove them.
    """
    if current is None:
        return Create(desired, desired["metadata"].get("namespace", ""))
    document = current.to_dict()
    if current.metadata.generation == 1:  # only admission has changed the spec, and a pod's spec cannot be reverted
        document["spec"] = desired.get("spec")
    entries = document["metadata"].get("managedFields", [])
    own = [entry for entry in entries if entry.get("manager") == manager and not entry.get("subresource")]
    others = [entry for entry in entries if entry not in own]
    # An additional key is a default, unless somebody else has written the value. Then only the server can tell.
    if own and contains(document, desired) and not overlaps(desired, fields_of(others)):
        return None
    if any(entry["operation"] == "Update" for entry in own):
        applied = own[0] | {"operation": "Apply", "fieldsV1": _without_defaulted_structs(fields_of(own))}
        return patch(current, {"metadata": {"managedFields": [applied, *others]}})
    return Apply(desired, current.namespace, current.uid, current.metadata.resource_version)


def delete(obj: Stored) -> Delete:
    kind = f"{obj.api_version}/{obj.kind}"
    return Delete(kind, obj.name, obj.namespace, obj.uid, obj.metadata.revision, propagation="Background")


def patch(obj: Stored, changes: Document, subresource: str = "") -> Patch:
    kind, revision = f"{obj.api_version}/{obj.kind}", obj.metadata.resource_version
    return Patch(kind, obj.name, changes, obj.namespace, subresource=subresource, uid=obj.uid, revision=revision)


def conflicts(changes: Any, original: Any, current: Any) -> bool:
    """Return whether a field that a merge patch sets differs between `original` and `current`."""
    if isinstance(changes, dict) and isinstance(original, dict | None) and isinstance(current, dict | None):
        original, current = original or {}, current or {}
        return any(conflicts(value, original.get(field), current.get(field)) for field, value in changes.items())
    return bool(original != current)


def _without_defaulted_structs(fields: Document) -> Document:
    """Remove the empty structs that the server adds from a managedFields entry.

    Otherwise an apply would delete those structs, including the values that admission has put in them.
    """
    return {
        name: _without_defaulted_structs(children)
        for name, children in fields.items()
        if children or name not in ("f:metadata", "f:resources", "f:securityContext")
    }
