"""Whether a configuration can be applied: all its fields are known and of the right type, and lists' members can be told apart.

Kubernetes refuses here what other writes leave to fieldValidation: an unknown field cannot be given an owner, and
of two members with the same key nobody could say which one is meant.
"""

from __future__ import annotations

from typing import Any

from control.registry.fielderrors import format_value
from control.registry.managedfields.fieldset import format_element
from control.registry.managedfields.schemas import LIST, OBJECT, SET, KeyMissingError, Shape
from control.registry.schemas import Schema

PROBLEMS_MAX = 20  # reported in one refusal; more would not help

_SCALARS: dict[str, tuple[str, tuple[type, ...]]] = {
    "string": ("string", (str,)),
    "bytes": ("string", (str,)),
    "time": ("string", (str,)),
    "microtime": ("string", (str,)),
    "integer": ("numeric (int or float)", (int, float)),
    "number": ("numeric (int or float)", (int, float)),
    "boolean": ("boolean", (bool,)),
}


def errors(shape: Shape, config: dict[str, Any]) -> list[str]:
    """What is wrong, each with its path, as `.spec.foo: field not declared in schema`; empty: nothing."""
    found: list[str] = []
    _object(shape, config, "", found, root=True)
    return found[:PROBLEMS_MAX]


def message_of(found: list[str]) -> str:
    """The problems in one message."""
    return found[0] if len(found) == 1 else "\n".join(["errors:", *(f"  {problem}" for problem in found)])


def _value(shape: Shape, value: Any, path: str, found: list[str]) -> None:
    if value is None or len(found) >= PROBLEMS_MAX:
        return
    schema = shape.schema
    match schema.type:
        case "object":
            _object(shape, value, path, found)
        case "map":
            if not isinstance(value, dict):
                found.append(f"{path}: expected map, got {format_value(value)}")
            elif schema.item is not None:
                for name, inner in value.items():
                    _value(shape.item, inner, f"{path}.{name}", found)
        case "array":
            _list(shape, value, path, found)
        case _:
            _scalar(schema, value, path, found)


def _object(shape: Shape, value: Any, path: str, found: list[str], *, root: bool = False) -> None:
    if not isinstance(value, dict):
        found.append(f"{path}: expected map, got {format_value(value)}")
        return
    for name, inner in value.items():
        if root and name in ("apiVersion", "kind"):
            continue
        field = shape.schema.fields.get(name)
        if field is None:
            if not shape.schema.open:
                found.append(f"{path}.{name}: field not declared in schema")
            continue
        place = shape.places[name] if shape.kind == OBJECT else None
        below = place.shape if place is not None else Shape(field.schema, by_value=False)
        _value(below, inner, f"{path}.{name}", found)


def _list(shape: Shape, value: Any, path: str, found: list[str]) -> None:
    if not isinstance(value, list):
        found.append(f"{path}: expected list, got {format_value(value)}")
        return
    seen: set[str] = set()
    for index, member in enumerate(value):
        where = f"{path}[{index}]"
        if shape.kind in (LIST, SET):
            try:
                element = shape.element(member)
            except KeyMissingError as error:
                found.append(f"{path}: element {index}: {error}")
                continue
            where = path + format_element(element)
            if element in seen:
                found.append(f"{path}: duplicate entries for key {format_element(element)}")
            seen.add(element)
        _value(shape.item, member, where, found)


def _scalar(schema: Schema, value: Any, path: str, found: list[str]) -> None:
    expected = _SCALARS.get(schema.type)
    if expected is None:
        return
    title, types = expected
    if not isinstance(value, types) or (isinstance(value, bool) and bool not in types):
        found.append(f"{path}: expected {title}, got {format_value(value)}")
