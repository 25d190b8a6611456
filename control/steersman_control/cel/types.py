"""CEL's static types.

`DYN` is compatible with every type. Some values are represented differently in JSON and in CEL: a timestamp is a string
in JSON, and a double may look like an integer. `adapter` returns the function that converts such a value when it is read.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from steersman_control.cel.times import Duration, Timestamp, parse_date_or_timestamp, parse_duration_format
from steersman_control.cel.values import EvaluationError, Optional, UInt

_RUN_TIME_NAMES: Final = {
    "null": "null_type",
    "optional": "optional_type",
    "timestamp": "google.protobuf.Timestamp",
    "duration": "google.protobuf.Duration",
    "quantity": "kubernetes.Quantity",
    "url": "kubernetes.URL",
    "semver": "kubernetes.Semver",
    "format": "kubernetes.NamedFormat",
    "ip": "net.IP",
    "cidr": "net.CIDR",
}
_NULLABLE: Final = frozenset(("object", *_RUN_TIME_NAMES))


@dataclass(frozen=True, eq=False, slots=True)
class Type:
    """A CEL type.

    Attributes:
        kind: "int", "string", …, "list", "map", "object", "optional", "dyn", "type", or a parameter ("T", "K", "V").
        args: the item type of a list or optional, the key and value types of a map, or what a type value stands for.
        name: an object type's name, for messages.
        fields: an object type's fields.
        list_type, list_keys: x-kubernetes-list-type and its keys. Lists of type set or map compare equal in any order.
        null_is_absent: whether a field that is null counts as not set, as in the objects of a schema.
        has_special_equality: whether values that differ in JSON can be equal. See `equality`.
    """

    kind: str
    args: tuple[Type, ...] = ()
    name: str = ""
    fields: Mapping[str, Type] = field(default_factory=dict)
    list_type: str = ""
    list_keys: tuple[str, ...] = ()
    null_is_absent: bool = False
    has_special_equality: bool = field(init=False)

    def __post_init__(self) -> None:
        parts = (*self.args, *self.fields.values())
        is_special = self.list_type in ("set", "map") or self.kind in ("timestamp", "duration")
        object.__setattr__(self, "has_special_equality", is_special or any(part.has_special_equality for part in parts))

    def __str__(self) -> str:
        if self.args:
            return f"{self.run_time_name}({', '.join(map(str, self.args))})"
        if self.kind == "object":
            return self.name or "object"
        return "null" if self.kind == "null" else self.run_time_name

    @property
    def run_time_name(self) -> str:
        return _RUN_TIME_NAMES.get(self.kind, self.kind)

    @property
    def item(self) -> Type:
        return self.args[0] if self.kind in ("list", "optional") else self.args[1]


BOOL, INT, UINT, DOUBLE = Type("bool"), Type("int"), Type("uint"), Type("double")
STRING, BYTES, NULL, DYN = Type("string"), Type("bytes"), Type("null"), Type("dyn")
TIMESTAMP, DURATION, TYPE = Type("timestamp"), Type("duration"), Type("type")
QUANTITY, URL, IP, CIDR, FORMAT = Type("quantity"), Type("url"), Type("ip"), Type("cidr"), Type("format")
SEMVER = Type("semver")
# A type that is still open, like the item type of `[]`. Unlike DYN, it becomes the type that it is combined with.
UNBOUND: Final = Type("dyn")
PARAMETERS: Final = frozenset("TKV")
T, K, V = Type("T"), Type("K"), Type("V")


def list_of(item: Type) -> Type:
    return Type("list", (item,))


def map_of(key: Type, value: Type) -> Type:
    return Type("map", (key, value))


def optional_of(item: Type) -> Type:
    return Type("optional", (item,))


def is_assignable(expected: Type, actual: Type, bindings: dict[str, Type]) -> bool:
    """Whether type `actual` can be used where `expected` is required. Records type parameters in `bindings`."""
    if expected.kind in PARAMETERS:
        bound_type = bindings.get(expected.kind, UNBOUND)
        bindings[expected.kind] = joined(bound_type, actual)
        return is_assignable(bound_type, actual, bindings)
    if expected.kind == "dyn" or actual.kind == "dyn":
        return True
    if expected.kind != actual.kind:
        return actual.kind == "null" and expected.kind in _NULLABLE
    if expected.kind == "type":
        return True
    if expected.kind == "object":
        return expected is actual or not expected.name or expected.name == actual.name
    return all(is_assignable(left, right, bindings) for left, right in zip(expected.args, actual.args, strict=True))


def are_compatible(left: Type, right: Type) -> bool:
    return is_assignable(left, right, {}) or is_assignable(right, left, {})


def is_equivalent(left: Type, right: Type) -> bool:
    """Whether two types are the same. DYN is the same only as itself."""
    if left is UNBOUND or right is UNBOUND:
        return True
    return left.kind == right.kind and left.name == right.name and all(map(is_equivalent, left.args, right.args))


def bind(result: Type, bindings: Mapping[str, Type], unbound: Type) -> Type:
    """Substitute the bound types for the type parameters in a result type, and `unbound` for the other parameters."""
    if result.kind in PARAMETERS:
        return bindings.get(result.kind, unbound)
    if not result.args:
        return result
    return Type(result.kind, tuple(bind(arg, bindings, unbound) for arg in result.args))


def resolved(kind: Type) -> Type:
    """Replace UNBOUND with DYN."""
    if kind is UNBOUND:
        return DYN
    return replace(kind, args=tuple(map(resolved, kind.args))) if kind.args else kind


def joined(left: Type, right: Type) -> Type:
    """Return the common type of two types, or DYN if there is none."""
    if left is UNBOUND or right is UNBOUND:
        return right if left is UNBOUND else left
    if left.kind == "null" or right.kind == "null":
        return right if left.kind == "null" else left
    if left.kind != right.kind or not is_assignable(left, right, {}):
        return DYN
    if left.kind == "type" or not left.args:
        return left
    return replace(left, args=tuple(map(joined, left.args, right.args)))


LIST, MAP = list_of(DYN), map_of(DYN, DYN)
# The types that an expression can name. Types compare by identity, so each kind has one run-time type.
NAMED: Final = {
    known.run_time_name: known
    for known in (
        NULL,
        BOOL,
        INT,
        UINT,
        DOUBLE,
        STRING,
        BYTES,
        LIST,
        MAP,
        TIMESTAMP,
        DURATION,
        TYPE,
        IP,
        CIDR,
        optional_of(DYN),
    )
}
_RUN_TIME_TYPES: Final = {known.kind: known for known in NAMED.values()}


def type_of(value: Any) -> Type:
    """Return the type of a run-time value."""
    kind = "map" if isinstance(value, dict) else kind_of(value)
    return _RUN_TIME_TYPES.get(kind) or _RUN_TIME_TYPES.setdefault(kind, Type(kind))


_KINDS: Final[dict[type, str]] = {
    type(None): "null",
    bool: "bool",
    int: "int",
    UInt: "uint",
    float: "double",
    str: "string",
    bytes: "bytes",
    list: "list",
    dict: "map",
    Timestamp: "timestamp",
    Duration: "duration",
    Type: "type",
}


def kind_of(value: Any) -> str:
    """Return the kind of a run-time value, by its Python type."""
    kind = _KINDS.get(type(value))
    return kind if kind is not None else getattr(value, "CEL", "dyn")


def is_of(expected: Type, value: Any) -> bool:
    """Whether a run-time value has a type, as far as overload resolution needs to know."""
    if expected.kind == "dyn" or expected.kind in PARAMETERS:
        return True
    kind = kind_of(value)
    if kind == expected.kind == "list" and value:
        return is_of(expected.item, value[0]) or expected.item.kind == "list"  # `flatten` accepts any items
    return kind == expected.kind or (expected.kind == "object" and kind == "map")


def adapter(declared: Type) -> Callable[[Any], Any] | None:
    """Return a function that converts a JSON value to its CEL representation, or None if no conversion is needed."""
    match declared.kind:
        case "double":
            return lambda value: float(value) if type(value) is int else value
        case "timestamp":
            return lambda value: parse_date_or_timestamp(value) if isinstance(value, str) else value
        case "duration":
            return lambda value: parse_duration_format(value) if isinstance(value, str) else value
        case "bytes":
            return _bytes
        case "optional":
            value_adapter = adapter(declared.item)
            if value_adapter is None:
                return None
            convert_present = value_adapter
            return lambda value: Optional(True, convert_present(value.value)) if value and value.present else value
        case "list":
            item_adapter = adapter(declared.item)
            if item_adapter is None:
                return None
            convert_item = item_adapter
            return lambda value: [convert_item(item) for item in value] if isinstance(value, list) else value
        case "map":
            item_adapter = adapter(declared.item)
            if item_adapter is None:
                return None
            convert_value = item_adapter
            return lambda value: {k: convert_value(v) for k, v in value.items()} if isinstance(value, dict) else value
    return None


def _bytes(value: Any) -> Any:
    if not isinstance(value, str):
        return value
    try:
        return base64.b64decode(value, validate=True)
    except ValueError:
        raise EvaluationError("the value is not base64") from None


def to_json(value: Any) -> Any:
    """Convert a CEL value to JSON. Raises EvaluationError if it has no JSON representation."""
    match value:
        case dict():
            return {str(key): to_json(item) for key, item in value.items()}
        case list():
            return [to_json(item) for item in value]
        case Timestamp() | Duration():
            return str(value)
        case bytes():
            return base64.b64encode(value).decode()
        case UInt():
            return int(value)
        case None | bool() | int() | float() | str():
            return value
    raise EvaluationError(f"a value of type {kind_of(value)} cannot be stored in an object")
