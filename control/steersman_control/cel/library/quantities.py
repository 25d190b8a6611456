"""Kubernetes' library `quantity`.

Go stores a quantity either as an int64 with a power of ten, or as a big decimal. Expressions can tell the difference:
`1000m` and `1.5Gi` are whole numbers, but `isInteger()` is false for both. So a `Quantity` keeps Go's representation.
"""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, replace
from typing import Any, Final

from steersman_control.cel.budget import spend
from steersman_control.cel.library.overloads import add, is_convertible, method
from steersman_control.cel.types import BOOL, DOUBLE, INT, QUANTITY, STRING
from steersman_control.cel.values import INT_MAX, INT_MIN, EvaluationError

LENGTH_LIMIT: Final = 4000  # characters: converting longer numbers takes quadratic time
DIGITS_PER_STEP: Final = 10  # of the power of ten that aligns two quantities
_NANO: Final = -9  # the smallest exponent
_INT64_DIGITS: Final = 18
_QUANTITY: Final = re.compile(r"([+-]?)([0-9]*)(?:\.([0-9]*))?(?:([KMGTPE])i|([numkMGTPE]?)|[eE]([+-]?[0-9]{1,4}))")
_EXPONENTS: Final = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}


@dataclass(frozen=True, slots=True, eq=False)
class Quantity:
    """The number `mantissa * 10**exponent`. `is_big` means that Go stores it as a big decimal."""

    mantissa: int
    exponent: int = 0
    is_big: bool = False
    CEL = "quantity"

    def scaled(self, exponent: int) -> int:
        """Return the mantissa for an exponent that is not larger than this quantity's."""
        factor: int = 10 ** (self.exponent - exponent)
        return self.mantissa * factor

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Quantity) and _compare(self, other) == 0

    def __hash__(self) -> int:
        return hash(self.scaled(_NANO))


def _parse(text: str) -> Quantity:
    match = _QUANTITY.fullmatch(text) if 0 < len(text) <= LENGTH_LIMIT else None
    if match is None:
        raise EvaluationError(
            "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
        )
    sign, written_whole, fraction, binary, decimal, power = match.groups("")
    whole = written_whole.lstrip("0") or "0"
    mantissa = int(whole + fraction)
    exponent = (int(power) if power else _EXPONENTS[decimal]) - len(fraction)
    if binary:
        thousands = "KMGTPE".index(binary) + 1
        mantissa <<= 10 * thousands
        is_big = bool(fraction) or len(whole) + 3 * thousands > _INT64_DIGITS - 4
    else:
        is_big = len(whole + fraction) > _INT64_DIGITS or exponent < _NANO
    if is_big and not written_whole and not fraction:
        raise EvaluationError("unable to parse numeric part of quantity")
    quantity = Quantity(mantissa, exponent, is_big)
    if is_big:
        quantity = _rounded_up(quantity)
    if binary and _compare(quantity, Quantity(INT_MAX)) > 0:
        quantity = Quantity(INT_MAX, is_big=True)
    return _negated(quantity) if sign == "-" else quantity


def _rounded_up(quantity: Quantity) -> Quantity:
    if quantity.exponent >= _NANO:
        return Quantity(quantity.scaled(_NANO), _NANO, is_big=True)
    divisor = 10 ** (_NANO - quantity.exponent)
    return Quantity(-(-quantity.mantissa // divisor), _NANO, is_big=True)


def _negated(quantity: Quantity) -> Quantity:
    return replace(quantity, mantissa=-quantity.mantissa)


def _sum(left: Quantity, right: Quantity) -> Quantity:
    is_big = left.is_big or right.is_big
    if not is_big and not (left.mantissa and right.mantissa):
        return right if right.mantissa else left
    exponent = min(left.exponent, right.exponent)
    terms = left.scaled(exponent), right.scaled(exponent)
    overflows = any(not INT_MIN <= number <= INT_MAX for number in (*terms, sum(terms)))
    return Quantity(sum(terms), exponent, is_big or overflows)


def _sign(quantity: Quantity) -> int:
    return (quantity.mantissa > 0) - (quantity.mantissa < 0)


def _compare(left: Quantity, right: Quantity) -> int:
    return _sign(_sum(left, _negated(right)))


def _as_integer(quantity: Quantity) -> int:
    if quantity.is_big or quantity.exponent < 0 or not INT_MIN <= quantity.scaled(0) <= INT_MAX:
        raise EvaluationError("cannot convert value to integer")
    return quantity.scaled(0)


def _as_float(quantity: Quantity) -> float:
    try:
        return float(quantity.mantissa) * float(f"1e{quantity.exponent}")
    except OverflowError:
        return math.inf * _sign(quantity)


def _charge_digits(frame: list[Any], *values: Any) -> None:
    exponents = sum(abs(value.exponent) for value in values if isinstance(value, Quantity))
    spend(frame, 1 + exponents // DIGITS_PER_STEP)


add("quantity", (STRING,), QUANTITY, _parse)
add("isQuantity", (STRING,), BOOL, is_convertible(_parse))
add("sign", (QUANTITY,), INT, _sign)
add("sign", (QUANTITY,), INT, _sign, method=True, stored_only=True)
method("asApproximateFloat", (QUANTITY,), DOUBLE, _as_float)
for _name, _params, _result, _function in (
    ("isInteger", (), BOOL, is_convertible(_as_integer)),
    ("asInteger", (), INT, _as_integer),
    ("add", (QUANTITY,), QUANTITY, _sum),
    ("add", (INT,), QUANTITY, lambda left, right: _sum(left, Quantity(right))),
    ("sub", (QUANTITY,), QUANTITY, lambda left, right: _sum(left, _negated(right))),
    ("sub", (INT,), QUANTITY, lambda left, right: _sum(left, Quantity(-right))),
    ("isLessThan", (QUANTITY,), BOOL, lambda left, right: _compare(left, right) < 0),
    ("isGreaterThan", (QUANTITY,), BOOL, lambda left, right: _compare(left, right) > 0),
    ("compareTo", (QUANTITY,), INT, _compare),
):
    add(_name, (QUANTITY, *_params), _result, _function, method=True, sized=_charge_digits)
