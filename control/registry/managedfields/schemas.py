"""How a kind's values divide into fields that can have different owners.

A `Shape` is made of a schema's `Schema` when it is first needed, one node at a time (a Pod's tree has 1,000 nodes, a
common Pod fills 40), and holds just what the walks look at: which of six kinds the node is, and for every field the
path element and the shape below, ready made.

    LEAF      one value: scalars, and what the schema calls atomic
    OBJECT    a struct: its fields have owners, the struct itself has none
    MAP       a map: every key has an owner, and the map too
    LIST      members told apart by keys (list-type map)
    SET       members told apart by their value
    DEDUCED   the schema does not say (preserve-unknown-fields): objects are maps, all else is one value
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import IntEnum
from typing import Any, Final

import msgspec

from control.registry.emptiness import Emptiness
from control.registry.schemas import Field, Schema


class Kind(IntEnum):
    LEAF = 0
    OBJECT = 1
    MAP = 2
    LIST = 3
    SET = 4
    DEDUCED = 5


LEAF, OBJECT, MAP, LIST, SET, DEDUCED = Kind

# metadata that the server writes, or that is the object's identity: nobody's.
UNOWNED_METADATA: Final = frozenset(
    (
        "name",
        "namespace",
        "creationTimestamp",
        "selfLink",
        "uid",
        "clusterName",
        "generation",
        "managedFields",
        "resourceVersion",
    )
)

_encode = msgspec.json.Encoder(order="sorted").encode


class KeyMissingError(ValueError):
    """A list's member has no key, or is of a type that cannot have one."""


class Place:
    """A field of an object: its path element, its shape, whether Go always writes it."""

    __slots__ = ("element", "shape", "solid")

    def __init__(self, element: str, shape: Shape, solid: bool) -> None:
        self.element = element
        self.shape = shape
        self.solid = solid


class _Places(dict[str, Place | None]):
    """The fields of an object, learned from the schema when they are first looked up."""

    __slots__ = ("_learn",)

    def __init__(self, learn: Callable[[str], Place | None]) -> None:
        self._learn = learn

    def __missing__(self, name: str) -> Place | None:
        return self._learn(name)


class Shape:
    """One node of a kind's tree.

    Attributes:
        places: of an OBJECT: its fields; None: the schema does not know them, or they are nobody's.
    """

    __slots__ = ("_by_value", "_item", "kind", "places", "schema")

    def __init__(self, schema: Schema, *, by_value: bool) -> None:
        self.schema = schema
        self.kind = _kind(schema)
        self._by_value = by_value
        self.places = _Places(self._learn)
        self._item: Shape | None = None

    def _learn(self, name: str) -> Place | None:
        field = self.schema.fields.get(name)
        if field is None and not self.schema.open:
            self.places[name] = None
            return None
        found = self._made(name, field)
        if field is not None:  # names that the schema does not know are not cached: there could be any number of them
            self.places[name] = found
        return found

    def _made(self, name: str, field: Field | None) -> Place:
        if field is None:
            return Place(f"f:{name}", _ANYTHING, solid=False)
        solid = self._by_value and (field.required or field.emptiness is Emptiness.WRITTEN)
        return Place(f"f:{name}", Shape(field.schema, by_value=self._by_value), solid)

    def keeps(self, name: str) -> bool:  # noqa: ARG002 - a whole object does
        """Whether a field stays even when nobody owns anything in it."""
        return False

    @property
    def item(self) -> Shape:
        """Of a MAP, LIST or SET: the members'."""
        if self._item is None:
            schema = self.schema.item
            self._item = _ANYTHING if schema is None else Shape(schema, by_value=self._by_value)
        return self._item

    def element(self, member: Any) -> str:
        """The path element of a LIST's or SET's member. Raises KeyMissingError."""
        if self.kind == SET:
            if isinstance(member, dict | list) or member is None:
                raise KeyMissingError(f"associative list without keys has an element that's {_what(member)}")
            return f"v:{_encode(member).decode()}"
        keys = self.schema.list_keys
        if not isinstance(member, dict):
            raise KeyMissingError(f"associative list with keys may not have {_what(member)} as an element")
        if len(keys) == 1:
            name = keys[0]
            value = member.get(name)
            if type(value) is str and value.isalnum():
                return f'k:{{"{name}":"{value}"}}'
        named = {}
        for name in keys:
            value = member.get(name)
            if value is None:
                value = self.schema.key_defaults.get(name)
            if value is None:
                raise KeyMissingError(
                    f'associative list with keys has an element that omits key field "{name}" (and doesn\'t have default value)'
                )
            named[name] = value
        return f"k:{_encode(named).decode()}"


def _what(value: Any) -> str:
    return {dict: "a map", list: "a list", type(None): "an explicit null"}.get(type(value), "a scalar")


def _kind(schema: Schema) -> Kind:
    match schema.type:
        case "object":
            return LEAF if schema.atomic else OBJECT
        case "map":
            return LEAF if schema.atomic else MAP
        case "array":
            if schema.list_type == "map" and schema.list_keys:
                return LIST
            return SET if schema.list_type == "set" else LEAF
        case "any":
            return DEDUCED if schema.open and not schema.atomic else LEAF
    return LEAF


_ANYTHING: Final = Shape(Schema("any", open=True), by_value=False)
UNOWNED_SHAPE: Final = Shape(Schema("string"), by_value=False)  # what no schema knows and nobody may own


class RootShape(Shape):
    """The shape of a whole object, without the fields that nobody can own."""

    def keeps(self, name: str) -> bool:
        return name == "metadata"  # it holds fields that nobody can own

    def _made(self, name: str, field: Field | None) -> Place:
        place = super()._made(name, field)
        if name == "metadata" and field is not None:
            place.shape = _MetadataShape(field.schema, by_value=self._by_value)
            place.solid = True
        return place

    def _learn(self, name: str) -> Place | None:
        if name in ("apiVersion", "kind"):
            self.places[name] = None
            return None
        return super()._learn(name)


class _MetadataShape(Shape):
    def _learn(self, name: str) -> Place | None:
        if name in UNOWNED_METADATA:
            self.places[name] = None
            return None
        return super()._learn(name)


def shape_of(schema: Schema, *, custom: bool = False) -> Shape:
    """The shape of a whole object. `custom`: the kind is not a Go struct, so no field exists unless it is set."""
    return RootShape(schema, by_value=not custom)


def members(shape: Shape, values: list[Any]) -> Mapping[str, list[Any]]:
    """A LIST's or SET's members by path element, in order; more than one where they can't be told apart. Raises
    KeyMissingError.
    """
    found: dict[str, list[Any]] = {}
    for value in values:
        found.setdefault(shape.element(value), []).append(value)
    return found
