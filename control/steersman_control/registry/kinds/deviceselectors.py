"""Validates the CEL expression of a device selector.

Source: k8s.io/dynamic-resource-allocation/cel.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final, NamedTuple

from steersman_control import cel
from steersman_control.cel import types
from steersman_control.registry.fielderrors import ErrorList

EXPRESSION_MAX: Final = 10 << 10  # bytes
COST_MAX: Final = 1_000_000
DOMAIN_MAX: Final = 63  # characters of a driver's name or an attribute's domain
NAME_MAX: Final = 32  # characters of an attribute's name after the domain
VALUE_MAX: Final = 64  # characters of an attribute's value
ATTRIBUTES_MAX: Final = 32  # per device


def _device(capacity: types.Type) -> types.Type:
    fields = {
        "driver": types.STRING,
        "attributes": types.map_of(types.STRING, types.map_of(types.STRING, types.DYN)),
        "capacity": types.map_of(types.STRING, types.map_of(types.STRING, capacity)),
        "allowMultipleAllocations": types.BOOL,
    }
    return types.Type("object", name="kubernetes.DRADevice", fields=fields)


_VARIABLES: Final = {"device": _device(types.QUANTITY)}
_STORED_VARIABLES: Final = {"device": _device(types.DYN)}


class _Review(NamedTuple):
    """The problems of an expression. A stored expression may have all but `error`."""

    error: str = ""
    refusal: str = ""
    is_too_complex: bool = False


def validate_expression(expression: str, path: str, errors: ErrorList) -> None:
    review = _review(expression)
    if review.error:
        errors.invalid(path, expression, review.error)
        return
    with errors.stricter():
        if len(expression.encode()) > EXPRESSION_MAX:
            errors.too_long(path, EXPRESSION_MAX)
        elif review.refusal:
            errors.invalid(path, expression, review.refusal)
        elif review.is_too_complex:
            errors.forbidden(path, "too complex, exceeds cost limit")


@lru_cache(256)
def _review(expression: str) -> _Review:
    try:
        program = cel.compile_expression(
            expression, _VARIABLES, size_of=_size_of, stored_variables=_STORED_VARIABLES, has_bind=True
        )
    except cel.CompileError as error:
        return _Review(error=f"compilation failed: {error}")
    if program.type.kind not in ("bool", "dyn"):
        problem = f"must evaluate to bool or the unknown type, not {program.type}"
        return _Review(refusal=problem) if program.type is types.QUANTITY else _Review(error=problem)
    if program.refusal is not None:
        return _Review(refusal=f"compilation failed: {program.refusal}")
    return _Review(is_too_complex=program.cost > COST_MAX)


def _size_of(path: tuple[str, ...]) -> int | None:
    """Return the largest size of a part of a device."""
    match path:
        case ("device", "driver") | ("device", _, "@keys"):
            return DOMAIN_MAX
        case ("device", _, _, "@keys"):
            return NAME_MAX
        case ("device", "attributes" | "capacity") | ("device", _, _):
            return ATTRIBUTES_MAX
        case ("device", "attributes", _, _):
            return VALUE_MAX
    return None
