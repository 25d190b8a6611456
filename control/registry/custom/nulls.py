"""Finds the nulls in a custom resource that its schema forbids."""

from __future__ import annotations

from typing import Any

from control.registry.custom.schema import StructuralSchema


def invalid_nulls(schema: StructuralSchema, value: Any) -> list[tuple[dict[str, Any], str]]:
    """Return the parent and the name of each null field that has a type, is not nullable and has no default."""
    nulls = []
    if isinstance(value, list) and schema.items is not None:
        for item in value:
            nulls += invalid_nulls(schema.items, item)
    elif isinstance(value, dict):
        for name, child in value.items():
            if child is not None and not isinstance(child, dict | list):
                continue
            child_schema = schema.properties.get(name) or schema.extra
            if not isinstance(child_schema, StructuralSchema):
                continue
            if child is not None:
                nulls += invalid_nulls(child_schema, child)
            elif _forbids_null(child_schema):
                nulls.append((value, name))
    return nulls


def _forbids_null(schema: StructuralSchema) -> bool:
    has_type = bool(schema.type) or schema.int_or_string
    return has_type and not schema.nullable and "default" not in schema.raw
