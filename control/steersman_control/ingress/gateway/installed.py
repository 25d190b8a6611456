"""Adapts to the Gateway API definitions that a user has installed, which may be older or newer than the built-in ones.

A status is reduced to what the installed schema accepts. In the other direction, a spec may have fields that the
built-in schema lacks, and that the proxies therefore ignore. Pure.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any

from steersman.document import Document
from steersman_control.ingress.gateway.definitions import Schema, definitions
from steersman_control.registry.custom.schema import StructuralSchema


def fitted(value: Any, schema: Mapping[str, Any]) -> Any:
    """Return a part of a status as a schema stores it: with its defaults, and without what it has no place for."""
    if isinstance(value, list):
        item_schema = schema.get("items", {})
        items = [fitted(item, item_schema) for item in value]
        if "enum" in item_schema:
            items = [item for item in items if item in item_schema["enum"]]
        return items[: schema.get("maxItems")]
    if not isinstance(value, dict):
        return value
    if schema.get("type") == "string" and "name" in value:
        return value["name"]  # before version 1.2, supportedFeatures was a list of names
    if "properties" not in schema:
        return value
    result = {name: item for name, item in value.items() if schema.get("x-kubernetes-preserve-unknown-fields")}
    for name, field in schema["properties"].items():
        if name in value:
            result[name] = fitted(value[name], field)
        elif "default" in field:
            result[name] = field["default"]
    return result


def ignored_fields(kind: str, document: Document) -> list[str]:
    """Return the paths of the fields of an object's spec that are not implemented. The document is pruned."""
    paths: list[str] = []
    _built_in_specs()[kind].prune(document.get("spec"), "spec", paths)
    return paths


def status_schema(version: Mapping[str, Any]) -> Schema:
    """Return the schema of the status in one of a definition's versions, or {} if it has none."""
    schema: Schema = _properties(version).get("status", {})
    return schema


def _properties(version: Mapping[str, Any]) -> Any:
    return version.get("schema", {}).get("openAPIV3Schema", {}).get("properties", {})


@cache
def _built_in_specs() -> dict[str, StructuralSchema]:
    specs = (definition["spec"] for definition in definitions())
    return {spec["names"]["kind"]: StructuralSchema.of(_properties(spec["versions"][0])["spec"]) for spec in specs}
