"""The recursive document operations that server-side apply uses. They do not modify their arguments.

`owned`     the fields that a configuration sets, which its manager will own
`compared`  the changed (or added) and the removed fields between two documents
`added`     the fields of a new document
`merged`    a document with a configuration merged into it
`reduced`   a document without some fields

Field sets (`Fields`) are described in `fieldset`, and shapes in `schemas`. `MEMBER` is a field set's leaf node.

The rules are those of structured-merge-diff (KEP-555). Comparison skips equal subtrees, and Python tests their equality
in C, so its cost is roughly proportional to the size of the difference.
"""

from __future__ import annotations

from collections import deque
from typing import Any

import msgspec

from control.registry.managedfields.fieldset import LEAF as MEMBER
from control.registry.managedfields.fieldset import SELF, Fields
from control.registry.managedfields.schemas import (
    DEDUCED,
    LEAF,
    LIST,
    MAP,
    OBJECT,
    SET,
    UNOWNED_SHAPE,
    KeyMissingError,
    Shape,
    members,
)
from steersman.document import Document


def owned(shape: Shape, document: Document) -> Fields:
    """Return the fields that a document sets: leaves, map keys and list items, but not the structs themselves.

    Raises:
        KeyMissingError: a list's member has no key.
    """
    return _owned(shape, document)


def _owned(shape: Shape, value: Any) -> Fields:
    result: Fields = {}
    kind = shape.kind
    if kind == OBJECT:
        for name, child in value.items():
            field = shape.fields[name]
            if field is not None:
                node = _owned_node(field.shape, child)
                if node is not None:
                    result[field.element] = node
        return result
    if kind in (MAP, DEDUCED):
        item = shape.item
        for name, child in value.items():
            node = _owned_node(item, child)
            result[f"f:{name}"] = {SELF: MEMBER, **node} if node else MEMBER
        return result
    item = shape.item
    for member in value:
        node = _owned_node(item, member) if kind == LIST else MEMBER
        result[shape.element(member)] = {SELF: MEMBER, **node} if node else MEMBER
    return result


def _owned_node(shape: Shape, value: Any) -> Fields | None:
    """Return the field set node for a value, or None if neither it nor a descendant is owned."""
    kind = shape.kind
    if kind == LEAF or value is None:
        return MEMBER
    if type(value) is dict:
        if kind in (OBJECT, MAP, DEDUCED):
            return (_owned(shape, value) or None) if value else MEMBER
    elif type(value) is list and kind in (LIST, SET):
        return _owned(shape, value) or None
    return MEMBER


def whole(shape: Shape, value: Any) -> Fields:
    """Return the field set node for a value that is added or removed as a whole. Structs count as members here."""
    kind = shape.kind
    if kind == LEAF or not value:
        return MEMBER
    if type(value) is dict:
        if kind == OBJECT:
            result: Fields = {SELF: MEMBER}
            fields = shape.fields
            for name, child in value.items():
                field = fields[name]
                if field is not None:
                    child_shape = field.shape
                    result[field.element] = MEMBER if child_shape.kind == LEAF else whole(child_shape, child)
            return result
        if kind in (MAP, DEDUCED):
            result = {SELF: MEMBER}
            item = shape.item
            for name, child in value.items():
                result[f"f:{name}"] = MEMBER if item.kind == LEAF else whole(item, child)
            return result
    elif type(value) is list and kind in (LIST, SET):
        result = {SELF: MEMBER}
        item = shape.item
        for member in value:
            result[_element(shape, member)] = MEMBER if kind == SET else whole(item, member)
        return result
    return MEMBER


def _element(shape: Shape, member: Any) -> str:
    """Return a list item's path element. An item stored before its schema required keys is identified by its value."""
    try:
        return shape.element(member)
    except KeyMissingError:
        return f"v:{msgspec.json.encode(member, order='sorted').decode()}"


def compared(shape: Shape, old: Document, new: Document) -> tuple[Fields, Fields]:
    """Return the fields that were added or changed in `new`, and those that are only in `old`."""
    changed, removed = _compared(shape, old, new)
    return changed or MEMBER, removed or MEMBER


def added(shape: Shape, new: Document) -> Fields:
    """Return the fields of a new object. This is a faster form of `compared` with an empty old object."""
    result: Fields = {}
    fields = shape.fields
    for name, value in new.items():
        field = fields[name]
        if field is None:
            continue
        if field.always_present and not value and value != []:
            continue  # Go's empty struct has this value too, except that its lists are null
        child_shape = field.shape
        if child_shape.kind == LEAF or not value:
            result[field.element] = MEMBER
        elif not field.always_present:
            result[field.element] = whole(child_shape, value)
        elif child_shape.kind == OBJECT and type(value) is dict:
            if node := added(child_shape, value):
                result[field.element] = node
        else:
            child_changed, _ = _compared(child_shape, [] if type(value) is list else {}, value)
            if child_changed is not None:
                result[field.element] = child_changed
    return result


_Pair = tuple[Fields | None, Fields | None]


def _compared(shape: Shape, old: Any, new: Any) -> _Pair:
    """Return the changed and the removed fields of two unequal values. None stands for no fields."""
    kind = shape.kind
    if kind != LEAF and (old or new):
        if type(old) is dict and type(new) is dict:
            if kind == OBJECT:
                return _compared_objects(shape, old, new)
            if kind in (MAP, DEDUCED):
                return _compared_maps(shape, old, new)
        elif type(old) is list and type(new) is list and kind in (LIST, SET):
            return _compared_lists(shape, old, new)
    return MEMBER, None


def _compared_objects(shape: Shape, old: Document, new: Document) -> _Pair:
    changed: Fields = {}
    removed: Fields = {}
    for name, after in new.items():
        before = old.get(name)
        if before == after and name in old:
            continue
        field = shape.fields[name]
        if field is None:
            continue
        child_shape = field.shape
        if before is None and name not in old and not field.always_present:
            changed[field.element] = MEMBER if child_shape.kind == LEAF else whole(child_shape, after)
            continue
        if before is None:
            if child_shape.kind == LEAF or not after:
                changed[field.element] = MEMBER
                continue
            before = [] if type(after) is list else {}
        child_changed, child_removed = _compared(child_shape, before, after)
        if child_changed is not None:
            changed[field.element] = child_changed
        if child_removed is not None:
            removed[field.element] = child_removed
    for name, before in old.items():
        if name not in new and (field := shape.fields[name]) is not None:
            if field.always_present and before and field.shape.kind != LEAF:
                child_changed, child_removed = _compared(field.shape, before, [] if type(before) is list else {})
                if child_removed is not None:
                    removed[field.element] = child_removed
            else:
                removed[field.element] = whole(field.shape, before)
    return changed or None, removed or None


def _compared_maps(shape: Shape, old: Document, new: Document) -> _Pair:
    changed: Fields = {}
    removed: Fields = {}
    item = shape.item
    for name, after in new.items():
        if name not in old:
            changed[f"f:{name}"] = whole(item, after)
        elif old[name] != after:
            child_changed, child_removed = _compared(item, old[name], after)
            if child_changed is not None:
                changed[f"f:{name}"] = child_changed
            if child_removed is not None:
                removed[f"f:{name}"] = child_removed
    for name, before in old.items():
        if name not in new:
            removed[f"f:{name}"] = whole(item, before)
    return changed or None, removed or None


def _compared_lists(shape: Shape, old: list[Any], new: list[Any]) -> _Pair:
    changed: Fields = {}
    removed: Fields = {}
    try:
        before, after = members(shape, old), members(shape, new)
    except KeyMissingError:
        return MEMBER, None
    item = shape.item
    for element, values in after.items():
        old_values = before.get(element)
        if old_values is None:
            changed[element] = whole(item, values[0]) if shape.kind == LIST and len(values) == 1 else MEMBER
        elif old_values != values:
            if len(old_values) > 1 or len(values) > 1:
                changed[element] = MEMBER  # items with duplicate keys count as one field
            else:
                child_changed, child_removed = _compared(item, old_values[0], values[0])
                if child_changed is not None:
                    changed[element] = child_changed
                if child_removed is not None:
                    removed[element] = child_removed
    for element, values in before.items():
        if element not in after:
            removed[element] = whole(item, values[0]) if shape.kind == LIST and len(values) == 1 else MEMBER
    return changed or None, removed or None


def merged(shape: Shape, live: Document, config: Document) -> Document:
    """Return the result of merging `config` into `live`. Raises KeyMissingError."""
    result: Document = _merged(shape, live, config)
    return result


def _merged(shape: Shape, live: Any, config: Any) -> Any:
    kind = shape.kind
    if type(config) is dict and type(live) is dict and kind in (OBJECT, MAP, DEDUCED):
        result = dict(live)
        for name, value in config.items():
            if name in live:
                result[name] = _merged(_child_shape(shape, name), live[name], value)
            else:
                result[name] = value
        return result
    if type(config) is list and type(live) is list and kind in (LIST, SET):
        return _merged_lists(shape, live, config)
    return config


def _child_shape(shape: Shape, name: str) -> Shape:
    if shape.kind == OBJECT:
        field = shape.fields[name]
        return UNOWNED_SHAPE if field is None else field.shape
    return shape.item


def _merged_lists(shape: Shape, live: list[Any], config: list[Any]) -> list[Any]:
    """Merge two lists. The configuration's items take its order, and other items keep their positions between them."""
    config_items = {shape.element(member): member for member in config}
    live_items = [(_element(shape, member), member) for member in live]
    live_by_element: dict[str, Any] = {}
    for element, member in live_items:
        # Items with duplicate keys are not merged. The configuration's item replaces all of them.
        live_by_element[element] = None if element in live_by_element else member
    config_order = list(config_items)
    shared = deque(element for element in config_order if element in live_by_element)
    result: list[Any] = []
    placed: set[str] = set()
    live_index = config_index = 0
    while live_index < len(live_items) or config_index < len(config_order):
        if live_index < len(live_items):
            element, member = live_items[live_index]
            if element not in config_items:
                result.append(member)
                live_index += 1
                continue
            if element in placed or (shared and shared[0] != element):
                live_index += 1  # this item is placed by the configuration's order
                continue
        element = config_order[config_index]
        config_index += 1
        placed.add(element)
        base = live_by_element.get(element)
        result.append(config_items[element] if base is None else _merged(shape.item, base, config_items[element]))
        if shared and shared[0] == element:
            shared.popleft()
    return result


def with_structs(shape: Shape, fields: Fields) -> Fields:
    """Add the structs that enclose the set's members, so that a struct is removed along with its last field."""
    result: Fields = {}
    for element, child in fields.items():
        if not child:
            result[element] = child
            continue
        if element.startswith("f:"):
            name = element[2:]
            expanded = with_structs(_child_shape(shape, name), child)
            if shape.kind == OBJECT and SELF not in expanded and name in shape.schema.fields and not shape.keeps(name):
                expanded[SELF] = MEMBER
        else:
            expanded = with_structs(shape.item, child) if shape.kind in (LIST, SET) else child
        result[element] = expanded
    return result


def named(shape: Shape, document: Document) -> Fields:
    """Return all fields of a document, including its structs."""
    return with_structs(shape, owned(shape, document))


def reduced(shape: Shape, document: Document, fields: Fields) -> Document:
    """Return `document` without `fields`, and without any containers that become empty as a result."""
    if not fields:
        return document
    return _reduced(shape, document, fields) or {}


def _reduced(shape: Shape, value: Any, fields: Fields) -> Any:
    """Return the value without `fields`, or None if nothing remains."""
    kind = shape.kind
    if type(value) is dict and value and kind in (OBJECT, MAP, DEDUCED):
        result = {}
        for name, child in value.items():
            to_remove = fields.get(f"f:{name}")
            if to_remove is None:
                result[name] = child
            elif (
                to_remove
                and SELF not in to_remove
                and (remainder := _reduced(_child_shape(shape, name), child, to_remove)) is not None
            ):
                result[name] = remainder
        return result or None
    if type(value) is list and value and kind in (LIST, SET):
        remaining = []
        for member in value:
            to_remove = fields.get(_element(shape, member))
            if to_remove is None:
                remaining.append(member)
            elif (
                to_remove
                and SELF not in to_remove
                and (remainder := _reduced(shape.item, member, to_remove)) is not None
            ):
                remaining.append(remainder)
        return remaining or None
    if kind == LEAF and not isinstance(value, dict | list):
        return value
    return None
