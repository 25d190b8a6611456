"""Normalizes a document to its schema, or reports where it does not match.

As in Kubernetes, the first value of the wrong type rejects the whole document (400). Unknown fields cause an error, a
warning or nothing, depending on `mode`, and are pruned.

Normalizing has the effect of a round trip through Go's structs. It removes nulls and empty optional fields, and makes
quantities, times and base64 canonical. The result passes the compiled check, so a document of a busy kind is walked at
most once per change.
"""

from __future__ import annotations

import base64
import datetime as dt
import re
from typing import Any

from steersman import quantity
from steersman.clock import parse_time, rfc3339, rfc3339_micro
from steersman_control.registry.codec import copy
from steersman_control.registry.context import IGNORE, STRICT
from steersman_control.registry.emptiness import Emptiness
from steersman_control.registry.fielderrors import CAUSE_LIMIT, PATH_LIMIT, at, format_value
from steersman_control.registry.schemas import CANONICAL_TIME, INT_RANGE, Check, Schema

QUANTITY_PATTERN = r"^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$"  # as Kubernetes' message quotes it
_is_canonical_time = re.compile(CANONICAL_TIME).fullmatch
_has_microseconds = re.compile(r":[0-9]{2}[.,][0-9]{6}[Z+-]").search


class DecodingError(ValueError):
    """A document does not match its schema."""


def normalize(schema: Schema, check: Check, document: dict[str, Any], mode: str) -> list[str]:
    """Normalize `document` to the schema, in place; return the warnings.

    Raises:
        DecodingError: a value has the wrong type, or `mode` is Strict and a field is unknown.
    """
    metadata = document.get("metadata")
    if isinstance(metadata, dict) and metadata.get("managedFields") == []:
        metadata["managedFields"] = [{}]  # `[{}]` also resets all owners, and unlike `[]` is not treated as absent
    if check.is_valid(document):
        return []
    unknown: list[str] = []
    _Normalizer(unknown, partial=False).value(schema, document, "")
    if not unknown or mode == IGNORE:
        return []
    messages = [f'unknown field "{path[:PATH_LIMIT]}"' for path in unknown[:CAUSE_LIMIT]]
    if mode == STRICT:
        raise DecodingError(f"strict decoding error: {', '.join(messages)}")
    return messages


def pruned(schema: Schema, value: dict[str, Any], path: str, unknown: list[str]) -> dict[str, Any]:
    """Return a normalized copy of the object at `path`, and add the paths of its unknown fields to `unknown`.

    Raises:
        DecodingError: a value has the wrong type.
    """
    return _Normalizer(unknown, partial=True).object(schema, copy(value), path)


_GO_TYPE = {
    "boolean": "bool",
    "bytes": "[]byte",
    "time": "Time",
    "microtime": "MicroTime",
    "quantity": "Quantity",
    "int-or-string": "IntOrString",
}
_ZERO: dict[str, Any] = {"string": "", "integer": 0, "number": 0, "boolean": False, "bytes": "", "quantity": "0"}


class _Normalizer:
    def __init__(self, unknown: list[str], *, partial: bool) -> None:
        self.unknown = unknown
        self.partial = partial

    def value(self, schema: Schema, value: Any, path: str) -> Any:
        """Return the value, normalized to the schema."""
        match schema.type:
            case "string" if isinstance(value, str):
                return value
            case "object":
                return self.object(schema, value, path)
            case "map":
                return self.map(schema, value, path)
            case "array":
                return self.array(schema, value, path)
            case "any":
                return value
        return _scalar(schema, value, path)

    def object(self, schema: Schema, value: Any, path: str) -> dict[str, Any]:
        if not isinstance(value, dict):
            raise _type_error(schema, value, path)
        for name, member in list(value.items()):
            field = schema.fields.get(name)
            if field is None:
                self.unknown.append(at(path, name))
                del value[name]
            elif member is None:
                if field.emptiness is not Emptiness.WRITTEN or field.zero is not None:
                    del value[name]
            elif not (member and type(member) is str and field.schema.type == "string"):  # most values, and normal
                normalized = value[name] = self.value(field.schema, member, at(path, name))
                if not normalized and field.emptiness is Emptiness.OMITTED:
                    del value[name]
                elif normalized == [] and field.emptiness is Emptiness.WRITTEN:
                    value[name] = None  # as after a round trip through protobuf
        if not self.partial:
            for name, zero in schema.zeros:
                value.setdefault(name, zero)
        return value

    def map(self, schema: Schema, value: Any, path: str) -> dict[str, Any]:
        assert schema.item is not None
        if not isinstance(value, dict):
            raise _type_error(schema, value, path)
        for key in list(value):
            value[key] = self.item(schema.item, value[key], at(path, key))
        return value

    def array(self, schema: Schema, value: Any, path: str) -> list[Any]:
        assert schema.item is not None
        if not isinstance(value, list):
            raise _type_error(schema, value, path)
        return [self.item(schema.item, member, at(path, index)) for index, member in enumerate(value)]

    def item(self, schema: Schema, value: Any, path: str) -> Any:
        """Normalize an item of a list or map. As in Go, null becomes the type's zero value."""
        if value is None and schema.type != "object":
            return _ZERO.get(schema.type, [] if schema.type == "array" else {})
        if value is None:
            value = {}  # its required fields get their zero values below
        return self.value(schema, value, path)


def _scalar(schema: Schema, value: Any, path: str) -> Any:
    match schema.type:
        case "boolean" if isinstance(value, bool):
            return value
        case "integer" if type(value) is int:
            low, high = INT_RANGE.get(schema.format, INT_RANGE["int64"])
            if low <= value <= high:
                return value
        case "number" if isinstance(value, int | float) and not isinstance(value, bool):
            return value
        case "int-or-string" if isinstance(value, str) or type(value) is int:
            return value
        case "bytes" if isinstance(value, str):
            try:
                return base64.b64encode(base64.b64decode("".join(value.split()), validate=True)).decode()
            except ValueError as error:
                raise DecodingError(f"illegal base64 data at {path}: {error}") from None
        case "quantity" if isinstance(value, str | int | float) and not isinstance(value, bool):
            try:
                return quantity.canonical(repr(value) if isinstance(value, float) else value)
            except (ValueError, ArithmeticError):
                raise DecodingError(
                    f"quantities must match the regular expression '{QUANTITY_PATTERN}' ({format_value(value)} at {path})"
                ) from None
        case "time" | "microtime" if isinstance(value, str):
            return _time(schema, value, path)
    raise _type_error(schema, value, path)


def _time(schema: Schema, text: str, path: str) -> str:
    if schema.type == "time" and _is_canonical_time(text):
        return text
    try:
        moment = parse_time(text)
    except ValueError:
        moment = None
    if moment is None or moment.tzinfo is None or "T" not in text:
        raise DecodingError(
            f'parsing time "{text[:60]}" as "2006-01-02T15:04:05Z07:00": it is not an RFC 3339 time (at {path})'
        )
    if schema.type == "microtime" and not _has_microseconds(text):
        raise DecodingError(
            f'parsing time "{text[:60]}" as "2006-01-02T15:04:05.000000Z07:00": it must have six decimals (at {path})'
        )
    moment = moment.astimezone(dt.UTC)
    return rfc3339(moment) if schema.type == "time" else rfc3339_micro(moment)


def _type_error(schema: Schema, value: Any, path: str) -> DecodingError:
    """Return an error in the words of Go's decoder. Its paths have no indexes, so the exact path is appended."""
    plain = "".join(part.partition("]")[2] if index else part for index, part in enumerate(path.split("[")))
    exact = f" (at {path})" if plain != path else ""
    return DecodingError(
        f"json: cannot unmarshal {_json_type(value)} into field {plain or 'object'} of type {_type_name(schema)}{exact}"
    )


def _type_name(schema: Schema) -> str:
    match schema.type:
        case "array":
            assert schema.item is not None
            return f"[]{_type_name(schema.item)}"
        case "map":
            assert schema.item is not None
            return f"map[string]{_type_name(schema.item)}"
        case "integer":
            return schema.format or "int64"
        case "object":
            return schema.name
    return _GO_TYPE.get(schema.type, schema.type)


def _json_type(value: Any) -> str:
    match value:
        case bool():
            return "bool"
        case str():
            return "string"
        case int() | float():
            return f"number {value}"
        case list():
            return "array"
        case dict():
            return "object"
    return "null"
