"""The walks over documents that server-side apply is made of. Pure; no argument is changed.

`owned`     the fields that a configuration names: what its applier will own
`compared`  which fields two documents differ in: changed (or added), and removed
`added`     the same, for a new document
`merged`    a document with a configuration laid over it
`reduced`   a document without some fields

The rules are structured-merge-diff's (KEP-555). Differences are found from the outside in: what is equal is not entered, and
equality of decoded JSON is decided in C, so comparing costs roughly in proportion to the size of the difference.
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

Document = dict[str, Any]


def owned(shape: Shape, document: Document) -> Fields:
    """The set of the fields that a document names: leaves, map keys and list members, but not the structs themselves.

    Raises:
        KeyMissingError: a list's member has no key.
    """
    return _owned(shape, document)


def _owned(shape: Shape, value: Any) -> Fields:
    result: Fields = {}
    kind = shape.kind
    if kind == OBJECT:
        for name, inner in value.items():
            place = shape.places[name]
            if place is not None:
                below = _owned_below(place.shape, inner)
                if below is not None:
                    result[place.element] = below
        return result
    if kind in (MAP, DEDUCED):
        item = shape.item
        for name, inner in value.items():
            below = _owned_below(item, inner)
            result[f"f:{name}"] = {SELF: MEMBER, **below} if below else MEMBER
        return result
    item = shape.item
    for member in value:
        below = _owned_below(item, member) if kind == LIST else MEMBER
        result[shape.element(member)] = {SELF: MEMBER, **below} if below else MEMBER
    return result


def _owned_below(shape: Shape, value: Any) -> Fields | None:
    """The node of a field's value; None: neither it nor anything below it is owned."""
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
    """The node of a place that comes or goes with all that is below it; structs are members here too."""
    kind = shape.kind
    if kind == LEAF or not value:
        return MEMBER
    if type(value) is dict:
        if kind == OBJECT:
            result: Fields = {SELF: MEMBER}
            places = shape.places
            for name, inner in value.items():
                place = places[name]
                if place is not None:
                    below = place.shape
                    result[place.element] = MEMBER if below.kind == LEAF else whole(below, inner)
            return result
        if kind in (MAP, DEDUCED):
            result = {SELF: MEMBER}
            item = shape.item
            for name, inner in value.items():
                result[f"f:{name}"] = MEMBER if item.kind == LEAF else whole(item, inner)
            return result
    elif type(value) is list and kind in (LIST, SET):
        result = {SELF: MEMBER}
        item = shape.item
        for member in value:
            result[_element(shape, member)] = MEMBER if kind == SET else whole(item, member)
        return result
    return MEMBER


def _element(shape: Shape, member: Any) -> str:
    """The path element of a member that was stored before its schema demanded keys: its value stands for it."""
    try:
        return shape.element(member)
    except KeyMissingError:
        return f"v:{msgspec.json.encode(member, order='sorted').decode()}"


def compared(shape: Shape, old: Document, new: Document) -> tuple[Fields, Fields]:
    """The fields that were added or changed in `new`, and those that are only in `old`."""
    changed, removed = _compared(shape, old, new)
    return changed or MEMBER, removed or MEMBER


def added(shape: Shape, new: Document) -> Fields:
    """The fields of an object that was not there: `compared` with nothing, in one pass."""
    result: Fields = {}
    places = shape.places
    for name, value in new.items():
        place = places[name]
        if place is None:
            continue
        below = place.shape
        if below.kind == LEAF or not value:
            result[place.element] = MEMBER
        elif not place.solid:
            result[place.element] = whole(below, value)
        elif below.kind == OBJECT and type(value) is dict:
            if inner := added(below, value):
                result[place.element] = inner
        else:
            come, _ = _compared(below, [] if type(value) is list else {}, value)
            if come is not None:
                result[place.element] = come
    return result


_Pair = tuple[Fields | None, Fields | None]


def _compared(shape: Shape, old: Any, new: Any) -> _Pair:
    """Of two values that differ; None: no such field."""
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
        place = shape.places[name]
        if place is None:
            continue
        below = place.shape
        if before is None and name not in old and not place.solid:
            changed[place.element] = MEMBER if below.kind == LEAF else whole(below, after)
            continue
        if before is None:
            if below.kind == LEAF or not after:
                changed[place.element] = MEMBER
                continue
            before = [] if type(after) is list else {}
        come, gone = _compared(below, before, after)
        if come is not None:
            changed[place.element] = come
        if gone is not None:
            removed[place.element] = gone
    for name, before in old.items():
        if name not in new and (place := shape.places[name]) is not None:
            if place.solid and before and place.shape.kind != LEAF:
                come, gone = _compared(place.shape, before, [] if type(before) is list else {})
                if gone is not None:
                    removed[place.element] = gone
            else:
                removed[place.element] = whole(place.shape, before)
    return changed or None, removed or None


def _compared_maps(shape: Shape, old: Document, new: Document) -> _Pair:
    changed: Fields = {}
    removed: Fields = {}
    item = shape.item
    for name, after in new.items():
        if name not in old:
            changed[f"f:{name}"] = whole(item, after)
        elif old[name] != after:
            come, gone = _compared(item, old[name], after)
            if come is not None:
                changed[f"f:{name}"] = come
            if gone is not None:
                removed[f"f:{name}"] = gone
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
        present = before.get(element)
        if present is None:
            changed[element] = whole(item, values[0]) if shape.kind == LIST and len(values) == 1 else MEMBER
        elif present != values:
            if len(present) > 1 or len(values) > 1:
                changed[element] = MEMBER  # members that can't be told apart count as one
            else:
                come, gone = _compared(item, present[0], values[0])
                if come is not None:
                    changed[element] = come
                if gone is not None:
                    removed[element] = gone
    for element, values in before.items():
        if element not in after:
            removed[element] = whole(item, values[0]) if shape.kind == LIST and len(values) == 1 else MEMBER
    return changed or None, removed or None


def merged(shape: Shape, live: Document, config: Document) -> Document:
    """`live` with all that `config` says. Raises KeyMissingError."""
    result: Document = _merged(shape, live, config)
    return result


def _merged(shape: Shape, live: Any, config: Any) -> Any:
    kind = shape.kind
    if type(config) is dict and type(live) is dict and kind in (OBJECT, MAP, DEDUCED):
        result = dict(live)
        for name, value in config.items():
            if name in live:
                result[name] = _merged(_below(shape, name), live[name], value)
            else:
                result[name] = value
        return result
    if type(config) is list and type(live) is list and kind in (LIST, SET):
        return _merged_lists(shape, live, config)
    return config


def _below(shape: Shape, name: str) -> Shape:
    if shape.kind == OBJECT:
        place = shape.places[name]
        return UNOWNED_SHAPE if place is None else place.shape
    return shape.item


def _merged_lists(shape: Shape, live: list[Any], config: list[Any]) -> list[Any]:
    """Both lists' members: those of the configuration in its order, the others in their old positions between them."""
    ours = {shape.element(member): member for member in config}
    theirs = [(_element(shape, member), member) for member in live]
    present: dict[str, Any] = {}
    for element, member in theirs:
        # Members that can't be told apart are not merged: the configuration's member replaces all of them.
        present[element] = None if element in present else member
    waiting = list(ours)
    shared = deque(element for element in waiting if element in present)
    result: list[Any] = []
    done: set[str] = set()
    left = right = 0
    while left < len(theirs) or right < len(waiting):
        if left < len(theirs):
            element, member = theirs[left]
            if element not in ours:
                result.append(member)
                left += 1
                continue
            if element in done or (shared and shared[0] != element):
                left += 1  # it was placed, or will be, where the configuration wants it
                continue
        element = waiting[right]
        right += 1
        done.add(element)
        base = present.get(element)
        result.append(ours[element] if base is None else _merged(shape.item, base, ours[element]))
        if shared and shared[0] == element:
            shared.popleft()
    return result


def with_structs(shape: Shape, fields: Fields) -> Fields:
    """The set with the structs that it has members in: they are removed when nothing is left in them."""
    result: Fields = {}
    for element, below in fields.items():
        if not below:
            result[element] = below
            continue
        if element.startswith("f:"):
            name = element[2:]
            inner = with_structs(_below(shape, name), below)
            if shape.kind == OBJECT and SELF not in inner and name in shape.schema.fields and not shape.keeps(name):
                inner[SELF] = MEMBER
        else:
            inner = with_structs(shape.item, below) if shape.kind in (LIST, SET) else below
        result[element] = inner
    return result


def named(shape: Shape, document: Document) -> Fields:
    """All fields of a document, structs too."""
    return with_structs(shape, owned(shape, document))


def reduced(shape: Shape, document: Document, fields: Fields) -> Document:
    """`document` without the members of `fields`, and without what then has nothing left below it."""
    if not fields:
        return document
    return _reduced(shape, document, fields) or {}


def _reduced(shape: Shape, value: Any, fields: Fields) -> Any:
    """The value without the members below it; None: nothing is left of it."""
    kind = shape.kind
    if type(value) is dict and value and kind in (OBJECT, MAP, DEDUCED):
        result = {}
        for name, inner in value.items():
            schema = fields.get(f"f:{name}")
            if schema is None:
                result[name] = inner
            elif schema and SELF not in schema and (kept := _reduced(_below(shape, name), inner, schema)) is not None:
                result[name] = kept
        return result or None
    if type(value) is list and value and kind in (LIST, SET):
        remaining = []
        for member in value:
            schema = fields.get(_element(shape, member))
            if schema is None:
                remaining.append(member)
            elif schema and SELF not in schema and (kept := _reduced(shape.item, member, schema)) is not None:
                remaining.append(kept)
        return remaining or None
    if kind == LEAF and not isinstance(value, dict | list):
        return value
    return None
