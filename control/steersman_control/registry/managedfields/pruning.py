"""Removes the fields that a manager applied last time and now omits, unless another manager owns them.

A struct is removed along with its last owned field, together with the unowned values in it, such as defaults. A struct
or list that stays but loses all its contents becomes null, as in structured-merge-diff.

Each entry's fields are looked up in the entry's own API version.
"""

from __future__ import annotations

from typing import Any

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.configuration import fields_of
from steersman_control.registry.managedfields.entries import Entry
from steersman_control.registry.managedfields.fieldset import LEAF as MEMBER
from steersman_control.registry.managedfields.fieldset import SELF, Fields
from steersman_control.registry.managedfields.kind import Kind, Version
from steersman_control.registry.managedfields.schemas import LIST, OBJECT, SET, Shape


async def prune(kind: Kind, merged: Document, config: Document, previous: Entry, owners: list[Entry]) -> Document:
    """Prune the result of a merge.

    `previous` is the manager's entry from its last apply. `owners` are all current entries, including its new one.
    """
    version = kind.version(previous["apiVersion"])
    if version is None:
        return merged  # it is no longer possible to know what was applied
    shape = version.shape
    previous_fields: Fields = previous["fieldsV1"]
    if previous["apiVersion"] == kind.api_version:
        previous_fields = _without_configured_structs(shape, previous_fields, config)
    previous_fields = with_structs(shape, previous_fields)
    converted = await version.convert_unpruned(merged)

    # Remove everything that the manager applied last time, and then restore the fields that still have an owner.
    pruned = await version.convert_back(without_fields(shape, converted, previous_fields))
    remaining: Fields = {}
    for api_version, owned_fields in _fields_by_version(owners, first=previous["apiVersion"]).items():
        owner_version = kind.version(api_version)
        if owner_version is not None:
            pruned = await _restore_owned(owner_version, merged, pruned, owned_fields)
            # Collect them after each version, because the next one may lack some of these fields.
            restored = await version.convert_unpruned(pruned)
            remaining = fieldset.union(remaining, _fields_and_structs(shape, restored))
            if api_version != previous["apiVersion"]:
                remaining = fieldset.union(remaining, with_structs(shape, _unknown_fields(shape, restored)))

    # Of the fields that are still missing, remove only those that the manager applied last time.
    missing = fieldset.difference(_fields_and_structs(shape, converted), remaining)
    abandoned = fieldset.intersection(missing, previous_fields)
    return await version.convert_back(without_fields(shape, converted, abandoned))


def _fields_by_version(entries: list[Entry], *, first: str) -> dict[str, Fields]:
    """Return all owned fields by API version. `first` leads, because its fields may be needed for a conversion."""
    by_version: dict[str, Fields] = {first: {}}
    for entry in entries:
        api_version = entry["apiVersion"]
        by_version[api_version] = fieldset.union(by_version.get(api_version, {}), entry["fieldsV1"])
    return by_version


async def _restore_owned(version: Version, merged: Document, pruned: Document, owned_fields: Fields) -> Document:
    """Return `pruned` with the fields of `merged` that have an owner in this version."""
    shape = version.shape
    converted = await version.convert(merged)
    remaining = _fields_and_structs(shape, await version.convert_unpruned(pruned))
    retained = fieldset.union(remaining, with_structs(shape, owned_fields))
    unowned = fieldset.difference(_fields_and_structs(shape, converted), retained)
    return await version.convert_back(without_fields(shape, converted, unowned))


def _without_configured_structs(shape: Shape, fields: Fields, config: Any) -> Fields:
    """Drop the members that stand for a struct which the configuration still fills.

    Up to version 0.5.0, `{finalizers: []}` was recorded as `{}`, which owns the struct. It now owns nothing, and the
    same configuration would remove the struct with all its unowned values.
    """
    if type(config) is not shape.container:
        return fields
    if shape.kind in (LIST, SET):
        children = {shape.stored_element(item): (shape.item, item) for item in config}
    else:
        children = {f"f:{name}": (shape.child(name), value) for name, value in config.items()}
    result = dict(fields)
    for element, (child_shape, value) in children.items():
        node = fields.get(element)
        if node is None or type(value) is not child_shape.container or not value:
            continue
        if remainder := _without_configured_structs(child_shape, node, value):
            result[element] = remainder
        else:
            del result[element]
    return result


def with_structs(shape: Shape, fields: Fields) -> Fields:
    """Add the structs that enclose the set's members, so that a struct is removed along with its last field."""
    result: Fields = {}
    for element, child in fields.items():
        if not child:
            result[element] = child
        elif element.startswith("f:"):
            name = element[2:]
            expanded = with_structs(shape.child(name), child)
            if shape.kind == OBJECT and name in shape.schema.fields and not shape.keeps(name):
                expanded[SELF] = MEMBER
            result[element] = expanded
        else:
            result[element] = with_structs(shape.item, child) if shape.kind in (LIST, SET) else child
    return result


def _fields_and_structs(shape: Shape, document: Document) -> Fields:
    return with_structs(shape, fields_of(shape, document))


def _unknown_fields(shape: Shape, value: Any) -> Fields:
    """Return the untracked fields of a value, such as those of another version. The structs around them must stay."""
    if type(value) is not shape.container:
        return {}
    if shape.kind in (LIST, SET):
        return {shape.stored_element(item): node for item in value if (node := _unknown_fields(shape.item, item))}
    result: Fields = {}
    for name, child in value.items():
        if shape.kind == OBJECT and shape.fields[name] is None:
            result[f"f:{name}"] = MEMBER
        elif node := _unknown_fields(shape.child(name), child):
            result[f"f:{name}"] = node
    return result


def without_fields(shape: Shape, document: Document, fields: Fields) -> Document:
    """Return a document without some fields."""
    if not fields:
        return document
    return _remove(shape, document, fields) or {}


def _remove(shape: Shape, value: Any, fields: Fields) -> Any:
    """Return the value without `fields`, or None if nothing remains."""
    if type(value) is not shape.container:
        return None if isinstance(value, dict | list) else value
    if shape.kind in (LIST, SET):
        return _remove_items(shape, value, fields) or None
    result = {}
    for name, child in value.items():
        to_remove = fields.get(f"f:{name}")
        if to_remove is None:
            result[name] = child
        elif not fieldset.is_member(to_remove):
            result[name] = _remove(shape.child(name), child, to_remove)
    return result or None


def _remove_items(shape: Shape, items: list[Any], fields: Fields) -> list[Any]:
    remaining = []
    for item in items:
        to_remove = fields.get(shape.stored_element(item))
        if to_remove is None:
            remaining.append(item)
        elif not fieldset.is_member(to_remove):
            remainder = _remove(shape.item, item, to_remove)
            if remainder is not None:
                remaining.append(remainder)
    return remaining
