"""Charges a run's budget for work that depends on the size of values.

A *frame* is the list that holds one run's state (see `compiler`). Its first item is the number of steps that are left.
Values can share their parts: after thirty rounds of `map(a, [a, a])` a list takes a few hundred bytes and has a billion
leaves. So nothing may walk a nested value without paying for each part as it goes.

Each iteration, each item that is created or compared, and every ten characters that a function reads cost a step.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman_control.cel.values import CostError, Optional, UInt, equal

PATTERNS: Final = 1  # the frame index of the regular expressions whose compilation this run has paid for
CHARACTERS_PER_STEP: Final = 10  # for a string that a function scans
COMPARED_PER_STEP: Final = 1000  # characters of strings that are only compared, which is much faster
_NUMBERS: Final = (int, UInt, float)


def spend(frame: list[Any], steps: int) -> None:
    """Take steps from the budget. Raises CostError."""
    frame[0] -= steps
    if frame[0] < 0:
        raise CostError


def charge(frame: list[Any], *values: Any) -> None:
    """Charge the budget for iterating over the top level of these values. Raises CostError."""
    steps = 1
    for value in values:
        kind = type(value)
        if kind is str or kind is bytes:
            steps += len(value) // CHARACTERS_PER_STEP
        elif kind is list or kind is dict:
            steps += len(value)
    frame[0] -= steps
    if frame[0] < 0:
        raise CostError


def charge_nested(frame: list[Any], *values: Any) -> None:
    """Charge the budget for traversing these values recursively. Raises CostError."""
    waiting = list(values)
    while waiting:
        value = waiting.pop()
        kind = type(value)
        if kind is list:
            spend(frame, len(value))
            waiting += value
        elif kind is dict:
            spend(frame, len(value))
            waiting += value
            waiting += value.values()
        elif kind is str or kind is bytes:
            spend(frame, len(value) // CHARACTERS_PER_STEP)
        elif kind is Optional:
            waiting.append(value.value)


def compare(frame: list[Any], left: Any, right: Any) -> bool:
    """Test CEL equality, and charge the budget for the compared parts. Raises CostError."""
    kind = type(left)
    if kind is not type(right):
        if kind in _NUMBERS and type(right) in _NUMBERS and float in (kind, type(right)):
            return float(left) == float(right)  # as in Go, a large integer loses precision
        return equal(left, right)
    if kind is list:
        spend(frame, 1 + len(left) if len(left) == len(right) else 1)
        return len(left) == len(right) and all(compare(frame, *pair) for pair in zip(left, right, strict=True))
    if kind is dict:
        spend(frame, 1 + len(left) if len(left) == len(right) else 1)
        return len(left) == len(right) and all(
            key in right and compare(frame, value, right[key]) for key, value in left.items()
        )
    if kind is Optional:
        return left.present == right.present and compare(frame, left.value, right.value)
    if (kind is str or kind is bytes) and len(left) > COMPARED_PER_STEP:
        spend(frame, len(left) // COMPARED_PER_STEP)
    return bool(left == right)


def has_key(mapping: Mapping[Any, Any], key: Any) -> bool:
    """Whether a map has a key. Unlike in Python, `true` does not find the key 1."""
    if key not in mapping:
        return False
    if not isinstance(key, int) or key not in (0, 1):
        return True
    # A map's keys nearly always have one type, so the search ends at once.
    return any(isinstance(other, bool) == isinstance(key, bool) for other in mapping)


def contains(frame: list[Any], container: Any, item: Any) -> bool:
    """CEL's `in`. The caller pays for the container's length. Raises CostError."""
    if isinstance(container, Mapping):
        return not isinstance(item, list | dict) and has_key(container, item)
    if type(item) is str and len(item) <= COMPARED_PER_STEP:
        return item in container
    return any(compare(frame, item, member) for member in container)
