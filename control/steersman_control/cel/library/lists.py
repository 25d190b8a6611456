"""Lists, sets and optionals: Kubernetes' library `lists`, cel-go's extensions `lists`, `sets` and optional types."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import Any

from steersman_control.cel.budget import charge_nested, compare, contains, spend
from steersman_control.cel.library.overloads import add, method
from steersman_control.cel.times import Duration
from steersman_control.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    UINT,
    T,
    list_of,
    optional_of,
)
from steersman_control.cel.values import NONE, EvaluationError, Optional, UInt, checked_int, checked_uint

# --- lists and sets ---


def _range(count: int) -> list[int]:
    if count < 0:
        raise EvaluationError(f"lists.range: size must be non-negative, got {count}")
    return list(range(count))


def _sum(zero: Any, values: list[Any]) -> Any:
    total = zero
    for value in values:
        if type(value) is not type(zero):
            raise EvaluationError("no such overload: sum")
        total += value
        if isinstance(zero, int):
            total = checked_uint(total) if isinstance(zero, UInt) else checked_int(total)
    return total


def _extreme(values: list[Any], choose: Callable[[list[Any]], Any]) -> Any:
    if not values:
        raise EvaluationError("min/max called on empty list")
    return choose(values)


def _is_sorted(values: list[Any]) -> bool:
    return all(left <= right for left, right in pairwise(values))


def _index_in(frame: list[Any], values: list[Any], item: Any) -> int:
    return next((index for index, value in enumerate(values) if compare(frame, value, item)), -1)


def _last_index_in(frame: list[Any], values: list[Any], item: Any) -> int:
    return next((index for index in range(len(values) - 1, -1, -1) if compare(frame, values[index], item)), -1)


def _slice(values: list[Any], start: int, end: int) -> list[Any]:
    if not 0 <= start <= end <= len(values):
        raise EvaluationError(f"cannot slice({start}, {end}), list is of length {len(values)}")
    return values[start:end]


def _distinct(frame: list[Any], values: list[Any]) -> list[Any]:
    result: list[Any] = []
    for value in values:
        if not contains(frame, result, value):
            result.append(value)
    return result


def _includes(frame: list[Any], target: Any, item: Any) -> bool:
    return contains(frame, target, item) if isinstance(target, list) else compare(frame, target, item)


def _flatten(frame: list[Any], values: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise EvaluationError("level must be non-negative")
    spend(frame, len(values))
    result: list[Any] = []
    for value in values:
        if depth and isinstance(value, list):
            result += _flatten(frame, value, depth - 1)
        else:
            result.append(value)
    return result


def _charge_product(frame: list[Any], left: list[Any], right: list[Any] | None = None) -> None:
    spend(frame, len(left) * len(left if right is None else right))


def _charge_count(frame: list[Any], count: int) -> None:
    spend(frame, max(count, 0))


_ORDERED = (INT, UINT, DOUBLE, BOOL, STRING, BYTES, DURATION, TIMESTAMP)
for _type in _ORDERED:
    add("isSorted", (list_of(_type),), BOOL, _is_sorted, method=True, sized=charge_nested)
    add("min", (list_of(_type),), _type, lambda values: _extreme(values, min), method=True, sized=charge_nested)
    add("max", (list_of(_type),), _type, lambda values: _extreme(values, max), method=True, sized=charge_nested)
    add("sort", (list_of(_type),), list_of(_type), sorted, method=True, sized=charge_nested)
for _type, _zero in ((INT, 0), (UINT, UInt(0)), (DOUBLE, 0.0), (DURATION, Duration(0))):
    method("sum", (list_of(_type),), _type, partial(_sum, _zero))
# Kubernetes 1.37 has this function, but accepts it in new expressions only from 1.38 on.
add("includes", (DYN, DYN), BOOL, _includes, method=True, metered=True, stored_only=True)
add("indexOf", (list_of(T), T), INT, _index_in, method=True, metered=True)
add("lastIndexOf", (list_of(T), T), INT, _last_index_in, method=True, metered=True)
method("slice", (list_of(T), INT, INT), list_of(T), _slice)
method("reverse", (list_of(T),), list_of(T), lambda values: values[::-1])
add("distinct", (list_of(T),), list_of(T), _distinct, method=True, sized=_charge_product, metered=True)
add("flatten", (list_of(list_of(T)),), list_of(T), _flatten, method=True, metered=True)
add("flatten", (list_of(DYN), INT), list_of(DYN), _flatten, method=True, metered=True)
add("flatten", (list_of(DYN),), list_of(DYN), _flatten, method=True, metered=True, stored_only=True)
method("first", (list_of(T),), optional_of(T), lambda values: Optional(True, values[0]) if values else NONE)
method("last", (list_of(T),), optional_of(T), lambda values: Optional(True, values[-1]) if values else NONE)
add("lists.range", (INT,), list_of(INT), _range, sized=_charge_count)


def _contains_all(frame: list[Any], left: list[Any], right: list[Any]) -> bool:
    return all(contains(frame, left, item) for item in right)


add("sets.contains", (list_of(T), list_of(T)), BOOL, _contains_all, sized=_charge_product, metered=True)
add(
    "sets.equivalent",
    (list_of(T), list_of(T)),
    BOOL,
    lambda frame, a, b: _contains_all(frame, a, b) and _contains_all(frame, b, a),
    sized=_charge_product,
    metered=True,
)
add(
    "sets.intersects",
    (list_of(T), list_of(T)),
    BOOL,
    lambda frame, a, b: any(contains(frame, a, x) for x in b),
    sized=_charge_product,
    metered=True,
)


# --- optionals ---


add("optional.of", (T,), optional_of(T), lambda value: Optional(True, value))
add("optional.ofNonZeroValue", (T,), optional_of(T), lambda value: Optional(True, value) if value else NONE)
add("optional.none", (), optional_of(T), lambda: NONE)


def _value(optional: Optional) -> Any:
    if not optional.present:
        raise EvaluationError("optional.none() dereference")
    return optional.value


def _unwrap(optionals: list[Optional]) -> list[Any]:
    return [optional.value for optional in optionals if optional.present]


add("optional.unwrap", (list_of(optional_of(T)),), list_of(T), _unwrap)
method("unwrapOpt", (list_of(optional_of(T)),), list_of(T), _unwrap)
method("hasValue", (optional_of(T),), BOOL, lambda optional: optional.present)
method("value", (optional_of(T),), T, _value)
method("orValue", (optional_of(T), T), T, lambda optional, default: optional.value if optional.present else default)
method("or", (optional_of(T), optional_of(T)), optional_of(T), lambda left, right: left if left.present else right)
