"""`Document` is the type of an API object, or a part of one, as decoded JSON: `dict[str, Any]`."""

from collections.abc import Mapping
from typing import Any

Document = dict[str, Any]


def annotations_of(document: Mapping[str, Any] | None) -> dict[str, str]:
    """Return an object's annotations, which are empty if it has none or is None."""
    return (document or {}).get("metadata", {}).get("annotations") or {}
