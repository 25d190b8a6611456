"""How a kind's values divide into fields that can have different owners.

A `Shape` is derived from a `Schema` lazily, node by node, because a Pod's schema has 1,000 nodes and a typical Pod uses
40. It caches what the walks over a document need: each field's path element and shape, and which of these kinds the node is:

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

from steersman_control.registry.emptiness import Emptiness, is_sent_as_null
from steersman_control.registry.schemas import Schema


class Kind(IntEnum):
    LEAF = 0
    OBJECT = 1
    MAP = 2
    LIST = 3
    SET = 4
    DEDUCED = 5


LEAF, OBJECT, MAP, LIST, SET, DEDUCED = Kind
_CONTAINERS: Final[dict[Kind, Any]] = {OBJECT: dict, MAP: dict, DEDUCED: dict, LIST: list, SET: list}

# Required structs, maps and lists that Go tags with `omitempty`.
_REQUIRED_BUT_OMITTED: Final = frozenset(
    (
        "CounterSet.counters",
        "DeviceCounterConsumption.counters",
        "IPAddressSpec.parentRef",
        "ValidatingAdmissionPolicyBindingSpec.validationActions",
    )
)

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
    """A field of an object.

    Attributes:
        element: its path element.
        is_declared: whether the schema names it. Other fields are treated like the keys of a map.
        always_present: whether Go writes the field even if it is unset.
        unset: the value that Go writes then.
    """

    __slots__ = ("always_present", "element", "is_declared", "shape", "unset")

    def __init__(self, name: str, shape: Shape, *, is_declared: bool = True) -> None:
        self.element = f"f:{name}"
        self.shape = shape
        self.is_declared = is_declared
        self.always_present = False
        self.unset: Any = None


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
        container: the Python type of a value whose parts can have different owners. None for a LEAF.
        fields: an OBJECT's fields by name. A field that is unknown or cannot be owned maps to None.
        is_go_struct: whether the kind is built in. In a custom kind, no field exists unless it is set.
        is_open: whether an object may be applied with fields that its schema does not declare.
        key_defaults: the values of the keys that a LIST's item omits.
    """

    __slots__ = (
        "_declared",
        "_implicit_fields",
        "_item",
        "_opens_children",
        "container",
        "fields",
        "is_go_struct",
        "is_open",
        "key_defaults",
        "kind",
        "schema",
    )

    def __init__(self, schema: Schema, *, is_go_struct: bool, below_open: bool = False) -> None:
        """`below_open` says that an enclosing object preserves unknown fields."""
        self.schema = schema
        self.kind = _kind(schema)
        self.container: Any = _CONTAINERS.get(self.kind)
        self.is_go_struct = is_go_struct
        self.fields = _LazyFields(self._resolve)
        self.key_defaults = _key_defaults(schema) if self.kind == LIST else {}
        # Kubernetes accepts more fields in an apply than it stores, and prunes them afterwards.
        self._opens_children = schema.open or (below_open and not schema.definition)
        self.is_open = self._opens_children or not (schema.fields or is_go_struct)
        self._declared: dict[str, Shape] = {}
        self._item: Shape | None = None
        self._implicit_fields: dict[str, Any] | None = None

    def _child_shape(self, schema: Schema) -> Shape:
        return Shape(schema, is_go_struct=self.is_go_struct, below_open=self._opens_children)

    def declared(self, name: str) -> Shape | None:
        """Return the shape of a field that the schema declares, whether or not the field can be owned."""
        shape = self._declared.get(name)
        if shape is None and name in self.schema.fields:
            shape = self._declared[name] = self._child_shape(self.schema.fields[name].schema)
        return shape

    def _resolve(self, name: str) -> FieldShape | None:
        shape = self.declared(name)
        if shape is None:  # not cached, because there could be any number of unknown names
            return FieldShape(name, _SCHEMALESS, is_declared=False) if self.is_open else None
        field_shape = self.fields[name] = FieldShape(name, shape)
        if self.is_go_struct and _is_always_written(self.schema, name):
            field = self.schema.fields[name]
            field_shape.always_present = True
            field_shape.unset = field.zero if field.emptiness is Emptiness.WRITTEN else None
        return field_shape

    @property
    def implicit_fields(self) -> Mapping[str, Any]:
        """The field set of the nulls that Go writes for an OBJECT, and that a document may lack."""
        if self._implicit_fields is None:
            self._implicit_fields = {}
            for name, field in self.schema.fields.items():
                if self.is_go_struct and is_sent_as_null(self.schema.definition, name, field.schema.type):
                    self._implicit_fields[f"f:{name}"] = {}
        return self._implicit_fields

    def keeps(self, name: str) -> bool:  # noqa: ARG002 - RootShape uses it
        """Whether a field stays even when nobody owns anything in it."""
        return False

    def child(self, name: str) -> Shape:
        """Return the shape of an OBJECT's field, or of the value of a map's key."""
        if self.kind != OBJECT:
            return self.item
        field = self.fields[name]
        return _UNOWNED if field is None else field.shape

    @property
    def item(self) -> Shape:
        """The shape of the items of a MAP, LIST or SET."""
        if self._item is None:
            schema = self.schema.item
            self._item = _SCHEMALESS if schema is None else self._child_shape(schema)
        return self._item

    def element(self, member: Any) -> str:
        """Return the path element of a LIST's or SET's member. Raises KeyMissingError."""
        if self.kind == SET:
            if isinstance(member, dict | list) or member is None:
                raise KeyMissingError(f"associative list without keys has an element that's {_type_name(member)}")
            return f"v:{_encode(_canonical(member)).decode()}"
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
            if name in self.key_defaults and self.is_unset_key(value):
                key_values[name] = _canonical(self.key_defaults[name])
            elif name in member:
                key_values[name] = _canonical(value)
        if not key_values:
            raise KeyMissingError(
                f"associative list with keys has an element that omits all key fields {_encode(keys).decode()} "
                "(and doesn't have default values for any key fields)"
            )
        return f"k:{_encode(key_values).decode()}"

    def is_unset_key(self, value: Any) -> bool:
        """Whether defaulting will replace this value of a LIST's key."""
        return value is None or (value == "" and self.is_go_struct)

    def stored_element(self, member: Any) -> str:
        """Like `element`, but an item that was stored before its schema required keys is identified by its value."""
        try:
            return self.element(member)
        except KeyMissingError:
            return f"v:{_encode(member).decode()}"


def _canonical(value: Any) -> Any:
    """Return a key as Go writes it, so that 80.0 and 80 are the same key."""
    return int(value) if type(value) is float and value.is_integer() else value


def _is_always_written(struct: Schema, name: str) -> bool:
    """Whether Go writes a field of a built-in struct even if it is unset."""
    field = struct.fields[name]
    if field.required:
        return f"{struct.name}.{name}" not in _REQUIRED_BUT_OMITTED
    return field.emptiness is Emptiness.WRITTEN or is_sent_as_null(struct.definition, name, field.schema.type)


def _key_defaults(schema: Schema) -> dict[str, Any]:
    """Return the defaults of a list's keys. In a Go struct, a key that is always written defaults to its zero value."""
    defaults = {}
    for name in schema.list_keys:
        field = schema.item.fields.get(name) if schema.item is not None else None
        if name in schema.key_defaults:
            defaults[name] = schema.key_defaults[name]
        elif field is not None and field.emptiness is Emptiness.WRITTEN:
            defaults[name] = field.zero
        elif schema.item is not None and schema.item.name == "LocalObjectReference":
            defaults[name] = ""
    return defaults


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
_UNOWNED: Final = Shape(Schema("string"), is_go_struct=False)  # for fields that are unknown or cannot be owned


class RootShape(Shape):
    """The shape of a whole object, without the fields that nobody can own."""

    def keeps(self, name: str) -> bool:
        return name == "metadata"  # it holds fields that nobody can own

    def _resolve(self, name: str) -> FieldShape | None:
        if name in ("apiVersion", "kind"):
            self.fields[name] = None
            return None
        if name != "metadata" or name not in self.schema.fields:
            return super()._resolve(name)
        shape = _MetadataShape(self.schema.fields[name].schema, is_go_struct=self.is_go_struct)
        field_shape = self.fields[name] = FieldShape(name, shape)
        field_shape.always_present = True
        field_shape.unset = {}
        return field_shape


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
