"""Decodes responses as views, models or documents.

A view (`steersman.types`) declares only some of an object's fields. Its origin is the JSON that it was decoded from,
which supplies the other fields when the view is written back. Models and documents (dictionaries) are complete.
This module does not import the models, so that commands which only read start sooner.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from steersman.types._origin import Origin
from steersman.types.meta import KubeObject

if TYPE_CHECKING:
    from steersman._objects import Typed

T = TypeVar("T")


def decode(kind: type[Any] | str, json: bytes, lossless: bool) -> Any:
    """Decode an object. With `lossless`, a view keeps the JSON, so that it can be written back whole."""
    if isinstance(kind, str):
        return msgspec.json.decode(json)
    return with_origin(kind.decode(json), json) if lossless else kind.decode(json)


def decode_all(kind: type[Typed] | str, json: bytes, lossless: bool) -> tuple[Any, ...]:
    """Decode a JSON array as `decode` does."""
    if isinstance(kind, str):
        return tuple(msgspec.json.decode(json))
    if lossless and issubclass(kind, KubeObject):
        return tuple(decode(kind, bytes(item), lossless) for item in msgspec.json.decode(json, type=list[msgspec.Raw]))
    return kind.decode_all(json)


def with_origin(obj: T, json: bytes) -> T:
    """Return a view that takes its undeclared fields from `json`. Other objects are complete already."""
    return msgspec.structs.replace(obj, _origin=Origin(json)) if isinstance(obj, KubeObject) else obj
