"""Validates a custom object's values against its schema, with Kubernetes' messages.

The messages are those of kube-openapi's validation ("spec.replicas in body should be less than or equal to 10"), the
paths Kubernetes'. What an update leaves as it was is not checked again (validation ratcheting, KEP 4008): a schema that
was tightened does not hold up changes elsewhere in objects that are older than it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from control.cel.values import equal
from control.registry import formats as names
from control.registry import metadata
from control.registry.custom.embedded import metadata_problem
from control.registry.custom.keywords import check
from control.registry.custom.schema import StructuralSchema
from control.registry.fielderrors import ErrorList, at

ABSENT: Final = object()  # there is no old value to compare with


def validate(schema: StructuralSchema, value: Any, path: str, errors: ErrorList, old: Any = ABSENT) -> None:
    """Check a value and all that is below it."""
    if old is not ABSENT and equal(value, old):
        return
    if not check(schema.raw, value, path, errors):
        return
    if isinstance(value, dict):
        holder = old if isinstance(old, dict) else {}
        for name, inner in value.items():
            place = schema.properties.get(name) or schema.extra
            if isinstance(place, StructuralSchema):
                validate(place, inner, at(path, name), errors, holder.get(name, ABSENT))
        if schema.embedded:
            _embedded(value, path, errors)
    elif isinstance(value, list) and schema.items is not None:
        _unique(schema, value, path, errors)
        previous = _correlated(schema, old)
        for index, inner in enumerate(value):
            validate(schema.items, inner, at(path, index), errors, previous(index, inner))


def _correlated(schema: StructuralSchema, old: Any) -> Callable[[int, Any], Any]:
    """A function that finds the old member for a new one, by the keys of a map-type list; other lists have no correlation."""
    if schema.list_type != "map" or not isinstance(old, list):
        return lambda _index, _member: ABSENT
    keys = schema.list_keys
    known = {_key(member, keys): member for member in old if isinstance(member, dict)}
    return lambda _index, member: known.get(_key(member, keys), ABSENT)


def _key(member: Any, keys: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(repr(member.get(name)) for name in keys) if isinstance(member, dict) else ()


def _unique(schema: StructuralSchema, value: list[Any], path: str, errors: ErrorList) -> None:
    if schema.list_type not in ("set", "map"):
        return
    seen: set[str] = set()
    for index, member in enumerate(value):
        if schema.list_type == "map":
            shown: Any = (
                {name: member[name] for name in schema.list_keys if name in member}
                if isinstance(member, dict)
                else member
            )
        else:
            shown = member
        text = _canonical(shown)
        if text in seen:
            errors.duplicate(at(path, index), shown)
        seen.add(text)


def _canonical(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{key!r}:{_canonical(value[key])}" for key in sorted(value)) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_canonical, value)) + "]"
    return repr(float(value)) if isinstance(value, int | float) and not isinstance(value, bool) else repr(value)


def _embedded(value: dict[str, Any], path: str, errors: ErrorList) -> None:
    for name in ("apiVersion", "kind"):
        found = value.get(name)
        if found is None or found == "":
            errors.required(at(path, name), "must not be empty")
        elif not isinstance(found, str):
            errors.mistyped(at(path, name), found, "must be a string")
    meta = value.get("metadata")
    if meta is None:
        return
    where = at(path, "metadata")
    if not isinstance(meta, dict):
        errors.mistyped(where, meta, "must be an object")
        return
    if problem := metadata_problem(meta):
        errors.invalid(where, meta, problem)
        return
    if meta.get("name"):
        errors.format(f"{where}.name", meta["name"], names.path_segment(meta["name"]))
    metadata.validate_labels(meta.get("labels") or {}, f"{where}.labels", errors)
    metadata.validate_annotations(meta.get("annotations") or {}, f"{where}.annotations", errors)
