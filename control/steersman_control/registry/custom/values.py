"""Validates a custom object's values against its schema, with Kubernetes' messages.

The messages come from kube-openapi ("spec.replicas in body should be less than or equal to 10"). Values that an update
leaves unchanged are not validated again (validation ratcheting, KEP 4008), so a stricter schema does not block
unrelated changes to existing objects.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from steersman.errors import Cause
from steersman_control.cel.values import equal
from steersman_control.registry import formats as names
from steersman_control.registry import metadata
from steersman_control.registry.custom.embedded import metadata_problem
from steersman_control.registry.custom.keywords import check
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import ErrorList, at

ABSENT: Final = object()  # there is no old value to compare with


def validate(
    schema: StructuralSchema, value: Any, path: str, errors: ErrorList, old: Any = ABSENT, *, status_write: bool = False
) -> None:
    """Validate a value recursively. In a `status_write`, embedded resources only need fields of the right types."""
    if old is not ABSENT and equal(value, old):
        return
    if not check(schema.raw, value, path, errors):
        return
    if isinstance(value, dict):
        old_fields = old if isinstance(old, dict) else {}
        for name, item in value.items():
            child = schema.properties.get(name) or schema.extra
            if isinstance(child, StructuralSchema):
                validate(child, item, at(path, name), errors, old_fields.get(name, ABSENT), status_write=status_write)
        if schema.embedded:
            has_metadata = _validate_embedded_types(value, path, errors)
            if not status_write:
                _validate_embedded(value, value["metadata"] if has_metadata else {}, path, errors)
                _validate_embedded_names(value, old_fields, path, errors)
    elif isinstance(value, list) and schema.items is not None:
        _validate_unique(schema, value, path, errors)
        find_old = _old_item_finder(schema, old)
        for index, item in enumerate(value):
            validate(schema.items, item, at(path, index), errors, find_old(index, item), status_write=status_write)


def _old_item_finder(schema: StructuralSchema, old: Any) -> Callable[[int, Any], Any]:
    """Return a function that finds a list item's old value. Only lists of type "map" can be correlated."""
    if schema.list_type != "map" or not isinstance(old, list):
        return lambda _index, _member: ABSENT
    keys = schema.list_keys
    old_by_key = {list_map_key(member, keys): member for member in old if isinstance(member, dict)}
    return lambda _index, member: old_by_key.get(list_map_key(member, keys), ABSENT)


def list_map_key(member: Any, keys: tuple[str, ...]) -> tuple[str, ...]:
    """Return the key that identifies an item in a list of type "map"."""
    return tuple(repr(member.get(name)) for name in keys) if isinstance(member, dict) else ()


def _validate_unique(schema: StructuralSchema, value: list[Any], path: str, errors: ErrorList) -> None:
    if schema.list_type not in ("set", "map"):
        return
    seen: set[str] = set()
    for index, member in enumerate(value):
        if schema.list_type == "map":
            identity: Any = (
                {name: member[name] for name in schema.list_keys if name in member}
                if isinstance(member, dict)
                else member
            )
        else:
            identity = member
        text = _canonical(identity)
        if text in seen:
            errors.duplicate(at(path, index), identity)
        seen.add(text)


def is_duplicate(cause: Cause) -> bool:
    """Whether an error is about a duplicate item in a list of the type "set" or "map"."""
    return cause.reason == "FieldValueDuplicate"


def _canonical(value: Any) -> str:
    """Return a string that is the same for equal JSON values, whatever their key order or number type."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{key!r}:{_canonical(value[key])}" for key in sorted(value)) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_canonical, value)) + "]"
    return repr(float(value)) if isinstance(value, int | float) and not isinstance(value, bool) else repr(value)


def _validate_embedded_types(value: dict[str, Any], path: str, errors: ErrorList) -> bool:
    """Check the types of an embedded resource's standard fields. Return whether it has well-formed metadata."""
    for name in ("apiVersion", "kind"):
        if not isinstance(value.get(name), str | None):
            errors.mistyped(at(path, name), value[name], "must be a string")
    meta = value.get("metadata")
    if meta is None:
        return False
    if not isinstance(meta, dict):
        errors.mistyped(at(path, "metadata"), meta, "must be an object")
        return False
    if problem := metadata_problem(meta):
        errors.invalid(at(path, "metadata"), meta, problem)
    return not problem


def _validate_embedded(value: dict[str, Any], meta: dict[str, Any], path: str, errors: ErrorList) -> None:
    for name in ("apiVersion", "kind"):
        if value.get(name) in (None, ""):
            errors.required(at(path, name), "must not be empty")
    meta_path = at(path, "metadata")
    if meta.get("name"):
        errors.format(f"{meta_path}.name", meta["name"], names.path_segment(meta["name"]))
    metadata.validate_labels(meta.get("labels") or {}, f"{meta_path}.labels", errors)
    metadata.validate_annotations(meta.get("annotations") or {}, f"{meta_path}.annotations", errors)


def _validate_embedded_names(value: dict[str, Any], old: dict[str, Any], path: str, errors: ErrorList) -> None:
    """Check the format of an embedded resource's apiVersion, kind and namespace, unless they are unchanged."""
    checks = {
        ("apiVersion",): _api_version_problem,
        ("kind",): _kind_problem,
        ("metadata", "namespace"): names.dns_label,
    }
    with errors.stricter():
        for field, problem_of in checks.items():
            text = value_at(value, field)
            if text and isinstance(text, str) and text != value_at(old, field):
                errors.format(at(path, ".".join(field)), text, problem_of(text))


def _api_version_problem(api_version: str) -> str | None:
    return f"unexpected GroupVersion string: {api_version}" if api_version.count("/") > 1 else None


def _kind_problem(kind: str) -> str | None:
    problem = names.dns_1035_label(kind.lower())
    return problem and f"may have mixed case, but should otherwise match: {problem}"
