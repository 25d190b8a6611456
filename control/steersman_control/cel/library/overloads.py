"""The registry of CEL functions. Each name has overloads that differ in their parameter types."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from steersman_control.cel.budget import charge
from steersman_control.cel.types import DOUBLE, INT, UINT, Type
from steersman_control.cel.values import EvaluationError


@dataclass(frozen=True, slots=True)
class Overload:
    """One overload of a function.

    Attributes:
        method: whether it is called on its first parameter.
        sized: charges the frame before the call, for functions whose work grows with their arguments.
        metered: the function takes the frame as its first argument, and charges it as it works.
        stored_only: new expressions may not use it (see `program`). If it replaces another overload, it comes first.
    """

    params: tuple[Type, ...]
    result: Type
    function: Callable[..., Any]
    method: bool = False
    sized: Callable[..., None] | None = None
    metered: bool = False
    stored_only: bool = False


NUMBERS: Final = (INT, UINT, DOUBLE)
FUNCTIONS: Final[dict[str, list[Overload]]] = {}


def add(
    name: str,
    params: Sequence[Type],
    result: Type,
    function: Callable[..., Any],
    *,
    method: bool = False,
    sized: Callable[..., None] | None = charge,
    metered: bool = False,
    stored_only: bool = False,
) -> None:
    """Register an overload of a function."""
    FUNCTIONS.setdefault(name, []).append(
        Overload(tuple(params), result, function, method, sized, metered, stored_only)
    )


def method(name: str, params: Sequence[Type], result: Type, function: Callable[..., Any]) -> None:
    """Register an overload that is called on its first parameter."""
    add(name, params, result, function, method=True)


def is_convertible(convert: Callable[..., Any]) -> Callable[..., bool]:
    """Return a predicate that tests whether `convert` accepts its arguments."""

    def check(*args: Any) -> bool:
        try:
            convert(*args)
        except EvaluationError:
            return False
        return True

    return check
