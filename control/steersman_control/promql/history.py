"""Rewrites a query so that it reads no sample of a namespace from before some time. No I/O.

Prometheus knows a namespace only by its name, so a recreated one would read the samples of its predecessor. Shortening
the ranges would not do: `rate` divides by its range, and each step of a subquery would need another one. So each
reading is filtered instead, and a series without earlier samples keeps exactly its value:

- An instant selector keeps the samples whose timestamp is late enough.
- A function of a range drops the series that have an earlier sample in the range.
- A series that continues under the same labels, such as that of a recreated Ingress, is read again with a shorter range.
  In a subquery, that range must be safe for the first step, so the steps just after the start may have no value.

The queries are ours, or come from `confinement`. They have no `@` and no negative offset.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from steersman_control.promql.literals import Literals
from steersman_control.promql.printer import Printer, duration, offset_of, parse, without_parentheses

if TYPE_CHECKING:
    from promql_parser import Call, SubqueryExpr, VectorSelector

LOOKBACK: Final = dt.timedelta(minutes=5)  # Prometheus' default for the age of the sample that a selector returns
MARGIN: Final = dt.timedelta(milliseconds=1)  # Prometheus 2 includes the start of a range, and 3 does not
NO_TIME: Final = dt.timedelta()


@dataclass(frozen=True, slots=True)
class Start:
    """The time of the earliest readable sample by Prometheus' clock, and how long before the query's time that is."""

    at: dt.datetime
    age: dt.timedelta

    def after(self, delay: dt.timedelta = NO_TIME) -> str:
        """Return a time at or after the start, as PromQL."""
        return f"{(self.at + delay).timestamp():.3f}"


@lru_cache(maxsize=1024)  # an autoscaler asks again in each round
def reach(query: str, namespace: str) -> dt.timedelta:
    """Return the age of the oldest sample of a namespace that a query may read."""
    literals = Literals(query)
    cutter = _Cutter(literals, namespace, Start(dt.datetime.fromtimestamp(0, dt.UTC), dt.timedelta.max))
    cutter.expression(parse(literals.masked), NO_TIME)
    return cutter.reach


def cut(query: str, namespace: str, start: Start) -> str:
    """Restrict the selectors with `namespace="NAMESPACE"` to the samples since `start`."""
    literals = Literals(query)
    return _Cutter(literals, namespace, start).expression(parse(literals.masked), NO_TIME)


class _Cutter(Printer[dt.timedelta]):
    """The context is how long before the query's time the enclosing subqueries may evaluate a node."""

    def __init__(self, literals: Literals, namespace: str, start: Start) -> None:
        super().__init__(literals)
        self._namespace = namespace
        self._start = start
        self.reach = NO_TIME

    def _subquery(self, node: SubqueryExpr, context: dt.timedelta) -> str:
        return super()._subquery(node, context + (node.range or NO_TIME) + (node.offset or NO_TIME))

    def _selector(self, node: VectorSelector, context: dt.timedelta, window: dt.timedelta | None) -> str:
        """Print a selector. One with a range gets here only if `_call` has found it harmless."""
        if window is not None or not self._reaches_back(node, context, LOOKBACK):
            return self._plain(node, window)
        selector = self._plain(node)
        if node.name or self._required(node, "__name__"):
            return f"({selector} and timestamp({selector}) >= {self._start.after()})"
        # timestamp() fails for series that differ only in their names.
        untouched = self._without_earlier(selector, node, LOOKBACK)
        if recent := self._shortened(node, context, LOOKBACK):
            return f"({untouched} or (last_over_time({recent}) and {selector}))"
        return untouched

    def _call(self, node: Call, context: dt.timedelta) -> str:
        name = node.func.name
        arguments = [without_parentheses(argument) for argument in node.args]
        for argument in arguments:
            kind = type(argument).__name__
            if kind == "MatrixSelector" and self._reaches_back(argument.vector_selector, context, argument.range):
                if name == "absent_over_time":
                    samples = self._of_range("last_over_time", arguments, argument, context)
                    return self._absent(argument.vector_selector, samples)
                return self._of_range(name, arguments, argument, context)
            # These two functions treat a selector unlike any other expression.
            if kind == "VectorSelector" and self._reaches_back(argument, context, LOOKBACK):
                if name == "absent":
                    return self._absent(argument, self.expression(argument, context))
                if name == "timestamp":
                    return f"(timestamp({self._plain(argument)}) >= {self._start.after()})"
        return super()._call(node, context)

    def _of_range(self, function: str, arguments: list[Any], matrix: Any, context: dt.timedelta) -> str:
        """Print the call of a function whose argument `matrix` is a range that reaches back too far."""
        node = matrix.vector_selector
        printed = [self.expression(argument, context) for argument in arguments]
        untouched = self._without_earlier(f"{function}({', '.join(printed)})", node, matrix.range)
        recent = self._shortened(node, context, matrix.range)
        # Copies of nested arguments would make the text grow exponentially.
        is_simple = all(argument is matrix or type(argument).__name__ == "NumberLiteral" for argument in arguments)
        if not recent or not is_simple:
            return untouched
        printed = [recent if argument is matrix else text for argument, text in zip(arguments, printed, strict=True)]
        return f"({untouched} or {function}({', '.join(printed)}))"

    def _without_earlier(self, reading: str, node: VectorSelector, window: dt.timedelta) -> str:
        """Drop those series of a reading that may have a sample from before the start in its window."""
        offset = node.offset or NO_TIME
        ends_after_start = f"vector(time()) >= {self._start.after(offset)}"
        begins_before_start = f"vector(time()) <= {self._start.after(offset + window)}"
        earlier = f"last_over_time({self._braces(node)}[{duration(window)}] @ {self._start.after(-MARGIN)})"
        return f"(({reading} and on () {ends_after_start}) unless ({earlier} and on () {begins_before_start}))"

    def _shortened(self, node: VectorSelector, context: dt.timedelta, window: dt.timedelta) -> str:
        """Return the selector with the longest range that never reaches before the start, or "" if there is none."""
        longest = min(window, self._start.age - context - (node.offset or NO_TIME))
        return self._plain(node, longest) if longest >= MARGIN else ""

    def _absent(self, node: VectorSelector, samples: str) -> str:
        """Keep the labels that absent() takes from a selector. There were no samples in 1970."""
        return f"(absent({self._braces(node)} @ 0) and on () absent({samples}))"

    def _reaches_back(self, node: VectorSelector, context: dt.timedelta, window: dt.timedelta) -> bool:
        if self._namespace not in self._required(node, "namespace"):
            return False
        oldest = context + (node.offset or NO_TIME) + window
        self.reach = max(self.reach, oldest)
        return oldest > self._start.age

    def _plain(self, node: VectorSelector, window: dt.timedelta | None = None) -> str:
        return self._braces(node) + (f"[{duration(window)}]" if window else "") + offset_of(node)

    def _braces(self, node: VectorSelector) -> str:
        return f"{{{','.join(self._terms(node))}}}"
