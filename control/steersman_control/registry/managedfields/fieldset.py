"""Sets of fields, in the representation that managedFields uses (FieldsV1).

A set is the decoded JSON itself, so it needs no conversion or extra memory. It is a tree in which each node maps path
elements to child nodes:

    f:NAME      a field of an object, or a map's key
    k:{…}       a list item, identified by its keys (compact JSON, keys sorted)
    v:VALUE     an item of a set, identified by its value (JSON)
    i:INDEX     a list item, identified by its index (older writers)
    .           marks a node that has children and is also a member itself

An empty child node is a leaf: its path is a member of the set. An empty root is the empty set, because the whole object
cannot be owned. The functions below therefore drop an element that has no members left, instead of leaving it empty.

Sets share nodes, so a node is never modified. Stored sets have their elements sorted (`ordered`), as in Kubernetes,
because clients compare objects with copies that Go's encoder has sorted.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

Fields = dict[str, Any]  # maps path elements to child nodes, recursively

SELF: Final = "."
ANY: Final = "*"  # matches every element, in the second argument of `within` only
LEAF: Final[Fields] = {}  # safe to share, because nodes are never modified
_ELEMENT_PREFIXES: Final = ("f:", "k:", "v:", "i:")

_encode_sorted = msgspec.json.Encoder(order="sorted").encode
_decode = msgspec.json.Decoder().decode


def is_member(node: Fields) -> bool:
    """Whether a child node's own path is in the set, and not only paths below it."""
    return not node or SELF in node


def union(left: Fields, right: Fields) -> Fields:
    if not left or not right:
        return left or right
    return _union(left, right)


def ordered(fields: Fields) -> Fields:
    """Return the set with the elements of every node sorted."""
    return _decode(_encode_sorted(fields)) if fields else fields  # msgspec does the recursion in C


def _union(left: Fields, right: Fields) -> Fields:
    """Merge two sorted nodes into a sorted node."""
    result = dict(left)
    for element, child in right.items():
        existing = result.get(element)
        if existing is None:
            result[element] = child
        elif existing != child:
            if not existing:
                result[element] = child if SELF in child else {SELF: LEAF, **child}
            elif not child:
                result[element] = existing if SELF in existing else {SELF: LEAF, **existing}
            else:
                result[element] = _union(existing, child)
    return dict(sorted(result.items())) if len(result) > len(left) else result


def difference(left: Fields, right: Fields) -> Fields:
    """Return the members of `left` that are not in `right`. Descendants of a removed member stay."""
    if not left or not right:
        return left
    return _node_difference(left, right) or LEAF


def _node_difference(left: Fields, right: Fields) -> Fields | None:
    """Subtract one non-leaf node from another. Return None if nothing remains."""
    result: Fields = {}
    for element, child in left.items():
        other = right.get(element)
        if other is None:
            result[element] = child
        elif element == SELF:
            continue
        elif not child:
            if other and SELF not in other:
                result[element] = child
        elif not other:
            rest = {key: value for key, value in child.items() if key != SELF}
            if rest:
                result[element] = rest
        elif (subset := _node_difference(child, other)) is not None:
            result[element] = subset
    if not result:
        return None
    return LEAF if len(result) == 1 and SELF in result else result


def without(left: Fields, right: Fields) -> Fields:
    """Return `left` without the members of `right` and their descendants."""
    result: Fields = {}
    for element, child in left.items():
        other = right.get(element)
        if other is None:
            result[element] = child
        elif element == SELF or not other or SELF in other:
            continue
        elif not child:
            result[element] = child
        elif subset := without(child, other):
            result[element] = LEAF if subset.keys() == {SELF} else subset
    return result


def within(left: Fields, right: Fields) -> Fields:
    """Return the members of `left` that are members of `right` or their descendants: the complement of `without`."""
    result: Fields = {}
    for element, child in left.items():
        other = right.get(element, right.get(ANY))
        if other is None:
            continue
        if element == SELF or not other or SELF in other:
            result[element] = child
        elif child and (subset := within(child, other)):
            result[element] = subset
    return result


def intersection(left: Fields, right: Fields) -> Fields:
    result: Fields = {}
    for element, child in left.items():
        other = right.get(element)
        if other is None:
            continue
        if child == other:
            result[element] = child
        elif not child:
            if SELF in other:
                result[element] = child
        elif not other:
            if SELF in child:
                result[element] = LEAF
        elif subset := intersection(child, other):
            result[element] = LEAF if subset.keys() == {SELF} else subset
    return result


def covers(left: Fields, right: Fields) -> bool:
    """Whether all of `right` is in `left`."""
    for element, child in right.items():
        left_child = left.get(element)
        if left_child is None:
            return False
        if left_child is child or left_child == child:
            continue
        if not child:
            if SELF not in left_child:
                return False
        elif not left_child:
            if child.keys() != {SELF}:
                return False
        elif not covers(left_child, child):
            return False
    return True


def only(*path: str) -> Fields:
    """Return the set that contains only this path."""
    node = LEAF
    for element in reversed(path):
        node = {element: node}
    return node


def paths(fields: Fields, prefix: str = "") -> Iterator[str]:
    """Yield the members' paths for messages, parents first: `.spec.containers[name="main"].image`."""
    children = [(element, child) for element, child in fields.items() if element != SELF]
    for element, child in sorted(children):
        if is_member(child):
            yield prefix + format_element(element)
    for element, child in sorted(children):
        if child:
            yield from paths(child, prefix + format_element(element))


def format_element(element: str) -> str:
    """Format a path element for a message."""
    kind, rest = element[:2], element[2:]
    match kind:
        case "f:":
            return f".{rest}"
        case "k:":
            keys = msgspec.json.decode(rest)
            return f"[{','.join(f'{name}={msgspec.json.encode(keys[name]).decode()}' for name in sorted(keys))}]"
        case "v:":
            return f"[={rest}]"
    return f"[{rest}]"


def problem_of(fields: Any) -> str | None:
    """Return why a value is not a valid field set, or None. Unknown element types are allowed, for later versions."""
    if not isinstance(fields, dict):
        return "it must be an object"
    for element, child in fields.items():
        if element == SELF:
            continue
        if element[:2] in ("k:", "v:"):
            try:
                value = msgspec.json.decode(element[2:])
            except msgspec.DecodeError as error:
                return f"{element}: {error}"
            if element[0] == "k" and not isinstance(value, dict):
                return f"{element}: the keys must be an object"
        if (problem := problem_of(child)) is not None:
            return f"{element}: {problem}"
    return None


def without_unknown_elements(fields: Fields) -> Fields:
    """Drop elements of unknown types, and turn a node that contains only "." into a leaf."""
    result: Fields = {}
    for element, child in fields.items():
        if element == SELF:
            result[SELF] = LEAF
        elif element[:2] in _ELEMENT_PREFIXES:
            cleaned = without_unknown_elements(child)
            result[element] = LEAF if cleaned.keys() == {SELF} else cleaned
    return result
