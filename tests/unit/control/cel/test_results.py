"""Expressions give the results that Kubernetes gives."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.cel import EvaluationError, compile_expression
from steersman_control.cel.types import DYN

VALUES = {"nothing": None, "record": {"text": "a", "empty": None, "date": "2024-01-02", "count": 1}}


def run(source: str) -> Any:
    program = compile_expression(source, dict.fromkeys(VALUES, DYN))
    assert program.refusal is None
    return program.run(VALUES)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("has(nothing.field)", False),
        ("has(record.text.field)", False),
        ("has(record.empty)", True),
        ("record.?empty.hasValue()", True),
        ("nothing[?'key'].hasValue()", False),
        ("dyn(true) in {1: 2}", False),
        ("{'a': 1, 'a': 2}.a", 2),
        ("optional.unwrap([record.?text, record.?other])", ["a"]),
        ("[optional.none(), optional.of(1)].unwrapOpt()", [1]),
        ("[1, 2].exists_one(i, v, v == 2)", True),
        ("[[[1]], [[2]]].flatten(2)", [1, 2]),
        ("[duration('1s')].filter(d, false).sum() == duration('0')", True),
        ("type(ip('10.0.0.1')) == net.IP", True),
        ("quantity('1') == null", False),
        (" || ".join(["false"] * 300), False),
    ],
)
def test_fields_and_collections(source: str, expected: Any) -> None:
    assert run(source) == expected


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("string(123456.0)", "123456"),
        ("string(2147483648.0)", "2.147483648e+09"),
        ("string(0.00001)", "1e-05"),
        ("string(double('-Infinity'))", "-Inf"),
        ("'%s'.format([['a', 1.5, null]])", '["a", 1.500000, null]'),
        ("'%s'.format([{'b': 1, 'a': duration('1m')}])", '{"a":duration("60s"), "b":1}'),
        ("'%.2f'.format([1234567.891])", "1,234,567.89"),
        ("'%e'.format([0.002])", "2.000000\N{MULTIPLICATION SIGN}10⁻⁰³"),
        ("'abc'.lastIndexOf('c', 100)", -1),
        ("'abc'.split('', 10)", ["a", "b", "c"]),
        ("'abc'.findAll('b*')", ["", "b", ""]),
        ("uint(1e19)", 10**19),
    ],
)
def test_strings_and_numbers(source: str, expected: Any) -> None:
    assert run(source) == expected


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("string(timestamp('2024-03-10T10:00:00+02:00') + duration('1h'))", "2024-03-10T11:00:00+02:00"),
        ("timestamp('2024-03-10T10:00:00+02:00').getHours()", 8),
        ("string(timestamp('2024-01-02T03:04:05.123456789Z'))", "2024-01-02T03:04:05.123456789Z"),
        ("timestamp('2024-01-02T03:04:05Z').getDayOfWeek('')", 2),
        ("timestamp('0001-01-01T00:00:00Z').getHours('-00:30')", 23),
        ("timestamp('0001-01-01T00:00:00Z').getFullYear('America/New_York')", 0),
        ("timestamp('9999-12-31T23:59:59Z').getFullYear('Asia/Tokyo')", 10000),
        ("int(duration('2000h1ns'))", 7_200_000_000_000_001),
        ("duration('-1500us').getMilliseconds()", -1),
    ],
)
def test_times(source: str, expected: Any) -> None:
    assert run(source) == expected


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("sign(quantity('-2'))", -1),
        ("quantity('1Gi').asInteger()", 1 << 30),
        ("quantity('1.5Gi').isInteger()", False),
        ("quantity('1000m').isInteger()", False),
        ("quantity('1e-10') == quantity('1n')", True),
        ("quantity('1e40').add(1).isGreaterThan(quantity('1e40'))", True),
        ("isCIDR('10.0.0.0/08')", False),
        ("isCIDR('10.0.0.0/255.0.0.0')", False),
        ("isCIDR('::ffff:1.2.3.0/120')", False),
        ("ip('ff12::1').isLinkLocalMulticast()", True),
        ("url('https://[::1]:80/a b').getEscapedPath()", "/a%20b"),
        ("url('https://[::1]:80/').getHostname()", "::1"),
        ("url('https://Example.test:99999').getHost()", "Example.test:99999"),
        ("url('/?a=1&b=%zz&c;d').getQuery()", {"a": ["1"]}),
        ("isURL('https://example.test/%zz')", False),
        ("isSemver('2.0.0-rc.01', true)", False),
        ("semver('v01.2', true) == semver('1.2.0')", True),
        ("format.datetime().validate('2024-01-02').value()", ["invalid datetime"]),
        ("format.dns1123Label().validate('a.b').value()", ["must not contain dots"]),
    ],
)
def test_kubernetes_libraries(source: str, expected: Any) -> None:
    assert run(source) == expected


@pytest.mark.parametrize(
    ("source", "why"),
    [
        ("timestamp(record.date)", "not an RFC 3339 time"),
        ("timestamp('9999-12-31T23:59:59.999999999Z') + duration('1ns')", "timestamp overflow"),
        ("timestamp('9999-01-01T00:00:00Z') - timestamp(0)", "integer overflow"),
        ("'%f'.format([record.count])", "can only be used on doubles"),
        ("double('NaN') < 1.0", "cannot be ordered"),
        ("[9223372036854775807, 1, -5].sum()", "integer overflow"),
    ],
)
def test_errors(source: str, why: str) -> None:
    with pytest.raises(EvaluationError, match=why):
        run(source)
