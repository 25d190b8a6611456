"""Warnings about a valid CustomResourceDefinition: parts of it that have no effect."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.document import Document
from steersman_control.registry.custom import columns
from steersman_control.registry.custom.formats import is_string_format
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import CAUSE_LIMIT, format_value

NUMBER_FORMATS: Final = {"integer": ("int32", "int64"), "number": ("float", "double")}


def definition_warnings(definition: Document, old: Document | None) -> list[str]:
    """Return the warnings. Those about schemas are not repeated if the old definition had them too."""
    schema_warnings = _of_schemas(definition) - (set() if old is None else _of_schemas(old))
    return sorted(schema_warnings)[:CAUSE_LIMIT] + columns.warnings(definition)


def _of_schemas(definition: Document) -> set[str]:
    warnings: set[str] = set()
    for version in definition["spec"]["versions"]:
        warnings.update(_of_node(StructuralSchema.of((version.get("schema") or {}).get("openAPIV3Schema") or {})))
    return warnings


def _of_node(node: StructuralSchema) -> Iterator[str]:
    format_name = node.raw.get("format")
    if format_name and not _is_known_format(node.type, str(format_name)):
        yield f"unrecognized format {format_value(format_name)}"
    if node.list_type == "set" and node.items is not None and node.items.type in ("object", "array"):
        yield (
            f'x-kubernetes-list-type: set for items of type "{node.items.type}" is not supported by server-side apply '
            "or CEL validation rules"
        )
    for child in node.children():
        yield from _of_node(child)


def _is_known_format(type_name: str, format_name: str) -> bool:
    if type_name in ("", "string"):
        return is_string_format(format_name)
    return format_name in NUMBER_FORMATS.get(type_name, ())
