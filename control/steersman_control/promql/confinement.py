"""Checks a user's query, and restricts it to the series of one namespace. No I/O.

The text that Prometheus gets is printed from the parsed query, so it has nothing that the parser overlooked. Each
selector gets the matcher `namespace="…"`. All matchers must hold, so the user's own can only narrow it.

This is prom-label-proxy's rule, with `-error-on-replace` for a matcher that names another namespace. It goes further in
three places: the parameter of an aggregation such as `topk` is restricted too, `info` is refused because it reads
series without a selector, and the cost of a query is bounded.
"""

from __future__ import annotations

import datetime as dt
import json
import re
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import re2  # type: ignore[import-untyped]

from steersman_control.promql.literals import Literals, QueryError
from steersman_control.promql.printer import (
    Printer,
    duration,
    experimental,
    offset_of,
    parse,
    variant,
    without_parentheses,
)

if TYPE_CHECKING:
    from promql_parser import AggregateExpr, Call, Matcher, SubqueryExpr, VectorSelector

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
        functions: the functions that it calls.
    """

    text: str
    sources: tuple[Source, ...]
    functions: frozenset[str]


@lru_cache(maxsize=1024)  # an autoscaler asks again in each round
def confine(query: str, namespace: str) -> Confined:
    """Restrict a query to a namespace. Raises QueryError."""
    if len(query) > MAX_LENGTH:
        raise QueryError(f"must have at most {MAX_LENGTH} characters")
    literals = Literals(query)
    if len(_OPERATION.findall(literals.masked)) > MAX_OPERATIONS:
        raise QueryError(f"must have at most {MAX_OPERATIONS} operators and pairs of parentheses")
    printer = _Confiner(literals, namespace)
    try:
        tree = parse(literals.masked)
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
    return Confined(text, tuple(dict.fromkeys(printer.sources)), frozenset(printer.functions))


def _is_valid(query: str) -> bool:
    """Let the parser check a type, which it does not reveal otherwise."""
    try:
        parse(query)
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
            raise QueryError(f"must have ranges of at most {duration(MAX_RANGE)}, including those of its subqueries")
        if self.offset > MAX_OFFSET:
            raise QueryError(f"must have offsets of at most {duration(MAX_OFFSET)}")
        if self.steps > MAX_STEPS:
            raise QueryError(
                f"must have subqueries of at most {MAX_STEPS} steps: shorten the range, or lengthen the step"
            )
        if self.label_copies > MAX_LABEL_COPIES:
            raise QueryError(
                f"must not copy a label more than {MAX_LABEL_COPIES} times in label_join and label_replace"
            )


class _Confiner(Printer[_Nesting]):
    """Prints a query with the namespace in each selector, and checks its cost. Raises QueryError."""

    def __init__(self, literals: Literals, namespace: str) -> None:
        super().__init__(literals)
        self._namespace = namespace
        self.sources: list[Source] = []
        self.functions: set[str] = set()

    def _aggregation(self, node: AggregateExpr, nesting: _Nesting) -> str:
        if str(node.op) in EXPERIMENTAL_AGGREGATIONS:
            raise experimental(str(node.op))
        return super()._aggregation(node, nesting)

    def _call(self, node: Call, nesting: _Nesting) -> str:
        name = node.func.name
        if name == "info":
            raise QueryError("must not use info(), which can read the series of other namespaces")
        if node.func.experimental:
            raise experimental(name)
        self.functions.add(name)
        copies = 1
        if name == "label_join":
            copies = len(node.args) - 3
        elif name == "label_replace":
            copies = self._text(node.args[2]).count("$")
            _check_pattern(self._text(node.args[4]))
        nesting = replace(nesting, label_copies=nesting.label_copies * max(1, copies), function=name)
        return super()._call(node, nesting)

    def _subquery(self, node: SubqueryExpr, nesting: _Nesting) -> str:
        if not node.range or node.step == dt.timedelta():
            raise QueryError("must have subqueries whose range and step are not 0")
        nesting = _shifted(node, nesting)
        steps = nesting.steps * max(1, node.range / (node.step or ASSUMED_STEP))
        return super()._subquery(node, replace(nesting, range=nesting.range + node.range, steps=steps))

    def _selector(self, node: VectorSelector, nesting: _Nesting, window: dt.timedelta | None) -> str:
        if node.matchers.or_matchers:
            raise QueryError("must not use `or` between braces, which Prometheus does not support")
        length = ""
        if window is not None:
            nesting = replace(nesting, range=nesting.range + window)
            length = duration(window)
        terms = [f"namespace={json.dumps(self._namespace)}", *self._terms(node)]
        selector = f"{{{','.join(terms)}}}"
        name = node.name or next(iter(self._required(node, "__name__")), "")
        nesting = _shifted(node, nesting)
        if name and not nesting.offset:
            targets = "".join(
                f",{self._matcher(matcher)}"
                for matcher in node.matchers.matchers
                if self._literals.value(matcher.name) in TARGET_LABELS
            )
            self.sources.append(Source(name, selector, targets, length if nesting.function in RATE_FUNCTIONS else ""))
        return selector + (f"[{length}]" if length else "") + offset_of(node)

    def _matcher(self, matcher: Matcher) -> str:
        text = super()._matcher(matcher)
        operator = variant(matcher.op)
        value = self._literals.value(matcher.value)
        pattern = _check_pattern(value) if operator.endswith("Re") else None
        if self._literals.value(matcher.name) == "namespace":
            is_match = value == self._namespace if pattern is None else bool(pattern.fullmatch(self._namespace))
            if is_match == operator.startswith("Not"):
                raise QueryError(f"can read only the series of namespace {self._namespace}: remove {text}")
        return text

    def _text(self, node: Any) -> str:
        """Return the value of an argument that the parser has found to be a string."""
        return self._literals.value(without_parentheses(node).val)


def _shifted(node: VectorSelector | SubqueryExpr, nesting: _Nesting) -> _Nesting:
    """Return the nesting that includes a node's offset."""
    if node.at is not None:
        raise QueryError("must not use @, because an autoscaler needs the current value")
    if not node.offset:
        return nesting
    if node.offset < dt.timedelta():
        raise QueryError("must not have a negative offset, because the future has no samples")
    return replace(nesting, offset=nesting.offset + node.offset)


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
