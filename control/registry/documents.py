"""Reads and copies the fields of documents of any kind."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from steersman.document import Document


def value_at(value: Any, path: Iterable[str]) -> Any:
    """Return a nested field, or None if it is missing."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value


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
