"""How a kind's values divide into fields that can have different owners.

A `Shape` is derived from a `Schema` lazily, node by node, because a Pod's schema has 1,000 nodes and a typical Pod uses
40. It caches what `walks` needs: each field's path element and shape, and which of these kinds the node is:

    LEAF      owned as one value: scalars, and atomic lists, maps and structs
    OBJECT    a struct: its fields have owners, the struct itself has none
    MAP       a map: every key has an owner, and the map too
    LIST      items identified by their keys (list-type map)
    SET       items identified by their value
    DEDUCED   no schema (preserve-unknown-fields): objects are treated as maps, and everything else as a leaf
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

# Metadata that cannot be owned, because the server writes it or it identifies the object.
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


class FieldShape:
    """A field of an object: its path element, its shape, whether Go always writes it."""

    __slots__ = ("always_present", "element", "shape")

    def __init__(self, element: str, shape: Shape, always_present: bool) -> None:
        self.element = element
        self.shape = shape
        self.always_present = always_present


class _LazyFields(dict[str, FieldShape | None]):
    """The fields of an object, each resolved from the schema at its first lookup."""

    __slots__ = ("_resolve",)

    def __init__(self, resolve: Callable[[str], FieldShape | None]) -> None:
        self._resolve = resolve

    def __missing__(self, name: str) -> FieldShape | None:
        return self._resolve(name)


class Shape:
    """One node of a kind's tree.

    Attributes:
        fields: an OBJECT's fields by name. A field that is unknown or cannot be owned maps to None.
    """

    __slots__ = ("_is_go_struct", "_item", "fields", "kind", "schema")

    def __init__(self, schema: Schema, *, is_go_struct: bool) -> None:
        self.schema = schema
        self.kind = _kind(schema)
        self._is_go_struct = is_go_struct
        self.fields = _LazyFields(self._resolve)
        self._item: Shape | None = None

    def _resolve(self, name: str) -> FieldShape | None:
        field = self.schema.fields.get(name)
        if field is None and not self.schema.open:
            self.fields[name] = None
            return None
        field_shape = self._new_field(name, field)
        if field is not None:  # names that the schema does not know are not cached: there could be any number of them
            self.fields[name] = field_shape
        return field_shape

    def _new_field(self, name: str, field: Field | None) -> FieldShape:
        if field is None:
            return FieldShape(f"f:{name}", _SCHEMALESS, always_present=False)
        always_present = self._is_go_struct and (field.required or field.emptiness is Emptiness.WRITTEN)
        return FieldShape(f"f:{name}", Shape(field.schema, is_go_struct=self._is_go_struct), always_present)

    def keeps(self, name: str) -> bool:  # noqa: ARG002 - RootShape uses it
        """Whether a field stays even when nobody owns anything in it."""
        return False

    @property
    def item(self) -> Shape:
        """The shape of the items of a MAP, LIST or SET."""
        if self._item is None:
            schema = self.schema.item
            self._item = _SCHEMALESS if schema is None else Shape(schema, is_go_struct=self._is_go_struct)
        return self._item

    def element(self, member: Any) -> str:
        """Return the path element of a LIST's or SET's member. Raises KeyMissingError."""
        if self.kind == SET:
            if isinstance(member, dict | list) or member is None:
                raise KeyMissingError(f"associative list without keys has an element that's {_type_name(member)}")
            return f"v:{_encode(member).decode()}"
        keys = self.schema.list_keys
        if not isinstance(member, dict):
            raise KeyMissingError(f"associative list with keys may not have {_type_name(member)} as an element")
        if len(keys) == 1:
            name = keys[0]
            value = member.get(name)
            if type(value) is str and value.isalnum():
                return f'k:{{"{name}":"{value}"}}'
        key_values = {}
        for name in keys:
            value = member.get(name)
            if value is None:
                value = self.schema.key_defaults.get(name)
            if value is None:
                raise KeyMissingError(
                    f'associative list with keys has an element that omits key field "{name}" (and doesn\'t have default value)'
                )
            key_values[name] = value
        return f"k:{_encode(key_values).decode()}"


def _type_name(value: Any) -> str:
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


_SCHEMALESS: Final = Shape(Schema("any", open=True), is_go_struct=False)
UNOWNED_SHAPE: Final = Shape(Schema("string"), is_go_struct=False)  # for fields that are unknown or cannot be owned


class RootShape(Shape):
    """The shape of a whole object, without the fields that nobody can own."""

    def keeps(self, name: str) -> bool:
        return name == "metadata"  # it holds fields that nobody can own

    def _new_field(self, name: str, field: Field | None) -> FieldShape:
        field_shape = super()._new_field(name, field)
        if name == "metadata" and field is not None:
            field_shape.shape = _MetadataShape(field.schema, is_go_struct=self._is_go_struct)
            field_shape.always_present = True
        return field_shape

    def _resolve(self, name: str) -> FieldShape | None:
        if name in ("apiVersion", "kind"):
            self.fields[name] = None
            return None
        return super()._resolve(name)


class _MetadataShape(Shape):
    def _resolve(self, name: str) -> FieldShape | None:
        if name in UNOWNED_METADATA:
            self.fields[name] = None
            return None
        return super()._resolve(name)


def shape_of(schema: Schema, *, custom: bool = False) -> Shape:
    """Return the shape of a whole object. `custom`: the kind is not a Go struct, so no field exists unless it is set."""
    return RootShape(schema, is_go_struct=not custom)


def members(shape: Shape, values: list[Any]) -> Mapping[str, list[Any]]:
    """Group a LIST's or SET's items by path element, in order. Duplicates share a group. Raises KeyMissingError."""
    by_element: dict[str, list[Any]] = {}
    for value in values:
        by_element.setdefault(shape.element(value), []).append(value)
    return by_element
