"""What a call adds to the estimated cost of its arguments, and how large its result can be.

Sources: cel-go's checker/cost.go, ext/lists.go and ext/sets.go, and k8s.io/apiserver's cel/library/cost.go.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from steersman_control.cel.context import ResolvedCall
from steersman_control.cel.types import DYN, Type

UNKNOWN: Final = (1 << 64) - 1  # an unbounded size
TRAVERSAL: Final = 0.1  # cost per character of scanning a string
REGEX: Final = 0.25  # cost per character of a regular expression
LIST, MAP, STRUCT = 10, 30, 40  # cost of constructing each
NAME_FORMAT: Final = 128  # length of the longest regular expression of a named format
FORMAT_SIZE: Final = 64
IP_BYTES: Final = 16
AUTHORIZATION_CHECK: Final = 350_000

_TEXT: Final = ("string", "bytes")


class Operand(NamedTuple):
    """An argument of a call, or a method's target."""

    type: Type
    known_size: int | None
    item_size: int
    literal: Any  # its value, if it is a literal

    @property
    def size(self) -> int:
        return UNKNOWN if self.known_size is None else self.known_size

    def count(self, default: int) -> int:
        """Return the value of an integer literal, or `default` for any other operand."""
        return max(self.literal, 0) if isinstance(self.literal, int) else default


class CallCost(NamedTuple):
    cost: int
    size: int | None = None  # of the result


def call_cost(call: ResolvedCall, operands: Sequence[Operand]) -> CallCost:
    """Return the worst case of all overloads that a call may use."""
    if not operands:
        return CallCost(1)
    if call.name in ("_==_", "_!=_"):
        return CallCost(_equality_cost(call.name, *operands))
    costs = []
    for overload in call.overloads:
        if overload.method:
            costs.append(_method_cost(call.name, overload.params, operands[0], operands[1:]))
        else:
            costs.append(_function_cost(call.name, overload.params, operands))
    sizes = [min(size, UNKNOWN) for _, size in costs if size is not None]
    return CallCost(max(cost for cost, _ in costs), max(sizes, default=None))


def sort_cost(size: int, key: Type) -> CallCost:
    return _new_list(size * size, 2 + TRAVERSAL if key.kind in (*_TEXT, "dyn") else 2)


def _scaled(size: int, factor: float = TRAVERSAL) -> int:
    return min(math.ceil(min(size, UNKNOWN) * factor), UNKNOWN)


def _new_list(size: int, factor: float = 1) -> CallCost:
    return CallCost(_scaled(size, factor) + 1 + LIST, min(size, UNKNOWN))


def _equality_cost(name: str, left: Operand, right: Operand) -> int:
    if name == "_==_" and left.type.kind == right.type.kind:
        match left.type.kind:
            case "ip" | "cidr" | "quantity" | "semver":
                return 1
            case "format":
                return _scaled(FORMAT_SIZE)
            case "url":
                return _scaled(1 if right.known_size is None else right.known_size)
    return _scaled(min(left.size, right.size))


def _function_cost(name: str, params: tuple[Type, ...], args: Sequence[Operand]) -> CallCost:
    kind, size = params[0].kind, args[0].size
    match name:
        case "_<_" | "_<=_" | "_>_" | "_>=_" if kind in _TEXT:
            return CallCost(_scaled(min(size, args[1].size)))
        case "_+_" if kind in _TEXT:
            return CallCost(_scaled(size + args[1].size), size + args[1].size)
        case "_+_" if kind == "list":
            return CallCost(1, size + args[1].size)
        case "@in" if params[1].kind == "list":
            return CallCost(args[1].size)
        case "bytes" if kind == "string":
            return CallCost(_scaled(size), 4 * size)
        case "string" if kind == "bytes":
            return CallCost(_scaled(size), size)
        case "strings.quote":
            return CallCost(_scaled(size), 2 * size + 2)
        case "url" | "jsonpatch.escapeKey":
            return CallCost(_scaled(size), size)
        case "cidr" | "ip" | "isIP" | "isCIDR" | "quantity" | "isQuantity" | "semver" | "isSemver":
            return CallCost(_scaled(size))
        case "ip.isCanonical":
            return CallCost(_scaled(size, 2 * TRAVERSAL))
        case "sets.contains" | "sets.intersects":
            return CallCost(size * args[1].size + 1)
        case "sets.equivalent":
            return CallCost(2 * size * args[1].size + 1)
        case "lists.range":
            return _new_list(args[0].count(UNKNOWN))
    return CallCost(1)


def _method_cost(name: str, params: tuple[Type, ...], target: Operand, args: Sequence[Operand]) -> CallCost:
    size = target.size
    match name:
        case "startsWith" | "endsWith":
            return CallCost(_scaled(args[0].size))
        case "contains":
            return CallCost(_scaled(size) * _scaled(args[0].size))
        case "matches" | "find" | "findAll":
            return CallCost(_scaled(size + 1) * _scaled(args[0].size, REGEX), None if name == "matches" else size)
        case "lowerAscii" | "upperAscii" | "substring" | "trim":
            return CallCost(_scaled(size), size)
        case "replace":
            return CallCost(_scaled(size, 2 * TRAVERSAL), _replaced_size(size, args[0], args[1].size))
        case "split":
            has_limit = len(args) > 1 and args[1].literal is not None
            return CallCost(_scaled(size, 2 * TRAVERSAL), args[1].literal % (UNKNOWN + 1) if has_limit else size)
        case "join":
            separators = args[0].size * max(size - 1, 0) if args else 0
            length = separators + (size * target.item_size if target.type.args else 0)
            return CallCost(_scaled(length), length)
        case "format":
            return CallCost(_scaled(size))
        case "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf" | "includes":
            return CallCost(_scan_cost(name, target))
        case "slice":
            return _new_list((args[1].count(size) - args[0].count(0)) % (UNKNOWN + 1))
        case "reverse" if params[0].kind == "list":
            return _new_list(size)
        case "flatten":
            return _new_list(size, args[0].count(UNKNOWN) if args else 1)
        case "distinct":
            return _new_list(size * size, 2)
        case "sort":
            return sort_cost(size, params[0].item)
        case "containsIP" | "containsCIDR":
            parsing = _scaled(args[0].size) if params[1].kind == "string" else 0
            masking = _scaled(IP_BYTES) + 1 if name == "containsCIDR" else 0
            return CallCost(_scaled(2 * IP_BYTES) + masking + parsing)
        case "validate":
            return CallCost(_scaled(args[0].size) * _scaled(NAME_FORMAT, REGEX))
        case "fieldSelector" | "labelSelector":
            requirements = _scaled(args[0].size, 0.5)
            return CallCost(LIST + _scaled(args[0].size) + requirements * (LIST + STRUCT))
        case "check":
            return CallCost(AUTHORIZATION_CHECK)
    return CallCost(1)


def _scan_cost(name: str, target: Operand) -> int:
    if not target.type.args and name != "includes":
        return _scaled(target.size)
    item = target.type.args[0] if target.type.args else DYN
    return target.size * (1 + (_scaled(target.item_size) if item.kind in _TEXT else 0))


def _replaced_size(size: int, old: Operand, new_size: int) -> int:
    """Return the maximum length of the result of `replace`."""
    min_old_size = len(old.literal or "")
    if min_old_size == 0:
        return (size + 1) * new_size + size
    if new_size <= min_old_size:
        return size
    return math.ceil(size / min_old_size) * new_size
