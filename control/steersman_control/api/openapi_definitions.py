"""OpenAPI definitions of kinds and of the types that they refer to. Clients use them to validate and explain objects.

They are built from Kubernetes' published schemas and from the schemas of custom resources.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_control.registry import Resource, enums, schemas

META: Final = schemas.META
GVK: Final = "x-kubernetes-group-version-kind"
QUANTITY: Final = "io.k8s.apimachinery.pkg.api.resource.Quantity"
# This definition supplies the standard descriptions of apiVersion, kind and metadata.
ANY_KIND: Final = "io.k8s.api.core.v1.ConfigMap"
PRESERVE_UNKNOWN_FIELDS: Final = "x-kubernetes-preserve-unknown-fields"
NOT_IN_V2: Final = ("oneOf", "anyOf", "allOf", "not", "nullable", "default")
NESTED_KEYWORDS: Final = ("properties", "items")
INT_OR_STRING: Final = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"
SELECTABLE_FIELDS: Final = "x-kubernetes-selectable-fields"
# Without these defaults, a client that merges by list keys cannot identify an item that omits the key.
LIST_KEY_DEFAULTS: Final = {
    ("io.k8s.api.core.v1.ContainerPort", "protocol"): "TCP",
    ("io.k8s.api.core.v1.ServicePort", "protocol"): "TCP",
    ("io.k8s.api.core.v1.LocalObjectReference", "name"): "",
}


class Definitions:
    """Collects the definitions that an OpenAPI document refers to."""

    def __init__(self, prefix: str, *, v3: bool) -> None:
        self._prefix = prefix
        self.v3 = v3
        self._published = schemas.published()
        self._definitions: dict[str, Document] = {}
        self._kinds: dict[str, list[Document]] = {}

    def of(self, resource: Resource) -> Document:
        """Return a reference to a kind's schema."""
        name, custom_schema = definition_name(resource), resource.openapi
        if custom_schema is not None:
            if name not in self._definitions:
                self._definitions[name] = {}
                self._definitions[name] = self._custom(custom_schema)
                self._add_selectable_fields(name, resource)
        else:
            self._add(name)
        self._add_kind(name, resource.group, resource.version, resource.kind)
        return {"$ref": self._prefix + name}

    def list_of(self, resource: Resource) -> Document:
        """Return a reference to the schema of a kind's list."""
        name = definition_name(resource) + "List"
        item = self.of(resource)
        if resource.openapi is None and self._published.has(name):
            self._add(name)
        elif name not in self._definitions:
            self._add(META + "ListMeta")
            self._definitions[name] = {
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
            self._add_selectable_fields(name, resource)
        self._add_kind(name, resource.group, resource.version, f"{resource.kind}List")
        return {"$ref": self._prefix + name}

    def published(self, name: str) -> Document:
        """Return a reference to a published definition, or a generic object schema if there is no such definition."""
        if not self._published.has(name):
            return {"type": "object"}
        self._add(name)
        return {"$ref": self._prefix + name}

    def kind(self, group: str, version: str, kind: str) -> Document:
        """Return a reference to a published kind, served or not."""
        try:
            name = self._published.definition_of(group, version, kind)
        except KeyError:
            return {"type": "object"}
        self._add_kind(name, group, version, kind)
        return self.published(name)

    def collected(self) -> dict[str, Document]:
        """Return all definitions that were referred to, sorted by name."""
        for name, kinds in self._kinds.items():
            self._definitions[name][GVK] = kinds
        return dict(sorted(self._definitions.items()))

    def _add_kind(self, name: str, group: str, version: str, kind: str) -> None:
        gvk = {"group": group, "kind": kind, "version": version}
        kinds = self._kinds.setdefault(name, [])
        if gvk not in kinds:
            kinds.append(gvk)

    def _add_selectable_fields(self, name: str, resource: Resource) -> None:
        if resource.is_custom and resource.selectable:
            self._definitions[name][SELECTABLE_FIELDS] = [{"fieldPath": path} for path in resource.selectable]

    def _add(self, name: str) -> None:
        if name in self._definitions:
            return
        self._definitions[name] = {}  # a placeholder that stops recursive references
        if name == INT_OR_STRING:
            self._definitions[name] = self._int_or_string()
        elif name == QUANTITY:
            self._definitions[name] = {"description": "A fixed-point number, such as 100m or 2Gi.", **self._quantity()}
        else:
            self._definitions[name] = self._clean(self._published.raw(name))
            if self.v3:
                for key, field_schema in self._definitions[name].get("properties", {}).items():
                    if values := enums.enum_values().get((name, key)):
                        field_schema["enum"] = list(values)
                    if (name, key) in LIST_KEY_DEFAULTS:
                        field_schema["default"] = LIST_KEY_DEFAULTS[name, key]

    def _int_or_string(self) -> Document:
        converted: Document = {
            "description": "An integer, or a string such as a name or a percentage.",
            "format": "int-or-string",
        }
        return converted | ({"oneOf": [{"type": "integer"}, {"type": "string"}]} if self.v3 else {"type": "string"})

    def _quantity(self) -> Document:
        return {"oneOf": [{"type": "string"}, {"type": "number"}]} if self.v3 else {"type": "string"}

    def _reference(self, name: str) -> Document:
        reference = {"$ref": self._prefix + name}
        return {"allOf": [reference], "default": {}} if self.v3 else reference

    def _clean(self, schema: Mapping[str, Any]) -> Document:
        """Convert a published schema to OpenAPI format: no null types, no lists of types, local references."""
        reference = schema.get("$ref")
        if reference:
            name = reference.rpartition("/")[2]
            self._add(name)
            local_ref: Document = {"$ref": self._prefix + name}
            siblings = {key: value for key, value in schema.items() if key == "description" or key.startswith("x-")}
            if siblings and self.v3:  # OpenAPI 3.0 ignores the siblings of $ref
                return {"allOf": [local_ref], **siblings}
            return local_ref | siblings
        cleaned: Document = {}
        for key, value in schema.items():
            match key:
                case "type":
                    types = (
                        [type_name for type_name in value if type_name != "null"]
                        if isinstance(value, list)
                        else [value]
                    )
                    cleaned["type"] = types[0]
                case "properties":
                    cleaned[key] = {name: self._clean(field_schema) for name, field_schema in value.items()}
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
        """Convert a custom kind's schema, and add apiVersion, kind and metadata."""
        if not self.v3 and schema.get(PRESERVE_UNKNOWN_FIELDS):
            return {"type": "object"}  # kubectl would treat any listed properties as the complete list
        converted = self._convert_node(schema)
        if converted.get("type", "object") != "object":
            return converted
        converted["type"] = "object"
        return self._with_envelope(converted)

    def _with_envelope(self, schema: Document) -> Document:
        """Return an object's schema with the standard definitions of the fields that every object has."""
        standard = self._published.raw(ANY_KIND)["properties"]
        envelope = {name: self._clean(standard[name]) for name in ("apiVersion", "kind", "metadata")}
        schema["properties"] = {**schema.get("properties", {}), **envelope}
        return schema

    def _convert_node(self, schema: Mapping[str, Any]) -> Document:
        """Convert a node of a custom kind's schema recursively.

        For OpenAPI v2, drop the keywords that it cannot express.
        """
        converted: Document = {}
        for key, value in (schema if self.v3 else _in_v2(schema)).items():
            if key == "properties":
                converted[key] = {name: self._convert_node(field_schema) for name, field_schema in value.items()}
            elif key in ("items", "additionalProperties") and isinstance(value, dict):
                converted[key] = self._convert_node(value)
            else:
                converted[key] = value
        embedded = schema.get("x-kubernetes-embedded-resource") and (self.v3 or not _is_open(schema))
        return self._with_envelope(converted) if embedded else converted


def _in_v2(schema: Mapping[str, Any]) -> Document:
    """Convert a schema node to OpenAPI v2.

    This drops the keywords that v2 lacks, and those that would make kubectl reject a valid object.

    Source: apiextensions-apiserver's ToStructuralOpenAPIV2.
    """
    converted = {key: value for key, value in schema.items() if key not in NOT_IN_V2}
    if _is_open(schema):
        converted = {key: value for key, value in converted.items() if key not in NESTED_KEYWORDS}
        if schema.get("nullable") or schema.get("type") in ("object", "array"):
            converted.pop("type", None)
    if "required" in converted:  # kubectl treats null as a missing field
        properties, additional = schema.get("properties", {}), schema.get("additionalProperties")
        fallback = additional if isinstance(additional, dict) else {}
        converted["required"] = [
            name for name in converted["required"] if not properties.get(name, fallback).get("nullable")
        ]
        if not converted["required"]:
            del converted["required"]
    return converted


def _is_open(schema: Mapping[str, Any]) -> bool:
    """Whether listing a schema node's fields in OpenAPI v2 would make kubectl refuse values that the node allows."""
    return bool(schema.get(PRESERVE_UNKNOWN_FIELDS) or schema.get("nullable"))


def definition_name(resource: Resource) -> str:
    """Return the name of a kind's definition. A custom kind's name starts with its reversed group."""
    if resource.openapi is None:
        return resource.definition or schemas.published().definition_of(resource.group, resource.version, resource.kind)
    return ".".join([*reversed(resource.group.split(".")), resource.version, resource.kind])


def component_schemas(resource: Resource) -> bytes:
    """Return the OpenAPI 3.0 `components/schemas` that one kind needs, as JSON."""
    definitions = Definitions("#/components/schemas/", v3=True)
    definitions.of(resource)
    return msgspec.json.encode(definitions.collected())
