"""Computes how a create or update changes field ownership. An update is any write other than an apply.

The writer becomes the only owner of the fields that it changed or added, and removed fields lose their owners. An object
without managedFields, because it predates them or they were cleared, stays untracked until its first apply.

An entry names its fields as they are called in its own API version, so the write is compared once in each version that
has an entry. Entries of a version that is no longer served are dropped.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.comparison import Difference, added_fields, compare
from steersman_control.registry.managedfields.entries import (
    Entry,
    FieldManager,
    capped,
    identity,
    initial_entries,
    new_entry,
    ordered,
    with_fields,
)
from steersman_control.registry.managedfields.fieldset import LEAF as MEMBER
from steersman_control.registry.managedfields.fieldset import SELF, Fields
from steersman_control.registry.managedfields.kind import Kind
from steersman_control.registry.managedfields.schemas import LEAF, LIST, SET, Shape


def entries_after_create(kind: Kind, document: Document, writer: FieldManager) -> list[Entry]:
    """Return the entries of an object that is created without apply. `document` already has its defaults."""
    fields = kind.writable(added_fields(kind.shape, document), writer.subresource)
    return [new_entry(writer, fields)] if fields else []


async def entries_after_update(kind: Kind, old: Document, new: Document, writer: FieldManager) -> list[Entry]:
    """Return the entries after an update from `old` to `new`. Both may contain managedFields."""
    entries: list[Entry] = old["metadata"].get("managedFields", [])
    if not writer.subresource:
        entries = initial_entries(entries, new["metadata"].get("managedFields"))
    if not entries:
        return []
    differences = await differences_by_version(kind, old, new, entries, writer.subresource)
    changed, removed = differences[kind.api_version]
    if not changed and not removed and not api_versions(entries, but=kind.api_version):
        return entries

    writer_identity = writer.identity
    writer_fields: Fields = {}
    result: list[Entry] = []
    for entry in entries:
        difference = differences.get(entry["apiVersion"])
        if difference is None:
            continue
        if changed and identity(entry) == writer_identity:
            writer_fields = fieldset.difference(entry["fieldsV1"], removed)
        elif not difference.touches(entry["fieldsV1"]):
            result.append(entry)  # fast path, such as for the spec's owners on a status update
        elif remaining := difference.subtract_from(current_fields(kind, entry)):
            result.append(with_fields(entry, remaining))
    if changed:
        if not fieldset.covers(writer_fields, changed):
            writer_fields = fieldset.union(writer_fields, fieldset.ordered(changed))
        result.append(new_entry(writer, writer_fields, is_ordered=True))
    return ordered(capped(result))


def api_versions(entries: Iterable[Entry], *, but: str) -> set[str]:
    """Return the API versions of some entries, which need not be valid, except for one version."""
    versions = {entry.get("apiVersion", "") for entry in entries if isinstance(entry, dict)}
    return versions - {but, ""}


async def differences_by_version(
    kind: Kind, old: Document, new: Document, entries: list[Entry], subresource: str
) -> Mapping[str, Difference]:
    """Compare two documents in the request's version, and in each other served version that has an entry."""
    differences = {kind.api_version: _writable_difference(kind, kind.shape, old, new, subresource)}
    if not kind.others:
        return differences
    for api_version in api_versions(entries, but=kind.api_version):
        version = kind.version(api_version)
        if version is not None:
            before, after = await version.convert_unpruned(old), await version.convert_unpruned(new)
            differences[api_version] = _writable_difference(kind, version.shape, before, after, subresource)
    return differences


def _writable_difference(kind: Kind, shape: Shape, old: Document, new: Document, subresource: str) -> Difference:
    changed, removed = compare(shape, old, new)
    return Difference(kind.writable(changed, subresource), kind.writable(removed, subresource))


def current_fields(kind: Kind, entry: Entry) -> Fields:
    """Return an entry's fields under the current schema, which for a custom kind may have changed."""
    fields: Fields = entry["fieldsV1"]
    if kind.shape.is_go_struct:
        return fields
    version = kind.version(entry["apiVersion"])
    return fields if version is None else _with_atomic_values(version.shape, fields)


def _with_atomic_values(shape: Shape, fields: Fields) -> Fields:
    """Make the owner of a part of a value that has become atomic the owner of the whole value."""
    result = fields
    for element, child in fields.items():
        if not child or element == SELF:
            continue
        child_shape = shape.item if shape.kind in (LIST, SET) else shape.child(element[2:])
        if child_shape.kind != LEAF:
            current = _with_atomic_values(child_shape, child)
        elif child_shape.schema.type in ("object", "map", "array"):
            current = MEMBER
        else:
            continue
        if current is not child:
            if result is fields:
                result = dict(fields)
            result[element] = current
    return result
