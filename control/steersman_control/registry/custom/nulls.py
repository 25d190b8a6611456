"""Finds the nulls in a custom resource that its schema forbids."""

from __future__ import annotations

from typing import Any, NamedTuple

from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import at


class NullField(NamedTuple):
    """A field that is null, although it has a type, is not nullable and has no default."""

    parent: dict[str, Any]
    name: str
    path: str


def invalid_nulls(schema: StructuralSchema, value: Any, path: str = "") -> list[NullField]:
    """Return the forbidden nulls in a value, at any depth."""
    nulls = []
    if isinstance(value, list) and schema.items is not None:
        for index, item in enumerate(value):
            nulls += invalid_nulls(schema.items, item, at(path, index))
    elif isinstance(value, dict):
        for name, child in value.items():
            if child is not None and not isinstance(child, dict | list):
                continue
            child_schema = schema.properties.get(name) or schema.extra
            if not isinstance(child_schema, StructuralSchema):
                continue
            if child is not None:
                nulls += invalid_nulls(child_schema, child, at(path, name))
            elif _forbids_null(child_schema):
                nulls.append(NullField(value, name, at(path, name)))
    return nulls


def _forbids_null(schema: StructuralSchema) -> bool:
    has_type = bool(schema.type) or schema.int_or_string
    return has_type and not schema.nullable and "default" not in schema.raw
