"""JSON merge patches (RFC 7386)."""

from __future__ import annotations

from typing import Any


def merge_patch(target: Any, patch: Any) -> Any:
    """Apply a JSON merge patch: null removes, objects merge, everything else replaces. Neither argument changes."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merge_patch(result.get(key), value)
    return result


def create_merge_patch(before: dict[str, Any], after: dict[str, Any]) -> dict[str, Any]:
    """The patch that turns `before` into `after`; empty where they are the same."""
    patch: dict[str, Any] = dict.fromkeys(before.keys() - after.keys())
    for key, value in after.items():
        old = before.get(key)
        if isinstance(value, dict) and isinstance(old, dict):
            if inner := create_merge_patch(old, value):
                patch[key] = inner
        elif value != old:
            patch[key] = value
    return patch


def without_null_fields(value: Any) -> Any:
    """Return a copy of a value in which no object has a null field. Null items of lists stay."""
    if isinstance(value, dict):
        return {key: without_null_fields(child) for key, child in value.items() if child is not None}
    if isinstance(value, list):
        return [without_null_fields(item) for item in value]
    return value
