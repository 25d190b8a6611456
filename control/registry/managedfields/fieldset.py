"""Sets of fields, in the representation that managedFields uses (FieldsV1).

A set is the decoded JSON itself, so that reading, writing and keeping one costs nothing beyond the document it is in. A node maps
path elements to nodes:

    f:NAME      a field of an object, or a map's key
    k:{…}       a list's member, by the values of its keys (compact JSON, keys sorted)
    v:VALUE     a member of a set, by its value (JSON)
    i:INDEX     a list's member by its index (older writers)
    .           the node itself, where it has members below it too

An empty node is a member without anything below: `{}` under a key says "this is in the set". At the top `{}` is the empty
set, for nobody owns "the whole object". A node is never empty in any other sense: the functions below leave an element out
rather than keep it with nothing in it.

Nodes are shared between sets and never changed in place. What is kept has its elements in alphabetical order
(`ordered`), as Kubernetes writes them: programs compare objects, also those that went through a map of Go's, which
sorts.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

Fields = dict[str, Any]  # of node to node, all the way down

SELF: Final = "."
LEAF: Final[Fields] = {}  # shared: nobody changes nodes
_KINDS: Final = ("f:", "k:", "v:", "i:")

_encode_sorted = msgspec.json.Encoder(order="sorted").encode
_decode = msgspec.json.Decoder().decode


def union(left: Fields, right: Fields) -> Fields:
    """All that is in either set."""
    if not left or not right:
        return left or right
    return _union(left, right)


def ordered(fields: Fields) -> Fields:
    """The same set, its elements in order."""
    return _decode(_encode_sorted(fields)) if fields else fields  # a walk, but in C


def _union(left: Fields, right: Fields) -> Fields:
    """Of two that are in order."""
    result = dict(left)
    for element, below in right.items():
        present = result.get(element)
        if present is None:
            result[element] = below
        elif present != below:
            if not present:
                result[element] = below if SELF in below else {SELF: LEAF, **below}
            elif not below:
                result[element] = present if SELF in present else {SELF: LEAF, **present}
            else:
                result[element] = _union(present, below)
    return dict(sorted(result.items())) if len(result) > len(left) else result


def difference(left: Fields, right: Fields) -> Fields:
    """What is in `left` and not in `right`. A member of `right` does not take what is below it with it."""
    if not left or not right:
        return left
    return _node_difference(left, right) or LEAF


def _node_difference(left: Fields, right: Fields) -> Fields | None:
    """Of two nodes with something below; None: nothing is left."""
    result: Fields = {}
    for element, below in left.items():
        other = right.get(element)
        if other is None:
            result[element] = below
        elif element == SELF:
            continue
        elif not below:
            if other and SELF not in other:
                result[element] = below
        elif not other:
            rest = {key: value for key, value in below.items() if key != SELF}
            if rest:
                result[element] = rest
        elif (kept := _node_difference(below, other)) is not None:
            result[element] = kept
    if not result:
        return None
    return LEAF if len(result) == 1 and SELF in result else result


def without(left: Fields, right: Fields) -> Fields:
    """What is in `left` and neither in `right` nor below a member of it."""
    result: Fields = {}
    for element, below in left.items():
        other = right.get(element)
        if other is None:
            result[element] = below
        elif element == SELF or not other or SELF in other:
            continue
        elif not below:
            result[element] = below
        elif kept := without(below, other):
            result[element] = LEAF if kept.keys() == {SELF} else kept
    return result


def within(left: Fields, right: Fields) -> Fields:
    """What of `left` is a member of `right` or below one: the complement of `without`."""
    result: Fields = {}
    for element, below in left.items():
        other = right.get(element)
        if other is None:
            continue
        if element == SELF or not other or SELF in other:
            result[element] = below
        elif below and (kept := within(below, other)):
            result[element] = kept
    return result


def intersection(left: Fields, right: Fields) -> Fields:
    """What is in both sets."""
    result: Fields = {}
    for element, below in left.items():
        other = right.get(element)
        if other is None:
            continue
        if below == other:
            result[element] = below
        elif not below:
            if SELF in other:
                result[element] = below
        elif not other:
            if SELF in below:
                result[element] = LEAF
        elif kept := intersection(below, other):
            result[element] = LEAF if kept.keys() == {SELF} else kept
    return result


def covers(left: Fields, right: Fields) -> bool:
    """Whether all of `right` is in `left`."""
    for element, below in right.items():
        mine = left.get(element)
        if mine is None:
            return False
        if mine is below or mine == below:
            continue
        if not below:
            if SELF not in mine:
                return False
        elif not mine:
            if below.keys() != {SELF}:
                return False
        elif not covers(mine, below):
            return False
    return True


def has(fields: Fields, *path: str) -> bool:
    """Whether a path is a member."""
    for element in path:
        below = fields.get(element)
        if below is None:
            return False
        fields = below
    return not fields or SELF in fields


def only(*path: str) -> Fields:
    """The set of one path."""
    node = LEAF
    for element in reversed(path):
        node = {element: node}
    return node


def paths(fields: Fields, prefix: str = "") -> Iterator[str]:
    """The members as messages name them: `.spec.containers[name="main"].image`; a node before what is below it."""
    here = [(element, below) for element, below in fields.items() if element != SELF]
    for element, below in sorted(here):
        if not below or SELF in below:
            yield prefix + format_element(element)
    for element, below in sorted(here):
        if below:
            yield from paths(below, prefix + format_element(element))


def format_element(element: str) -> str:
    """A path element as messages name it."""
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
    """Why a decoded value is not a valid field set. Elements of an unknown kind come from a later version and are allowed."""
    if not isinstance(fields, dict):
        return "it must be an object"
    for element, below in fields.items():
        if element == SELF:
            continue
        if element[:2] in ("k:", "v:"):
            try:
                value = msgspec.json.decode(element[2:])
            except msgspec.DecodeError as error:
                return f"{element}: {error}"
            if element[0] == "k" and not isinstance(value, dict):
                return f"{element}: the keys must be an object"
        if (why := problem_of(below)) is not None:
            return f"{element}: {why}"
    return None


def without_unknown_elements(fields: Fields) -> Fields:
    """Without elements of a kind that this version does not know, and normalized as the module's docstring describes."""
    result: Fields = {}
    for element, below in fields.items():
        if element == SELF:
            result[SELF] = LEAF
        elif element[:2] in _KINDS:
            inner = without_unknown_elements(below)
            result[element] = LEAF if inner.keys() == {SELF} else inner
    return result
