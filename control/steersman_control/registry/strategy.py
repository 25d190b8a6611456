"""The create and update logic that all kinds share.

Kind-specific logic is in each `Resource`. The steps follow Kubernetes' order (registry/rest). A create sets the system
fields, runs the kind's `prepare_for_create`, and validates. An update copies fields from the stored object, validates
the whole object, and then validates the change.

Status and spec have different writers. A plain update therefore keeps the stored status. A status update changes only
the status and, for most kinds, the metadata. `metadata.generation` counts changes of the spec.

An update may keep a violation that the stored object already has, in its spec or in its status.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from steersman.document import Document
from steersman.errors import ApiError, Cause, bad_request, conflict
from steersman_control.registry import metadata, unsupported
from steersman_control.registry.codec import copy
from steersman_control.registry.context import IGNORE, Context
from steersman_control.registry.documents import copy_fields, is_same_json, overwrite
from steersman_control.registry.fielderrors import ErrorList, TooManyErrors, added_causes
from steersman_control.registry.kinds.core import finalize_namespace
from steersman_control.registry.resources import Resource, spec_of

STALE: Final = "the object has been modified; please apply your changes to the latest version and try again"
# In the other built-in groups, Kubernetes requires a finalizer to have a domain and a path.
_GROUPS_WITH_ANY_FINALIZER: Final = (
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
)


def prepare_create(resource: Resource, document: Document, context: Context) -> list[str]:
    """Make a decoded document ready to be stored, in place; return the warnings.

    Raises:
        ApiError: 422, with every field that is wrong.
    """
    meta = document["metadata"]
    metadata.fill_for_create(meta, context)
    warnings = metadata.dedup_owner_references(meta)
    if resource.is_custom:
        warnings += metadata.finalizer_warnings(meta, {})
    status = resource.initial_status(document)
    if not resource.status_is_data:
        document.pop("status", None)
    if status is not None or (resource.has_status and not resource.is_custom):
        document["status"] = {**resource.empty_status(), **(status or {})}
    if resource.has_generation:
        meta["generation"] = 1
    warnings += resource.prepare_for_create(document) or ()
    errors = ErrorList(stops=True)
    with suppress(TooManyErrors):
        _validate_metadata(resource, meta, errors)
        resource.validate(document, errors)
    errors.refuse(resource.kind, meta.get("name", "") or meta.get("generateName", ""), resource.group)
    return warnings + resource.warn(document, None) + unsupported.warnings(resource, document)


def prepare_update(
    resource: Resource,
    document: Document,
    old: Mapping[str, Any],
    context: Context,
    subresource: str = "",
    *,
    validates_unchanged: bool = True,
) -> list[str]:
    """Make a decoded document ready to replace `old`, in place; return the warnings.

    If `document == old` afterwards, the update changes nothing and need not be written. With
    `validates_unchanged`, such an update must still pass a custom kind's transition rules.

    Raises:
        ApiError: 400, the names differ; 409, the uid or resourceVersion does not match; 422, with every invalid or
            immutable field; 404, the subresource cannot be updated.
    """
    old = dict(old)
    _check_identity(resource, document["metadata"], old["metadata"])
    warnings = metadata.dedup_owner_references(document["metadata"])
    if resource.is_custom and not subresource:
        warnings += metadata.finalizer_warnings(document["metadata"], old["metadata"])
    errors = ErrorList()
    match subresource:
        case "":
            resource.record_change(document, old, context.timestamp)
            _update_whole(resource, document, old, errors, validates_unchanged=validates_unchanged)
        case name if name in resource.subresource_updates:
            update = resource.subresource_updates[name]
            overwrite(document, update.prepare(document, copy(old), context.timestamp))
            _validate_metadata(resource, document["metadata"], errors)
            update.validate(document, old, errors)
        case "status" if resource.has_status:
            _update_status(resource, document, old, context, errors)
        case "finalize" if "finalize" in resource.subresources:
            finalize_namespace(document, copy(old), errors)
        case _:
            raise ApiError("NotFound", f"{resource.qualified} have no subresource {subresource!r} that can be updated")
    errors.refuse(resource.kind, document["metadata"]["name"], resource.group)
    if subresource:
        return warnings
    warnings += resource.warn(document, old)
    return warnings + unsupported.update_warnings(resource, document, old)


def _validate_metadata(resource: Resource, meta: Document, errors: ErrorList) -> None:
    any_finalizer = resource.is_custom or resource.group in _GROUPS_WITH_ANY_FINALIZER
    metadata.validate(meta, resource.namespaced, resource.name_format, errors, any_finalizer=any_finalizer)


def _update_whole(
    resource: Resource, document: Document, old: Document, errors: ErrorList, *, validates_unchanged: bool
) -> None:
    """Prepare and validate an update of the object itself, as opposed to a subresource."""
    if not resource.is_custom and spec_of(document) != spec_of(old):
        old = _in_current_representation(resource, document, old)
    meta = document["metadata"]
    metadata.validate_deletion_fields(meta, old["metadata"], errors)
    metadata.fill_for_update(meta, old["metadata"])
    if not resource.status_is_data:
        document.pop("status", None)
        if "status" in old:
            document["status"] = old["status"]
    resource.prepare_for_update(document, old)
    meta = document["metadata"]  # version conversion may have replaced the dict
    if resource.has_generation:
        changed = not is_same_json(spec_of(document), spec_of(old))
        if resource.status_is_data:
            changed = changed or document.get("status") != old.get("status")
        for name in resource.generation_metadata:
            changed = changed or meta.get(name) != old["metadata"].get(name)
        if changed:
            meta["generation"] = old["metadata"].get("generation", 0) + 1
    if metadata.is_same_but_owners(document, old):
        if validates_unchanged:
            resource.validate_unchanged(document, old, errors)
        return  # no other rule can find a new error
    causes = _validation_errors(resource, document)
    if causes:
        errors.causes += added_causes(causes, _existing_errors(resource, old))
    metadata.validate_update(meta, old["metadata"], errors)
    resource.validate_update(document, old, errors)


def _update_status(resource: Resource, document: Document, old: Document, context: Context, errors: ErrorList) -> None:
    """Prepare and validate an update of the status subresource."""
    is_status_removed = resource.is_custom and "status" not in document
    overwrite(document, _with_status(document, old, resource.status_metadata))
    if is_status_removed:
        del document["status"]
    resource.prepare_status(document, old, context.timestamp)
    causes = _status_errors(resource, document, old)
    if causes and not resource.ratchets:
        causes = added_causes(causes, _status_errors(resource, {"status": {}, **old}, old))
    errors.causes += causes


def _status_errors(resource: Resource, document: Document, old: Document) -> list[Cause]:
    errors = ErrorList()
    _validate_metadata(resource, document["metadata"], errors)
    metadata.validate_update(document["metadata"], old["metadata"], errors)
    resource.validate_status(document, old, errors)
    return errors.causes


def _validation_errors(resource: Resource, document: Document) -> list[Cause]:
    """Validate a whole object, without comparing it with its previous state."""
    errors = ErrorList()
    _validate_metadata(resource, document["metadata"], errors)
    if not resource.ratchets:
        resource.validate(document, errors)
    return errors.causes


def _existing_errors(resource: Resource, stored: Document) -> list[Cause]:
    """Return the errors in a stored object that an earlier release accepted. They do not block other changes."""
    try:
        return _validation_errors(resource, _normalized(resource, stored))
    except ApiError:
        return []


def _normalized(resource: Resource, stored: Document) -> Document:
    """Return a copy of a stored object as this release would decode it. Raises ApiError."""
    normalized = copy(stored)
    resource.normalize_and_default(normalized, IGNORE)
    return normalized


def _in_current_representation(resource: Resource, document: Document, old: Document) -> Document:
    """Return the stored object as this release would normalize it.

    An earlier release may have written a field that is now omitted (`hostPort: 0`), or the reverse. Such a difference
    must not fail validation or roll out a Deployment. Fields that the update leaves unchanged therefore get their
    stored representation, both in the result and in `document`.
    """
    status = {"status": old["status"]} if "status" in old else {}
    normalized = copy({name: value for name, value in old.items() if name != "status"})
    try:
        resource.normalize(normalized, IGNORE)
    except ApiError:
        return old
    if resource.completion is not None:
        resource.completion.complete(normalized, skip="status")
    if normalized == {name: value for name, value in old.items() if name != "status"}:
        return old
    levels = [(document, normalized, old)]
    if "spec" in document and "spec" in normalized:
        levels.append((document["spec"], normalized["spec"], old["spec"]))
    for new_fields, normalized_fields, stored_fields in levels:
        for name, value in normalized_fields.items():
            if name in stored_fields and name != "metadata" and new_fields.get(name) == value:
                new_fields[name] = normalized_fields[name] = stored_fields[name]
    return {**normalized, **status}


def _with_status(document: Document, old: Document, metadata_parts: tuple[str, ...]) -> Document:
    """Return the stored object with the request's status and the request's `metadata_parts`."""
    result = {**old, "metadata": dict(old["metadata"])}
    result["status"] = document.get("status", {})
    copy_fields(result["metadata"], document["metadata"], *metadata_parts)
    return result


def _check_identity(resource: Resource, meta: Document, old: Mapping[str, Any]) -> None:
    """Check an update's name, namespace, uid and resourceVersion against the stored metadata."""
    name = old["name"]
    if meta.get("name", name) != name:
        raise bad_request(f"the name of the object ({meta['name']}) does not match the name on the URL ({name})")
    meta["name"] = name
    if resource.namespaced and meta.setdefault("namespace", old["namespace"]) != old["namespace"]:
        raise bad_request(
            f"the namespace of the object ({meta['namespace']}) does not match the namespace on the request ({old['namespace']})"
        )
    check_preconditions(resource, old, uid=meta.get("uid", ""), revision=meta.get("resourceVersion", ""))
    if not meta.get("resourceVersion") and not resource.unconditional_update:
        errors = ErrorList()
        errors.invalid("metadata.resourceVersion", 0, "must be specified for an update")
        errors.refuse(resource.kind, name, resource.group)


def check_preconditions(resource: Resource, old: Mapping[str, Any], *, uid: str = "", revision: str | int = "") -> None:
    """Check a stored object's metadata against the uid and resourceVersion that the client expects, if any.

    Raises:
        ApiError: 409, either of them differs.
    """
    name, resource_version = old["name"], str(revision or "")
    if uid and uid != old.get("uid"):
        raise conflict(
            resource.plural,
            name,
            f"Precondition failed: UID in precondition: {uid}, UID in object meta: {old.get('uid')}",
            group=resource.group,
        )
    if resource_version and resource_version != old.get("resourceVersion"):
        raise conflict(resource.plural, name, STALE, group=resource.group)
