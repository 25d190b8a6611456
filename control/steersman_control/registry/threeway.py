"""The three-way merge of client-side `kubectl apply`, computed without building a patch.

It removes the fields that only the last applied manifest has, merges in the new manifest, and keeps the fields that
other clients set.

A list with duplicate keys, such as two variables with one name, follows the manifest. kubectl moves the duplicates
together, and removing one removes both.
"""

from __future__ import annotations

from typing import Any

from steersman._mergepatch import without_null_fields
from steersman.document import Document
from steersman_control.registry import mergelists
from steersman_control.registry.schemas import Field, Schema
from steersman_control.registry.strategic import MERGE, REPLACE, RETAIN_KEYS, field_of


def apply_three_way(schema: Schema, last: Document, desired: Document, current: Document) -> Document:
    """Return the result of applying `desired` to `current`, given the `last` applied manifest. Modifies no argument."""
    result = {key: value for key, value in current.items() if key in desired or key not in last}
    for key, value in desired.items():
        field = field_of(schema, key)
        previous, live = last.get(key), current.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict) and isinstance(live, dict) and REPLACE not in field.strategy:
            result[key] = _apply_object(field, field.schema, previous, value, live)
        elif isinstance(value, list) and isinstance(live, list) and MERGE in field.strategy:
            result[key] = _apply_list(field, previous if isinstance(previous, list) else [], value, live, key)
        elif isinstance(live, list) and field.schema.type == "array":
            result[key] = value
        elif value != live:
            result[key] = without_null_fields(value)
    return result


def _apply_object(field: Field, schema: Schema, last: Any, desired: Document, current: Document) -> Document:
    """Merge an object. A union keeps only the manifest's fields, because the others may belong to another variant."""
    merged = apply_three_way(schema, last if isinstance(last, dict) else {}, desired, current)
    if RETAIN_KEYS not in field.strategy or all(value is None for value in desired.values()):
        return merged
    return {key: value for key, value in merged.items() if key in desired}


def _apply_list(field: Field, last: list[Any], desired: list[Any], current: list[Any], path: str) -> list[Any]:
    schema = field.schema
    assert schema.item is not None
    identity = mergelists.identity_function(schema, path, last, desired, current)
    previous = {identity(item): item for item in last}
    desired_ids = {identity(item) for item in desired}
    applied_ids = desired_ids | previous.keys()
    kept = {index: item for index, item in enumerate(current) if identity(item) not in applied_ids}
    if len(desired_ids) < len(desired):  # items with duplicate keys are not merged, and are left to validation
        return [*desired, *kept.values()]
    live_indexes = mergelists.first_indexes(current, identity)
    added = []
    for item in desired:
        index = live_indexes.get(identity(item))
        if index is None:
            added.append(item)
        elif isinstance(item, dict):
            kept[index] = _apply_object(field, schema.item, previous.get(identity(item)), item, current[index])
        else:
            kept[index] = item
    merged = [kept[index] for index in sorted(kept)] + added
    # The positions are those that `strategic` gives the items of kubectl's patch.
    known_count = len(current) if schema.merge_key else len(kept)
    return mergelists.in_order(merged, desired, known_count, identity)
