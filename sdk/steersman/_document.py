"""An API object, or a part of one, as decoded JSON."""

from typing import Any

Document = dict[str, Any]


def annotations_of(document: Document | None) -> dict[str, str]:
    return (document or {}).get("metadata", {}).get("annotations") or {}
