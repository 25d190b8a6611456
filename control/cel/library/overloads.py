"""Where the functions of CEL are registered: every name has overloads, told apart by their parameters' types."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from control.cel.types import DOUBLE, INT, UINT, Type
from control.cel.values import CostError, EvaluationError

CHARACTERS_A_STEP: Final = 10  # of a string that a function goes through


@dataclass(frozen=True, slots=True)
class Overload:
    """One overload of a function.

    Attributes:
        method: whether it is called on its first parameter.
        sized: charges the frame before the call, for functions whose work grows with their arguments.
    """

    params: tuple[Type, ...]
    result: Type
    function: Callable[..., Any]
    method: bool = False
    sized: Callable[..., None] | None = None


def charge(frame: list[Any], *values: Any) -> None:
    """Take from the budget what going through these values costs. Raises CostError."""
    steps = 1
    for value in values:
        kind = type(value)
        if kind is str or kind is bytes:
            steps += len(value) // CHARACTERS_A_STEP
        elif kind is list or kind is dict:
            steps += len(value)
    frame[0] -= steps
    if frame[0] < 0:
        raise CostError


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
) -> None:
    """Register an overload of a function."""
    FUNCTIONS.setdefault(name, []).append(Overload(tuple(params), result, function, method, sized))


def method(name: str, params: Sequence[Type], result: Type, function: Callable[..., Any]) -> None:
    """Register an overload that is called on its first parameter."""
    add(name, params, result, function, method=True)


def possible(convert: Callable[..., Any]) -> Callable[..., bool]:
    """Whether a conversion succeeds."""

    def check(*args: Any) -> bool:
        try:
            convert(*args)
        except EvaluationError:
            return False
        return True

    return check
