"""Compares two documents field by field, following the rules of structured-merge-diff.

Equal subtrees are skipped, and Python tests their equality in C. The cost of a comparison is therefore roughly
proportional to the size of the difference.

Kubernetes compares objects as Go writes them. A field that Go always writes is never added or removed: if a document
lacks it, it has its `FieldShape.unset` value.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.fieldset import LEAF as MEMBER
from steersman_control.registry.managedfields.fieldset import SELF, Fields
from steersman_control.registry.managedfields.schemas import LEAF, LIST, OBJECT, SET, KeyMissingError, Shape, members


class Difference(NamedTuple):
    """The fields that a write changed or added, and the fields that it removed."""

    changed: Fields
    removed: Fields

    def touches(self, fields: Fields) -> bool:
        """Whether the write may have affected `fields`. Only the top level is compared."""
        return not (fields.keys().isdisjoint(self.changed) and fields.keys().isdisjoint(self.removed))

    def subtract_from(self, fields: Fields) -> Fields:
        """Return the members of `fields` that the write left alone."""
        return fieldset.difference(fieldset.difference(fields, self.changed), self.removed)


# The changed and the removed fields of one value. None means no fields, and MEMBER means the value itself.
_Nodes = tuple[Fields | None, Fields | None]
_REPLACED: Final[_Nodes] = (MEMBER, None)
_ABSENT: Final = object()


def compare(shape: Shape, old: Document, new: Document) -> Difference:
    """Return the difference between two whole objects."""
    changed, removed = _compare_structs(shape, old, new)
    return Difference(changed or {}, removed or {})


def added_fields(shape: Shape, new: Document) -> Fields:
    """Return the fields of a new object. This is a faster form of `compare` with an empty old object."""
    result: Fields = {}
    fields = shape.fields
    for name, value in new.items():
        field = fields[name]
        if field is None:
            continue
        child_shape = field.shape
        if not field.always_present:
            result[field.element] = MEMBER if child_shape.kind == LEAF else _all_fields(child_shape, value)
        elif value == field.unset:
            continue
        elif child_shape.kind == LEAF or not value:
            result[field.element] = MEMBER
        elif child_shape.kind == OBJECT and type(value) is dict:
            if node := added_fields(child_shape, value):
                result[field.element] = node
        else:
            changed, _ = _compare_values(child_shape, None, value)
            if changed is not None:
                result[field.element] = changed
    return result


def _all_fields(shape: Shape, value: Any) -> Fields:
    """Return the field set node for a value that is added or removed as a whole. Structs count as members here."""
    if type(value) is not shape.container:
        return MEMBER
    result: Fields = {SELF: MEMBER}
    if shape.kind == OBJECT:
        result.update(shape.implicit_fields)
        fields = shape.fields
        for name, child in value.items():
            field = fields[name]
            if field is not None:
                child_shape = field.shape
                result[field.element] = MEMBER if child_shape.kind == LEAF else _all_fields(child_shape, child)
    elif shape.kind in (LIST, SET):
        for item in value:
            element = shape.stored_element(item)
            is_leaf = shape.kind == SET or element in result  # items with duplicate keys count as one field
            result[element] = MEMBER if is_leaf else _all_fields(shape.item, item)
    else:
        item_shape = shape.item
        for name, child in value.items():
            result[f"f:{name}"] = MEMBER if item_shape.kind == LEAF else _all_fields(item_shape, child)
    return result if len(result) > 1 else MEMBER


def _compare_values(shape: Shape, old: Any, new: Any) -> _Nodes:
    """Compare two unequal values."""
    container = shape.container
    old_has_parts = type(old) is container and len(old) > 0
    new_has_parts = type(new) is container and len(new) > 0
    if not old_has_parts and not new_has_parts:
        return _REPLACED
    # Null counts as an empty container. A value of another type, which is possible without a schema, is replaced.
    if old is None:
        old = container()
    elif new is None:
        new = container()
    elif type(old) is not container:
        return _all_fields(shape, new), None
    elif type(new) is not container:
        _, removed = _compare_values(shape, old, None)
        return MEMBER, removed
    if shape.kind == OBJECT:
        return _compare_structs(shape, old, new)
    if shape.kind in (LIST, SET):
        return _compare_lists(shape, old, new)
    return _compare_maps(shape, old, new)


def _compare_structs(shape: Shape, old: Document, new: Document) -> _Nodes:
    changed: Fields = {}
    removed: Fields = {}
    names = new.keys() if new.keys() >= old.keys() else {**new, **old}.keys()
    for name in names:
        before, after = old.get(name, _ABSENT), new.get(name, _ABSENT)
        if before == after:
            continue
        field = shape.fields[name]
        if field is None:
            continue
        if field.always_present:
            before = field.unset if before in (_ABSENT, []) else before  # Kubernetes stores an empty list as null
            after = field.unset if after is _ABSENT else after
        if before is _ABSENT:
            changed[field.element] = _all_fields(field.shape, after)
        elif after is _ABSENT:
            removed[field.element] = _all_fields(field.shape, before)
        elif before != after:
            _record(field.element, _compare_values(field.shape, before, after), changed, removed)
    return changed or None, removed or None


def _compare_maps(shape: Shape, old: Document, new: Document) -> _Nodes:
    changed: Fields = {}
    removed: Fields = {}
    item_shape = shape.item
    for name, after in new.items():
        if name not in old:
            changed[f"f:{name}"] = _all_fields(item_shape, after)
        elif old[name] != after:
            _record(f"f:{name}", _compare_values(item_shape, old[name], after), changed, removed)
    for name, before in old.items():
        if name not in new:
            removed[f"f:{name}"] = _all_fields(item_shape, before)
    return changed or None, removed or None


def _compare_lists(shape: Shape, old: list[Any], new: list[Any]) -> _Nodes:
    changed: Fields = {}
    removed: Fields = {}
    try:
        old_groups, new_groups = members(shape, old), members(shape, new)
    except KeyMissingError:
        return _REPLACED
    for element, after in new_groups.items():
        before = old_groups.get(element)
        if before == after:
            continue
        if before is None:
            changed[element] = _group_fields(shape, after)
        elif len(before) == len(after) == 1:
            _record(element, _compare_values(shape.item, before[0], after[0]), changed, removed)
        else:
            changed[element] = _group_fields(shape, after)
            if len(before) == 1 or len(after) == 1:
                removed[element] = _group_fields(shape, before)
    for element, before in old_groups.items():
        if element not in new_groups:
            removed[element] = _group_fields(shape, before)
    return changed or None, removed or None


def _group_fields(shape: Shape, items: list[Any]) -> Fields:
    """Return the field set node for the items of a list that have the same key. Duplicates count as one field."""
    if shape.kind == LIST and len(items) == 1:
        return _all_fields(shape.item, items[0])
    return MEMBER


def _record(element: str, nodes: _Nodes, changed: Fields, removed: Fields) -> None:
    """Add a child's changed and removed fields to those of its parent."""
    child_changed, child_removed = nodes
    if child_changed is not None:
        changed[element] = child_changed
    if child_removed is not None:
        removed[element] = child_removed
