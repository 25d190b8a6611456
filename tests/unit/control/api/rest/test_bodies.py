"""YAML as JSON."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman.errors import ApiError
from steersman_control.api.rest.bodies import json_of_yaml

TEXT = st.characters(codec="utf-8", exclude_categories=["C", "Z"])
VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**53), 2**53)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(TEXT),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(TEXT), inner, max_size=4),
    max_leaves=12,
)


@given(VALUES)
def test_json_is_yaml_and_stays_what_it_is(value: object) -> None:
    assert json.loads(json_of_yaml(json.dumps(value, ensure_ascii=False).encode())) == value


def test_scalars_are_read_as_kubernetes_reads_them() -> None:
    text = b"{a: 012, b: yes, c: 2020-01-01, d: ~, e: 1e3, f: '1', g: 1:30, h: .5, i: 2020-01-01T00:00:00Z}"
    assert json.loads(json_of_yaml(text)) == {
        "a": 10,
        "b": True,
        "c": "2020-01-01",
        "d": None,
        "e": 1000.0,
        "f": "1",
        "g": "1:30",
        "h": 0.5,
        "i": "2020-01-01T00:00:00Z",
    }


def test_keys_that_occur_twice_are_still_there_to_be_found() -> None:
    assert json_of_yaml(b"a: 1\na: 2\n") == b'{"a":1,"a":2}'


@pytest.mark.parametrize(
    ("mapping", "value"),
    [
        (b"{<<: *x, b: 3}", {"a": 1, "b": 3}),
        (b"{b: 3, <<: *x}", {"a": 1, "b": 2}),
        (b"{<<: [{b: 6}, {b: 8, d: 1}], d: 2}", {"b": 6, "d": 2}),
    ],
)
def test_merge_keys_act_where_they_stand(mapping: bytes, value: dict[str, int]) -> None:
    assert json.loads(json_of_yaml(b"x: &x {a: 1, b: 2}\nz: " + mapping))["z"] == value


@pytest.mark.parametrize(
    "bomb",
    [
        b"a: &a [*a]",
        b"a0: &a0 [x]\n"
        + b"".join(b"a%d: &a%d [%b]\n" % (n, n, b", ".join([b"*a%d" % (n - 1)] * 10)) for n in range(1, 12)),
        b"a0: &a0 {k: v}\n"
        + b"".join(b"a%d: &a%d {<<: [%b]}\n" % (n, n, b", ".join([b"*a%d" % (n - 1)] * 10)) for n in range(1, 12)),
        b"[" * 2000,
        b"a: b: c",
        b"{? [a] : b}",
        b"a: .inf",
        b"--- a\n--- b\n",
        b"\xff",
    ],
)
def test_bombs_and_nonsense_are_refused(bomb: bytes) -> None:
    with pytest.raises(ApiError) as refused:
        json_of_yaml(bomb)
    assert refused.value.code in (400, 413)
