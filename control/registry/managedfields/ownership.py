"""Computes how a write changes field ownership.

Update (any write other than apply): the manager becomes the only owner of the fields that it changed or added. Removed
fields lose their owners. An object without managedFields, because it predates them or they were cleared, stays
untracked until its first apply. `before-first-apply` then owns its existing fields.

Apply: the configuration is merged into the object. Fields that the manager applied before and now omits are removed,
unless another manager owns them. Changing another manager's field is a conflict, unless the apply is forced. Managers
that apply the same value share ownership.

For an entry of another API version, both documents are converted to that version and compared there (`Version`).
Entries of a version that is no longer served are dropped.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, reduce
from typing import Final, NamedTuple

from control.registry.managedfields import entries as managers
from control.registry.managedfields import fieldset, walks
from control.registry.managedfields.entries import APPLY, BEFORE_FIRST_APPLY, UPDATE, Entry, FieldManager, identity
from control.registry.managedfields.fieldset import Fields
from control.registry.managedfields.schemas import KeyMissingError, Shape
from steersman.document import Document
from steersman.errors import ApiError, Cause
from steersman_common.changes import LAST_APPLIED

KUBECTL: Final = "kubectl"  # this manager does not conflict with its own earlier client-side applies

_STATUS: Final = fieldset.only("f:status")


@cache
def _status_fields(metadata: tuple[str, ...]) -> Fields:
    """Return the fields that a status update can change."""
    return reduce(fieldset.union, (fieldset.only("f:metadata", f"f:{name}") for name in metadata), _STATUS)


class Version(NamedTuple):
    """Another version of a kind: its shape, and a function that converts documents to it."""

    shape: Shape
    convert: Callable[[Document], Awaitable[Document]]  # from the version of the request


@dataclass(frozen=True)
class Kind:
    """The kind that is written, at the version of the request.

    Attributes:
        api_version, shape: the version's name and shape.
        others: the other served versions that have managedFields entries.
        back: converts a document from another version to the request's version.
        has_status: whether the kind has a status subresource. If so, only writes to it can own status fields.
        status_metadata: the metadata fields that the status subresource can also change.
    """

    api_version: str
    shape: Shape
    has_status: bool = False
    status_metadata: tuple[str, ...] = ()
    others: Mapping[str, Version] | None = None
    back: Callable[[Document, str], Awaitable[Document]] | None = None

    def writable(self, fields: Fields, subresource: str) -> Fields:
        """Return the subset of `fields` that a write to this subresource can change."""
        if subresource == "status":
            return fieldset.within(fields, _status_fields(self.status_metadata))
        return fieldset.without(fields, _STATUS) if self.has_status else fields


Difference = tuple[Fields, Fields]  # (the changed or added fields, the removed fields)


def created(kind: Kind, document: Document, writer: FieldManager) -> list[Entry]:
    """Return the entries for an object that is created without apply. `document` already has its defaults."""
    fields = kind.writable(walks.added(kind.shape, document), "")
    return [managers.new_entry(writer, fields)] if fields else []


def updated(
    kind: Kind,
    old: Document,
    document: Document,
    writer: FieldManager,
    other_versions: Mapping[str, Difference | None] | None = None,
) -> list[Entry]:
    """Return the entries after an update from `old` to `document`. Both may contain managedFields.

    `other_versions` is the result of `differences`.
    """
    stored: list[Entry] = old["metadata"].get("managedFields", [])
    entries = stored
    if not writer.subresource:
        entries = managers.initial_entries(stored, document["metadata"].get("managedFields"))
    if not entries:
        return []
    changed, removed = walks.compared(kind.shape, old, document)
    changed, removed = kind.writable(changed, writer.subresource), kind.writable(removed, writer.subresource)
    if not changed and not removed and not other_versions:
        return entries
    return managers.ordered(
        managers.capped(_transfer_ownership(kind, entries, (changed, removed), writer, other_versions))
    )


def _transfer_ownership(
    kind: Kind,
    entries: Sequence[Entry],
    difference: Difference,
    writer: FieldManager,
    other_versions: Mapping[str, Difference | None] | None,
) -> list[Entry]:
    """Return the entries after an update has taken over the fields that it changed."""
    changed, removed = difference
    result: list[Entry] = []
    writer_identity = writer.identity
    has_entry = False
    for entry in entries:
        fields: Fields = entry["fieldsV1"]
        if identity(entry) == writer_identity:
            has_entry = True
            owned = fieldset.difference(fields, removed)
            if changed:
                owned = owned if fieldset.covers(owned, changed) else fieldset.union(owned, fieldset.ordered(changed))
                entry = {**entry, "time": writer.time, "fieldsV1": owned}
            elif owned != fields:
                entry = {**entry, "fieldsV1": owned}
            if owned:
                result.append(entry)
            continue
        entry_diff = _difference_for(kind, entry, difference, other_versions or {})
        if entry_diff is None:
            continue  # the entry's version is no longer served
        if fields.keys().isdisjoint(entry_diff[0]) and fields.keys().isdisjoint(entry_diff[1]):
            result.append(entry)  # fast path, such as for the spec's owners on a status update
            continue
        owned = fieldset.difference(fieldset.difference(fields, entry_diff[0]), entry_diff[1])
        if owned:
            result.append(entry if owned == fields else {**entry, "fieldsV1": owned})
    if changed and not has_entry:
        result.append(managers.new_entry(writer, changed))
    return result


def _difference_for(
    kind: Kind, entry: Entry, difference: Difference, other_versions: Mapping[str, Difference | None]
) -> Difference | None:
    """Return the difference in the version that an entry's fields belong to."""
    version = entry["apiVersion"]
    return difference if version == kind.api_version else other_versions.get(version)


async def differences(kind: Kind, old: Document, document: Document, subresource: str) -> dict[str, Difference | None]:
    """Compare two documents in each other version that has entries. Almost all objects have no such version.

    A version that is no longer served maps to None.
    """
    by_version: dict[str, Difference | None] = {}
    for version in versions_of(old, document, kind.api_version):
        other = (kind.others or {}).get(version)
        if other is None:
            by_version[version] = None
            continue
        before, after = await other.convert(old), await other.convert(document)
        changed, removed = walks.compared(other.shape, before, after)
        by_version[version] = kind.writable(changed, subresource), kind.writable(removed, subresource)
    return by_version


def versions_of(old: Document, document: Document, request_version: str) -> set[str]:
    """Return the API versions in both documents' managedFields, except for the request's version."""
    entries = (*old["metadata"].get("managedFields", ()), *document["metadata"].get("managedFields", ()))
    return {entry.get("apiVersion", "") for entry in entries if isinstance(entry, dict)} - {request_version, ""}


class Applied(NamedTuple):
    """The result of an apply: the document before defaulting and validation, and its managedFields entries."""

    document: Document
    entries: list[Entry]


class _Conflict(NamedTuple):
    entry: Entry
    path: str


async def applied(kind: Kind, live: Document, config: Document, writer: FieldManager, *, force: bool) -> Applied:
    """Apply a configuration to an object.

    If the object does not exist yet, `live` has only apiVersion, kind and empty metadata. `config` must be validated
    (`check.errors`) and normalized, but not defaulted.

    Raises:
        ApiError: 409, the configuration changes another manager's fields; 400, a list item has no key.
    """
    stored: list[Entry] = live["metadata"].get("managedFields", [])
    body = _without_entries(live)
    config = _without_entries(config)
    if not stored and body["metadata"].get("uid"):
        earlier = FieldManager(BEFORE_FIRST_APPLY, UPDATE, kind.api_version, "", writer.time)
        stored = created(kind, body, earlier)
    try:
        outcome = await _apply(kind, body, config, stored, writer)
    except KeyMissingError as error:
        raise ApiError("BadRequest", f"failed to apply: {error}") from None
    if outcome.conflicts and not force:
        conflicts = _without_client_side_conflicts(kind, body, outcome.conflicts, writer)
        if conflicts:
            raise conflict(conflicts)
    result = managers.ordered(outcome.entries)
    document = outcome.document
    if managers.same_but_time(result, stored) and document == body:
        result = stored
    if writer.manager == KUBECTL:
        _update_last_applied(document, config)
    return Applied(document, result)


class _Outcome(NamedTuple):
    document: Document
    entries: list[Entry]
    conflicts: list[_Conflict]


async def _apply(kind: Kind, live: Document, config: Document, stored: list[Entry], writer: FieldManager) -> _Outcome:
    """Merge and prune, and compute the entries as if the apply were forced. The caller decides on the conflicts."""
    applied = kind.writable(walks.owned(kind.shape, config), writer.subresource)
    last = next((entry for entry in stored if identity(entry) == writer.identity), None)
    others = [entry for entry in stored if entry is not last]
    merged = walks.merged(kind.shape, live, config)
    if last is not None:
        owners = [*others, managers.new_entry(writer, applied)]
        merged = await _pruned(kind, merged, last, owners)
    difference = walks.compared(kind.shape, live, merged)
    difference = kind.writable(difference[0], writer.subresource), kind.writable(difference[1], writer.subresource)
    other_versions = await differences(
        kind, {**live, "metadata": {**live["metadata"], "managedFields": others}}, merged, writer.subresource
    )
    result: list[Entry] = []
    conflicts: list[_Conflict] = []
    for entry in others:
        entry_diff = _difference_for(kind, entry, difference, other_versions)
        if entry_diff is None:
            continue
        fields: Fields = entry["fieldsV1"]
        contested = fieldset.intersection(fields, entry_diff[0])
        conflicts += [_Conflict(entry, path) for path in fieldset.paths(contested)]
        owned = fieldset.difference(fieldset.difference(fields, contested), entry_diff[1])
        if owned:
            result.append(entry if owned == fields else {**entry, "fieldsV1": owned})
    if applied:
        result.append(managers.new_entry(writer, applied))
    return _Outcome(merged, result, conflicts)


async def _pruned(kind: Kind, merged: Document, last: Entry, owners: list[Entry]) -> Document:
    """Remove the fields that the manager applied last time and that no longer have an owner.

    Each entry's fields are looked up in the entry's own API version. The result is in the request's version.
    """
    version = last["apiVersion"]
    if version != kind.api_version and version not in (kind.others or {}):
        return merged  # it is no longer possible to know what was applied
    shape, converted = await _to_version(kind, merged, version)
    # 1. Remove everything that the manager applied last time.
    last_applied = walks.with_structs(shape, last["fieldsV1"])
    pruned = await _from_version(kind, walks.reduced(shape, converted, last_applied), version)
    # 2. Add back the fields that still have an owner.
    owned_by_version: dict[str, Fields] = {}
    for entry in owners:
        owned_by_version[entry["apiVersion"]] = fieldset.union(
            owned_by_version.get(entry["apiVersion"], {}), entry["fieldsV1"]
        )
    for owner_version, fields in sorted(owned_by_version.items()):
        if owner_version == kind.api_version or owner_version in (kind.others or {}):
            shape, converted = await _to_version(kind, merged, owner_version)
            _, remaining = await _to_version(kind, pruned, owner_version)
            retained = fieldset.union(walks.named(shape, remaining), walks.with_structs(shape, fields))
            unowned = fieldset.difference(walks.named(shape, converted), retained)
            pruned = await _from_version(kind, walks.reduced(shape, converted, unowned), owner_version)
    # 3. Of the fields that are still missing, remove only those that the manager applied last time.
    shape, converted = await _to_version(kind, merged, version)
    _, remaining = await _to_version(kind, pruned, version)
    removed = fieldset.difference(walks.named(shape, converted), walks.named(shape, remaining))
    return await _from_version(
        kind, walks.reduced(shape, converted, fieldset.intersection(removed, last_applied)), version
    )


async def _to_version(kind: Kind, document: Document, version: str) -> tuple[Shape, Document]:
    """Convert a document from the request's version to `version`. Return that version's shape and the result."""
    if version == kind.api_version:
        return kind.shape, document
    other = (kind.others or {})[version]
    return other.shape, await other.convert(document)


async def _from_version(kind: Kind, document: Document, version: str) -> Document:
    if version == kind.api_version or kind.back is None:
        return document
    return await kind.back(document, version)


def _without_entries(document: Document) -> Document:
    metadata = document.get("metadata") or {}
    if "managedFields" not in metadata:
        return {**document, "metadata": metadata}
    return {**document, "metadata": {key: value for key, value in metadata.items() if key != "managedFields"}}


def _without_client_side_conflicts(
    kind: Kind, live: Document, conflicts: list[_Conflict], writer: FieldManager
) -> list[_Conflict]:
    """Return the conflicts, except those between kubectl and the fields that its own client-side apply set."""
    if writer.manager != KUBECTL:
        return conflicts
    try:
        last = json.loads(live["metadata"].get("annotations", {}).get(LAST_APPLIED, ""))
        if not isinstance(last, dict) or last.get("apiVersion") != kind.api_version:
            return conflicts
        last_fields = walks.owned(kind.shape, last)
        changed, removed = walks.compared(kind.shape, last, live)
    except (ValueError, AttributeError, RecursionError):
        return conflicts  # the annotation holds arbitrary text, not a manifest of this kind
    allowed = set(fieldset.paths(fieldset.difference(fieldset.difference(last_fields, changed), removed)))
    return [candidate for candidate in conflicts if candidate.path not in allowed]


def _update_last_applied(document: Document, config: Document) -> None:
    """Update the last-applied-configuration annotation to match the configuration, if the object has it."""
    annotations = document["metadata"].get("annotations") or {}
    if not annotations.get(LAST_APPLIED):
        return
    metadata = dict(config["metadata"])
    configured = metadata.pop("annotations", None) or {}
    if recorded := {key: value for key, value in configured.items() if key != LAST_APPLIED}:
        metadata["annotations"] = recorded
    text = json.dumps({**config, "metadata": metadata}, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    document["metadata"] = {**document["metadata"], "annotations": {**annotations, LAST_APPLIED: text + "\n"}}


def conflict(conflicts: list[_Conflict]) -> ApiError:
    """Return the 409 error for apply conflicts, with Kubernetes' message."""
    causes = [
        Cause("FieldManagerConflict", f"conflict with {_format_manager(entry)}", path) for entry, path in conflicts
    ]
    if len(conflicts) == 1:
        text = f"Apply failed with 1 conflict: {causes[0].message}: {conflicts[0].path}"
    else:
        by_manager: dict[str, list[str]] = {}
        for entry, path in conflicts:
            by_manager.setdefault(_format_manager(entry), []).append(path)
        lines = []
        for manager in sorted(by_manager):
            lines += [f"conflicts with {manager}:", *(f"- {path}" for path in by_manager[manager])]
        text = f"Apply failed with {len(conflicts)} conflicts: " + "\n".join(lines)
    return ApiError("Conflict", text, causes=causes)


def _format_manager(entry: Entry) -> str:
    text = json.dumps(entry.get("manager", ""), ensure_ascii=False)
    if entry.get("subresource"):
        text += f' with subresource "{entry["subresource"]}"'
    return text if entry["operation"] == APPLY else f"{text} using {entry['apiVersion']}"
