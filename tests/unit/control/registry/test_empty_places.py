"""The published schemas do not say what must be there: no kind may stumble over an object that has nothing in it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import REGISTRY, WARN, Resource
from steersman_control.registry.schemas import Schema

DEPTH = 4
GIVEN = ("apiVersion", "kind", "metadata", "status")


def hollow(schema: Schema, depth: int, above: tuple[str, ...] = ()) -> Iterator[Any]:
    """For each place that holds an object: a document with that object, empty, and nothing else."""
    if schema.definition and schema.definition in above:
        return
    above = (*above, schema.definition)
    if schema.type == "object":
        yield {}
        if depth:
            for name, field in schema.fields.items():
                yield from ({name: value} for value in hollow(field.schema, depth - 1, above))
    elif schema.item is not None:
        for value in hollow(schema.item, depth, above):
            yield [value] if schema.type == "array" else {"a": value}


@pytest.mark.parametrize("resource", [one for one in REGISTRY.resources if not one.virtual], ids=lambda one: one.kind)
def test_what_is_empty_is_stored_or_refused(client: Any, resource: Resource) -> None:
    for document in hollow(resource.schema, DEPTH):
        if document.keys().isdisjoint(GIVEN):
            whole = {**document, "apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": "a"}}
            try:
                stored = client.create(whole, WARN)
            except ApiError:
                continue
            if resource.row is not None:
                assert len(resource.row(stored, client.now)) == len(resource.columns)
