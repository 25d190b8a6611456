"""CEL as Kubernetes has it: values, types checked at compile time, bounded runs."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.cel import Budget, CompileError, CostError, EvaluationError, compile_expression
from steersman_control.cel.types import DOUBLE, DURATION, DYN, INT, STRING, TIMESTAMP, Type, list_of, map_of

OBJECT = Type(
    "object",
    name="object",
    fields={
        "replicas": INT,
        "ratio": DOUBLE,
        "name": STRING,
        "tags": Type("list", (STRING,), list_type="set"),
        "labels": map_of(STRING, STRING),
        "since": TIMESTAMP,
        "every": DURATION,
        "any": DYN,
        "foo__dot__bar": INT,
        "inner": Type("object", name="object.inner", fields={"x": INT}),
        "list": list_of(INT),
    },
)
SELF: dict[str, Any] = {
    "replicas": 3,
    "ratio": 2,
    "name": "web-1",
    "tags": ["a", "b"],
    "labels": {"app": "web", "tier": "front"},
    "since": "2024-05-06T07:08:09Z",
    "every": "1h30m",
    "any": {"deep": [1, "two", {"three": 3}]},
    "foo.bar": 7,
    "inner": {"x": 1},
    "list": [3, 1, 2],
}


def run(source: str, **variables: Any) -> Any:
    types = {"self": OBJECT, **dict.fromkeys(variables, DYN)}
    return compile_expression(source, types).run({"self": SELF, **variables})


@pytest.mark.parametrize(
    "source",
    [
        "1 + 2 * 3 == 7 && -7 / 2 == -3 && -7 % 3 == -1",
        "self.replicas > 2 && self.ratio == 2.0 && self.ratio / 4.0 == 0.5",
        "self.foo__dot__bar == 7",
        "self.name.startsWith('web') && self.name.matches('^[a-z]+-[0-9]+$') && self.name.split('-')[1] == '1'",
        "size(self.tags) == 2 && 'a' in self.tags && !('z' in self.tags) && self.tags == ['b', 'a']",
        "self.labels.all(k, self.labels[k].size() > 2) && self.labels.exists(k, k == 'app') && self.labels.app == 'web'",
        "self.list.map(x, x * 2) == [6, 2, 4] && self.list.filter(x, x > 1) == [3, 2] && self.list.map(x, x > 1, x) == [3, 2]",
        "self.list.exists_one(x, x == 3) && self.list.sum() == 6 && self.list.max() == 3 && !self.list.isSorted()",
        "self.list.sortBy(x, -x) == [3, 2, 1] && [{'n': 'b'}, {'n': 'a'}].sortBy(e, e.n)[0].n == 'a'",
        "lists.range(3) == [0, 1, 2] && lists.range(0) == [] && self.list.first().value() == 3",
        "{'a': optional.of(1)}.?a == optional.of(optional.of(1))",
        "self.list.last() == optional.of(2) && !self.list.filter(x, x > 9).first().hasValue()",
        "{'a': 1, 'b': 2}.transformMapEntry(k, v, {v: k}) == {1: 'a', 2: 'b'}",
        "['x', 'y'].transformMapEntry(i, v, i > 0, {v: i}) == {'y': 1}",
        "self.list.all(i, v, i >= 0 && v > 0) && self.list.transformList(i, v, i + v) == [3, 2, 4]",
        "self.any.deep[2].three == 3 && self.any.deep[1] == 'two' && self.any.deep[0] < 2.5",
        "has(self.inner.x) && !has(self.any.missing) && type(self.name) == string",
        "type([1]) == list && type(self.labels) == map && type([]) != map && type(self.?name) == type(self.?ratio)",
        "self.?inner.?x.orValue(5) == 1 && self.any.?nothing.orValue('d') == 'd' && self.labels[?'zz'].hasValue() == false",
        "[?self.any.?nothing, 1] == [1] && {'a': 1, ?'b': optional.none()} == {'a': 1}",
        "optional.of(3).optMap(x, x + 1).value() == 4",
        "optional.of(1).orValue(1 / 0) == 1 && optional.of(1).or(optional.of(1 / 0)).value() == 1",
        "optional.none().or(optional.of(2)).value() == 2",
        "semver('1.0.0-alpha') != semver('1.0.0') && semver('1.0.0+a') == semver('1.0.0+b')",
        "18446744073709551615u / 1u == 18446744073709551615u",
        "self.since.getFullYear() == 2024 && self.since + self.every == timestamp('2024-05-06T08:38:09Z')",
        "self.every == duration('90m') && self.every.getMinutes() == 90 && self.since < timestamp('2025-01-01T00:00:00Z')",
        "true || self.any.nothing == 1",
        "self.any.nothing == 1 || true",
        "!(false && 1 / 0 == 1) && !(1 / 0 == 1 && false)",
        "[1, 2].exists(x, 1 / (x - 1) == 1)",
        "(self.replicas > 5 ? 'many' : 'few') == 'few'",
        "'%s has %d (%.1f%%)'.format(['web', 3, 50.0]) == 'web has 3 (50.0%)'",
        "'abc'.substring(1) == 'bc' && 'a,b'.split(',').join('+') == 'a+b' && 'aXa'.replace('X', 'y').upperAscii() == 'AYA'",
        "quantity('1Gi').isGreaterThan(quantity('1G')) && quantity('500m').add(quantity('500m')) == quantity('1')",
        "isQuantity('1.5Ki') && !isQuantity('1 K') && quantity('2').compareTo(quantity('2000m')) == 0",
        "ip('10.0.0.1').family() == 4 && cidr('10.0.0.0/8').containsIP('10.9.8.7') && !isIP('10.0.0.256')",
        "cidr('10.1.0.0/16').masked().prefixLength() == 16 && cidr('10.0.0.0/8').containsCIDR('10.1.0.0/16')",
        "url('https://u@h:81/p?a=1&a=2').getHost() == 'h:81' && url('https://h/p?a=1').getQuery()['a'] == ['1']",
        "'abc 123'.find('[0-9]+') == '123' && 'a1b22'.findAll('[0-9]+') == ['1', '22']",
        "!format.dns1123Label().validate('Bad_Name').orValue([]).isSorted() || format.named('uuid').hasValue()",
        "sets.contains(['a', 'b'], ['b']) && sets.intersects([1, 2], [2, 3]) && sets.equivalent([1, 1], [1])",
        "dyn(1) == 1.0 && dyn(1u) == 1 && !(true == dyn(1)) && dyn([1]) == [1.0] && {'a': null} == {'a': null}",
        "b'abc' == bytes('abc') && r'\\d' == '\\\\d' && '\\u00e9'.size() == 1 && \"\"\"x\"y\"\"\" == 'x\"y'",
        "int('42') == 42 && double('1.5') == 1.5 && string(true) == 'true' && uint(3) == 3u && int(-1.7) == -1",
    ],
)
def test_rules_that_hold(source: str) -> None:
    assert run(source) is True


@pytest.mark.parametrize(
    ("source", "why"),
    [
        ("self.nothing == 1", "undefined field 'nothing'"),
        ("self.inner.y", "undefined field 'y'"),
        ("other == 1", "undeclared reference to 'other'"),
        ("self.replicas == 'a'", r"found no matching overload for '_==_' applied to '\(int, string\)'"),
        ("self.name + 1", r"'_\+_' applied to '\(string, int\)'"),
        ("self.name.contain('a')", "undeclared reference to 'contain'"),
        ("self.name.all(x, x == 1)", "cannot be range of a comprehension"),
        ("self.replicas >", "Syntax error"),
        ("self.name == 'abc", "unterminated string"),
        ("1 +* 2", "Syntax error"),
        ("(" * 200 + "1" + ")" * 200, "recursion limit"),
        ("9223372036854775808", "invalid int literal"),
        pytest.param("9" * 5000, "invalid int literal", id="more digits than int() accepts"),
        ("for == 1", "reserved identifier"),
        ("has(self)", "invalid argument to has"),
        ("self.replicas && true", r"'_&&_' applied to '\(int, bool\)'"),
        ("x" * 20_000, "at most 16384"),
        ("", "expecting an expression"),
    ],
)
def test_what_can_never_work_is_refused_when_compiled(source: str, why: str) -> None:
    with pytest.raises(CompileError, match=why):
        run(source)


@pytest.mark.parametrize("literal", ["0", "0x0", "0u", "010", "0x1f", "018446744073709551615u"])
def test_leading_zeros_do_not_count_as_digits(literal: str) -> None:
    padded = literal.replace("0x", "0x" + "0" * 5000) if "x" in literal else "0" * 5000 + literal
    assert run(f"{padded} == {literal}") is True


@pytest.mark.parametrize(
    ("source", "why"),
    [
        ("self.any.nothing == 1", "no such key: nothing"),
        ("self.list[7] == 1", "index out of bounds: 7"),
        ("1 / (self.replicas - 3) == 1", "division by zero"),
        ("9223372036854775807 + self.replicas == 1", "integer overflow"),
        ("self.any.deep < 3", "no such overload"),
        ("self.name.matches('(')", "error parsing regexp"),
        ("duration('soon') == self.every", "invalid duration"),
        ("lists.range(-1) == []", "size must be non-negative, got -1"),
        ("{1: 1, true: 2} == {}", "both a bool and the number"),
    ],
)
def test_what_does_not_work_on_this_object_is_an_error(source: str, why: str) -> None:
    with pytest.raises(EvaluationError, match=why):
        run(source)


@pytest.mark.parametrize(
    "source",
    [
        "big.all(a, big.all(b, big.all(c, a + b + c >= 0)))",
        "big.map(a, big.map(b, b)).size() > 0 && big.map(a, big.map(b, big.map(c, c))).size() > 0",
        "text.replace('', text).size() > 0",
        "big.map(x, text + text).join(text).size() > 0",
        "big.distinct().size() > 0 && (big + big + big + big).distinct().size() > 0",
    ],
)
def test_no_expression_runs_on_without_bound(source: str) -> None:
    with pytest.raises(CostError):
        run(source, big=list(range(1_000)), text="x" * 100_000)


def test_a_pattern_that_would_backtrack_for_ever_takes_linear_time() -> None:
    assert run("!text.matches('^(a+)+$')", text="a" * 50_000 + "b") is True


def test_a_budget_is_shared_by_the_rules_that_are_given_it() -> None:
    program = compile_expression("big.all(x, x >= 0)", {"big": list_of(INT)})
    budget = Budget(2_500)
    program.run({"big": [1] * 300}, budget)
    assert budget.steps < 2_500
    with pytest.raises(CostError):
        program.run({"big": [1] * 3_000}, budget)


def test_a_program_lists_the_variables_it_uses() -> None:
    program = compile_expression("self.list.all(oldSelf, oldSelf > 0)", {"self": OBJECT, "oldSelf": OBJECT})
    assert program.names == {"self"}
    assert compile_expression("self == oldSelf", {"self": OBJECT, "oldSelf": OBJECT}).names == {"self", "oldSelf"}


@pytest.mark.parametrize(
    "source",
    [
        "uint('7') == 7u && bool('true') && !bool('0')",
        "string(1.5) == '1.5' && string(b'abc') == 'abc'",
        "string(timestamp('2026-01-02T03:04:05+01:00') - timestamp('2026-01-02T02:04:00Z')) == '5s'",
        "string(timestamp(86400)) == '1970-01-02T00:00:00Z'",
        "timestamp('2026-01-02T03:00:00Z').getHours('-02:30') == 0",
        "timestamp('2026-07-02T03:00:00Z').getHours('Europe/Berlin') == 5",
        "[1, 2, 2, 3].lastIndexOf(2) == 2 && [1].lastIndexOf(2) == -1",
        "[1, 2, 3, 4].slice(1, 3) == [2, 3]",
        "'hello'.charAt(4) == 'o' && 'hello'.charAt(5) == ''",
        "'hello mellow'.indexOf('ello', 2) == 7 && 'hello'.indexOf('j') == -1",
        "'hello mellow'.lastIndexOf('ello') == 7 && 'hello mellow'.lastIndexOf('ello', 6) == 1",
        "'TacoCÆt'.lowerAscii() == 'tacocÆt'",
        "strings.quote('a') == '\"a\"'",
        "(dyn(true) ? 1 : 2) == 1",
    ],
)
def test_conversions_and_extension_functions(source: str) -> None:
    assert run(source) is True


@pytest.mark.parametrize(
    ("name", "valid", "invalid"),
    [
        ("qualifiedName", "example.com/Name", "a/b/c"),
        ("labelValue", "", "-a"),
        ("uri", "https://example.com/a", "example"),
        ("uuid", "123e4567-e89b-12d3-a456-426614174000", "123e4567"),
        ("byte", "aGk=", "a"),
        ("date", "2026-02-28", "2026-02-30"),
        ("datetime", "2026-02-28T10:00:00Z", "2026-02-28T25:00:00Z"),
    ],
)
def test_named_formats(name: str, valid: str, invalid: str) -> None:
    assert [run(f"format.{name}().validate('{text}').hasValue()") for text in (valid, invalid)] == [False, True]
