"""Adds the fields that Go's JSON encoder always writes: non-pointer structs, and fields without `omitempty`.

For example, a container without `resources` is stored with `resources: {}`, and a StatefulSet without a service with
`serviceName: ""`. `Field.emptiness` marks these fields. Their paths are computed once per definition, so completing a
document visits only the few places where a field may be missing.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from steersman_control.registry.emptiness import Emptiness
from steersman_control.registry.schemas import Schema


class Completion:
    """Adds the missing zero values to objects of one schema definition.

    Attributes:
        zeros: the name and zero value of each field that is always written.
        children: the name, schema type and completion of each field whose contents may need completing.
    """

    __slots__ = ("children", "zeros")

    def __init__(self, schema: Schema) -> None:
        self.zeros: tuple[tuple[str, Any], ...] = tuple(
            (name, zero_of(field.schema) if field.schema.type == "object" else field.zero)
            for name, field in schema.fields.items()
            if field.emptiness is Emptiness.WRITTEN and not (field.required and field.schema.type != "object")
        )
        self.children: list[tuple[str, str, Completion]] = []

    def complete(self, document: dict[str, Any], *, skip: str = "") -> None:
        """Add the missing fields in place, except for the top-level field `skip`."""
        for name, zero in self.zeros:
            if name not in document and name != skip:
                document[name] = _copy_zero(zero)
        for name, schema_type, child in self.children:
            value = document.get(name)
            if value is None:
                continue
            if schema_type == "object":
                child.complete(value)
            else:
                for member in value.values() if schema_type == "map" else value:
                    child.complete(member)


@cache
def completion_of(schema: Schema) -> Completion:
    completion = Completion(schema)
    for name, field in schema.fields.items():
        member = field.schema.item if field.schema.item is not None else field.schema
        if member.type == "object" and _needs_completion(member, set()):
            completion.children.append((name, field.schema.type, completion_of(member)))
    return completion


def _needs_completion(schema: Schema, seen: set[str]) -> bool:
    """Whether a definition has an always-written field, at any depth."""
    if schema.definition in seen:
        return False
    seen.add(schema.definition)
    if Completion(schema).zeros:
        return True
    children = (field.schema.item or field.schema for field in schema.fields.values())
    return any(_needs_completion(child, seen) for child in children if child.type == "object")


def zero_of(schema: Schema) -> dict[str, Any]:
    """Return the zero value of a struct."""
    return {
        name: zero_of(field.schema) if field.schema.type == "object" else field.zero
        for name, field in schema.fields.items()
        if field.emptiness is Emptiness.WRITTEN
    }


def _copy_zero(zero: Any) -> Any:
    return {name: _copy_zero(value) for name, value in zero.items()} if type(zero) is dict else zero
