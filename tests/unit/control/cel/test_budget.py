"""Expressions whose work is far larger than their text run out of budget instead of time or memory."""

from __future__ import annotations

import pytest

from steersman_control import cel
from steersman_control.cel.types import DOUBLE, DYN, list_of
from tests.support.steps import at_most_calls

SHARED = "[[1]]" + ".map(a, [a, a])" * 30  # a few hundred bytes with a billion leaves


@pytest.mark.parametrize(
    "source",
    [
        "lists.range(100000000).size() > 0",
        SHARED,
        f"{SHARED}.all(x, x == x)",
        f"{SHARED}.all(x, x in [x])",
        f"{SHARED}.all(x, [x, x].distinct().size() > 0)",
        f"{SHARED}.all(x, '%s'.format([x]) != '')",
        "[[1.0]]" + ".map(a, [a, a])" * 30 + ".size() > 0",
        "[lists.range(1000)].all(l, lists.range(1000).map(i, l).flatten().size() > 0)",
        "lists.range(1000).all(i, numbers[0] < 1.0)",
        r"lists.range(300).all(i, !'a'.matches(string(i) + '\\pL{200}'))",
    ],
    ids=lambda source: source[-40:],
)
def test_the_budget_ends_it(source: str) -> None:
    program = cel.compile_expression(source, {"numbers": list_of(DOUBLE)})
    with at_most_calls(500_000), pytest.raises(cel.CostError):
        program.run({"numbers": [0] * 1000}, cel.Budget(20_000))


def test_a_type_that_doubles_is_refused_when_it_is_compiled() -> None:
    with pytest.raises(cel.CompileError, match="nested too deep"):
        cel.compile_expression("[1]" + ".map(a, {a: a})" * 30, {})


def test_large_objects_can_be_compared_and_a_large_pattern_is_paid_for_once() -> None:
    document = {"items": [{"name": f"item{n}", "value": "x" * 50} for n in range(15_000)]}
    assert cel.compile_expression("self == self", {"self": DYN}).run({"self": document}) is True
    tags = r"lists.range(50).all(i, 'a tag'.matches('^[\\p{L}\\p{Z}\\p{N}_.:/=+@-]{0,256}$'))"
    assert cel.compile_expression(tags, {}).run({}) is True
