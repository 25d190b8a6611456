"""Arithmetic, comparison and membership operators, registered under cel-go's function names, such as `_+_`."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any

from steersman_control.cel.budget import contains
from steersman_control.cel.library.overloads import NUMBERS, add
from steersman_control.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    INT,
    STRING,
    TIMESTAMP,
    UINT,
    K,
    T,
    V,
    list_of,
    map_of,
)
from steersman_control.cel.values import INT_MIN, EvaluationError, UInt, checked_int, checked_uint


def _divide(left: int, right: int) -> int:
    """Divide integers, truncating towards zero as Go does."""
    if right == 0:
        raise EvaluationError("division by zero")
    quotient = abs(left) // abs(right)
    return quotient if (left < 0) == (right < 0) else -quotient


def _modulo(left: int, right: int) -> int:
    """Return the remainder with the sign of `left`, as Go does."""
    if right == 0:
        raise EvaluationError("modulus by zero")
    remainder = abs(left) % abs(right)
    return -remainder if left < 0 else remainder


def _divide_double(left: float, right: float) -> float:
    if right == 0:
        return math.nan if left == 0 or math.isnan(left) else math.copysign(math.inf, left) * math.copysign(1, right)
    return left / right


def _modulo_int(left: int, right: int) -> int:
    if left == INT_MIN and right == -1:
        raise EvaluationError("integer overflow")
    return _modulo(left, right)


def _as_doubles(compare: Callable[[Any, Any], bool]) -> Callable[[Any, Any], bool]:
    def run(left: Any, right: Any) -> bool:
        if math.isnan(left) or math.isnan(right):
            raise EvaluationError("NaN values cannot be ordered")
        return compare(float(left), float(right))

    return run


for _name, _int, _uint, _double in (
    ("_+_", lambda a, b: checked_int(a + b), lambda a, b: checked_uint(a + b), lambda a, b: a + b),
    ("_-_", lambda a, b: checked_int(a - b), lambda a, b: checked_uint(a - b), lambda a, b: a - b),
    ("_*_", lambda a, b: checked_int(a * b), lambda a, b: checked_uint(a * b), lambda a, b: a * b),
    ("_/_", lambda a, b: checked_int(_divide(a, b)), lambda a, b: UInt(_divide(a, b)), _divide_double),
):
    add(_name, (INT, INT), INT, _int, sized=None)
    add(_name, (UINT, UINT), UINT, _uint, sized=None)
    add(_name, (DOUBLE, DOUBLE), DOUBLE, _double, sized=None)
add("_%_", (INT, INT), INT, _modulo_int, sized=None)
add("_%_", (UINT, UINT), UINT, lambda a, b: UInt(_modulo(a, b)), sized=None)
add("_+_", (STRING, STRING), STRING, lambda a, b: a + b)
add("_+_", (BYTES, BYTES), BYTES, lambda a, b: a + b)
add("_+_", (list_of(T), list_of(T)), list_of(T), lambda a, b: a + b)
add("-_", (INT,), INT, lambda a: checked_int(-a))
add("-_", (DOUBLE,), DOUBLE, lambda a: -a)
add("!_", (BOOL,), BOOL, lambda a: not a)
for _name, _compare in (
    ("_<_", lambda a, b: a < b),
    ("_<=_", lambda a, b: a <= b),
    ("_>_", lambda a, b: a > b),
    ("_>=_", lambda a, b: a >= b),
):
    for _left in NUMBERS:
        for _right in NUMBERS:
            add(
                _name,
                (_left, _right),
                BOOL,
                _as_doubles(_compare) if DOUBLE in (_left, _right) else _compare,
                sized=None,
            )
    for _left in (STRING, BYTES, BOOL, TIMESTAMP, DURATION):
        add(_name, (_left, _left), BOOL, _compare)
add("@in", (T, list_of(T)), BOOL, lambda frame, item, container: contains(frame, container, item), metered=True)
add("@in", (K, map_of(K, V)), BOOL, lambda frame, item, container: contains(frame, container, item), metered=True)
