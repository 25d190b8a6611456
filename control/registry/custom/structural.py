"""Whether a schema is structural, so that custom resources can be pruned, filled in and checked by it.

Each node declares its type once, outside of allOf, anyOf, oneOf and not, which may only narrow values (KEP 1979). The
rules and their messages are Kubernetes' (apiextensions-apiserver: schema/validation.go and validation.go beside the
types).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from control import cel
from control.registry.fielderrors import ErrorList, at, keyed

Json = Mapping[str, Any]
TYPES: Final = ("array", "boolean", "integer", "number", "object", "string")
DEPTH_LIMIT: Final = 64  # of a schema: documents are bounded by the codec's own
_JUNCTORS: Final = ("allOf", "anyOf", "oneOf")
_UNSUPPORTED: Final = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")
_EXTENSION: Final = "x-kubernetes-"
_INT_OR_STRING: Final = [{"type": "integer"}, {"type": "string"}]  # an anyOf that may name types
_NOT_BESIDE_STATUS: Final = (*_JUNCTORS, "not", "enum", "default", "x-kubernetes-embedded-resource")
_NOT_IN_JUNCTORS: Final = {  # and what they must be there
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
    """Check a version's whole schema; `has_status`: status is a subresource, and its schema is found by its name."""
    if not isinstance(raw, dict) or not raw:
        errors.required(path, "schemas are required")
        return
    if raw.get("type") and raw["type"] != "object":
        errors.invalid(f"{path}.type", raw["type"], "must be object at the root")
    if raw.get("nullable") is True:
        errors.forbidden(f"{path}.nullable", "nullable cannot be true at the root")
    if raw.get("additionalProperties") is not None:
        errors.forbidden(f"{path}.additionalProperties", "must not be used at the root")
    beside = [name for name in _NOT_BESIDE_STATUS if raw.get(name)] if has_status else ()
    if beside:
        why = f"{beside[0]} is not allowed at the root of the schema if the status subresource is enabled"
        errors.invalid(path, ", ".join(beside), why)
    _place(raw, path, errors, 0, "at the root")
    for where, inner in _narrowing(raw, path):  # Kubernetes requires this only at the root
        _known(inner, where, errors, raw, path)


def _place(raw: Any, path: str, errors: ErrorList, depth: int, where: str) -> None:
    if not isinstance(raw, dict):
        errors.invalid(path, raw, "must be a schema")
        return
    if depth > DEPTH_LIMIT:
        errors.invalid(path, "…", f"must not nest more than {DEPTH_LIMIT} levels")
        return
    _extensions(raw, path, errors, where)
    _supported(raw, path, errors)
    _lists(raw, path, errors)
    if where == "at the root" or raw.get("x-kubernetes-embedded-resource") is True:
        _type_and_metadata(raw, path, errors, root=where == "at the root")
    extra = raw.get("additionalProperties")
    if extra is not None and extra is not True and raw.get("properties"):
        errors.forbidden(f"{path}.additionalProperties", "additionalProperties and properties are mutual exclusive")
    if isinstance(extra, dict):
        _place(extra, f"{path}.additionalProperties", errors, depth + 1, "for specified object fields")
    for name, inner in (raw.get("properties") or {}).items():
        _place(inner, keyed(f"{path}.properties", name), errors, depth + 1, "for specified object fields")
    if isinstance(raw.get("items"), list):
        errors.forbidden(f"{path}.items", "items must be a schema object and not an array")
    elif raw.get("items") is not None:
        _place(raw["items"], f"{path}.items", errors, depth + 1, "for specified array items")
    elif raw.get("type") == "array":
        errors.required(f"{path}.items", "must be specified")
    _junctors(raw, path, errors, depth)


def _extensions(raw: Json, path: str, errors: ErrorList, where: str) -> None:
    """Check how a node declares its values' kind: by a type, or by one of Kubernetes' extensions."""
    kind, embedded = raw.get("type"), raw.get("x-kubernetes-embedded-resource") is True
    int_or_string = raw.get("x-kubernetes-int-or-string") is True
    preserves = raw.get("x-kubernetes-preserve-unknown-fields")
    if embedded and kind != "object":
        why = "must be object if x-kubernetes-embedded-resource is true"
        errors.invalid(f"{path}.type", kind, why) if kind else errors.required(f"{path}.type", why)
    elif not kind and not int_or_string and preserves is not True:
        errors.required(f"{path}.type", f"must not be empty {where}")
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


def _supported(raw: Json, path: str, errors: ErrorList) -> None:
    """Check for parts of JSON Schema that Kubernetes does not support, and for invalid patterns."""
    for name in _UNSUPPORTED:
        if raw.get(name):
            errors.forbidden(f"{path}.{name}", f"{name} is not supported")
    if raw.get("uniqueItems") is True:
        errors.forbidden(
            f"{path}.uniqueItems", "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        )
    if raw.get("pattern"):
        try:
            cel.regex(raw["pattern"])
        except cel.EvaluationError as error:
            why = f"must be a valid regular expression, but isn't: {error}"
            errors.invalid(f"{path}.pattern", raw["pattern"], why)


def _type_and_metadata(raw: Json, path: str, errors: ErrorList, *, root: bool) -> None:
    """Check what a resource's schema says of the fields that every object has."""
    properties = raw.get("properties") or {}
    for name, kind in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
        place = properties.get(name)
        if isinstance(place, dict) and place.get("type") != kind:
            errors.invalid(f"{keyed(f'{path}.properties', name)}.type", place.get("type", ""), f"must be {kind}")
    metadata = properties.get("metadata")
    if root and isinstance(metadata, dict):
        named = set(metadata.get("properties") or {}) - {"name", "generateName"}
        if named or {name for name, value in metadata.items() if value} - {"type", "properties", "description"}:
            errors.forbidden(
                keyed(f"{path}.properties", "metadata"),
                "must not specify anything other than name and generateName, but metadata is implicitly specified",
            )


# --- what may only narrow ---


def _junctors(raw: Json, path: str, errors: ErrorList, depth: int) -> None:
    for where, inner in _narrowing(raw, path):
        _narrower(inner, where, errors, depth + 1)


def _narrowing(raw: Json, path: str) -> Iterator[tuple[str, Any]]:
    """The schemas in allOf, anyOf, oneOf and not, with their paths."""
    for junctor in _JUNCTORS:
        parts = raw.get(junctor) or ()
        if junctor != "anyOf" or parts != _INT_OR_STRING:
            for index, inner in enumerate(parts):
                yield at(f"{path}.{junctor}", index), inner
    if raw.get("not") is not None:
        yield f"{path}.not", raw["not"]


def _narrower(raw: Any, path: str, errors: ErrorList, depth: int) -> None:
    """Check that a schema says nothing of types."""
    if not isinstance(raw, dict) or depth > DEPTH_LIMIT:
        errors.invalid(path, raw, "must be a schema")
        return
    for name, must in _NOT_IN_JUNCTORS.items():
        if raw.get(name) or (must == "undefined" and raw.get(name) is not None):
            errors.forbidden(f"{path}.{name}", f"must be {must} to be structural")
    _supported(raw, path, errors)
    for name, inner in (raw.get("properties") or {}).items():
        where = keyed(f"{path}.properties", name)
        if name == "metadata":
            errors.forbidden(where, "must not be specified in a nested context")
        _narrower(inner, where, errors, depth + 1)
    if raw.get("items") is not None:
        _narrower(raw["items"], f"{path}.items", errors, depth + 1)
    _junctors(raw, path, errors, depth)


def _known(raw: Any, path: str, errors: ErrorList, outer: Any, outer_path: str) -> None:
    """Check that every field in a narrowing schema is also declared outside of it."""
    if outer is None:
        errors.required(outer_path, f"because it is defined in {path}")
        return
    if not isinstance(raw, dict) or not isinstance(outer, dict):
        return
    for name, inner in (raw.get("properties") or {}).items():
        known = (outer.get("properties") or {}).get(name)
        _known(inner, keyed(f"{path}.properties", name), errors, known, keyed(f"{outer_path}.properties", name))
    if raw.get("items") is not None:
        _known(raw["items"], f"{path}.items", errors, outer.get("items"), f"{outer_path}.items")
    for where, inner in _narrowing(raw, path):
        _known(inner, where, errors, outer, outer_path)


# --- lists and maps as merging sees them ---


def _lists(raw: Json, path: str, errors: ErrorList) -> None:
    for name, kind, values in (
        ("x-kubernetes-map-type", "object", ("atomic", "granular")),
        ("x-kubernetes-list-type", "array", ("atomic", "set", "map")),
    ):
        if raw.get(name) is not None:
            if raw.get("type") != kind:
                why = f"must be {kind} if {name} is specified"
                found = raw.get("type")
                errors.invalid(f"{path}.type", found, why) if found else errors.required(f"{path}.type", why)
            errors.one_of(f"{path}.{name}", raw[name], values)
    list_type, keys = raw.get("x-kubernetes-list-type"), raw.get("x-kubernetes-list-map-keys") or ()
    items: Json = raw["items"] if isinstance(raw.get("items"), dict) else {}
    if list_type == "set":
        _set_members(items, f"{path}.items", errors)
    elif list_type == "map":
        _map_members(items, keys, path, errors)
    if keys and list_type != "map":
        where, why = f"{path}.x-kubernetes-list-type", "must be map if x-kubernetes-list-map-keys is non-empty"
        errors.invalid(where, list_type, why) if list_type else errors.required(where, why)


def _set_members(items: Json, path: str, errors: ErrorList) -> None:
    if items.get("nullable") is True:
        errors.forbidden(f"{path}.nullable", "cannot be nullable when x-kubernetes-list-type is set")
    name = {"array": "x-kubernetes-list-type", "object": "x-kubernetes-map-type"}.get(str(items.get("type")))
    if name is not None and items.get(name, "atomic" if name.endswith("list-type") else "") != "atomic":
        why = "must be atomic as item of a list with x-kubernetes-list-type=set"
        errors.invalid(f"{path}.{name}", items.get(name, ""), why)


def _map_members(items: Json, keys: Any, path: str, errors: ErrorList) -> None:
    where = f"{path}.x-kubernetes-list-map-keys"
    if not keys:
        errors.required(where, "must not be empty if x-kubernetes-list-type is map")
    if items.get("type") != "object":
        why = "must be object if parent array's x-kubernetes-list-type is map"
        errors.invalid(f"{path}.items.type", items.get("type", ""), why)
        return
    if len(set(keys)) < len(keys):
        errors.invalid(where, list(keys), "must not contain duplicate entries")
    if items.get("nullable") is True:
        errors.forbidden(f"{path}.items.nullable", "cannot be nullable when x-kubernetes-list-type is map")
    for key in keys:
        place, at_key = (items.get("properties") or {}).get(key), keyed(f"{path}.items.properties", key)
        if not isinstance(place, dict):
            errors.invalid(where, list(keys), "entries must all be names of item properties")
            continue
        if place.get("type") in ("object", "array"):
            why = "must be a scalar type if parent array's x-kubernetes-list-type is map"
            errors.invalid(f"{at_key}.type", place["type"], why)
        if key not in (items.get("required") or ()) and place.get("default") is None:
            why = "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property"
            errors.required(f"{at_key}.default", why)
        if place.get("nullable") is True:
            why = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable"
            errors.forbidden(f"{at_key}.nullable", why)
