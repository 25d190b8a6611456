"""What a compiled expression is made of: closures `frame -> value` for fields, calls and quantifiers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from control.cel.library import Overload, charge
from control.cel.types import Type, is_of, kind_of
from control.cel.values import NONE, CostError, EvaluationError, Optional, equal

Frame = list[Any]
Code = Callable[[Frame], Any]


class NoSuchKeyError(EvaluationError):
    """A key or an index that is not there."""


def has(operand: Code, key: str, through_optional: bool) -> Code:
    def run(frame: Frame) -> bool:
        holder = operand(frame)
        if through_optional or isinstance(holder, Optional):
            if not holder.present:
                return False
            holder = holder.value
        if not isinstance(holder, dict):
            raise EvaluationError(f"no such key: {key}" if holder is None else f"no such overload: has({key})")
        return holder.get(key) is not None

    return run


def field(operand: Code, key: str, convert: Callable[[Any], Any] | None) -> Code:
    def run(frame: Frame) -> Any:
        holder = operand(frame)
        try:
            value = holder[key]
        except (KeyError, TypeError):
            raise NoSuchKeyError(f"no such key: {key}") from None
        return value if convert is None else convert(value)

    return run


def dynamic_field(operand: Code, key: str) -> Code:
    def run(frame: Frame) -> Any:
        holder = operand(frame)
        if isinstance(holder, Optional):
            if not holder.present or key not in holder.value:
                return NONE
            return Optional(True, holder.value[key])
        if not isinstance(holder, dict) or key not in holder:
            raise NoSuchKeyError(f"no such key: {key}")
        return holder[key]

    return run


def optional_field(operand: Code, key: str, convert: Callable[[Any], Any] | None) -> Code:
    def run(frame: Frame) -> Optional:
        holder = operand(frame)
        if isinstance(holder, Optional):
            if not holder.present:
                return NONE
            holder = holder.value
        if not isinstance(holder, dict) or holder.get(key) is None:
            return NONE
        value = holder[key]
        return Optional(True, value if convert is None else convert(value))

    return run


def sorted_by(keyed: list[tuple[Any, Any]]) -> list[Any]:
    """The second of each pair, in the order of the first."""
    if len({kind_of(key) for key, _ in keyed}) > 1:
        raise EvaluationError("list elements must have the same type")
    return [value for _, value in sorted(keyed, key=lambda pair: pair[0])]


def entries(maps: Iterable[dict[Any, Any]]) -> dict[Any, Any]:
    """Merge several maps into one."""
    out: dict[Any, Any] = {}
    for one in maps:
        for key, value in one.items():
            if key in out:
                raise EvaluationError(f"insert failed: key {key} already exists")
            out[key] = value
    return out


def member(container: Any, key: Any, convert: Callable[[Any], Any] | None) -> Any:
    if isinstance(container, list):
        if isinstance(key, float) and key == int(key):
            key = int(key)
        if isinstance(key, bool) or not isinstance(key, int):
            raise EvaluationError("no such overload")
        if not 0 <= key < len(container):
            raise NoSuchKeyError(f"index out of bounds: {key}")
        value = container[key]
    elif isinstance(container, dict):
        if isinstance(key, list | dict) or key not in container:
            raise NoSuchKeyError(f"no such key: {key}")
        value = container[key]
    else:
        raise EvaluationError("no such overload")
    return value if convert is None else convert(value)


def invoked(overload: Overload, codes: Sequence[Code]) -> Code:
    function, sized = overload.function, overload.sized
    if len(codes) == 1:
        (only,) = codes

        def run_one(frame: Frame) -> Any:
            value = only(frame)
            if sized:
                charge(frame, value)
            return function(value)

        return run_one
    if len(codes) == 2 and not sized:
        left, right = codes
        return lambda frame: function(left(frame), right(frame))

    def run(frame: Frame) -> Any:
        values = [code(frame) for code in codes]
        if sized:
            sized(frame, *values)
        result = function(*values)
        if sized:
            charge(frame, result)
        return result

    return run


def dispatched(name: str, overloads: Sequence[Overload], codes: Sequence[Code]) -> Code:
    def run(frame: Frame) -> Any:
        values = [code(frame) for code in codes]
        for overload in overloads:
            if all(is_of(wanted, value) for wanted, value in zip(overload.params, values, strict=True)):
                if overload.sized:
                    overload.sized(frame, *values)
                result = overload.function(*values)
                if overload.sized:
                    charge(frame, result)
                return result
        raise EvaluationError(f"no such overload: {name}({', '.join(kind_of(value) for value in values)})")

    return run


def quantified(rounds: Callable[[Frame], Any], body: Code, *, decides: bool) -> Code:
    def run(frame: Frame) -> bool:
        problem: EvaluationError | None = None
        for _ in rounds(frame):
            try:
                if body(frame) is decides:
                    return bool(decides)
            except CostError:
                raise
            except EvaluationError as error:
                problem = problem or error
        if problem is not None:
            raise problem
        return not decides

    return run


def _identity(declared: Type, member: Any) -> Any:
    if declared.list_type == "map":
        return tuple(member.get(key) for key in declared.list_keys)
    return member


def same_members(one: list[Any], other: list[Any]) -> bool:
    """Whether two lists hold the same members in any order. Lists of sets and maps hold no member twice."""
    return len(one) == len(other) and all(any(equal(a, b) for b in other) for a in one)


def merged(declared: Type, one: list[Any], other: list[Any], frame: Frame) -> list[Any]:
    frame[0] -= len(one) * len(other)
    if frame[0] < 0:
        raise CostError
    out = list(one)
    for member in other:
        wanted = _identity(declared, member)
        for index, present in enumerate(out):
            if equal(_identity(declared, present), wanted):
                out[index] = member
                break
        else:
            out.append(member)
    return out
