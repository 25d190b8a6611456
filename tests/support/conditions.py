"""Node conditions with their fields, as an agent reports them."""

from __future__ import annotations

from steersman.document import Document
from steersman_common.nodes import conditionfields


def with_fields(node: Document, *fields: conditionfields.ConditionFields | None) -> Document:
    """Give a Node the fields of its conditions, and return it."""
    present = [each for each in fields if each is not None]
    conditionfields.store(node["metadata"], conditionfields.annotation(dict.fromkeys(present, "")))
    return node
