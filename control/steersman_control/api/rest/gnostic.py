"""Encodes OpenAPI v2 as protobuf (gnostic's openapi.v2.Document), the only format that older clients request.

A document is written straight from its JSON: the tables below give each member's field number. Numbers and
nesting are those of gnostic's OpenAPIv2.proto; free values (defaults, extensions) are sent as YAML text.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from steersman_control.api.rest.protobuf.wire import block, integer

Writer = Callable[[Any], bytes]


def encode(document: Mapping[str, Any]) -> bytes:
    """Encode an OpenAPI v2 document."""
    info = _message(document["info"], _INFO)
    paths = b"".join(
        block(2, block(1, _text(path)) + block(2, _path_item(item))) for path, item in document["paths"].items()
    )
    definitions = b"".join(
        block(1, block(1, _text(name)) + block(2, _schema(schema))) for name, schema in document["definitions"].items()
    )
    return b"".join((block(1, _text(document["swagger"])), block(2, info), block(8, paths), block(9, definitions)))


def _text(value: str) -> bytes:
    return value.encode()


def _yaml(value: Any) -> bytes:
    """Encode a free value as gnostic's Any, which holds YAML. JSON is valid YAML."""
    return block(2, msgspec.json.encode(value) + b"\n")


def _message(value: Mapping[str, Any], table: Mapping[str, tuple[int, Writer]], extensions: int = 0) -> bytes:
    """Encode the fields listed in `table`, in its order. `extensions` is the field number for `x-…` keys."""
    out = []
    for name, (number, writer) in table.items():
        field_value = value.get(name)
        if field_value is None:
            continue
        if isinstance(field_value, bool):
            if field_value:
                out.append(integer(number, 1))
        elif isinstance(field_value, list):
            out += [block(number, writer(item)) for item in field_value]
        else:
            out.append(block(number, writer(field_value)))
    if extensions:
        out += [
            block(extensions, block(1, _text(name)) + block(2, _yaml(field_value)))
            for name, field_value in value.items()
            if name.startswith("x-")
        ]
    return b"".join(out)


def _schema(value: Mapping[str, Any]) -> bytes:
    return _message(value, _SCHEMA, 31)


def _types(value: str) -> bytes:
    return block(1, _text(value))


def _items(value: Mapping[str, Any]) -> bytes:
    return block(1, _schema(value))


def _properties(value: Mapping[str, Any]) -> bytes:
    return b"".join(block(1, block(1, _text(name)) + block(2, _schema(schema))) for name, schema in value.items())


def _path_item(value: Mapping[str, Any]) -> bytes:
    return _message(value, _PATH_ITEM)


def _operation(value: Mapping[str, Any]) -> bytes:
    return _message(value, _OPERATION, 13)


def _parameters_item(value: Mapping[str, Any]) -> bytes:
    """Encode a parameter, wrapped in ParametersItem, Parameter and the message for its location."""
    match value["in"]:
        case "body":
            return block(1, block(1, _message(value, _BODY_PARAMETER, 6)))
        case "query":
            return block(1, block(2, block(3, _message(value, _QUERY_PARAMETER, 23))))
    return block(1, block(2, block(4, _message(value, _PATH_PARAMETER, 22))))


def _responses(value: Mapping[str, Any]) -> bytes:
    out = []
    for code, response in value.items():
        encoded = block(1, _text(response["description"]))
        if "schema" in response:
            encoded += block(2, block(1, _schema(response["schema"])))
        out.append(block(1, block(1, _text(code)) + block(2, block(1, encoded))))
    return b"".join(out)


_INFO: Final[Mapping[str, tuple[int, Writer]]] = {"title": (1, _text), "version": (2, _text)}
_SCHEMA: Final[Mapping[str, tuple[int, Writer]]] = {
    "$ref": (1, _text),
    "format": (2, _text),
    "title": (3, _text),
    "description": (4, _text),
    "default": (5, _yaml),
    "pattern": (13, _text),
    "required": (19, _text),
    "enum": (20, _yaml),
    "additionalProperties": (21, lambda value: block(1, _schema(value))),
    "type": (22, _types),
    "items": (23, _items),
    "properties": (25, _properties),
}
_PATH_ITEM: Final[Mapping[str, tuple[int, Writer]]] = {
    "get": (2, _operation),
    "put": (3, _operation),
    "post": (4, _operation),
    "delete": (5, _operation),
    "options": (6, _operation),
    "head": (7, _operation),
    "patch": (8, _operation),
    "parameters": (9, _parameters_item),
}
_OPERATION: Final[Mapping[str, tuple[int, Writer]]] = {
    "tags": (1, _text),
    "description": (3, _text),
    "operationId": (5, _text),
    "produces": (6, _text),
    "consumes": (7, _text),
    "parameters": (8, _parameters_item),
    "responses": (9, _responses),
}
_BODY_PARAMETER: Final[Mapping[str, tuple[int, Writer]]] = {
    "description": (1, _text),
    "name": (2, _text),
    "in": (3, _text),
    "required": (4, _text),
    "schema": (5, _schema),
}
_QUERY_PARAMETER: Final[Mapping[str, tuple[int, Writer]]] = {
    "required": (1, _text),
    "in": (2, _text),
    "description": (3, _text),
    "name": (4, _text),
    "type": (6, _text),
    "uniqueItems": (20, _text),
}
_PATH_PARAMETER: Final[Mapping[str, tuple[int, Writer]]] = {
    "required": (1, _text),
    "in": (2, _text),
    "description": (3, _text),
    "name": (4, _text),
    "type": (5, _text),
    "uniqueItems": (19, _text),
}
