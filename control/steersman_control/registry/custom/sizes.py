"""How large the values of a schema node can be in a request, for estimating the cost of rules.

Source: Kubernetes' SchemaDeclType (k8s.io/apiserver, cel/common/schemas.go). If the schema sets no bound, the estimate
assumes that the largest allowed request is filled with the smallest possible items.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final

from steersman_control.cel import is_reserved, unescaped
from steersman_control.registry.custom.ruletypes import declares_metadata, has_type
from steersman_control.registry.custom.schema import IMPLICIT, StructuralSchema
from steersman_control.registry.formats import SUBDOMAIN_MAX

REQUEST_BYTES: Final = 3 << 20  # Kubernetes' request size limit; ours is no larger
CHARACTER_BYTES: Final = 4  # the longest UTF-8 character
# The minimum and maximum JSON size in bytes of strings with a known format.
_FORMATS: Final = {"duration": (3, 32), "date": (12, 12), "date-time": (21, 32)}
_MIN_BYTES: Final = {"string": 2, "boolean": 4, "integer": 1, "number": 1, "array": 2}


@lru_cache(1 << 14)
def min_json_bytes(schema: StructuralSchema) -> int:
    """Return the size of the shortest JSON value that matches a schema."""
    if schema.int_or_string:
        return 1
    if schema.type == "string":
        return _FORMATS.get(str(schema.raw.get("format")), (2, 0))[0]
    if schema.type != "object" or isinstance(schema.extra, StructuralSchema):
        return _MIN_BYTES.get(schema.type, 2)
    required = [(name, schema.properties.get(name)) for name in schema.raw.get("required") or ()]
    return 2 + sum(
        len(name) + 4 + min_json_bytes(child)
        for name, child in required
        if child is not None and has_type(child) and "default" not in child.raw
    )


def max_size(schema: StructuralSchema) -> int:
    """Return the maximum length of a string, list or map, or 0 for other types."""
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
        return (
            max(int(raw["maxItems"]), 0)
            if "maxItems" in raw
            else (REQUEST_BYTES - 2) // (min_json_bytes(schema.items) + 1)
        )
    if schema.type == "object" and isinstance(schema.extra, StructuralSchema):
        if "maxProperties" in raw:
            return max(int(raw["maxProperties"]), 0)
        return (REQUEST_BYTES - 2) // (min_json_bytes(schema.extra) + 6)
    return 0


def _string(limit: int, declared: StructuralSchema | None) -> StructuralSchema:
    own_limit = limit if declared is None else declared.raw.get("maxLength", limit)
    return StructuralSchema({"type": "string", "maxLength": min(limit, own_limit)})


def _property(node: StructuralSchema, name: str, *, is_resource: bool) -> StructuralSchema | None:
    """Return a property's schema. Every resource has a kind, an apiVersion and a name."""
    declared = node.properties.get(name)
    if not is_resource or name not in IMPLICIT or declares_metadata(node):
        return declared
    if name != "metadata":
        return StructuralSchema({"type": "string"})
    fields = {} if declared is None else declared.properties
    names = {
        "name": _string(SUBDOMAIN_MAX, fields.get("name")),
        "generateName": _string(SUBDOMAIN_MAX - 1, fields.get("generateName")),
    }
    return StructuralSchema({"type": "object"}, names)


def size_of(schema: StructuralSchema, *, root: bool) -> Callable[[tuple[str, ...]], int | None]:
    """Return a function that looks up a value's maximum size by its path, which begins with the variable's name."""

    def find(path: tuple[str, ...]) -> int | None:
        node, is_resource = schema, root or schema.embedded
        for name in path[1:]:
            child: StructuralSchema | bool | None
            if name in ("@items", "@values"):
                child = node.items or node.extra
            elif name == "@keys":
                return 0 if isinstance(node.extra, StructuralSchema) else None  # as Kubernetes counts them
            else:
                # Kubernetes does not find a reserved word that is not escaped.
                child = None if is_reserved(name) else _property(node, unescaped(name), is_resource=is_resource)
            if not isinstance(child, StructuralSchema):
                return None
            node, is_resource = child, child.embedded
        return max_size(node)

    return find
