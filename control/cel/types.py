"""CEL's types, as far as they are known before a rule runs.

`DYN` fits everything. A type of objects knows its fields; a value of a declared type may be represented differently in
JSON and in CEL (a time is a string in JSON, a double may look like an integer): `adapter` returns the function that
converts a value to CEL's representation when it is read.
"""

from __future__ import annotations

import base64
import datetime as dt
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from control.cel.values import EvaluationError, UInt, parse_duration_format, parse_timestamp


@dataclass(frozen=True, eq=False, slots=True)
class Type:
    """A CEL type.

    Attributes:
    kind: "int", "string", …, "list", "map", "object", "optional", "dyn", "type", or a type parameter ("T", "K", "V").
    args: of a list or an optional the item's type; of a map the key's and the value's.
    name: what messages call a type of objects.
    fields: of a type of objects.
    list_type, list_keys: x-kubernetes-list-type and its keys: sets are equal in any order, maps by their keys.
    """

    kind: str
    args: tuple[Type, ...] = ()
    name: str = ""
    fields: Mapping[str, Type] = field(default_factory=dict)
    list_type: str = ""
    list_keys: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.kind in ("list", "map", "optional"):
            shown = {"optional": "optional_type"}.get(self.kind, self.kind)
            return f"{shown}({', '.join(map(str, self.args))})"
        if self.kind == "object":
            return self.name or "object"
        return {
            "timestamp": "google.protobuf.Timestamp",
            "duration": "google.protobuf.Duration",
            "null": "null",
        }.get(self.kind, self.kind)

    @property
    def item(self) -> Type:
        return self.args[0] if self.kind in ("list", "optional") else self.args[1]


BOOL, INT, UINT, DOUBLE = Type("bool"), Type("int"), Type("uint"), Type("double")
STRING, BYTES, NULL, DYN = Type("string"), Type("bytes"), Type("null"), Type("dyn")
TIMESTAMP, DURATION, TYPE = Type("timestamp"), Type("duration"), Type("type")
QUANTITY, URL, IP, CIDR, FORMAT = Type("quantity"), Type("url"), Type("ip"), Type("cidr"), Type("format")
SEMVER = Type("semver")
PARAMETERS: Final = frozenset("TKV")
T, K, V = Type("T"), Type("K"), Type("V")


def list_of(item: Type) -> Type:
    return Type("list", (item,))


def map_of(key: Type, value: Type) -> Type:
    return Type("map", (key, value))


def optional_of(item: Type) -> Type:
    return Type("optional", (item,))


def is_assignable(wanted: Type, given: Type, bound: dict[str, Type]) -> bool:
    """Whether a value of type `given` may be used where `wanted` is expected; binds type parameters."""
    if wanted.kind in PARAMETERS:
        known = bound.get(wanted.kind)
        if known is None or known.kind == "dyn":
            bound[wanted.kind] = given
            return True
        return is_assignable(known, given, bound)
    if wanted.kind == "dyn" or given.kind == "dyn":
        return True
    if wanted.kind != given.kind:
        # What may be null is declared by the type it has otherwise.
        return given.kind == "null" and wanted.kind in ("object", "timestamp", "duration", "optional")
    if wanted.kind == "object":
        return wanted is given or not wanted.name or wanted.name == given.name
    return all(is_assignable(one, other, bound) for one, other in zip(wanted.args, given.args, strict=True))


def bind(result: Type, bound: Mapping[str, Type]) -> Type:
    """A result's type with its parameters filled in."""
    if result.kind in PARAMETERS:
        return bound.get(result.kind, DYN)
    if not result.args:
        return result
    return Type(result.kind, tuple(bind(one, bound) for one in result.args))


def joined(one: Type, other: Type) -> Type:
    """The type of a value that has either of two types."""
    if one.kind == "dyn" or other.kind == "dyn" or not is_assignable(one, other, {}):
        return other if one.kind == "null" else one if other.kind == "null" else DYN
    return one


def type_of(value: Any) -> Type:
    """The type of a run-time value."""
    match value:
        case None:
            return NULL
        case bool():
            return BOOL
        case UInt():
            return UINT
        case int():
            return INT
        case float():
            return DOUBLE
        case str():
            return STRING
        case bytes():
            return BYTES
        case list():
            return Type("list", (DYN,))
        case dict():
            return Type("map", (DYN, DYN))
        case dt.datetime():
            return TIMESTAMP
        case dt.timedelta():
            return DURATION
        case Type():
            return TYPE
    return Type(getattr(value, "CEL", "dyn"), (DYN,) if getattr(value, "CEL", "") == "optional" else ())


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
    dt.datetime: "timestamp",
    dt.timedelta: "duration",
    Type: "type",
}


def kind_of(value: Any) -> str:
    """The kind of a run-time value, by its Python type."""
    kind = _KINDS.get(type(value))
    return kind if kind is not None else getattr(value, "CEL", "dyn")


def is_of(wanted: Type, value: Any) -> bool:
    """Whether a run-time value has a type, as far as overload resolution needs to know."""
    if wanted.kind == "dyn" or wanted.kind in PARAMETERS:
        return True
    kind = kind_of(value)
    return kind == wanted.kind or (wanted.kind == "object" and kind == "map")


def adapter(declared: Type) -> Callable[[Any], Any] | None:
    """The function that converts a JSON value of a declared type to CEL's representation; None: no conversion is needed."""
    match declared.kind:
        case "double":
            return lambda value: float(value) if type(value) is int else value
        case "timestamp":
            return lambda value: parse_timestamp(value) if isinstance(value, str) else value
        case "duration":
            return lambda value: parse_duration_format(value) if isinstance(value, str) else value
        case "bytes":
            return _bytes
        case "list":
            inner = adapter(declared.item)
            if inner is None:
                return None
            of = inner
            return lambda value: [of(one) for one in value] if isinstance(value, list) else value
        case "map":
            inner = adapter(declared.item)
            if inner is None:
                return None
            of_value = inner
            return lambda value: {k: of_value(v) for k, v in value.items()} if isinstance(value, dict) else value
    return None


def _bytes(value: Any) -> Any:
    if not isinstance(value, str):
        return value
    try:
        return base64.b64decode(value, validate=True)
    except ValueError:
        raise EvaluationError("the value is not base64") from None
