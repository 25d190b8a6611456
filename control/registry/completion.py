"""Adds the fields that Go's JSON encoder always writes: non-pointer structs, and fields without `omitempty`.

A container without `resources` is stored with `resources: {}`, a StatefulSet without a service with `serviceName: ""`.
The schema says which fields these are (`Field.emptiness`). For each definition the paths to them are worked out once,
so that a document costs a look at the few places where something may have to be written.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from control.registry.emptiness import Emptiness
from control.registry.schemas import Schema


class Completion:
    """What to write in objects of one definition.

    Attributes:
        written: fields and their zeros.
        below: fields in which there may be something to write, with their type.
    """

    __slots__ = ("below", "written")

    def __init__(self, schema: Schema) -> None:
        self.written: tuple[tuple[str, Any], ...] = tuple(
            (name, zero_of(field.schema) if field.schema.type == "object" else field.zero)
            for name, field in schema.fields.items()
            if field.emptiness is Emptiness.WRITTEN and not (field.required and field.schema.type != "object")
        )
        self.below: list[tuple[str, str, Completion]] = []

    def complete(self, document: dict[str, Any], *, but: str = "") -> None:
        """Write what is missing, in place; `but`: a field that is not written when it is not there."""
        for name, zero in self.written:
            if name not in document and name != but:
                document[name] = _fresh(zero)
        for name, kind, inner in self.below:
            value = document.get(name)
            if value is None:
                continue
            if kind == "object":
                inner.complete(value)
            else:
                for member in value.values() if kind == "map" else value:
                    inner.complete(member)


@cache
def completion_of(schema: Schema) -> Completion:
    """The completion of a definition's objects."""
    made = Completion(schema)
    for name, field in schema.fields.items():
        member = field.schema.item if field.schema.item is not None else field.schema
        if member.type == "object" and _is_completed(member, set()):
            made.below.append((name, field.schema.type, completion_of(member)))
    return made


def _is_completed(schema: Schema, seen: set[str]) -> bool:
    """Whether anything may have to be written in or below objects of a definition."""
    if schema.definition in seen:
        return False
    seen.add(schema.definition)
    if Completion(schema).written:
        return True
    inner = (field.schema.item or field.schema for field in schema.fields.values())
    return any(_is_completed(one, seen) for one in inner if one.type == "object")


def zero_of(schema: Schema) -> dict[str, Any]:
    """The zero value of a struct."""
    return {
        name: zero_of(field.schema) if field.schema.type == "object" else field.zero
        for name, field in schema.fields.items()
        if field.emptiness is Emptiness.WRITTEN
    }


def _fresh(zero: Any) -> Any:
    return {name: _fresh(value) for name, value in zero.items()} if type(zero) is dict else zero
