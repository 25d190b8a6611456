"""Estimates the worst-case cost of an expression before it runs.

Kubernetes rejects a CRD whose rules might take too long. It uses cel-go's estimate (checker/cost.go), with added costs
for its own functions (`callcosts`). This module computes that estimate's upper bound. Each node has a base cost, and
loops and scans are multiplied by the maximum size of their list, map or string. The caller supplies these sizes by
path (`SizeOf`), such as ("self", "spec", "ports", "@items").

Quirks of the estimate are kept, because they decide which definitions are accepted. For example, the result of `a.?b`
has no path, so its size is unknown.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from steersman_control.cel import macros
from steersman_control.cel.callcosts import LIST, MAP, STRUCT, UNKNOWN, Operand, call_cost, sort_cost
from steersman_control.cel.context import Context
from steersman_control.cel.syntax import (
    Call,
    ListExpression,
    Literal,
    MapExpression,
    Name,
    Select,
    StructExpression,
    Tree,
)
from steersman_control.cel.types import DYN, Type

Path = tuple[str, ...]
SizeOf = Callable[[Path], int | None]

_SCALARS: Final = frozenset(("bool", "double", "duration", "int", "timestamp", "uint"))
# What a macro's expansion costs in addition to its body: once, and in each iteration.
_EXPANSIONS: Final = {
    "all": (1, 3),
    "exists": (1, 4),
    "exists_one": (2, 2),
    "existsOne": (2, 2),
    "filter": (LIST + 1, LIST + 3),
    "map": (LIST + 1, LIST + 2),
    "transformList": (LIST + 1, LIST + 2),
    "transformMap": (MAP + 1, 3),
    "transformMapEntry": (MAP + 1, 2),
    "sortBy": (2 * LIST + 3, LIST + 2),
}


@dataclass(frozen=True, slots=True)
class _Node:
    """The cost of a node, and what is known about its value. The sizes are maximum lengths."""

    cost: int
    path: Path = ()
    size: int | None = None
    key_size: int | None = None
    item_size: int | None = None


def estimate(tree: Tree, context: Context, size_of: SizeOf) -> int:
    """Return the worst-case cost of an expression that `context` has compiled."""
    return min(_Estimator(context, size_of).visit(tree).cost, UNKNOWN)


def _is_scalar(kind: Type) -> bool:
    return _is_scalar(kind.item) if kind.kind == "optional" else kind.kind in _SCALARS


def _bound(node: _Node) -> int:
    return UNKNOWN if node.size is None else node.size


def _largest(nodes: Iterable[_Node]) -> int:
    return max(map(_bound, nodes), default=0)


def _larger_item(left: _Node, right: _Node) -> int | None:
    return None if left.item_size is None or right.item_size is None else max(left.item_size, right.item_size)


class _Estimator:
    def __init__(self, context: Context, size_of: SizeOf) -> None:
        self.context = context
        self.size_of = size_of
        self.variables: dict[str, _Node] = {}

    def type(self, tree: Tree) -> Type:
        return self.context.types.get(id(tree), DYN)

    def visit(self, tree: Tree) -> _Node:
        node = self._visit(tree)
        size = node.size
        if size is None and node.path:
            size = self.size_of(node.path)
        if size is None and _is_scalar(self.type(tree)):
            size = 1
        if size is None and isinstance(tree, Name) and tree.name in self.variables:
            size = self.variables[tree.name].size
        return replace(node, size=size)

    def _visit(self, tree: Tree) -> _Node:
        match tree:
            case Literal():
                return _Node(0, size=len(tree.value) if isinstance(tree.value, str | bytes) else 1)
            case Name():
                return _Node(1, self.variables[tree.name].path if tree.name in self.variables else (tree.name,))
            case Select():
                return self.select(tree)
            case ListExpression():
                items = [self.visit(item) for item, _ in tree.items]
                cost = LIST + sum(item.cost for item in items)
                return _Node(cost, size=len(items), key_size=1, item_size=_largest(items))
            case MapExpression():
                keys = [self.visit(key) for key, _, _ in tree.entries]
                values = [self.visit(value) for _, value, _ in tree.entries]
                cost = MAP + sum(node.cost for node in keys + values)
                return _Node(cost, size=len(keys), key_size=_largest(keys), item_size=_largest(values))
            case StructExpression():
                return _Node(STRUCT + sum(self.visit(value).cost for _, value, _ in tree.fields))
            case Call():
                return self.call(tree)

    def select(self, tree: Select) -> _Node:
        if id(tree.operand) not in self.context.types:  # the name of a type, such as net.IP
            return _Node(1, (tree.field,))
        operand = self.visit(tree.operand)
        if tree.optional:
            return _Node(operand.cost + 1)
        cost = 1 if self.type(tree.operand).kind in ("map", "object") else 0
        return _Node(operand.cost + cost, (*operand.path, tree.field))

    def call(self, tree: Call) -> _Node:
        if id(tree) in self.context.calls:
            return self.function(tree)
        if macros.is_bind(tree):
            return self.bind(tree)
        if tree.function in macros.OPTIONAL_MACROS:
            return self.optional_map(tree)
        if tree.function in macros.COMPREHENSIONS:
            return self.loop(tree)
        if tree.function == "has":
            assert isinstance(tree.args[0], Select)
            return _Node(self.visit(tree.args[0].operand).cost)
        args = [self.visit(arg) for arg in tree.args]
        cost = sum(arg.cost for arg in args)
        match tree.function:
            case "_?_:_":
                condition, then, otherwise = args
                cost = condition.cost + max(then.cost, otherwise.cost)
                return _Node(cost, size=_largest((then, otherwise)), item_size=_larger_item(then, otherwise))
            case "_[_]" if self.type(tree.args[0]).kind != "optional":
                return _Node(cost + 1, (*args[0].path, "@items"), args[0].item_size)
            case "_[_]" | "_[?_]":
                return _Node(cost + 1)
        return _Node(cost)  # a logical operator

    def function(self, tree: Call) -> _Node:
        call = self.context.calls[id(tree)]
        args = [self.visit(arg) for arg in call.args]
        args_cost = sum(arg.cost for arg in args)
        if call.name == "dyn":
            return replace(args[0], cost=args_cost + 1, path=())
        cost, size = call_cost(call, [self.operand(*pair) for pair in zip(call.args, args, strict=True)])
        item_size = _larger_item(*args) if call.name == "_+_" else None
        return _Node(args_cost + cost, size=size, item_size=item_size)

    def operand(self, tree: Tree, node: _Node) -> Operand:
        item_size = self.size_of((*node.path, "@items")) if node.path else None
        literal = tree.value if isinstance(tree, Literal) else None
        return Operand(self.type(tree), node.size, UNKNOWN if item_size is None else item_size, literal)

    def body(self, tree: Call, variables: Iterable[_Node]) -> list[_Node]:
        """Visit a macro's body with its variables in scope."""
        names, body = macros.split_arguments(tree)
        outer = dict(self.variables)
        for name, variable in zip(names, variables, strict=True):
            assert isinstance(name, Name)
            self.variables[name.name] = variable
        nodes = [self.visit(part) for part in body]
        self.variables = outer
        return nodes

    def loop(self, tree: Call) -> _Node:
        """Cost a comprehension as cel-go expands it: `all` to a loop over `@result && …`, `map` to `@result + […]`."""
        assert tree.target is not None
        target = self.visit(tree.target)
        is_list = self.type(tree.target).kind == "list"
        key = _Node(0, (*target.path, "@indices" if is_list else "@keys"), target.key_size)
        item = _Node(0, (*target.path, "@items"), target.item_size)
        names, parts = macros.split_arguments(tree)
        body = self.body(tree, (key, item) if len(names) > 1 else (item if is_list else key,))
        once, each = _EXPANSIONS[tree.function]
        iterations = _bound(target)
        cost = target.cost + once + iterations * (each + sum(part.cost for part in body))
        match tree.function:
            case "sortBy":
                sorting, size = sort_cost(iterations, self.type(parts[-1]))
                return _Node(cost + sorting, size=size)
            case "map" | "transformList":
                return _Node(cost, size=iterations, item_size=_bound(body[-1]))
            case "filter":
                item_size = self.size_of(item.path if is_list else key.path)
                return _Node(cost, size=iterations, item_size=UNKNOWN if item_size is None else item_size)
            case "transformMap" | "transformMapEntry":
                return _Node(cost, size=iterations)
        return _Node(cost)

    def bind(self, tree: Call) -> _Node:
        name, value_tree, body_tree = tree.args
        assert isinstance(name, Name)
        value = self.visit(value_tree)
        outer = self.variables
        self.variables = {**outer, name.name: value}
        body = self.visit(body_tree)
        self.variables = outer
        return replace(body, cost=LIST + value.cost + body.cost)

    def optional_map(self, tree: Call) -> _Node:
        """Cost `x.optMap(v, …)`, which expands to `x.hasValue() ? optional.of(…) : optional.none()`."""
        assert tree.target is not None
        target = self.visit(tree.target)
        (body,) = self.body(tree, (_Node(0),))
        wrapping = 1 if tree.function == "optMap" else 0
        return _Node(2 * target.cost + LIST + 2 + wrapping + body.cost)
