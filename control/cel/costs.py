"""Estimates the worst-case cost of an expression before it runs.

Kubernetes rejects a CRD whose rules might take too long. It uses cel-go's estimate (checker/cost.go), with added costs
for its own functions (k8s.io/apiserver, cel/library/cost.go). This module computes that estimate's upper bound. Each
node has a base cost, and loops and scans are multiplied by the maximum size of their list, map or string. The caller
supplies these sizes by path (`SizeOf`), such as ("self", "spec", "ports", "@items").

Quirks of the estimate are kept, because they decide which definitions are accepted.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Final

from control.cel.syntax import Call, ListExpression, Literal, MapExpression, Name, Select, StructExpression, Tree
from control.cel.types import Type

UNKNOWN: Final = (1 << 64) - 1  # an unbounded size
TRAVERSAL: Final = 0.1  # cost per character of scanning a string
REGEX: Final = 0.25  # cost per character of a regular expression
LIST, MAP, STRUCT = 10, 30, 40  # cost of constructing each
NAME_FORMAT: Final = 128  # length of the longest regular expression of a named format
IP_BYTES: Final = 16
AUTHORIZATION_CHECK: Final = 350_000

Path = tuple[str, ...]
SizeOf = Callable[[Path], int | None]

_COMPARISONS: Final = frozenset(("_<_", "_<=_", "_>_", "_>=_"))
_SCALARS: Final = frozenset(("bool", "double", "duration", "int", "timestamp", "uint"))
_ONE_STEP: Final = frozenset(("ip", "cidr", "quantity", "semver"))  # types whose equality test costs one step
_TEXT_ARGUMENT: Final = frozenset(
    ("url", "cidr", "ip", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver")
)
COMPREHENSIONS: Final = frozenset(
    (
        *("all", "exists", "exists_one", "existsOne", "map", "filter", "sortBy"),
        *("transformList", "transformMap", "transformMapEntry"),
    )
)


def estimate(tree: Tree, types: Mapping[int, Type], size_of: SizeOf) -> int:
    """Return an expression's worst-case cost. `types` has the type of each node, by id(node)."""
    return min(_Estimator(types, size_of).cost(tree), UNKNOWN)


def _scaled(size: int, factor: float) -> int:
    return UNKNOWN if size >= UNKNOWN else math.ceil(size * factor)


class _Estimator:
    def __init__(self, types: Mapping[int, Type], size_of: SizeOf) -> None:
        self.types = types
        self.size_of = size_of
        self.variables: dict[str, Path] = {}
        self.paths: dict[int, Path] = {}
        self.sizes: dict[int, int] = {}  # the maximum size of each call's result, by id(node)

    def type(self, tree: Tree) -> str:
        node_type = self.types.get(id(tree))
        return node_type.kind if node_type is not None else "dyn"

    def size(self, tree: Tree) -> int:
        """Return the maximum length of a node's value. `cost` must have visited the node."""
        result_size = self.sizes.get(id(tree))
        if result_size is not None:
            return result_size
        match tree:
            case Literal():
                return len(tree.value) if isinstance(tree.value, str | bytes) else 1
            case ListExpression():
                return len(tree.items)
            case MapExpression():
                return len(tree.entries)
        path = self.paths.get(id(tree), ())
        size = self.size_of(path) if path else None
        if size is None:
            size = 1 if self.type(tree) in _SCALARS else UNKNOWN
        return size

    def member_size(self, tree: Tree) -> int:
        """Return the maximum size of a list's items."""
        path = self.paths.get(id(tree), ())
        size = self.size_of((*path, "@items"))
        return UNKNOWN if size is None else size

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
        if target is not None and name in COMPREHENSIONS and isinstance(args[0], Name):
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
                segment = "@items" if self.type(args[0]) == "list" else "@values"
                self.paths[id(tree)] = (*self.paths.get(id(args[0]), ()), segment)
        operands_cost = sum(costs) + (0 if target is None else self.cost(target))
        return operands_cost + (self.method_cost(tree, target) if target is not None else self.function_cost(tree))

    # --- what a function adds to the cost of its arguments ---

    def function_cost(self, tree: Call) -> int:
        name, args = tree.function, tree.args
        sizes = [self.size(part) for part in args]
        kinds = {self.type(part) for part in args}
        match name:
            case "_==_" | "_!=_":
                return 1 if name == "_==_" and kinds <= _ONE_STEP else _scaled(min(sizes), TRAVERSAL)
            case _ if name in _COMPARISONS:
                return _scaled(min(sizes), TRAVERSAL) if kinds & {"string", "bytes", "dyn"} else 1
            case "_+_" if kinds & {"string", "bytes", "list", "dyn"}:
                self.sizes[id(tree)] = min(sum(sizes), UNKNOWN)
                return 1 if "list" in kinds else _scaled(self.sizes[id(tree)], TRAVERSAL)
            case "@in" if self.type(args[1]) in ("list", "dyn"):
                return sizes[1]
            case "bytes" | "string" if kinds & {"string", "bytes"} and name not in kinds:
                self.sizes[id(tree)] = min(sizes[0] * (4 if name == "bytes" else 1), UNKNOWN)
                return _scaled(sizes[0], TRAVERSAL)
            case _ if name in _TEXT_ARGUMENT and args:
                return _scaled(sizes[0], TRAVERSAL)
        return 1

    def method_cost(self, tree: Call, target: Tree) -> int:
        name, args, size = tree.function, tree.args, self.size(target)
        sizes = [self.size(part) for part in args]
        match name:
            case "startsWith" | "endsWith" if args:
                return _scaled(sizes[0], TRAVERSAL)
            case "contains" if args:
                return _scaled(size, TRAVERSAL) * _scaled(sizes[0], TRAVERSAL)
            case "matches" | "find" | "findAll" if args:
                self.sizes[id(tree)] = size
                return _scaled(min(size + 1, UNKNOWN), TRAVERSAL) * _scaled(sizes[0], REGEX)
            case "lowerAscii" | "upperAscii" | "substring" | "trim":
                self.sizes[id(tree)] = size
                return _scaled(size, TRAVERSAL)
            case "replace" if len(args) > 1:
                self.sizes[id(tree)] = self.replaced_size(size, args[0], sizes[0], sizes[1])
                return _scaled(size, 2 * TRAVERSAL)
            case "split":
                limit = args[1].value if len(args) > 1 and isinstance(args[1], Literal) else None
                self.sizes[id(tree)] = limit if isinstance(limit, int) else size
                return _scaled(size, 2 * TRAVERSAL)
            case "join":
                joined_size = size * self.member_size(target) + (sizes[0] * max(size - 1, 0) if args else 0)
                self.sizes[id(tree)] = min(joined_size, UNKNOWN)
                return _scaled(self.sizes[id(tree)], TRAVERSAL)
            case "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf":
                return self.scan_cost(target, size)
            case "containsIP" | "containsCIDR":
                parsed = _scaled(sizes[0], TRAVERSAL) if self.type(args[0]) == "string" else 0
                return _scaled(2 * IP_BYTES, TRAVERSAL) + (3 if name == "containsCIDR" else 0) + parsed
            case "validate" if args:
                return _scaled(sizes[0], TRAVERSAL) * _scaled(NAME_FORMAT, REGEX)
            case "check":
                return AUTHORIZATION_CHECK
            case "format":
                return _scaled(size, TRAVERSAL)
        return 1

    def scan_cost(self, target: Tree, size: int) -> int:
        target_type = self.types.get(id(target))
        if target_type is None or target_type.kind != "list":
            return _scaled(size, TRAVERSAL)
        has_strings = target_type.item.kind in ("string", "bytes")
        return size * (1 + (_scaled(self.member_size(target), TRAVERSAL) if has_strings else 0))

    def replaced_size(self, size: int, old: Tree, old_size: int, new_size: int) -> int:
        """Return the maximum length of the result of `replace`."""
        min_old_size = old_size if isinstance(old, Literal) else 0
        if min_old_size == 0:
            return min((size + 1) * new_size + size, UNKNOWN)
        if new_size <= min_old_size:
            return size
        return min(math.ceil(size / min_old_size) * new_size, UNKNOWN)

    # --- macros, costed as cel-go expands them ---

    def loop(self, tree: Call, target: Tree) -> int:
        """Return a comprehension's cost. `all` expands to a loop over `@result && …`, and `map` to `@result + […]`."""
        names = [argument.name for argument in tree.args[:-1] if isinstance(argument, Name)]
        bodies = tree.args[len(names) :]
        name, outer_variables = tree.function, dict(self.variables)
        cost = self.cost(target)
        path, iterations = self.paths.get(id(target), ()), self.size(target)
        is_list = self.type(target) != "map"
        members = (*path, "@items" if is_list else "@values")
        keys = (*path, "@indices" if is_list else "@keys")
        self.variables |= dict(
            zip(names, (keys, members) if len(names) > 1 else (members if is_list else keys,), strict=False)
        )
        body_costs = [self.cost(body) for body in bodies]
        self.variables = outer_variables
        filter_cost = body_costs[0] if len(body_costs) > 1 else 0
        match name:
            case "all":
                return cost + 1 + iterations * (body_costs[0] + 3)
            case "exists":
                return cost + 1 + iterations * (body_costs[0] + 4)
            case "exists_one" | "existsOne":
                return cost + 2 + iterations * (body_costs[0] + 2)
            case "filter":
                self.sizes[id(tree)] = iterations
                return cost + LIST + 1 + iterations * (body_costs[0] + LIST + 3)
        self.sizes[id(tree)] = iterations
        construction = LIST if name in ("map", "sortBy", "transformList") else MAP
        return cost + construction + 1 + iterations * (filter_cost + body_costs[-1] + construction + 2)

    def optional(self, tree: Call, target: Tree) -> int:
        """Return the cost of `x.optMap(v, …)`, which expands to `x.hasValue() ? optional.of(…) : optional.none()`."""
        variable, outer_variables = tree.args[0], dict(self.variables)
        cost = self.cost(target)
        assert isinstance(variable, Name)
        self.variables[variable.name] = self.paths.get(id(target), ())
        body_cost = self.cost(tree.args[1])
        self.variables = outer_variables
        return 2 * cost + LIST + 3 + body_cost
