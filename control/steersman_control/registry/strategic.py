"""Strategic merge patch, which merges list items by their merge keys.

The schema gives each field's patch strategy and merge key. A list with the strategy "merge" is treated as a map, whose
items are identified by the merge key (see `mergelists`). Any other list is replaced as a whole, and so is an object
with the strategy "replace".

A patch may contain these directives:

    $patch: delete | replace                  empty or replace this object; delete this item or replace its list
    $retainKeys: [a, b]                       remove the object's other fields (for unions)
    $setElementOrder/FIELD: [...]             the order of the merged list
    $deleteFromPrimitiveList/FIELD: [...]     values to remove from a list of scalars

A directive acts on an existing value. Where there is none, an object that contains `$patch` is dropped.

Items that the patch lists take the patch's order. The other items keep their order, and the two groups are interleaved
as in the original list.

Source: k8s.io/apimachinery/pkg/util/strategicpatch.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable
from typing import Any, Final

from steersman._mergepatch import without_null_fields
from steersman.document import Document
from steersman.errors import ApiError, bad_request
from steersman_control.registry import mergelists
from steersman_control.registry.mergelists import Identity, IndexedItem, full_key_of, hashable, merge_key_of
from steersman_control.registry.schemas import Field, Schema

PATCH, RETAIN, ORDER, DELETE = "$patch", "$retainKeys", "$setElementOrder/", "$deleteFromPrimitiveList/"
MERGE, REPLACE, RETAIN_KEYS = "merge", "replace", "retainKeys"  # patch strategies
_ANY: Final = Field(Schema("any"))


def merge(schema: Schema, original: Document, patch: Document) -> Document:
    """Apply a strategic merge patch to an object that `schema` describes. Neither argument changes.

    Raises:
        ApiError: 400, the patch lacks a merge key or has an invalid directive.
    """
    if PATCH in patch:
        return _replaced(patch)
    result = _retained(original, patch)
    for key, value in patch.items():
        if key.startswith((DELETE, ORDER)) and not isinstance(value, list):
            raise bad_request(f"{key} must be a list")
    for key, value in patch.items():
        if key == RETAIN or key.startswith((DELETE, ORDER)):
            continue
        result[key] = _merge_field(field_of(schema, key), result.get(key), value, key, patch.get(ORDER + key))
        if result[key] is None:
            del result[key]
    for key, values in patch.items():
        name = key.partition("/")[2]
        items = result.get(name)
        if key.startswith(DELETE) and isinstance(items, list):
            deleted = set(map(hashable, values))
            result[name] = [item for item in items if hashable(item) not in deleted]
        elif key.startswith(ORDER) and isinstance(items, list) and name not in patch:
            result[name] = _merge_list(field_of(schema, name).schema, items, [], name, values)
    return result


def field_of(schema: Schema, key: str) -> Field:
    """Return the field of an object or a map. An unknown field has no patch strategy."""
    if schema.type == "map" and schema.item is not None:
        return Field(schema.item)
    return schema.fields.get(key, _ANY)


def _replaced(patch: Document) -> Document:
    """Return the object that a patch with the `$patch` directive results in."""
    if patch[PATCH] == "replace":
        return {key: value for key, value in patch.items() if key != PATCH}
    if patch[PATCH] == "delete":
        return {}
    raise _unknown_directive(patch[PATCH])


def _unknown_directive(directive: Any) -> ApiError:
    return bad_request(f"$patch: {directive!r} is unknown: use replace or delete, or omit it to merge")


def _retained(original: Document, patch: Document) -> Document:
    """Return a shallow copy of the object, without the fields that `$retainKeys` removes."""
    if RETAIN not in patch:
        return dict(original)
    if not isinstance(patch[RETAIN], list):
        raise bad_request("$retainKeys must be a list of field names")
    retained = set(map(hashable, patch[RETAIN]))
    for key, value in patch.items():
        if value is not None and key not in retained and not key.startswith((RETAIN, DELETE, ORDER)):
            raise bad_request("$retainKeys must list every field that the patch sets")
    return {key: value for key, value in original.items() if key in retained}


def _merge_field(field: Field, existing: Any, value: Any, name: str, order: list[Any] | None) -> Any:
    """Return a field's new value, or None if it is removed."""
    if isinstance(value, dict) and isinstance(existing, dict):
        return value if REPLACE in field.strategy else merge(field.schema, existing, value)
    if isinstance(value, list) and isinstance(existing, list):
        return _merge_list(field.schema, existing, value, name, order) if MERGE in field.strategy else value
    return None if _is_directive(value) else _without_directives(without_null_fields(value))


def _is_directive(value: Any) -> bool:
    return isinstance(value, dict) and PATCH in value


def _without_directives(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_directives(child) for key, child in value.items() if not _is_directive(child)}
    if isinstance(value, list):
        return [_without_directives(item) for item in value if not _is_directive(item)]
    return value


def _merge_list(schema: Schema, original: list[Any], patch: list[Any], path: str, order: list[Any] | None) -> list[Any]:
    items = [item for item in patch if not _is_directive(item)]
    directives = [item for item in patch if _is_directive(item)]
    for directive in directives:
        if directive[PATCH] not in ("delete", "replace"):
            raise _unknown_directive(directive[PATCH])
    if any(directive[PATCH] == "replace" for directive in directives):
        return items
    if order is not None and _is_counted(schema, original, order, path):
        return _merge_counted(schema, original, patch, path, order)
    identity = mergelists.identity_function(schema, path, original, items)
    remaining = _without_deleted(schema, original, directives, path, identity)
    if order is None:
        items = _with_omitted_keys(schema, remaining, items, path)
    merged = _merge_items(schema, remaining, items, identity)
    if order is None:
        return mergelists.in_order(merged, items, len(remaining), identity)
    _check_order(items, order, path, identity)
    # As in Kubernetes, one new item for each deleted item counts as having been at the end of the list.
    return mergelists.in_order(merged, order, len(original), identity)


def _without_deleted(
    schema: Schema, original: list[Any], directives: list[Document], path: str, identity: Identity
) -> list[Any]:
    """Apply delete directives. A directive that has only the merge key deletes every item with that key."""
    deleted: set[Hashable] = set()
    for directive in directives:
        has_all_keys = all(name in directive for name in schema.list_keys)
        deleted.add(identity(directive) if has_all_keys else merge_key_of(schema, directive, path))
    return [item for item in original if deleted.isdisjoint((identity(item), merge_key_of(schema, item, path)))]


def _with_omitted_keys(schema: Schema, original: list[Any], patch: list[Any], path: str) -> list[Any]:
    """Complete each patch item that has only a shared merge key with the other keys of the item that it means."""
    shared = mergelists.ambiguous_keys(schema, path, original) - mergelists.ambiguous_keys(schema, path, patch)
    if not shared:
        return patch
    other_keys = set(schema.list_keys) - {schema.merge_key}
    by_key = _by_merge_key(schema, original, path)
    completed = []
    for item in patch:
        key, omitted = merge_key_of(schema, item, path), {}
        if key in shared and other_keys.isdisjoint(item):
            _, target = by_key[key][_target_index(schema, by_key[key], item)]
            omitted = {name: value for name, value in target.items() if name in other_keys}
        completed.append(item | omitted)
    return completed


def _by_merge_key(schema: Schema, items: list[Any], path: str) -> dict[Hashable, list[IndexedItem]]:
    by_key: dict[Hashable, list[IndexedItem]] = {}
    for position, item in enumerate(items):
        by_key.setdefault(merge_key_of(schema, item, path), []).append((position, item))
    return by_key


def _merge_items(schema: Schema, original: list[Any], patch: list[Any], identity: Identity) -> list[Any]:
    """Merge each item of the patch into the first item with its identity, or append it."""
    if patch and not schema.merge_key:
        return list({identity(item): item for item in (*original, *patch)}.values())
    assert schema.item is not None
    merged = list(original)
    indexes = mergelists.first_indexes(original, identity)
    for item in patch:
        index = indexes.setdefault(identity(item), len(merged))
        if index == len(merged):
            merged.append(item)
        else:
            merged[index] = merge(schema.item, merged[index], item)
    return merged


def _check_order(items: list[Any], order: list[Any], path: str, identity: Identity) -> None:
    """Check that `$setElementOrder` lists the patch's items in the patch's order."""
    unmatched = map(identity, order)
    if order and not all(identity(item) in unmatched for item in items):
        raise bad_request(f"$setElementOrder/{path} must list every item in the patch, in the same order")


def _is_counted(schema: Schema, original: list[Any], order: list[Any], path: str) -> bool:
    """Whether items share a merge key, and `$setElementOrder` lacks the keys that tell them apart."""
    if not mergelists.ambiguous_keys(schema, path, original, order):
        return False
    return any(name not in item for item in order for name in schema.list_keys)


def _merge_counted(schema: Schema, original: list[Any], patch: list[Any], path: str, order: list[Any]) -> list[Any]:
    """Merge a patch that uses only merge keys into a list in which several items may share a merge key.

    kubectl knows only merge keys, and repeats a key in `$setElementOrder` once for each item that should have it.
    For each key, every delete directive removes the last existing item. If `order` has more entries for the key than
    there are items left, the patch's last items are added as new. Its other items are merged into the existing ones.
    """
    assert schema.item is not None
    by_key = _by_merge_key(schema, original, path)
    patch_items: dict[Hashable, list[Document]] = {}
    for item in patch:
        key = merge_key_of(schema, item, path)
        same_key = by_key.setdefault(key, [])
        if not _is_directive(item):
            patch_items.setdefault(key, []).append(item)
        elif same_key:
            same_key.pop()
    ordered_keys = [merge_key_of(schema, item, path) for item in order]
    desired_counts = Counter(ordered_keys)
    for key, items in patch_items.items():
        if len(items) > desired_counts[key]:
            raise bad_request(f"$setElementOrder/{path} does not list every item in the patch")
        same_key = by_key[key]
        merge_count = len(items) - min(len(items), max(0, desired_counts[key] - len(same_key)))
        for index, item in enumerate(items[:merge_count]):
            target = index if merge_count == len(same_key) else _target_index(schema, same_key, item)
            same_key[target] = same_key[target][0], merge(schema.item, same_key[target][1], item)
        same_key += ((None, merge(schema.item, {}, item)) for item in items[merge_count:])
    listed = [by_key[key].pop(0) for key in ordered_keys if by_key.get(key)]
    others = [indexed for same_key in by_key.values() for indexed in same_key]
    return mergelists.interleaved(listed, sorted(others, key=lambda indexed: indexed[0] or 0))


def _target_index(schema: Schema, same_key: list[IndexedItem], item: Document) -> int:
    """Return the index of the item that a patch item names by its other keys, or else by its `name`.

    If it names none, return 0, because Kubernetes always patches the first item.
    """
    if all(name in item for name in schema.list_keys):
        matches = [full_key_of(schema, other) == full_key_of(schema, item) for _, other in same_key]
    else:
        matches = ["name" in item and other.get("name") == item["name"] for _, other in same_key]
    return matches.index(True) if any(matches) else 0
