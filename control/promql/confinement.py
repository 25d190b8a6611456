"""Checks a user's query, and restricts it to the series of one namespace. No I/O.

The text that Prometheus gets is printed from the parsed query, so it has nothing that the parser overlooked. Each
selector gets the matcher `namespace="…"`. All matchers must hold, so the user's own can only narrow it. Anything that
the printer does not know is refused. The library's printers are not used, because they change some queries' meaning.

This is prom-label-proxy's rule, with `-error-on-replace` for a matcher that names another namespace. It goes further in
three places: the parameter of an aggregation such as `topk` is restricted too, `info` is refused because it reads
series without a selector, and the cost of a query is bounded.
"""

from __future__ import annotations

import datetime as dt
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import re2  # type: ignore[import-untyped]

from control.promql.literals import Literals, QueryError

if TYPE_CHECKING:
    from promql_parser import AggregateExpr, BinaryExpr, Call, Expr, Matcher, SubqueryExpr, VectorSelector

MAX_LENGTH: Final = 2000  # characters
MAX_OPERATIONS: Final = 60  # operators and parentheses; parsing takes quadratic time in their number
MAX_RANGE: Final = dt.timedelta(hours=1)  # of nested ranges together; Prometheus loads all their samples
MAX_OFFSET: Final = dt.timedelta(days=7)  # enough to anticipate last week's load
MAX_STEPS: Final = 1000  # evaluations of a subquery's expression
ASSUMED_STEP: Final = dt.timedelta(seconds=15)  # for a subquery without one, which gets the server's
MAX_LABEL_COPIES: Final = 32  # nested calls of label_join could fill Prometheus' memory with one label
MAX_PATTERN_BYTES: Final = 128 << 10  # of one compiled regular expression
EXPERIMENTAL_AGGREGATIONS: Final = ("limitk", "limit_ratio")
RATE_FUNCTIONS: Final = ("rate", "irate", "increase", "delta", "idelta", "deriv")  # these need two samples
TARGET_LABELS: Final = ("pod", "job", "instance")  # set by Prometheus, and not by an application
_OPERATION: Final = re.compile(r"[-+*/%^(<>]|[=!]=|\b(?:and|or|unless|atan2)\b", re.IGNORECASE)


class Source(NamedTuple):
    """A selector that names its metric.

    Attributes:
        targets: its matchers that choose scrape targets, each after a comma.
        rate_range: its range, such as "1m", if a function needs two samples in it.
    """

    name: str
    selector: str
    targets: str
    rate_range: str


@dataclass(frozen=True, slots=True)
class Confined:
    """A query that reads only one namespace.

    Attributes:
        text: the PromQL, whose result is an instant vector.
        sources: the selectors that name their metric and have no offset.
    """

    text: str
    sources: tuple[Source, ...]


@lru_cache(maxsize=1024)  # an autoscaler asks again in each round
def confine(query: str, namespace: str) -> Confined:
    """Restrict a query to a namespace. Raises QueryError."""
    if len(query) > MAX_LENGTH:
        raise QueryError(f"must have at most {MAX_LENGTH} characters")
    literals = Literals(query)
    if len(_OPERATION.findall(literals.masked)) > MAX_OPERATIONS:
        raise QueryError(f"must have at most {MAX_OPERATIONS} operators and pairs of parentheses")
    printer = _Printer(literals, namespace)
    try:
        tree = _parse(literals.masked)
        text = printer.expression(tree, _Nesting())
    except QueryError:
        raise
    except ValueError as error:
        raise QueryError(f"must be valid PromQL: {literals.restored(str(error))}") from None
    except BaseException as error:
        if not isinstance(error, OverflowError) and type(error).__name__ != "PanicException":  # Rust's panic
            raise
        raise QueryError("must be valid PromQL: a duration or a time is out of range") from None
    if _is_valid(f"vector({literals.masked})"):
        text = f"vector({text})"
    elif not _is_valid(f"abs({literals.masked})"):
        raise QueryError("must return a number or an instant vector: pass a range to a function such as rate()")
    return Confined(text, tuple(dict.fromkeys(printer.sources)))


def _parse(query: str) -> Expr:
    import promql_parser  # noqa: PLC0415 - most clusters have no query

    return promql_parser.parse(query)


def _is_valid(query: str) -> bool:
    """Let the parser check a type, which it does not reveal otherwise."""
    try:
        _parse(query)
    except ValueError:
        return False
    return True


@dataclass(frozen=True, slots=True)
class _Nesting:
    """What the expressions around a node add to its cost, and the innermost function among them."""

    range: dt.timedelta = dt.timedelta()
    offset: dt.timedelta = dt.timedelta()
    steps: float = 1
    label_copies: int = 1
    function: str = ""

    def __post_init__(self) -> None:
        if self.range > MAX_RANGE:
            raise QueryError(f"must have ranges of at most {_duration(MAX_RANGE)}, including those of its subqueries")
        if self.offset > MAX_OFFSET:
            raise QueryError(f"must have offsets of at most {_duration(MAX_OFFSET)}")
        if self.steps > MAX_STEPS:
            raise QueryError(
                f"must have subqueries of at most {MAX_STEPS} steps: shorten the range, or lengthen the step"
            )
        if self.label_copies > MAX_LABEL_COPIES:
            raise QueryError(
                f"must not copy a label more than {MAX_LABEL_COPIES} times in label_join and label_replace"
            )


class _Printer:
    """Prints a parsed query. Parentheses are nodes, so the operators keep their precedence. Raises QueryError."""

    def __init__(self, literals: Literals, namespace: str) -> None:
        self._literals = literals
        self._namespace = namespace
        self.sources: list[Source] = []

    def expression(self, node: Any, nesting: _Nesting) -> str:
        match type(node).__name__:
            case "NumberLiteral":
                return repr(node.val)
            case "StringLiteral":
                return self._literals.written(node.val)
            case "ParenExpr":
                return f"({self.expression(node.expr, nesting)})"
            case "UnaryExpr":
                return f"-{self.expression(node.expr, nesting)}"
            case "BinaryExpr":
                return (
                    f"{self.expression(node.lhs, nesting)} {self._operator(node)} {self.expression(node.rhs, nesting)}"
                )
            case "AggregateExpr":
                return self._aggregation(node, nesting)
            case "Call":
                return self._call(node, nesting)
            case "SubqueryExpr":
                return self._subquery(node, nesting)
            case "VectorSelector":
                return self._selector(node, nesting)
            case "MatrixSelector":
                nesting = replace(nesting, range=nesting.range + node.range)
                return self._selector(node.vector_selector, nesting, _duration(node.range))
        raise QueryError(f"must not use a {type(node).__name__}")

    def _operator(self, node: BinaryExpr) -> str:
        words = [str(node.op)]
        if (modifier := node.modifier) is None:
            return words[0]
        if modifier.fill_values.lhs is not None or modifier.fill_values.rhs is not None:
            raise _experimental("fill")
        if modifier.return_bool:
            words.append("bool")
        if modifier.matching is not None:
            keyword = {"Include": "on", "Exclude": "ignoring"}[_variant(modifier.matching.type)]
            words.append(f"{keyword} {self._labels(modifier.matching.labels)}")
        if side := {"ManyToOne": "group_left", "OneToMany": "group_right"}.get(_variant(modifier.card)):
            words.append(f"{side} {self._labels(modifier.group_labels or ())}")
        return " ".join(words)

    def _aggregation(self, node: AggregateExpr, nesting: _Nesting) -> str:
        operator = str(node.op)
        if operator in EXPERIMENTAL_AGGREGATIONS:
            raise _experimental(operator)
        if node.modifier is not None:
            operator += f" {_variant(node.modifier.type).lower()} {self._labels(node.modifier.labels)} "
        arguments = [node.expr] if node.param is None else [node.param, node.expr]
        return f"{operator}({', '.join(self.expression(argument, nesting) for argument in arguments)})"

    def _call(self, node: Call, nesting: _Nesting) -> str:
        name = node.func.name
        if name == "info":
            raise QueryError("must not use info(), which can read the series of other namespaces")
        if node.func.experimental:
            raise _experimental(name)
        copies = 1
        if name == "label_join":
            copies = len(node.args) - 3
        elif name == "label_replace":
            copies = self._text(node.args[2]).count("$")
            _check_pattern(self._text(node.args[4]))
        nesting = replace(nesting, label_copies=nesting.label_copies * max(1, copies), function=name)
        return f"{name}({', '.join(self.expression(argument, nesting) for argument in node.args)})"

    def _subquery(self, node: SubqueryExpr, nesting: _Nesting) -> str:
        if not node.range or node.step == dt.timedelta():
            raise QueryError("must have subqueries whose range and step are not 0")
        offset, nesting = _shifted(node, nesting)
        steps = nesting.steps * max(1, node.range / (node.step or ASSUMED_STEP))
        inner = self.expression(node.expr, replace(nesting, range=nesting.range + node.range, steps=steps))
        return f"{inner}[{_duration(node.range)}:{_duration(node.step) if node.step else ''}]{offset}"

    def _selector(self, node: VectorSelector, nesting: _Nesting, window: str = "") -> str:
        if node.matchers.or_matchers:
            raise QueryError("must not use `or` between braces, which Prometheus does not support")
        name = node.name or ""
        terms = [f"namespace={json.dumps(self._namespace)}"]
        if name:  # between braces, a name such as `sum` or `bool` cannot be taken for a keyword
            terms.append(f"__name__={json.dumps(name)}")
        targets = ""
        for matcher in node.matchers.matchers:
            terms.append(self._matcher(matcher))
            label = self._literals.value(matcher.name)
            if label in TARGET_LABELS:
                targets += f",{terms[-1]}"
            elif label == "__name__" and _variant(matcher.op) == "Equal":
                name = self._literals.value(matcher.value)
        offset, nesting = _shifted(node, nesting)
        selector = f"{{{','.join(terms)}}}"
        if name and not nesting.offset:
            self.sources.append(Source(name, selector, targets, window if nesting.function in RATE_FUNCTIONS else ""))
        return f"{selector}[{window}]{offset}" if window else f"{selector}{offset}"

    def _matcher(self, matcher: Matcher) -> str:
        operator = {"Equal": "=", "NotEqual": "!=", "Re": "=~", "NotRe": "!~"}[_variant(matcher.op)]
        text = f"{self._literals.written(matcher.name)}{operator}{self._literals.written(matcher.value)}"
        value = self._literals.value(matcher.value)
        pattern = _check_pattern(value) if "~" in operator else None
        if self._literals.value(matcher.name) == "namespace":
            is_match = value == self._namespace if pattern is None else bool(pattern.fullmatch(self._namespace))
            if is_match == operator.startswith("!"):
                raise QueryError(f"can read only the series of namespace {self._namespace}: remove {text}")
        return text

    def _labels(self, names: Iterable[str]) -> str:
        return f"({', '.join(self._literals.written(name) for name in names)})"

    def _text(self, node: Any) -> str:
        """Return the value of an argument that the parser has found to be a string."""
        while type(node).__name__ == "ParenExpr":
            node = node.expr
        return self._literals.value(node.val)


def _shifted(node: VectorSelector | SubqueryExpr, nesting: _Nesting) -> tuple[str, _Nesting]:
    """Return a node's offset as PromQL, and the nesting that includes it."""
    if node.at is not None:
        raise QueryError("must not use @, because an autoscaler needs the current value")
    if not node.offset:
        return "", nesting
    if node.offset < dt.timedelta():
        raise QueryError("must not have a negative offset, because the future has no samples")
    return f" offset {_duration(node.offset)}", replace(nesting, offset=nesting.offset + node.offset)


def _check_pattern(pattern: str) -> Any:
    """Compile a regular expression with RE2, whose syntax is Prometheus'."""
    options = re2.Options()
    options.max_mem = MAX_PATTERN_BYTES
    options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        reason = error.args[0].decode(errors="replace") if isinstance(error.args[0], bytes) else error
        raise QueryError(f"must have valid regular expressions: {reason}") from None


def _duration(length: dt.timedelta) -> str:
    """Print a duration in its largest exact unit.

    >>> _duration(dt.timedelta(seconds=120)), _duration(dt.timedelta(seconds=1.5))
    ('2m', '1500ms')
    """
    millis = length // dt.timedelta(milliseconds=1)
    if millis <= 0:
        raise QueryError("must have durations of at least 1ms")
    units = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
    return next(f"{millis // size}{unit}" for unit, size in units.items() if millis % size == 0)


def _variant(member: object) -> str:
    """Return the name of a member of one of the library's enumerations, which have no attribute for it."""
    return str(member).rpartition(".")[2]


def _experimental(name: str) -> QueryError:
    return QueryError(f"must not use {name}, which is experimental in Prometheus")
