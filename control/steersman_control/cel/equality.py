"""Equality and concatenation of values that have a schema.

A list of type set or map equals a list with the same items in any order, also if it is nested in an object. Fields
are compared as the values that they stand for, so the durations "60s" and "1m" are equal. As in Kubernetes, the type
of the left operand decides.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from steersman_control.cel.budget import charge_nested, compare, spend
from steersman_control.cel.closures import Frame
from steersman_control.cel.names import unescaped
from steersman_control.cel.types import DYN, Type, adapter
from steersman_control.cel.values import Optional


def comparison(left: Type, right: Type) -> Callable[[Frame, Any, Any], bool]:
    """Return the function that compares values of two compatible types, and charges the budget."""
    return partial(_are_equal, left) if left.has_special_equality and right.kind != "null" else compare


def _are_equal(declared: Type, frame: Frame, left: Any, right: Any) -> bool:
    kind = type(left)
    if not declared.has_special_equality or kind is not type(right):
        return compare(frame, left, right)
    if kind is Optional:
        return left.present == right.present and _are_equal(declared.item, frame, left.value, right.value)
    if kind is not list and kind is not dict:
        return compare(frame, left, right)
    if len(left) != len(right):
        return False
    spend(frame, 1 + len(left))
    if kind is dict:
        return _same_fields(declared, frame, left, right)
    if declared.list_type in ("set", "map"):
        return _same_members(declared, frame, left, right)
    return all(_same_stored(declared.item, frame, *pair) for pair in zip(left, right, strict=True))


def _same_stored(declared: Type, frame: Frame, left: Any, right: Any) -> bool:
    """Compare nested values, which may still be in their JSON representation."""
    if declared.kind in ("timestamp", "duration") and left != right and (adapt := adapter(declared)):
        return compare(frame, adapt(left), adapt(right))
    return _are_equal(declared, frame, left, right)


def _same_fields(declared: Type, frame: Frame, left: dict[Any, Any], right: dict[Any, Any]) -> bool:
    if left.keys() != right.keys():
        return False
    if declared.kind == "map":
        return all(_same_stored(declared.item, frame, left[key], right[key]) for key in left)
    spend(frame, len(declared.fields))
    fields = {unescaped(name): field for name, field in declared.fields.items()}
    return all(_same_stored(fields.get(key, DYN), frame, left[key], right[key]) for key in left)


def _same_members(declared: Type, frame: Frame, left: list[Any], right: list[Any]) -> bool:
    charge_nested(frame, left, right)
    others = {_identity(declared, member): member for member in right}
    for member in left:
        identity = _identity(declared, member)
        if identity not in others or not _same_stored(declared.item, frame, member, others[identity]):
            return False
    return True


def _identity(declared: Type, member: Any) -> Any:
    """Return what identifies an item in a list of type set or map, in a hashable form."""
    if declared.list_type == "map" and isinstance(member, dict):
        return _hashable([member.get(key) for key in declared.list_keys])
    adapt = adapter(declared.item)
    return _hashable(member if adapt is None else adapt(member))


def _hashable(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(map(_hashable, value))
    if isinstance(value, dict):
        return frozenset((key, _hashable(item)) for key, item in value.items())
    return value


def merged(declared: Type, left: list[Any], right: list[Any], frame: Frame) -> list[Any]:
    """Evaluate `left + right` for lists of type set or map. An item of `right` replaces the item with the same key."""
    charge_nested(frame, left, right)
    return list({_identity(declared, member): member for member in (*left, *right)}.values())
