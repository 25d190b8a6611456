"""Fills in and validates an object's metadata (meta/v1 ObjectMeta).

Only the server writes uid, resourceVersion, generation, creationTimestamp, deletionTimestamp,
deletionGracePeriodSeconds and managedFields. Clients set name and namespace on creation. They may change the other
fields at any time, but may not add finalizers to a terminating object.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any, Final

from steersman_control.registry import formats
from steersman_control.registry.context import Context
from steersman_control.registry.documents import copy_fields, is_same_json
from steersman_control.registry.fielderrors import ErrorList, at

ANNOTATIONS_LIMIT: Final = 256 << 10  # bytes of all keys and values together: Kubernetes' limit
NAME_BASE_MAX: Final = 58  # characters of generateName that are used: 63 minus the random suffix
NAME_SUFFIX_LENGTH: Final = 5
STANDARD_FINALIZERS: Final = ("kubernetes", "orphan", "foregroundDeletion")

DUPLICATE_OWNERS_WARNING: Final = (
    ".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may reject "
    "such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {uids}"
)

Format = Callable[[str], str | None]

SERVER_FIELDS: Final = frozenset(
    (
        "uid",
        "resourceVersion",
        "generation",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "selfLink",
        "managedFields",
    )
)
CARRIED_OVER: Final = (
    "uid",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "managedFields",
)


def fill_for_create(metadata: dict[str, Any], context: Context) -> None:
    """Set a new object's uid, creation time and generated name. Drop any server-owned fields that the client sent."""
    if not SERVER_FIELDS.isdisjoint(metadata):
        for name in SERVER_FIELDS:
            metadata.pop(name, None)
    metadata["uid"] = context.uid
    metadata["creationTimestamp"] = context.timestamp
    if not metadata.get("name") and metadata.get("generateName"):
        metadata["name"] = generated_name(metadata["generateName"], context.suffix)


def generated_name(base: str, suffix: str) -> str:
    """Return the first 58 characters of generateName, followed by the random suffix."""
    return base[:NAME_BASE_MAX] + suffix[:NAME_SUFFIX_LENGTH]


def fill_for_update(metadata: dict[str, Any], old: Mapping[str, Any]) -> None:
    """Copy the server-owned fields from the stored object."""
    copy_fields(metadata, old, *CARRIED_OVER)
    metadata.pop("selfLink", None)
    metadata["resourceVersion"] = old.get("resourceVersion", "")


def dedup_owner_references(metadata: dict[str, Any]) -> list[str]:
    """Remove duplicate owner references; return the warnings."""
    owners = metadata.get("ownerReferences") or ()
    unique = {frozenset(owner.items()): owner for owner in owners}
    if len(unique) == len(owners):
        return []
    metadata["ownerReferences"] = list(unique.values())
    uids = Counter(owner.get("uid", "") for owner in owners) - Counter(
        owner.get("uid", "") for owner in unique.values()
    )
    return [DUPLICATE_OWNERS_WARNING.format(uids=", ".join(uids))]


def validate(
    metadata: Mapping[str, Any],
    namespaced: bool,
    name_format: Format,
    errors: ErrorList,
    *,
    any_finalizer: bool = False,
) -> None:
    """Validate the metadata fields that clients may set. With `any_finalizer`, a finalizer needs no domain."""
    name, base = metadata.get("name", ""), metadata.get("generateName", "")
    if base and (problem := name_format(base.rstrip("-.") or "-")):
        errors.invalid("metadata.generateName", base, problem)
    if not name:
        errors.required("metadata.name", "name or generateName is required")
    elif problem := name_format(name):
        errors.invalid("metadata.name", name, problem)
    namespace = metadata.get("namespace", "")
    if namespaced:
        if not namespace:
            errors.required("metadata.namespace")
        elif problem := formats.dns_label(namespace):
            errors.invalid("metadata.namespace", namespace, problem)
    elif namespace:
        errors.forbidden("metadata.namespace", "not allowed on this type")
    if "labels" in metadata:
        validate_labels(metadata["labels"], "metadata.labels", errors)
    if "annotations" in metadata:
        validate_annotations(metadata["annotations"], "metadata.annotations", errors)
    if "finalizers" in metadata:
        _validate_finalizers(metadata["finalizers"], errors, any_finalizer=any_finalizer)
    if "ownerReferences" in metadata:
        _validate_owners(metadata["ownerReferences"], errors)


def validate_labels(labels: Mapping[str, str], path: str, errors: ErrorList) -> None:
    for key, value in labels.items():
        if problem := formats.qualified_name(key):
            errors.invalid(path, key, problem)
        if problem := formats.label_value(value):
            errors.invalid(path, value, problem)


def validate_template_metadata(metadata: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check the metadata of a claim template, which may have only labels and annotations."""
    validate_annotations(metadata.get("annotations", {}), f"{path}.annotations", errors)
    validate_labels(metadata.get("labels", {}), f"{path}.labels", errors)
    for name in metadata:
        if name not in ("annotations", "labels"):
            errors.forbidden(f"{path}.{name}", "cannot be set: a template may have only labels and annotations")


def validate_annotations(annotations: Mapping[str, str], path: str, errors: ErrorList) -> None:
    size = 0
    for key, value in annotations.items():
        if problem := formats.qualified_name(key.lower()):
            errors.invalid(path, key, problem)
        size += len(key.encode()) + len(value.encode())
    if size > ANNOTATIONS_LIMIT:
        errors.too_long(path, ANNOTATIONS_LIMIT)


def unqualified_finalizer(name: str) -> str | None:
    if "/" in name or name in STANDARD_FINALIZERS:
        return None
    return "name is neither a standard finalizer name nor is it fully qualified"


def _validate_finalizers(finalizers: Any, errors: ErrorList, *, any_finalizer: bool) -> None:
    path = "metadata.finalizers"
    for index, name in enumerate(finalizers):
        errors.format(path, name, formats.qualified_name(name))
        if not any_finalizer:
            errors.format(at(path, index), name, unqualified_finalizer(name))
    if {"orphan", "foregroundDeletion"} <= set(finalizers):
        errors.invalid(path, finalizers, "finalizer orphan and foregroundDeletion cannot be both set")


def finalizer_warnings(metadata: Mapping[str, Any], old: Mapping[str, Any]) -> list[str]:
    """Warn about a custom resource's new finalizers without a domain, which most built-in kinds would refuse."""
    warnings = []
    for name in sorted(set(metadata.get("finalizers") or ()) - {*STANDARD_FINALIZERS, *old.get("finalizers", ())}):
        if "/" not in name:
            advice = "prefer a domain-qualified finalizer name" + (" including a path (/)" if "." in name else "")
            warnings.append(
                f'metadata.finalizers: "{name}": {advice} to avoid accidental conflicts with other finalizer writers'
            )
    return warnings


def _validate_owners(owners: Any, errors: ErrorList) -> None:
    path, controllers = "metadata.ownerReferences", []
    for owner in owners:
        for name in ("apiVersion", "kind", "name", "uid"):
            if not owner.get(name):
                errors.required(f"{path}.{name}", "must not be empty")
        api_version = owner.get("apiVersion", "")
        if api_version.count("/") > 1 or api_version.endswith("/"):
            with errors.stricter():
                errors.invalid(f"{path}.apiVersion", api_version, "must be <group>/<version> or <version>")
        if owner.get("apiVersion") == "v1" and owner.get("kind") == "Event":
            errors.invalid(path, owner, "/v1, Kind=Event is disallowed from being an owner")
        if owner.get("controller"):
            controllers.append(f"{owner.get('kind')}/{owner.get('name')}")
    for other in controllers[1:]:
        errors.invalid(
            path,
            owners,
            "Only one reference can have Controller set to true. Found "
            f'"true" in references for {controllers[0]} and {other}',
        )


def validate_update(metadata: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    """Reject a changed name or namespace, and new finalizers on a terminating object."""
    errors.immutable("metadata.name", metadata.get("name", ""), old.get("name", ""))
    errors.immutable("metadata.namespace", metadata.get("namespace", ""), old.get("namespace", ""))
    if old.get("deletionTimestamp"):
        added = [name for name in metadata.get("finalizers", ()) if name not in old.get("finalizers", ())]
        if added:
            errors.forbidden(
                "metadata.finalizers",
                f"no new finalizers can be added if the object is being deleted, found new finalizers {added}",
            )


def is_same_but_owners(document: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    """Whether two states of an object are equal apart from their managedFields and resourceVersion."""
    if not is_same_json({**document, "metadata": None}, {**old, "metadata": None}):
        return False
    ignored = {"resourceVersion": "", "managedFields": None}
    return {**document["metadata"], **ignored} == {**old["metadata"], **ignored}


def validate_deletion_fields(metadata: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    """Reject an update that starts a deletion or changes its grace period. Only a delete request may do that."""
    if "deletionTimestamp" in metadata and "deletionTimestamp" not in old:
        with errors.stricter():
            errors.immutable("metadata.deletionTimestamp", metadata["deletionTimestamp"], None)
    name = "deletionGracePeriodSeconds"
    if name in metadata:
        with errors.stricter():
            errors.immutable(f"metadata.{name}", metadata[name], old.get(name))
