"""What Kubernetes refuses is refused as a new expression, and still runs as a stored expression."""

from __future__ import annotations

import time

import pytest

from steersman_control.cel import CompileError, EvaluationError, Program, compile_expression
from steersman_control.cel.types import BOOL, DYN

OBJECT = {"name": "a", "enabled": True}
WORKING = {
    "quantity('2').sign() == 1": "no matching overload for 'sign'",
    "[2, 'abc'].size() == 2": "expected type 'int' but found 'string'",
    "'b' in [object.name, 'b']": "expected type 'dyn' but found 'string'",
    "{'a': 1, 'b': 'c'}.a == 1": "expected type 'int' but found 'string'",
    "type(1) in [int, string]": "expected type 'type(int)'",
    "object.enabled": "must evaluate to bool but got dyn",
    "object.?enabled.orValue(false)": "must evaluate to bool but got dyn",
    "(true ? 'a' : null) == 'a'": "no matching overload for '_?_:_'",
    "timestamp('2024-01-02').getDate() == 2": "invalid timestamp argument",
    "'%.1f'.format([2]) == '2.0'": "can only be used on doubles",
    "'%d'.format([2.0]) == '2'": "can only be used on integers",
    "'%d'.format([1, 2]) == '1'": "1 clauses, but the list has 2",
    "'ab'.reverse() == 'ba'": "no matching overload for 'reverse'",
    "[1].existsOne(x, x == 1)": "write exists_one",
    "[1][0u] == 1": "no matching overload for '_[_]'",
    r"'a'.matches(r'\C')": "invalid escape sequence",
    "size([1],) == 1": "expected an argument",
    "jsonpatch.escapeKey('/') == '~1'": "only mutations",
    "(true ? [] : [1]) != ['a']": "no matching overload for '_!=_'",
}


def compiled(source: str) -> Program:
    return compile_expression(source, {"object": DYN}, BOOL)


@pytest.mark.parametrize(("source", "why"), WORKING.items())
def test_new_expression_is_refused(source: str, why: str) -> None:
    assert why in str(compiled(source).refusal)


@pytest.mark.parametrize("source", WORKING)
def test_stored_expression_keeps_its_verdict(source: str) -> None:
    assert compiled(source).run({"object": OBJECT}) is True


@pytest.mark.parametrize(
    "source",
    [
        "int('abc') == 1",
        "uint(int('-1')) == 1u",
        "duration('1d') > duration('0')",
        "object.name.matches('(?=a)')",
        "object.name.find('(') == ''",
        r"object.name.matches(r'\p{Nothing}')",
    ],
)
def test_bad_constant_is_refused_when_new_and_fails_when_stored(source: str) -> None:
    program = compiled(source)
    assert "invalid" in str(program.refusal)
    with pytest.raises(EvaluationError):
        program.run({"object": OBJECT})


@pytest.mark.parametrize(
    "source",
    [
        "[[], [1], []].size() == 3",
        "[dyn(1), dyn('a'), object.name].size() == 3",
        "'%s %d'.format([object.name, 1]) == 'a 1'",
        "optional.none().orValue(true)",
        "(object.enabled ? [] : [true]).all(x, x)",
        "bool(object.enabled)",
        "[,].size() + {,}.size() == 0",
        r"!object.name.matches(r'\\C|\Q\C\E')",
        r"object.name.matches(r'(?i)[\p{Greek}A]|\\pX|\Q\pX(\E')",
        r"object.name.matches('\\pL{1,50}')",
    ],
)
def test_new_expression_is_accepted(source: str) -> None:
    program = compiled(source)
    assert program.refusal is None
    assert program.run({"object": OBJECT}) is True


def test_checking_a_constant_pattern_does_not_compile_it() -> None:
    source = " || ".join(rf"object.name.matches(r'(?i)\pL{{{count}}}')" for count in range(100, 400))
    started = time.process_time()
    assert compiled(source).refusal is None
    assert time.process_time() - started < 0.5  # compiling these patterns takes several seconds


@pytest.mark.parametrize("source", ["[,1] == [1]", "[,,] == []", "cel.bind(a, true, a)"])
def test_expression_is_refused_also_when_stored(source: str) -> None:
    with pytest.raises(CompileError):
        compiled(source)


def test_bind_gives_a_value_a_name_where_it_is_enabled() -> None:
    program = compile_expression("cel.bind(a, 2, cel.bind(b, a + 1, a * b))", {}, has_bind=True)
    assert program.run({}) == 6
