"""Prints a parsed query, as the base of the classes that rewrite one. No I/O.

The library's printers are not used, because they change some queries' meaning. Anything unknown is refused.
"""

from __future__ import annotations

import datetime as dt
import json
from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from steersman_control.promql.literals import Literals, QueryError

if TYPE_CHECKING:
    from promql_parser import AggregateExpr, BinaryExpr, Call, Expr, Matcher, SubqueryExpr, VectorSelector

Context = TypeVar("Context")  # what a subclass needs to know about the expressions around a node


def parse(query: str) -> Expr:
    """Parse a query whose strings are masked. Raises ValueError."""
    import promql_parser  # noqa: PLC0415 - most clusters have no query

    return promql_parser.parse(query)


class Printer(ABC, Generic[Context]):
    """Prints a parsed query. Parentheses are nodes, so the operators keep their precedence. Raises QueryError."""

    def __init__(self, literals: Literals) -> None:
        self._literals = literals

    def expression(self, node: Any, context: Context) -> str:
        match type(node).__name__:
            case "NumberLiteral":
                return repr(node.val)
            case "StringLiteral":
                return self._literals.written(node.val)
            case "ParenExpr":
                return f"({self.expression(node.expr, context)})"
            case "UnaryExpr":
                return f"-{self.expression(node.expr, context)}"
            case "BinaryExpr":
                return (
                    f"{self.expression(node.lhs, context)} {self._operator(node)} {self.expression(node.rhs, context)}"
                )
            case "AggregateExpr":
                return self._aggregation(node, context)
            case "Call":
                return self._call(node, context)
            case "SubqueryExpr":
                return self._subquery(node, context)
            case "VectorSelector":
                return self._selector(node, context, None)
            case "MatrixSelector":
                return self._selector(node.vector_selector, context, node.range)
        raise QueryError(f"must not use a {type(node).__name__}")

    @abstractmethod
    def _selector(self, node: VectorSelector, context: Context, window: dt.timedelta | None) -> str:
        """Print a selector, with its range if it has one."""

    def _operator(self, node: BinaryExpr) -> str:
        words = [str(node.op)]
        if (modifier := node.modifier) is None:
            return words[0]
        if modifier.fill_values.lhs is not None or modifier.fill_values.rhs is not None:
            raise experimental("fill")
        if modifier.return_bool:
            words.append("bool")
        if modifier.matching is not None:
            keyword = {"Include": "on", "Exclude": "ignoring"}[variant(modifier.matching.type)]
            words.append(f"{keyword} {self._labels(modifier.matching.labels)}")
        if side := {"ManyToOne": "group_left", "OneToMany": "group_right"}.get(variant(modifier.card)):
            words.append(f"{side} {self._labels(modifier.group_labels or ())}")
        return " ".join(words)

    def _aggregation(self, node: AggregateExpr, context: Context) -> str:
        operator = str(node.op)
        if node.modifier is not None:
            operator += f" {variant(node.modifier.type).lower()} {self._labels(node.modifier.labels)} "
        arguments = [node.expr] if node.param is None else [node.param, node.expr]
        return f"{operator}({', '.join(self.expression(argument, context) for argument in arguments)})"

    def _call(self, node: Call, context: Context) -> str:
        return f"{node.func.name}({', '.join(self.expression(argument, context) for argument in node.args)})"

    def _subquery(self, node: SubqueryExpr, context: Context) -> str:
        step = duration(node.step) if node.step else ""
        return (
            f"{self.expression(node.expr, context)}[{duration(node.range or dt.timedelta())}:{step}]{offset_of(node)}"
        )

    def _terms(self, node: VectorSelector) -> list[str]:
        """Return a selector's matchers. Between braces, a name such as `sum` cannot be taken for a keyword."""
        name = [f"__name__={json.dumps(node.name)}"] if node.name else []
        return [*name, *map(self._matcher, node.matchers.matchers)]

    def _matcher(self, matcher: Matcher) -> str:
        operator = {"Equal": "=", "NotEqual": "!=", "Re": "=~", "NotRe": "!~"}[variant(matcher.op)]
        return f"{self._literals.written(matcher.name)}{operator}{self._literals.written(matcher.value)}"

    def _required(self, node: VectorSelector, label: str) -> list[str]:
        """Return the values that a selector's matchers with `=` give a label."""
        return [
            self._literals.value(matcher.value)
            for matcher in node.matchers.matchers
            if self._literals.value(matcher.name) == label and variant(matcher.op) == "Equal"
        ]

    def _labels(self, names: Iterable[str]) -> str:
        return f"({', '.join(self._literals.written(name) for name in names)})"


def without_parentheses(node: Any) -> Any:
    while type(node).__name__ == "ParenExpr":
        node = node.expr
    return node


def offset_of(node: VectorSelector | SubqueryExpr) -> str:
    """Return a node's offset as PromQL."""
    return f" offset {duration(node.offset)}" if node.offset else ""


def duration(length: dt.timedelta) -> str:
    """Print a duration in its largest exact unit.

    >>> duration(dt.timedelta(seconds=120)), duration(dt.timedelta(seconds=1.5))
    ('2m', '1500ms')
    """
    millis = length // dt.timedelta(milliseconds=1)
    if millis <= 0:
        raise QueryError("must have durations of at least 1ms")
    units = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
    return next(f"{millis // size}{unit}" for unit, size in units.items() if millis % size == 0)


def variant(member: object) -> str:
    """Return the name of a member of one of the library's enumerations, which have no attribute for it."""
    return str(member).rpartition(".")[2]


def experimental(name: str) -> QueryError:
    return QueryError(f"must not use {name}, which is experimental in Prometheus")
