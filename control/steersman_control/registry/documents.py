"""Reads and copies the fields of documents of any kind."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from steersman.document import Document
from steersman_control.cel.values import equal

_encode_sorted = msgspec.json.Encoder(order="sorted").encode


def value_at(value: Any, path: Iterable[str]) -> Any:
    """Return a nested field, or None if it is missing."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value


def is_same_json(left: Any, right: Any) -> bool:
    """Whether two JSON values are equal. Unlike `==`, this tells `true` from 1, which matters without a schema."""
    if left != right:
        return False
    return _encode_sorted(left) == _encode_sorted(right) or equal(left, right)  # 1 and 1.0 are encoded differently


def copy_fields(target: Document, source: Mapping[str, Any], *names: str) -> None:
    """Give `target` these fields of `source`, and remove those that `source` lacks."""
    for name in names:
        if name in source:
            target[name] = source[name]
        else:
            target.pop(name, None)


def overwrite(document: Document, replacement: Document) -> None:
    document.clear()
    document.update(replacement)


def condition(document: Mapping[str, Any], condition_type: str) -> Mapping[str, Any]:
    """Return an object's condition of the given type, or an empty mapping."""
    conditions = (document.get("status") or {}).get("conditions") or ()
    return next((existing for existing in conditions if existing.get("type") == condition_type), {})
