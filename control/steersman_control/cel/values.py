"""The CEL value types that JSON lacks, and the equality of values.

Unlike in Python, booleans are not numbers. Numbers of different types compare by value. Values of unrelated types are
unequal, and comparing them is not an error.

The class attribute `CEL` is the name of a value's CEL type (see `types.kind_of`).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

INT_MIN, INT_MAX, UINT_MAX = -(1 << 63), (1 << 63) - 1, (1 << 64) - 1


class EvaluationError(Exception):
    """An expression cannot be evaluated, for example because of a missing key or a division by zero."""


class CostError(EvaluationError):
    """An evaluation exceeded its budget of steps."""

    def __init__(self) -> None:
        super().__init__("operation cancelled: actual cost limit exceeded")


class UInt(int):
    """An unsigned integer."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Optional:
    """An optional value."""

    present: bool
    value: Any = None
    CEL = "optional"


NONE: Final = Optional(False)


@dataclass(frozen=True, slots=True)
class Ip:
    """An IP address."""

    address: Any
    CEL = "ip"


@dataclass(frozen=True, slots=True)
class Cidr:
    """A CIDR network, and its address before masking."""

    network: Any
    address: Any
    CEL = "cidr"


_NUMBERS: Final = (int, float)


def equal(left: Any, right: Any) -> bool:
    """CEL's equality."""
    kind = type(left)
    if kind is type(right):
        if kind is list:
            return len(left) == len(right) and all(map(equal, left, right))
        if kind is dict:
            return len(left) == len(right) and all(
                key in right and equal(value, right[key]) for key, value in left.items()
            )
        if kind is Optional:
            return left.present == right.present and equal(left.value, right.value)
        return bool(left == right)
    if kind is bool or type(right) is bool:
        return False
    if isinstance(left, _NUMBERS) and isinstance(right, _NUMBERS):
        return left == right
    return False


def checked_int(value: int) -> int:
    """Return the value, or raise EvaluationError if it overflows an int64."""
    if not INT_MIN <= value <= INT_MAX:
        raise EvaluationError("integer overflow")
    return value


def checked_uint(value: int) -> UInt:
    """Return the value as a UInt, or raise EvaluationError if it overflows a uint64."""
    if not 0 <= value <= UINT_MAX:
        raise EvaluationError("unsigned integer overflow")
    return UInt(value)
