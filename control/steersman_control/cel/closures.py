"""The closures (`frame -> value`) from which the compiler builds field access, calls and comprehensions.

A *frame* is the list that holds one run's remaining budget and its variables (see `compiler`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from steersman_control.cel.budget import charge, charge_nested, has_key, spend
from steersman_control.cel.library import Overload
from steersman_control.cel.types import Type, adapter, is_of, kind_of
from steersman_control.cel.values import NONE, CostError, EvaluationError, Optional

Frame = list[Any]
Code = Callable[[Frame], Any]
Convert = Callable[[Frame, Any], Any]


class NoSuchKeyError(EvaluationError):
    """A key is missing, or an index is out of range."""


def converter(declared: Type) -> Convert | None:
    """Return a function that converts a JSON value to its CEL type and charges the budget, or None if none is needed."""
    adapt = adapter(declared)
    if adapt is None:
        return None

    def convert(frame: Frame, value: Any) -> Any:
        charge_nested(frame, value)
        return adapt(value)

    return convert


def has(operand: Code, key: str, *, null_is_absent: bool) -> Code:
    """Build `has(operand.key)`. It is false if the operand has no fields, for example because it is null."""

    def run(frame: Frame) -> bool:
        container = operand(frame)
        if isinstance(container, Optional):
            container = container.value
        return _has_field(container, key, null_is_absent)

    return run


def _has_field(container: Any, key: str, null_is_absent: bool) -> bool:
    if isinstance(container, dict):
        return container.get(key) is not None if null_is_absent else key in container
    if isinstance(container, list):
        raise EvaluationError("unsupported index type 'string' in list")
    return False


def field(operand: Code, key: str, convert: Convert | None, *, null_is_absent: bool) -> Code:
    """Build `operand.key` for an operand that is declared as an object or a map."""

    def run(frame: Frame) -> Any:
        container = operand(frame)
        try:
            value = container[key]
        except (KeyError, TypeError):
            raise NoSuchKeyError(f"no such key: {key}") from None
        if value is None and null_is_absent:
            raise NoSuchKeyError(f"no such key: {key}")
        return value if convert is None else convert(frame, value)

    return run


def dynamic_field(operand: Code, key: str) -> Code:
    """Build `operand.key` for an operand whose type is known only at run time."""

    def run(frame: Frame) -> Any:
        container = operand(frame)
        if isinstance(container, dict) and key in container:
            return container[key]
        if isinstance(container, Optional):
            return Optional(True, container.value[key]) if _has_field(container.value, key, False) else NONE
        raise NoSuchKeyError(f"no such key: {key}")

    return run


def optional_field(operand: Code, key: str, convert: Convert | None, *, null_is_absent: bool) -> Code:
    """Build `operand.?key`, which returns an optional."""

    def run(frame: Frame) -> Optional:
        container = operand(frame)
        if isinstance(container, Optional):
            container = container.value
        if not _has_field(container, key, null_is_absent):
            return NONE
        value = container[key]
        return Optional(True, value if convert is None else convert(frame, value))

    return run


def index(operand: Code, key: Code, convert: Convert | None, *, optional: bool) -> Code:
    """Build `operand[key]`, or `operand[?key]`. The result is also an optional if the operand is one."""

    def run(frame: Frame) -> Any:
        container, key_value = operand(frame), key(frame)
        if isinstance(container, Optional):
            container = container.value
        elif not optional:
            return member(frame, container, key_value, convert)
        try:
            return Optional(True, member(frame, container, key_value, convert))
        except NoSuchKeyError:
            return NONE

    return run


def logical(left: Code, right: Code, *, short_circuit: bool) -> Code:
    """Build `&&` or `||`. `short_circuit` is the operand value that alone decides the result: True for `||`.

    As the specification requires, an operand's error is ignored if the other operand decides the result.
    """

    def run(frame: Frame) -> bool:
        try:
            value = left(frame)
        except CostError:
            raise
        except EvaluationError:
            if right(frame) is short_circuit:
                return bool(short_circuit)
            raise
        if value is short_circuit:
            return bool(short_circuit)
        other = right(frame)
        if other is short_circuit:
            return bool(short_circuit)
        if not isinstance(value, bool) or not isinstance(other, bool):
            raise EvaluationError("no such overload")
        return other

    return run


def sorted_by(frame: Frame, keyed: list[tuple[Any, Any]]) -> list[Any]:
    """Sort (key, value) pairs by key, and return the values."""
    charge_nested(frame, *(key for key, _ in keyed))
    if len({kind_of(key) for key, _ in keyed}) > 1:
        raise EvaluationError("list elements must have the same type")
    return [value for _, value in sorted(keyed, key=lambda pair: pair[0])]


def entries(frame: Frame, maps: Iterable[dict[Any, Any]]) -> dict[Any, Any]:
    """Merge several maps into one."""
    result: dict[Any, Any] = {}
    for mapping in maps:
        spend(frame, len(mapping))
        for key, value in mapping.items():
            if key in result:
                raise EvaluationError(f"insert failed: key {key} already exists")
            result[key] = value
    return result


def member(frame: Frame, container: Any, key: Any, convert: Convert | None) -> Any:
    """Evaluate `container[key]` for a list or a map."""
    if isinstance(container, list):
        if isinstance(key, float) and key == int(key):
            key = int(key)
        if isinstance(key, bool) or not isinstance(key, int):
            raise EvaluationError("no such overload")
        if not 0 <= key < len(container):
            raise NoSuchKeyError(f"index out of bounds: {key}")
        value = container[key]
    elif isinstance(container, dict):
        if isinstance(key, list | dict):
            raise NoSuchKeyError(f"no such key: a {kind_of(key)}")
        if not has_key(container, key):
            raise NoSuchKeyError(f"no such key: {key}")
        value = container[key]
    else:
        raise NoSuchKeyError(f"no such key: {kind_of(container)} has no items")
    return value if convert is None else convert(frame, value)


def static_call(overload: Overload, codes: Sequence[Code]) -> Code:
    """Build a call of an overload that was chosen at compile time. One and two arguments have fast paths."""
    function, sized = overload.function, overload.sized
    if len(codes) == 1 and not overload.metered:
        (argument,) = codes

        def run_one(frame: Frame) -> Any:
            value = argument(frame)
            if sized:
                sized(frame, value)
            return function(value)

        return run_one
    if len(codes) == 2 and not sized:
        left, right = codes
        return lambda frame: function(left(frame), right(frame))
    return lambda frame: _call(overload, frame, [code(frame) for code in codes])


def optional_or(overload: Overload, operand: Code, fallback: Code) -> Code:
    """Call `or` or `orValue`. The fallback is evaluated only if the operand has no value."""

    def run(frame: Frame) -> Any:
        optional = operand(frame)
        if not isinstance(optional, Optional):
            raise EvaluationError("no such overload")
        return overload.function(optional, None if optional.present else fallback(frame))

    return run


def dynamic_call(name: str, overloads: Sequence[Overload], codes: Sequence[Code]) -> Code:
    """Build a call that chooses its overload by the run-time types of the arguments."""

    def run(frame: Frame) -> Any:
        values = [code(frame) for code in codes]
        for overload in overloads:
            if all(is_of(param_type, value) for param_type, value in zip(overload.params, values, strict=True)):
                return _call(overload, frame, values)
        raise EvaluationError(f"no such overload: {name}({', '.join(kind_of(value) for value in values)})")

    return run


def _call(overload: Overload, frame: Frame, values: list[Any]) -> Any:
    if overload.sized is None:
        return overload.function(*values)
    overload.sized(frame, *values)
    result = overload.function(frame, *values) if overload.metered else overload.function(*values)
    charge(frame, result)
    return result


def quantifier(iterate: Callable[[Frame], Any], body: Code, *, short_circuit: bool) -> Code:
    """Build `all` or `exists`. `short_circuit` is the result of `body` that ends the loop: True for `exists`."""

    def run(frame: Frame) -> bool:
        problem: EvaluationError | None = None
        for _ in iterate(frame):
            try:
                if body(frame) is short_circuit:
                    return bool(short_circuit)
            except CostError:
                raise
            except EvaluationError as error:
                problem = problem or error
        if problem is not None:
            raise problem
        return not short_circuit

    return run
