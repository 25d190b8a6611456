"""The CEL types of the values that a schema describes (k8s.io/apiserver, cel/common/schemas.go)."""

from __future__ import annotations

from typing import Final

from steersman_control import cel
from steersman_control.cel import types
from steersman_control.registry.custom.schema import StructuralSchema

_SCALARS: Final = {"integer": types.INT, "number": types.DOUBLE, "boolean": types.BOOL}
_STRING_FORMATS: Final = {
    "byte": types.BYTES,
    "date": types.TIMESTAMP,
    "date-time": types.TIMESTAMP,
    "duration": types.DURATION,
}


def has_type(schema: StructuralSchema) -> bool:
    """Whether a new rule can use the values at a schema node. It cannot if they may be any JSON value."""
    if schema.type == "array":
        return schema.items is not None and has_type(schema.items)
    if isinstance(schema.extra, StructuralSchema):
        return has_type(schema.extra)
    return bool(schema.type) or schema.int_or_string


def rule_variables(
    schema: StructuralSchema, name: str, *, root: bool, optional_old: bool, stored: bool = False
) -> dict[str, types.Type]:
    """Return the types of `self` and `oldSelf`. With `stored`, return the more permissive ones of earlier releases."""
    own = _type_of(schema, name, stored, root=root)
    return {"self": own, "oldSelf": types.optional_of(own) if optional_old else own}


def _type_of(schema: StructuralSchema, name: str, stored: bool, *, root: bool = False) -> types.Type:
    if schema.int_or_string:
        return types.DYN
    match schema.type:
        case "string":
            format_name = str(schema.raw.get("format"))
            if stored and format_name == "datetime":
                return types.TIMESTAMP
            return _STRING_FORMATS.get(format_name, types.STRING)
        case "array":
            item = _type_of(schema.items, f"{name}.@idx", stored) if schema.items is not None else types.DYN
            return types.Type("list", (item,), list_type=schema.list_type, list_keys=schema.list_keys)
        case "object":
            if isinstance(schema.extra, StructuralSchema):
                return types.map_of(types.STRING, _type_of(schema.extra, f"{name}.@elem", stored))
            if stored and schema.extra is True:
                return types.map_of(types.STRING, types.DYN)
            return _object_type(schema, name, stored, root=root)
    return _SCALARS.get(schema.type, types.DYN)


def _object_type(schema: StructuralSchema, name: str, stored: bool, *, root: bool) -> types.Type:
    fields = {}
    for property_name, child in schema.properties.items():
        escaped = cel.escaped(property_name)
        if escaped is not None and (stored or has_type(child)):
            fields[escaped] = _type_of(child, f"{name}.{property_name}", stored)
    if (root or schema.embedded) and not declares_metadata(schema):
        metadata = {"name": types.STRING, "generateName": types.STRING}
        fields |= {
            "apiVersion": types.STRING,
            "kind": types.STRING,
            "metadata": types.Type("object", name=f"{name}.metadata", fields=metadata),
        }
    return types.Type("object", name=name, fields=fields, null_is_absent=True)


def declares_metadata(schema: StructuralSchema) -> bool:
    """Whether a resource's schema declares all the fields that every rule can use. Otherwise they are replaced."""
    metadata = schema.properties.get("metadata")
    if metadata is None or metadata.type != "object":
        return False
    fields = (
        schema.properties.get("apiVersion"),
        schema.properties.get("kind"),
        metadata.properties.get("name"),
        metadata.properties.get("generateName"),
    )
    return all(field is not None and field.type == "string" for field in fields)
