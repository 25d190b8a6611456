"""The schemas of kinds in OpenAPI format, with all that they refer to. Clients use them to validate and explain.

Made of the published schemas, and of custom kinds' own.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from control.registry import Resource, enums, schemas

Document = dict[str, Any]

META: Final = schemas.META
GVK: Final = "x-kubernetes-group-version-kind"
QUANTITY: Final = "io.k8s.apimachinery.pkg.api.resource.Quantity"
# a definition with the standard descriptions of apiVersion, kind and metadata
ANY_KIND: Final = "io.k8s.api.core.v1.ConfigMap"
PRESERVE_UNKNOWN_FIELDS: Final = "x-kubernetes-preserve-unknown-fields"
NOT_IN_V2: Final = ("oneOf", "anyOf", "allOf", "not", "nullable", "default")
NESTED_KEYWORDS: Final = ("properties", "items")
INT_OR_STRING: Final = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"


class Definitions:
    """Schemas as far as they are referred to."""

    def __init__(self, prefix: str, *, v3: bool) -> None:
        self._prefix = prefix
        self._v3 = v3
        self._published = schemas.published()
        self._found: dict[str, Document] = {}
        self._kinds: dict[str, list[Document]] = {}

    def of(self, resource: Resource) -> Document:
        """A reference to a kind's schema."""
        name, own = definition_name(resource), resource.openapi
        if own is not None:
            if name not in self._found:
                self._found[name] = {}
                self._found[name] = self._custom(own)
        else:
            self._add(name)
        self._add_kind(name, resource.group, resource.version, resource.kind)
        return {"$ref": self._prefix + name}

    def list_of(self, resource: Resource) -> Document:
        """A reference to the schema of a kind's list."""
        name = definition_name(resource) + "List"
        if name not in self._found:
            item = self.of(resource)
            self._add(META + "ListMeta")
            self._found[name] = {
                "description": f"A list of {resource.kind}.",
                "type": "object",
                "required": ["items"],
                "properties": {
                    "apiVersion": {"type": "string"},
                    "kind": {"type": "string"},
                    "metadata": self._reference(META + "ListMeta"),
                    "items": {"type": "array", "items": item},
                },
            }
            self._add_kind(name, resource.group, resource.version, f"{resource.kind}List")
        return {"$ref": self._prefix + name}

    def published(self, name: str) -> Document:
        """A reference to a published definition, or any object where there is none."""
        if not self._published.has(name):
            return {"type": "object"}
        self._add(name)
        return {"$ref": self._prefix + name}

    def kind(self, group: str, version: str, kind: str) -> Document:
        """A reference to a published kind, served or not."""
        try:
            name = self._published.definition_of(group, version, kind)
        except KeyError:
            return {"type": "object"}
        self._add_kind(name, group, version, kind)
        return self.published(name)

    def collected(self) -> dict[str, Document]:
        """All that were referred to."""
        for name, kinds in self._kinds.items():
            self._found[name][GVK] = kinds
        return dict(sorted(self._found.items()))

    def _add_kind(self, name: str, group: str, version: str, kind: str) -> None:
        gvk = {"group": group, "kind": kind, "version": version}
        known = self._kinds.setdefault(name, [])
        if gvk not in known:
            known.append(gvk)

    def _add(self, name: str) -> None:
        if name in self._found:
            return
        self._found[name] = {}
        if name == INT_OR_STRING:
            self._found[name] = self._int_or_string()
        elif name == QUANTITY:
            self._found[name] = {"description": "A fixed-point number, such as 100m or 2Gi.", **self._quantity()}
        else:
            self._found[name] = self._clean(self._published.raw(name))
            for key, place in self._found[name].get("properties", {}).items() if self._v3 else ():
                if values := enums.enum_values().get((name, key)):
                    place["enum"] = list(values)

    def _int_or_string(self) -> Document:
        converted: Document = {
            "description": "An integer, or a string such as a name or a percentage.",
            "format": "int-or-string",
        }
        return converted | ({"oneOf": [{"type": "integer"}, {"type": "string"}]} if self._v3 else {"type": "string"})

    def _quantity(self) -> Document:
        return {"oneOf": [{"type": "string"}, {"type": "number"}]} if self._v3 else {"type": "string"}

    def _reference(self, name: str) -> Document:
        reference = {"$ref": self._prefix + name}
        return {"allOf": [reference], "default": {}} if self._v3 else reference

    def _clean(self, schema: Mapping[str, Any]) -> Document:
        """A published schema in OpenAPI format: no null types, no lists of types, local references."""
        reference = schema.get("$ref")
        if reference:
            name = reference.rpartition("/")[2]
            self._add(name)
            found: Document = {"$ref": self._prefix + name}
            if "description" not in schema:
                return found
            return (
                {"allOf": [found], "description": schema["description"]}
                if self._v3
                else {**found, "description": schema["description"]}
            )
        cleaned: Document = {}
        for key, value in schema.items():
            match key:
                case "type":
                    kinds = [one for one in value if one != "null"] if isinstance(value, list) else [value]
                    cleaned["type"] = kinds[0]
                case "properties":
                    cleaned[key] = {name: self._clean(place) for name, place in value.items()}
                case "items":
                    cleaned[key] = self._clean(value)
                case "additionalProperties":
                    if isinstance(value, dict):
                        cleaned[key] = self._clean(value)
                case "enum" | "$schema" | "oneOf" | "anyOf" | "allOf" | "not":
                    pass  # on apiVersion and kind the GVK covers these; elsewhere the special definitions above do
                case _:
                    cleaned[key] = value
        return cleaned

    def _custom(self, schema: Mapping[str, Any]) -> Document:
        """A custom kind's schema, with what every object has beside it."""
        if not self._v3 and schema.get(PRESERVE_UNKNOWN_FIELDS):
            return {"type": "object"}  # kubectl would treat any listed properties as the complete list
        converted = self._place(schema)
        if converted.get("type", "object") != "object":
            return converted
        converted["type"] = "object"
        return self._with_envelope(converted)

    def _with_envelope(self, place: Document) -> Document:
        """An object's schema with the standard definitions of the fields that every object has."""
        standard = self._published.raw(ANY_KIND)["properties"]
        envelope = {name: self._clean(standard[name]) for name in ("apiVersion", "kind", "metadata")}
        place["properties"] = {**place.get("properties", {}), **envelope}
        return place

    def _place(self, schema: Mapping[str, Any]) -> Document:
        """One node of a custom kind's schema and all below it; for OpenAPI v2, without what v2 cannot express."""
        converted: Document = {}
        for key, value in (schema if self._v3 else _in_v2(schema)).items():
            if key == "properties":
                converted[key] = {name: self._place(place) for name, place in value.items()}
            elif key in ("items", "additionalProperties") and isinstance(value, dict):
                converted[key] = self._place(value)
            else:
                converted[key] = value
        embedded = schema.get("x-kubernetes-embedded-resource") and (self._v3 or not _is_open(schema))
        return self._with_envelope(converted) if embedded else converted


def _in_v2(schema: Mapping[str, Any]) -> Document:
    """One schema node without what OpenAPI v2 cannot express, and without what would make kubectl refuse a valid
    object.

    Source: apiextensions-apiserver's ToStructuralOpenAPIV2.
    """
    kept = {key: value for key, value in schema.items() if key not in NOT_IN_V2}
    if _is_open(schema):
        kept = {key: value for key, value in kept.items() if key not in NESTED_KEYWORDS}
        if schema.get("nullable") or schema.get("type") in ("object", "array"):
            kept.pop("type", None)
    if "required" in kept:  # to kubectl a null is a field that is missing
        places, others = schema.get("properties", {}), schema.get("additionalProperties")
        other = others if isinstance(others, dict) else {}
        kept["required"] = [name for name in kept["required"] if not places.get(name, other).get("nullable")]
        if not kept["required"]:
            del kept["required"]
    return kept


def _is_open(schema: Mapping[str, Any]) -> bool:
    """Whether listing a schema node's fields in OpenAPI v2 would make kubectl refuse values that the node allows."""
    return bool(schema.get(PRESERVE_UNKNOWN_FIELDS) or schema.get("nullable"))


def definition_name(resource: Resource) -> str:
    """The definition of a kind: as published, or made of its reversed group."""
    if resource.openapi is None:
        return resource.definition or schemas.published().definition_of(resource.group, resource.version, resource.kind)
    return ".".join([*reversed(resource.group.split(".")), resource.version, resource.kind])


def component_schemas(resource: Resource) -> bytes:
    """The components/schemas of an OpenAPI 3.0 document, as JSON, as far as one kind refers to them."""
    definitions = Definitions("#/components/schemas/", v3=True)
    definitions.of(resource)
    return msgspec.json.encode(definitions.collected())
