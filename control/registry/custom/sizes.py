"""How large the values of a schema node can be in a request, for estimating the cost of rules.

Source: Kubernetes' SchemaDeclType (k8s.io/apiserver, cel/common/schemas.go). Where the schema sets no bound, the size of a
request does: as many members, each as short as can be.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final

from control.cel import escaped, unescaped
from control.registry.custom.schema import StructuralSchema

REQUEST_BYTES: Final = 3 << 20  # what Kubernetes takes at most; ours is no larger
CHARACTER_BYTES: Final = 4  # at most, of one character
# The minimum and maximum JSON size in bytes of strings with a known format.
_FORMATS: Final = {"duration": (3, 32), "date": (12, 12), "date-time": (21, 32)}
_LEAST: Final = {"string": 2, "boolean": 4, "integer": 1, "number": 1, "array": 2}


@lru_cache(1 << 14)
def least(schema: StructuralSchema) -> int:
    """The fewest bytes that a value takes."""
    if schema.int_or_string:
        return 1
    if schema.type == "string":
        return _FORMATS.get(str(schema.raw.get("format")), (2, 0))[0]
    if schema.type != "object" or isinstance(schema.extra, StructuralSchema):
        return _LEAST.get(schema.type, 2)
    needed = [(name, schema.properties.get(name)) for name in schema.raw.get("required") or ()]
    return 2 + sum(
        len(name) + 4 + least(place) for name, place in needed if place is not None and "default" not in place.raw
    )


def most(schema: StructuralSchema) -> int:
    """The most members or characters of a value; 0 for other types."""
    raw, format_name = schema.raw, str(schema.raw.get("format"))
    if schema.int_or_string or schema.type == "string":
        if format_name in _FORMATS and not schema.int_or_string:
            return _FORMATS[format_name][1]
        if "maxLength" in raw:
            return max(int(raw["maxLength"]), 0) * (1 if format_name == "byte" else CHARACTER_BYTES)
        if raw.get("enum") and format_name != "byte" and not schema.int_or_string:
            return max(len(value) if isinstance(value, str) else 0 for value in raw["enum"])
        return REQUEST_BYTES - 2
    if schema.type == "array" and schema.items is not None:
        return max(int(raw["maxItems"]), 0) if "maxItems" in raw else (REQUEST_BYTES - 2) // (least(schema.items) + 1)
    if schema.type == "object" and isinstance(schema.extra, StructuralSchema):
        if "maxProperties" in raw:
            return max(int(raw["maxProperties"]), 0)
        return (REQUEST_BYTES - 2) // (least(schema.extra) + 6)
    return 0


_TEXT: Final = StructuralSchema({"type": "string"})
_NAMES: Final = StructuralSchema({"type": "object"}, {"name": _TEXT, "generateName": _TEXT})
_IMPLICIT: Final = {"apiVersion": _TEXT, "kind": _TEXT, "metadata": _NAMES}


def size_of(schema: StructuralSchema, *, root: bool) -> Callable[[tuple[str, ...]], int | None]:
    """A function that finds a value's size by its path, which begins with the variable's name."""

    def find(path: tuple[str, ...]) -> int | None:
        place, whole = schema, root or schema.embedded
        for name in path[1:]:
            below: StructuralSchema | bool | None
            if name in ("@items", "@values"):
                below = place.items or place.extra
            elif name == "@keys":
                return 0 if isinstance(place.extra, StructuralSchema) else None  # as Kubernetes counts them
            else:
                known = unescaped(name)
                below = _IMPLICIT.get(known) if whole and known in _IMPLICIT else place.properties.get(known)
                if escaped(known) is None:
                    below = None
            if not isinstance(below, StructuralSchema):
                return None
            place, whole = below, below.embedded
        return most(place)

    return find
