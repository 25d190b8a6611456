"""Reads OpenAPI schemas."""

from __future__ import annotations

from tests.differential.engine.documents import FieldPath, Json, walk

MAX_DEPTH = 16  # some schemas contain themselves


def resolve_references(schema: Json, schemas: Json, depth: int = 0) -> Json:
    """Return a copy in which each reference is replaced with its target."""
    reference = schema.get("$ref") or (schema.get("allOf") or [{}])[0].get("$ref")
    if reference:
        own = {key: value for key, value in schema.items() if key not in ("$ref", "allOf")}
        schema = schemas[reference.rsplit("/", 1)[1]] | own
    schema = {key: value for key, value in schema.items() if key != "description"}
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            schema[key] = resolve_references(schema[key], schemas, depth + 1)
    if "properties" in schema:
        properties = schema["properties"] if depth < MAX_DEPTH else {}
        schema["properties"] = {
            name: resolve_references(child, schemas, depth + 1) for name, child in properties.items()
        }
    return schema


def schema_at(schema: Json, path: FieldPath) -> Json:
    """Return the schema of a field, or {} if the field is not declared."""
    for key in path:
        if isinstance(key, int):
            child = schema.get("items")
        else:
            child = schema.get("properties", {}).get(key, schema.get("additionalProperties"))
        schema = child if isinstance(child, dict) else {}
    return schema


def declares_all_fields(schema: Json, value: Json) -> bool:
    return all(schema_at(schema, path) or not schema_at(schema, path[:-1]).get("properties") for path, _ in walk(value))


def merge_keys(schema: Json, patch_type: str) -> list[str]:
    """Return the fields by which a type of patch identifies the items of a list. Without any, it replaces the list."""
    if patch_type == "apply":
        return schema.get("x-kubernetes-list-map-keys", [])
    if patch_type == "strategic" and "x-kubernetes-patch-merge-key" in schema:
        return [schema["x-kubernetes-patch-merge-key"]]
    return []
