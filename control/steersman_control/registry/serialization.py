"""Turns the stored JSON of a built-in object into the JSON that Kubernetes sends.

Go's encoder writes some fields even when they are not set, such as `"lastTimestamp": null`, and clients rely on them.
These fields are not stored: members, agents and SDKs of earlier releases read the stored bytes, and expect no nulls.
Adding the fields on the way out also covers the objects that earlier releases wrote.

Each Go struct that has such a field, at any depth, gets a msgspec Struct with the zero value as the field's default.
Decoding and encoding an object then adds the fields without running Python code. All other values are copied as raw
bytes.
"""

from __future__ import annotations

from functools import cache
from types import GenericAlias
from typing import Any, Final

import msgspec

from steersman_control.registry.emptiness import Emptiness, is_sent_as_null
from steersman_control.registry.schemas import Field, Schema

TYPE_META: Final = ("apiVersion", "kind")
_RECURSIVE: Final = "JSONSchemaProps"  # the only struct that contains itself; it has no field to add

_encode = msgspec.json.Encoder().encode


class Serializer:
    """Writes the objects of one built-in kind as Kubernetes does."""

    def __init__(self, api_version: str, kind: str, schema: Schema) -> None:
        self._head = b'{"kind":"%b","apiVersion":"%b",' % (kind.encode(), api_version.encode())
        self._decode = msgspec.json.Decoder(_struct(schema, TYPE_META)).decode

    def item(self, stored: bytes) -> bytes:
        """Return an object as an item of a list, which has no `kind` and `apiVersion`."""
        try:
            return _encode(self._decode(stored))
        except msgspec.ValidationError:  # one object that does not fit its schema must not make its list unreadable
            document = msgspec.json.decode(stored)
            return _encode({name: value for name, value in document.items() if name not in TYPE_META})

    def whole(self, item: bytes) -> bytes:
        """Add `kind` and `apiVersion` to a result of `item`."""
        return self._head + item[1:]


@cache
def _struct(schema: Schema, without: tuple[str, ...] = ()) -> Any:
    """Build the msgspec Struct for a Go struct. Its attributes are numbered, because JSON names need not be identifiers."""
    names = [name for name in schema.fields if name not in without]
    attributes = {f"field{index}": name for index, name in enumerate(names)}
    return msgspec.defstruct(
        schema.name,
        [(attribute, _type(schema.fields[name]), _default(schema, name)) for attribute, name in attributes.items()],
        rename=attributes,
        gc=False,
    )


def _type(field: Field) -> Any:
    """Return the msgspec type of a field. Raw copies a value that needs no added fields without decoding it."""
    member = field.schema.item or field.schema
    if not _has_additions(member):
        return msgspec.Raw
    struct = _struct(member)
    if field.schema.type == "object":
        return struct | None
    return (GenericAlias(list, struct) if field.schema.type == "array" else GenericAlias(dict, (str, struct))) | None


def _default(schema: Schema, name: str) -> Any:
    """Return what is sent if a field is not stored. UNSET sends nothing."""
    field = schema.fields[name]
    if _is_null(schema, name):
        return None
    if field.emptiness is not Emptiness.WRITTEN:
        return msgspec.UNSET
    if field.schema.type == "object":
        return msgspec.field(default_factory=_struct(field.schema))
    return field.zero


def _is_null(schema: Schema, name: str) -> bool:
    field = schema.fields[name]
    if field.emptiness is Emptiness.WRITTEN:
        return field.zero is None
    return is_sent_as_null(schema.definition, name, field.schema.type)


@cache
def _has_additions(schema: Schema) -> bool:
    """Whether a struct may lack a field that Kubernetes sends. Required scalars are always stored."""
    if schema.type != "object" or schema.name == _RECURSIVE:
        return False
    return any(
        _is_null(schema, name)
        or (field.emptiness is Emptiness.WRITTEN and (field.schema.type == "object" or not field.required))
        or _has_additions(field.schema.item or field.schema)
        for name, field in schema.fields.items()
    )
