"""Validates that a CRD's schema is structural, which pruning, defaulting and validation rely on.

Each node declares its type once, outside of allOf, anyOf, oneOf and not, which may only narrow values (KEP 1979). The
rules and their messages are Kubernetes' (apiextensions-apiserver: schema/validation.go and validation.go beside the
types).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from steersman_control import cel
from steersman_control.registry.fielderrors import ErrorList, at, keyed

Json = Mapping[str, Any]
TYPES: Final = ("array", "boolean", "integer", "number", "object", "string")
DEPTH_LIMIT: Final = 64  # nesting levels of a schema; `codec` has the limit for documents
_JUNCTORS: Final = ("allOf", "anyOf", "oneOf")
_UNSUPPORTED: Final = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")
_EXTENSION: Final = "x-kubernetes-"
_INT_OR_STRING: Final = [{"type": "integer"}, {"type": "string"}]  # an anyOf that may name types
_FORBIDDEN_AT_ROOT_WITH_STATUS: Final = (*_JUNCTORS, "not", "enum", "default", "x-kubernetes-embedded-resource")
_NOT_WITH_STATUS: Final = "is not allowed at the root of the schema if the status subresource is enabled"
_NOT_IN_JUNCTORS: Final = {  # each forbidden keyword, and the wording of its error message
    "type": "empty",
    "default": "undefined",
    "title": "empty",
    "description": "empty",
    "nullable": "false",
    "additionalProperties": "undefined",
    "x-kubernetes-preserve-unknown-fields": "false",
    "x-kubernetes-embedded-resource": "false",
    "x-kubernetes-int-or-string": "false",
    "x-kubernetes-list-map-keys": "empty",
    "x-kubernetes-list-type": "undefined",
    "x-kubernetes-map-type": "undefined",
    "x-kubernetes-validations": "empty",
}


def structural_problems(raw: Any, path: str, errors: ErrorList, *, has_status: bool = False) -> None:
    """Validate a version's schema. `has_status` says whether the status subresource is enabled."""
    if not isinstance(raw, dict) or not raw:
        errors.required(path, "schemas are required")
        return
    if raw.get("type") and raw["type"] != "object":
        errors.invalid(f"{path}.type", raw["type"], "must be object at the root")
    if raw.get("nullable") is True:
        errors.forbidden(f"{path}.nullable", "nullable cannot be true at the root")
    if raw.get("additionalProperties") is not None:
        errors.forbidden(f"{path}.additionalProperties", "must not be used at the root")
    forbidden = [name for name in _FORBIDDEN_AT_ROOT_WITH_STATUS if raw.get(name)] if has_status else ()
    if forbidden:
        errors.invalid(path, ", ".join(forbidden), f"{forbidden[0]} {_NOT_WITH_STATUS}")
    for name in ("minProperties", "maxProperties", "x-kubernetes-map-type"):
        if has_status and name in raw:
            with errors.stricter():
                errors.invalid(path, name, f"{name} {_NOT_WITH_STATUS}")
    _validate_node(raw, path, errors, 0, "at the root")
    for child_path, child in _subschemas(raw, path):  # Kubernetes requires this only at the root
        _require_declared(child, child_path, errors, raw, path)


def _validate_node(raw: Any, path: str, errors: ErrorList, depth: int, location: str) -> None:
    """Validate a schema node recursively. `location` is a phrase for error messages, such as "at the root"."""
    if not isinstance(raw, dict):
        errors.invalid(path, raw, "must be a schema")
        return
    if depth > DEPTH_LIMIT:
        errors.invalid(path, "…", f"must not nest more than {DEPTH_LIMIT} levels")
        return
    _validate_type(raw, path, errors, location)
    _validate_keywords(raw, path, errors)
    _validate_topology(raw, path, errors)
    if location == "at the root" or raw.get("x-kubernetes-embedded-resource") is True:
        _validate_resource_fields(raw, path, errors, root=location == "at the root")
    extra = raw.get("additionalProperties")
    if extra is not None and extra is not True and raw.get("properties"):
        errors.forbidden(f"{path}.additionalProperties", "additionalProperties and properties are mutual exclusive")
    if isinstance(extra, dict):
        _validate_node(extra, f"{path}.additionalProperties", errors, depth + 1, "for specified object fields")
    for name, child in (raw.get("properties") or {}).items():
        _validate_node(child, keyed(f"{path}.properties", name), errors, depth + 1, "for specified object fields")
    if isinstance(raw.get("items"), list):
        errors.forbidden(f"{path}.items", "items must be a schema object and not an array")
    elif raw.get("items") is not None:
        _validate_node(raw["items"], f"{path}.items", errors, depth + 1, "for specified array items")
    elif raw.get("type") == "array":
        errors.required(f"{path}.items", "must be specified")
    _validate_junctors(raw, path, errors, depth)


def _validate_type(raw: Json, path: str, errors: ErrorList, location: str) -> None:
    """Validate a node's type, and the extensions that replace or constrain it."""
    kind, embedded = raw.get("type"), raw.get("x-kubernetes-embedded-resource") is True
    int_or_string = raw.get("x-kubernetes-int-or-string") is True
    preserves = raw.get("x-kubernetes-preserve-unknown-fields")
    if embedded and kind != "object":
        detail = "must be object if x-kubernetes-embedded-resource is true"
        errors.invalid(f"{path}.type", kind, detail) if kind else errors.required(f"{path}.type", detail)
    elif not kind and not int_or_string and preserves is not True:
        errors.required(f"{path}.type", f"must not be empty {location}")
    if kind and kind not in TYPES:
        errors.unsupported(f"{path}.type", kind, TYPES)
    if preserves is False:
        errors.invalid(f"{path}.x-kubernetes-preserve-unknown-fields", False, "must be true or undefined")
    if int_or_string:
        for name in ("preserve-unknown-fields", "embedded-resource"):
            if raw.get(_EXTENSION + name) is True:
                errors.invalid(
                    f"{path}.{_EXTENSION}{name}", True, "must be false if x-kubernetes-int-or-string is true"
                )
    if embedded:
        if raw.get("additionalProperties") is not None:
            errors.forbidden(
                f"{path}.additionalProperties", "must not be used if x-kubernetes-embedded-resource is set"
            )
        if not raw.get("properties") and preserves is not True:
            errors.required(
                f"{path}.properties",
                "must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields",
            )


def _validate_keywords(raw: Json, path: str, errors: ErrorList) -> None:
    """Check for parts of JSON Schema that Kubernetes does not support, and for invalid patterns."""
    for name in _UNSUPPORTED:
        if raw.get(name):
            errors.forbidden(f"{path}.{name}", f"{name} is not supported")
    if raw.get("uniqueItems") is True:
        errors.forbidden(
            f"{path}.uniqueItems", "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        )
    if raw.get("pattern"):
        _check_pattern(raw["pattern"], f"{path}.pattern", errors)


def _check_pattern(pattern: str, path: str, errors: ErrorList) -> None:
    detail = "must be a valid regular expression, but isn't"
    try:
        cel.regex(pattern)
    except cel.EvaluationError as error:
        errors.invalid(path, pattern, f"{detail}: {error}")
        return
    if problem := cel.unsupported_escape(pattern):
        with errors.stricter():
            errors.invalid(path, pattern, f"{detail}: {problem}")


def _validate_resource_fields(raw: Json, path: str, errors: ErrorList, *, root: bool) -> None:
    """Validate a resource schema's declarations of kind, apiVersion and metadata."""
    properties = raw.get("properties") or {}
    for name, kind in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
        property_schema = properties.get(name)
        if isinstance(property_schema, dict) and property_schema.get("type") != kind:
            errors.invalid(
                f"{keyed(f'{path}.properties', name)}.type", property_schema.get("type", ""), f"must be {kind}"
            )
    metadata = properties.get("metadata")
    if root and isinstance(metadata, dict):
        other_properties = set(metadata.get("properties") or {}) - {"name", "generateName"}
        if other_properties or {name for name, value in metadata.items() if value} - {
            "type",
            "properties",
            "description",
        }:
            errors.forbidden(
                keyed(f"{path}.properties", "metadata"),
                "must not specify anything other than name and generateName, but metadata is implicitly specified",
            )


# --- allOf, anyOf, oneOf and not ---


def _validate_junctors(raw: Json, path: str, errors: ErrorList, depth: int) -> None:
    for child_path, child in _subschemas(raw, path):
        _validate_subschema(child, child_path, errors, depth + 1)


def _subschemas(raw: Json, path: str) -> Iterator[tuple[str, Any]]:
    """Yield the path and schema of each entry in allOf, anyOf, oneOf and not."""
    for junctor in _JUNCTORS:
        parts = raw.get(junctor) or ()
        if junctor != "anyOf" or parts != _INT_OR_STRING:
            for index, child in enumerate(parts):
                yield at(f"{path}.{junctor}", index), child
    if raw.get("not") is not None:
        yield f"{path}.not", raw["not"]


def _validate_subschema(raw: Any, path: str, errors: ErrorList, depth: int) -> None:
    """Check that a subschema only restricts values, and declares no types, defaults or extensions."""
    if not isinstance(raw, dict) or depth > DEPTH_LIMIT:
        errors.invalid(path, raw, "must be a schema")
        return
    for name, expected in _NOT_IN_JUNCTORS.items():
        if raw.get(name) or (expected == "undefined" and raw.get(name) is not None):
            errors.forbidden(f"{path}.{name}", f"must be {expected} to be structural")
    _validate_keywords(raw, path, errors)
    for name, child in (raw.get("properties") or {}).items():
        child_path = keyed(f"{path}.properties", name)
        if name == "metadata":
            errors.forbidden(child_path, "must not be specified in a nested context")
        _validate_subschema(child, child_path, errors, depth + 1)
    if raw.get("items") is not None:
        _validate_subschema(raw["items"], f"{path}.items", errors, depth + 1)
    _validate_junctors(raw, path, errors, depth)


def _require_declared(raw: Any, path: str, errors: ErrorList, outer: Any, outer_path: str) -> None:
    """Check that every field of a subschema is also declared in the `outer` schema."""
    if outer is None:
        errors.required(outer_path, f"because it is defined in {path}")
        return
    if not isinstance(raw, dict) or not isinstance(outer, dict):
        return
    for name, child in (raw.get("properties") or {}).items():
        declared = (outer.get("properties") or {}).get(name)
        _require_declared(
            child, keyed(f"{path}.properties", name), errors, declared, keyed(f"{outer_path}.properties", name)
        )
    if raw.get("items") is not None:
        _require_declared(raw["items"], f"{path}.items", errors, outer.get("items"), f"{outer_path}.items")
    for child_path, child in _subschemas(raw, path):
        _require_declared(child, child_path, errors, outer, outer_path)


# --- list and map types ---


def _validate_topology(raw: Json, path: str, errors: ErrorList) -> None:
    """Validate x-kubernetes-map-type, x-kubernetes-list-type and x-kubernetes-list-map-keys."""
    for name, kind, values in (
        ("x-kubernetes-map-type", "object", ("atomic", "granular")),
        ("x-kubernetes-list-type", "array", ("atomic", "set", "map")),
    ):
        if raw.get(name) is not None:
            if raw.get("type") != kind:
                detail = f"must be {kind} if {name} is specified"
                actual = raw.get("type")
                errors.invalid(f"{path}.type", actual, detail) if actual else errors.required(f"{path}.type", detail)
            errors.one_of(f"{path}.{name}", raw[name], values)
    list_type, keys = raw.get("x-kubernetes-list-type"), raw.get("x-kubernetes-list-map-keys") or ()
    items: Json = raw["items"] if isinstance(raw.get("items"), dict) else {}
    if list_type == "set":
        _validate_set_items(items, f"{path}.items", errors)
    elif list_type == "map":
        _validate_map_items(items, keys, path, errors)
    if keys and list_type != "map":
        keyword_path, detail = (
            f"{path}.x-kubernetes-list-type",
            "must be map if x-kubernetes-list-map-keys is non-empty",
        )
        errors.invalid(keyword_path, list_type, detail) if list_type else errors.required(keyword_path, detail)


def _validate_set_items(items: Json, path: str, errors: ErrorList) -> None:
    if items.get("nullable") is True:
        errors.forbidden(f"{path}.nullable", "cannot be nullable when x-kubernetes-list-type is set")
    name = {"array": "x-kubernetes-list-type", "object": "x-kubernetes-map-type"}.get(str(items.get("type")))
    if name is not None and items.get(name, "atomic" if name.endswith("list-type") else "") != "atomic":
        detail = "must be atomic as item of a list with x-kubernetes-list-type=set"
        errors.invalid(f"{path}.{name}", items.get(name, ""), detail)


def _validate_map_items(items: Json, keys: Any, path: str, errors: ErrorList) -> None:
    keyword_path = f"{path}.x-kubernetes-list-map-keys"
    if not keys:
        errors.required(keyword_path, "must not be empty if x-kubernetes-list-type is map")
    if items.get("type") != "object":
        detail = "must be object if parent array's x-kubernetes-list-type is map"
        errors.invalid(f"{path}.items.type", items.get("type", ""), detail)
        return
    if len(set(keys)) < len(keys):
        errors.invalid(keyword_path, list(keys), "must not contain duplicate entries")
    if items.get("nullable") is True:
        errors.forbidden(f"{path}.items.nullable", "cannot be nullable when x-kubernetes-list-type is map")
    for key in keys:
        property_schema, key_path = (items.get("properties") or {}).get(key), keyed(f"{path}.items.properties", key)
        if not isinstance(property_schema, dict):
            errors.invalid(keyword_path, list(keys), "entries must all be names of item properties")
            continue
        if property_schema.get("type") in ("object", "array"):
            detail = "must be a scalar type if parent array's x-kubernetes-list-type is map"
            errors.invalid(f"{key_path}.type", property_schema["type"], detail)
        if key not in (items.get("required") or ()) and property_schema.get("default") is None:
            detail = (
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property"
            )
            errors.required(f"{key_path}.default", detail)
        if property_schema.get("nullable") is True:
            detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable"
            errors.forbidden(f"{key_path}.nullable", detail)
