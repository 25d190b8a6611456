"""Converts JSON to protobuf, for clients that accept only protobuf.

The documents come from the server, so they match their message types. Steersman's own fields have no number, and are
omitted.
"""

from __future__ import annotations

import base64
import struct
from collections.abc import Callable, Mapping
from functools import cache, lru_cache, partial
from typing import Any, Final

import msgspec

from steersman.clock import nanoseconds, parse_time
from steersman.errors import ApiError
from steersman_control.api.rest.protobuf.messages import Field, message_of, messages
from steersman_control.api.rest.protobuf.reader import MAGIC, SCHEMA
from steersman_control.api.rest.protobuf.wire import block, block_writer, double, integer
from steersman_control.cel.times import parse_duration

_SECOND: Final = 1_000_000_000  # nanoseconds
_as_key: Final = block_writer(1)  # of a map's entry

Writer = Callable[[Any], bytes]


def from_json(document: bytes) -> bytes:
    """Encode an object or a list. Raises ApiError 406 if its kind has no protobuf encoding."""
    value = msgspec.json.decode(document)
    api_version, kind = value.get("apiVersion", ""), value.get("kind", "")
    name = message_of(api_version, kind)
    if name is None:
        message = f'protobuf is not supported for kind "{kind}" in version "{api_version}": accept application/json'
        raise ApiError("NotAcceptable", message)
    type_meta = block(1, api_version.encode()) + block(2, kind.encode())
    return MAGIC + block(1, type_meta) + block(2, _message(name, value))


def event(kind: bytes, document: bytes) -> bytes:
    """Encode a watch event, prefixed with its length."""
    event = block(1, kind) + block(2, block(1, from_json(document)))
    return struct.pack(">I", len(event)) + event


def _message(name: str, document: Mapping[str, Any]) -> bytes:
    parts = []
    for field_name, write in _field_writers(name):
        value = document if field_name == "-" else document.get(field_name)
        if value is not None:
            parts.append(write(value))
    return b"".join(parts)


@cache
def _field_writers(name: str) -> list[tuple[str, Writer]]:
    """Return each field's name and writer. Deciding this for every value would double the time."""
    return [(field.name, _field_writer(number, field)) for number, field in messages()[name].items()]


def _field_writer(number: int, field: Field) -> Writer:
    if field.name == "-":
        return partial(_inlined, number, field.type)
    if field.many == "map":
        return partial(_map, block_writer(number), _value_writer(2, field.type))
    write = _value_writer(number, field.type)
    if field.many == "list":
        return lambda items: b"".join(map(write, items))
    return write


def _value_writer(number: int, kind: str) -> Writer:
    if kind in ("int", "bool"):
        return lambda value: integer(number, int(value))
    if kind == "double":
        return lambda value: double(number, struct.pack("<d", value))
    as_block = block_writer(number)
    encode = _WRITERS.get(kind) or partial(_message, kind)
    return lambda value: as_block(encode(value))


def _inlined(number: int, name: str, document: Mapping[str, Any]) -> bytes:
    inner = _message(name, document)
    return block(number, inner) if inner else b""


def _map(as_entry: Writer, write_value: Writer, items: Mapping[str, Any]) -> bytes:
    return b"".join([as_entry(_as_key(key.encode()) + write_value(value)) for key, value in items.items()])


@lru_cache(maxsize=1024)  # an object repeats its times, and shares them with those created in the same second
def _time(text: str) -> bytes:
    seconds, rest = divmod(nanoseconds(parse_time(text)), _SECOND)
    return integer(1, seconds) + integer(2, rest)


def _int_or_string(value: int | str) -> bytes:
    return integer(1, 1) + block(3, value.encode()) if isinstance(value, str) else integer(1, 0) + integer(2, value)


def _duration(text: str) -> bytes:
    return integer(1, parse_duration(text).nanoseconds)


def _schema_or_bool(value: Any) -> bytes:
    if isinstance(value, bool):
        return integer(1, value)
    return integer(1, 1) + block(2, _message(SCHEMA, value))


def _schema_or_list(value: Any) -> bytes:
    if isinstance(value, list):
        return b"".join(block(2, _message(SCHEMA, item)) for item in value)
    return block(1, _message(SCHEMA, value))


def _schema_or_names(value: Any) -> bytes:
    return _strings(2, value) if isinstance(value, list) else block(1, _message(SCHEMA, value))


def _strings(number: int, values: list[str]) -> bytes:
    return b"".join(block(number, value.encode()) for value in values)


_WRITERS: Final[Mapping[str, Writer]] = {
    "string": str.encode,
    "bytes": base64.b64decode,
    "quantity": lambda value: block(1, str(value).encode()),
    "time": _time,
    "microtime": _time,
    "duration": _duration,
    "int-or-string": _int_or_string,
    "json": lambda value: block(1, msgspec.json.encode(value)),
    "names": lambda value: _strings(1, value),
    "schema-or-bool": _schema_or_bool,
    "schema-or-list": _schema_or_list,
    "schema-or-names": _schema_or_names,
}
