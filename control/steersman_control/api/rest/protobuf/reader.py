"""Converts Kubernetes' protobuf encoding to JSON.

Go's protobuf encoder writes non-pointer fields even when they are empty. Such values are treated as unset and omitted,
as in Go's JSON. In a pointer field, a zero is deliberate (`replicas: 0`). The registry knows which fields are pointers.
"""

from __future__ import annotations

import base64
import datetime as dt
import math
import struct
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Final

import msgspec

from steersman.clock import rfc3339, rfc3339_micro
from steersman.errors import ApiError, bad_request
from steersman_control.api.rest.protobuf.messages import Field, message_of, messages
from steersman_control.api.rest.protobuf.wire import MalformedError, fields
from steersman_control.cel.times import Duration
from steersman_control.registry.codec import VALUE_LIMIT, too_many_values
from steersman_control.registry.emptiness import emptiness

MAGIC: Final = b"k8s\0"
MAX_DEPTH: Final = 100  # nesting depth of messages, the same as for YAML
MAX_FIELDS: Final = 2 * VALUE_LIMIT  # Go also writes the empty fields that JSON leaves out
# All fields of these messages are pointers. For objects, the registry knows which fields are pointers.
_OPTIONS: Final = ("meta.v1.DeleteOptions", "meta.v1.Preconditions")
_EPOCH: Final = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)
_NO_TIME: Final = dt.datetime(1, 1, 1, tzinfo=dt.UTC)  # Go's zero time


class _Budget:
    """The remaining nesting depth and field count for one request body."""

    def __init__(self) -> None:
        self.levels = MAX_DEPTH
        self.fields = MAX_FIELDS


def to_json(data: bytes) -> bytes:
    """Convert a protobuf-encoded object to JSON.

    Raises:
        ApiError: 400 if it is malformed, or 415 if its kind has no protobuf encoding.
    """
    if not data.startswith(MAGIC):
        raise bad_request('the body lacks the Kubernetes protobuf prefix ("k8s" and a zero byte)')
    try:
        type_meta, raw = {1: b"", 2: b""}, b""
        for number, value in fields(data[len(MAGIC) :]):
            if number == 1:
                type_meta.update((n, _bytes(v)) for n, v in fields(_bytes(value)))
            elif number == 2:
                raw = _bytes(value)
        api_version, kind = type_meta[1].decode(), type_meta[2].decode()
        name = message_of(api_version, kind)
        if name is None:
            message = f'protobuf is not supported for kind "{kind}" in version "{api_version}": send JSON'
            raise ApiError("UnsupportedMediaType", message)
        return msgspec.json.encode({"apiVersion": api_version, "kind": kind, **_message(name, raw, _Budget())})
    except (MalformedError, UnicodeDecodeError, OverflowError) as error:
        raise bad_request(f"the body is not a protobuf-encoded object: {error}") from None


def _message(name: str, data: bytes, budget: _Budget) -> dict[str, Any]:
    if not budget.levels:
        raise MalformedError("the message is nested too deeply")
    budget.levels -= 1
    message_fields = messages()[name]
    unset_values = _unset_values(name)
    document: dict[str, Any] = {}
    for number, raw in fields(data):
        budget.fields -= 1
        if budget.fields < 0:
            raise too_many_values()
        field = message_fields.get(number)
        if field is None or raw == unset_values.get(number):
            continue
        if field.many == "list":
            document.setdefault(field.name, []).append(_value(field.type, raw, budget))
        elif field.many == "map":
            key, value = _entry(field.type, raw, budget)
            document.setdefault(field.name, {})[key] = value
        elif field.name == "-":
            document.update(_message(field.type, _bytes(raw), budget))
        else:
            value = _value(field.type, raw, budget)
            if value is not None and (value or value in ({}, []) or _is_pointer(name, field)):
                document[field.name] = value
    budget.levels += 1
    return document


@cache
def _unset_values(message: str) -> Mapping[int, int | bytes]:
    """Return what Go writes for each scalar field that is not set. These are most fields of an object."""
    return {
        number: _absent(field.type)
        for number, field in messages()[message].items()
        if field.type in ("string", "int", "bool") and not field.many and not _is_pointer(message, field)
    }


@cache
def _is_pointer(message: str, field: Field) -> bool:
    """Return whether a field is a pointer in Go, so that an empty string, zero or false is an explicit value."""
    if message in _OPTIONS:
        return True
    kind = {"int": "integer", "bool": "boolean", "double": "number"}.get(field.type, field.type)
    _, zero = emptiness(message, field.name, kind, required=False)
    return zero is None


def _entry(kind: str, raw: int | bytes, budget: _Budget) -> tuple[str, Any]:
    key, value = "", _absent(kind)
    for number, part in fields(_bytes(raw)):
        if number == 1:
            key = _bytes(part).decode()
        elif number == 2:
            value = part
    return key, _value(kind, value, budget)


def _absent(kind: str) -> int | bytes:
    """The wire value to assume when a map entry has none."""
    return 0 if kind in ("int", "bool") else b""


def _value(kind: str, raw: int | bytes, budget: _Budget) -> Any:
    if kind in _READERS:
        return _READERS[kind](raw)
    if kind in _SCHEMAS:
        return _schema(_SCHEMAS[kind], _bytes(raw), budget)
    return _message(kind, _bytes(raw), budget)


# --- types with a special JSON form ---


def _bytes(raw: int | bytes) -> bytes:
    if not isinstance(raw, bytes):
        raise MalformedError("expected a length-delimited field, found a number")
    return raw


def _int(raw: int | bytes) -> int:
    if not isinstance(raw, int):
        raise MalformedError("expected a number")
    return raw - (1 << 64) if raw >= 1 << 63 else raw


def _double(raw: int | bytes) -> float:
    if not isinstance(raw, int):
        raise MalformedError("expected a number")
    value: float = struct.unpack("<d", raw.to_bytes(8, "little"))[0]
    if not math.isfinite(value):
        raise MalformedError("the number cannot be represented in JSON")
    return int(value) if value.is_integer() else value


def _quantity(raw: int | bytes) -> str:
    return next((_bytes(value).decode() for number, value in fields(_bytes(raw)) if number == 1), "0") or "0"


def _time(raw: int | bytes) -> str | None:
    timestamp = _time_of(raw)
    return rfc3339(timestamp) if timestamp else None


def _micro_time(raw: int | bytes) -> str | None:
    timestamp = _time_of(raw)
    return rfc3339_micro(timestamp) if timestamp else None


def _time_of(raw: int | bytes) -> dt.datetime | None:
    parts = {number: _int(value) for number, value in fields(_bytes(raw))}
    if not parts:
        return None
    try:
        timestamp = _EPOCH + dt.timedelta(seconds=parts.get(1, 0), microseconds=parts.get(2, 0) // 1000)
    except OverflowError:
        raise MalformedError("the timestamp is out of range") from None
    return timestamp if timestamp != _NO_TIME else None


def _duration(raw: int | bytes) -> str:
    nanoseconds = next((_int(value) for number, value in fields(_bytes(raw)) if number == 1), 0)
    return str(Duration(nanoseconds))


def _int_or_string(raw: int | bytes) -> int | str:
    parts = dict(fields(_bytes(raw)))
    return _bytes(parts.get(3, b"")).decode() if parts.get(1) else _int(parts.get(2, 0))


def _json(raw: int | bytes) -> Any:
    """Decode a message whose first field holds JSON: RawExtension, FieldsV1."""
    encoded = next((_bytes(value) for number, value in fields(_bytes(raw)) if number == 1), b"")
    try:
        return msgspec.json.decode(encoded) if encoded else None
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedError(f"invalid embedded JSON: {error}") from None


def _names(raw: int | bytes) -> list[str]:
    return [_bytes(value).decode() for number, value in fields(_bytes(raw)) if number == 1]


def _schema(alternative: str, data: bytes, budget: _Budget) -> Any:
    """Decode a JSON schema field that holds either a schema or something else: a boolean, schemas, names."""
    schema: Any = None
    others: list[Any] = []
    for number, raw in fields(data):
        if alternative == "bool" and number == 1:
            others = [bool(_int(raw))]
        elif number == (2 if alternative == "bool" else 1):
            schema = _message(SCHEMA, _bytes(raw), budget)
        elif number == 2:
            others.append(_value(alternative, raw, budget))
    if alternative == "bool":
        return schema if schema is not None else others == [True]
    return others or schema


SCHEMA: Final = "apiextensions.v1.JSONSchemaProps"
_SCHEMAS: Final = {"schema-or-bool": "bool", "schema-or-list": SCHEMA, "schema-or-names": "string"}
_READERS: Final[Mapping[str, Callable[[int | bytes], Any]]] = {
    "string": lambda raw: _bytes(raw).decode(),
    "bytes": lambda raw: base64.b64encode(_bytes(raw)).decode(),
    "bool": lambda raw: bool(_int(raw)),
    "int": _int,
    "double": _double,
    "quantity": _quantity,
    "time": _time,
    "microtime": _micro_time,
    "duration": _duration,
    "int-or-string": _int_or_string,
    "json": _json,
    "names": _names,
}
