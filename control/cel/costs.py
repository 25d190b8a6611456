"""Estimates the worst-case cost of an expression before it runs.

Kubernetes refuses definitions whose rules might take too long, by an estimate that cel-go makes (checker/cost.go) with costs
for Kubernetes' own functions (k8s.io/apiserver, cel/library/cost.go). This is the upper half of that estimate: steps for
each part of the expression, and for what is done again and again the size of the lists, maps and strings that it may
work on. Sizes come from the caller (`SizeOf`), by a value's path: ("self", "spec", "ports", "@items").

Quirks of the estimate are kept, because they decide which definitions are accepted.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Final

from control.cel.syntax import Call, ListExpression, Literal, MapExpression, Name, Select, StructExpression, Tree
from control.cel.types import Type

UNKNOWN: Final = (1 << 64) - 1  # a size of which nothing is known
TRAVERSAL: Final = 0.1  # of a string, for each character
REGEX: Final = 0.25  # for each character of the expression
LIST, MAP, STRUCT = 10, 30, 40  # to make one
NAME_FORMAT: Final = 128  # characters of the longest expression of a named format
IP_BYTES: Final = 16
AUTHORIZATION_CHECK: Final = 350_000

Path = tuple[str, ...]
SizeOf = Callable[[Path], int | None]

_COMPARISONS: Final = frozenset(("_<_", "_<=_", "_>_", "_>=_"))
_SCALARS: Final = frozenset(("bool", "double", "duration", "int", "timestamp", "uint"))
_ONE_STEP: Final = frozenset(("ip", "cidr", "quantity", "semver"))  # to compare
_TEXT_ARGUMENT: Final = frozenset(
    ("url", "cidr", "ip", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver")
)
_LOOPS: Final = frozenset(
    (
        *("all", "exists", "exists_one", "existsOne", "map", "filter", "sortBy"),
        *("transformList", "transformMap", "transformMapEntry"),
    )
)


def estimate(tree: Tree, types: Mapping[int, Type], size_of: SizeOf) -> int:
    """The most steps that an expression may take; `types`: of its parts, by their identity."""
    return min(_Estimate(types, size_of).cost(tree), UNKNOWN)


def _part(size: int, factor: float) -> int:
    return UNKNOWN if size >= UNKNOWN else math.ceil(size * factor)


class _Estimate:
    def __init__(self, types: Mapping[int, Type], size_of: SizeOf) -> None:
        self.types = types
        self.size_of = size_of
        self.variables: dict[str, Path] = {}
        self.paths: dict[int, Path] = {}
        self.sizes: dict[int, int] = {}  # of what a call makes

    def type(self, tree: Tree) -> str:
        found = self.types.get(id(tree))
        return found.kind if found is not None else "dyn"

    def size(self, tree: Tree) -> int:
        """The most members or characters of a value that was looked at already."""
        known = self.sizes.get(id(tree))
        if known is not None:
            return known
        match tree:
            case Literal():
                return len(tree.value) if isinstance(tree.value, str | bytes) else 1
            case ListExpression():
                return len(tree.items)
            case MapExpression():
                return len(tree.entries)
        path = self.paths.get(id(tree), ())
        found = self.size_of(path) if path else None
        if found is None:
            found = 1 if self.type(tree) in _SCALARS else UNKNOWN
        return found

    def member_size(self, tree: Tree) -> int:
        """The size of a list's members."""
        path = self.paths.get(id(tree), ())
        found = self.size_of((*path, "@items"))
        return UNKNOWN if found is None else found

    def cost(self, tree: Tree) -> int:
        match tree:
            case Literal():
                return 0
            case Name():
                self.paths[id(tree)] = self.variables.get(tree.name, (tree.name,))
                return 1
            case Select():
                cost = self.cost(tree.operand)
                self.paths[id(tree)] = (*self.paths.get(id(tree.operand), ()), tree.field)
                return cost + (1 if self.type(tree.operand) in ("map", "object") else 0)
            case ListExpression():
                return LIST + sum(self.cost(item) for item, _ in tree.items)
            case MapExpression():
                return MAP + sum(self.cost(key) + self.cost(value) for key, value, _ in tree.entries)
            case StructExpression():
                return STRUCT + sum(self.cost(value) for _, value, _ in tree.fields)
            case Call():
                return self.call(tree)

    def call(self, tree: Call) -> int:
        name, args, target = tree.function, tree.args, tree.target
        if name == "has" and target is None and isinstance(args[0], Select):
            return self.cost(args[0].operand)
        if target is not None and name in _LOOPS and isinstance(args[0], Name):
            return self.loop(tree, target)
        if target is not None and name in ("optMap", "optFlatMap") and isinstance(args[0], Name):
            return self.optional(tree, target)
        costs = [self.cost(part) for part in args]
        match name:
            case "_&&_" | "_||_":
                return sum(costs)
            case "_?_:_":
                self.sizes[id(tree)] = max(self.size(args[1]), self.size(args[2]))
                return costs[0] + max(costs[1:])
            case "_[_]" | "_[?_]":
                below = "@items" if self.type(args[0]) == "list" else "@values"
                self.paths[id(tree)] = (*self.paths.get(id(args[0]), ()), below)
        before = sum(costs) + (0 if target is None else self.cost(target))
        return before + (self.of_target(tree, target) if target is not None else self.of_arguments(tree))

    # --- what a function adds to the cost of its arguments ---

    def of_arguments(self, tree: Call) -> int:
        name, args = tree.function, tree.args
        sizes = [self.size(part) for part in args]
        kinds = {self.type(part) for part in args}
        match name:
            case "_==_" | "_!=_":
                return 1 if name == "_==_" and kinds <= _ONE_STEP else _part(min(sizes), TRAVERSAL)
            case _ if name in _COMPARISONS:
                return _part(min(sizes), TRAVERSAL) if kinds & {"string", "bytes", "dyn"} else 1
            case "_+_" if kinds & {"string", "bytes", "list", "dyn"}:
                self.sizes[id(tree)] = min(sum(sizes), UNKNOWN)
                return 1 if "list" in kinds else _part(self.sizes[id(tree)], TRAVERSAL)
            case "@in" if self.type(args[1]) in ("list", "dyn"):
                return sizes[1]
            case "bytes" | "string" if kinds & {"string", "bytes"} and name not in kinds:
                self.sizes[id(tree)] = min(sizes[0] * (4 if name == "bytes" else 1), UNKNOWN)
                return _part(sizes[0], TRAVERSAL)
            case _ if name in _TEXT_ARGUMENT and args:
                return _part(sizes[0], TRAVERSAL)
        return 1

    def of_target(self, tree: Call, target: Tree) -> int:
        name, args, size = tree.function, tree.args, self.size(target)
        sizes = [self.size(part) for part in args]
        match name:
            case "startsWith" | "endsWith" if args:
                return _part(sizes[0], TRAVERSAL)
            case "contains" if args:
                return _part(size, TRAVERSAL) * _part(sizes[0], TRAVERSAL)
            case "matches" | "find" | "findAll" if args:
                self.sizes[id(tree)] = size
                return _part(min(size + 1, UNKNOWN), TRAVERSAL) * _part(sizes[0], REGEX)
            case "lowerAscii" | "upperAscii" | "substring" | "trim":
                self.sizes[id(tree)] = size
                return _part(size, TRAVERSAL)
            case "replace" if len(args) > 1:
                self.sizes[id(tree)] = self.replaced(size, args[0], sizes[0], sizes[1])
                return _part(size, 2 * TRAVERSAL)
            case "split":
                few = args[1].value if len(args) > 1 and isinstance(args[1], Literal) else None
                self.sizes[id(tree)] = few if isinstance(few, int) else size
                return _part(size, 2 * TRAVERSAL)
            case "join":
                made = size * self.member_size(target) + (sizes[0] * max(size - 1, 0) if args else 0)
                self.sizes[id(tree)] = min(made, UNKNOWN)
                return _part(self.sizes[id(tree)], TRAVERSAL)
            case "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf":
                return self.over_members(target, size)
            case "containsIP" | "containsCIDR":
                parsed = _part(sizes[0], TRAVERSAL) if self.type(args[0]) == "string" else 0
                return _part(2 * IP_BYTES, TRAVERSAL) + (3 if name == "containsCIDR" else 0) + parsed
            case "validate" if args:
                return _part(sizes[0], TRAVERSAL) * _part(NAME_FORMAT, REGEX)
            case "check":
                return AUTHORIZATION_CHECK
            case "format":
                return _part(size, TRAVERSAL)
        return 1

    def over_members(self, target: Tree, size: int) -> int:
        found = self.types.get(id(target))
        if found is None or found.kind != "list":
            return _part(size, TRAVERSAL)
        texts = found.item.kind in ("string", "bytes")
        return size * (1 + (_part(self.member_size(target), TRAVERSAL) if texts else 0))

    def replaced(self, size: int, old: Tree, old_size: int, new_size: int) -> int:
        """The longest string that a replacement can produce."""
        least = old_size if isinstance(old, Literal) else 0
        if least == 0:
            return min((size + 1) * new_size + size, UNKNOWN)
        if new_size <= least:
            return size
        return min(math.ceil(size / least) * new_size, UNKNOWN)

    # --- macros, as they are written out ---

    def loop(self, tree: Call, target: Tree) -> int:
        """A comprehension: `all` is a loop with `@result && …`, `map` one with `@result + […]`."""
        names = [one.name for one in tree.args[:-1] if isinstance(one, Name)]
        bodies = tree.args[len(names) :]
        name, before = tree.function, dict(self.variables)
        cost = self.cost(target)
        path, times = self.paths.get(id(target), ()), self.size(target)
        of_list = self.type(target) != "map"
        members = (*path, "@items" if of_list else "@values")
        keys = (*path, "@indices" if of_list else "@keys")
        self.variables |= dict(
            zip(names, (keys, members) if len(names) > 1 else (members if of_list else keys,), strict=False)
        )
        inner = [self.cost(body) for body in bodies]
        self.variables = before
        filtered = inner[0] if len(inner) > 1 else 0
        match name:
            case "all":
                return cost + 1 + times * (inner[0] + 3)
            case "exists":
                return cost + 1 + times * (inner[0] + 4)
            case "exists_one" | "existsOne":
                return cost + 2 + times * (inner[0] + 2)
            case "filter":
                self.sizes[id(tree)] = times
                return cost + LIST + 1 + times * (inner[0] + LIST + 3)
        self.sizes[id(tree)] = times
        made = LIST if name in ("map", "sortBy", "transformList") else MAP
        return cost + made + 1 + times * (filtered + inner[-1] + made + 2)

    def optional(self, tree: Call, target: Tree) -> int:
        """`x.optMap(v, …)`: `x.hasValue() ? optional.of(… with v = x.value()) : optional.none()`."""
        variable, before = tree.args[0], dict(self.variables)
        cost = self.cost(target)
        assert isinstance(variable, Name)
        self.variables[variable.name] = self.paths.get(id(target), ())
        inner = self.cost(tree.args[1])
        self.variables = before
        return 2 * cost + LIST + 3 + inner
