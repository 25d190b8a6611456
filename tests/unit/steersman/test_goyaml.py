"""Values as kubectl reads them: each was read from what `kubectl label --local -o json` prints."""

import pytest

from steersman.goyaml import documents, load, plain


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("=", "="),
        ("1:2", "1:2"),
        ("12:13:14:15:16:17", "12:13:14:15:16:17"),
        ("0o400", 256),
        ("0400", 256),
        ("0800", 800),
        ("0b101", 5),
        ("0xFF", 255),
        ("-0x1F", -31),
        ("1_000", 1000),
        ("_1", "_1"),
        ("y", True),
        ("on", True),
        ("N", False),
        ("tRue", "tRue"),
        ("~", None),
        ("2.0", 2),
        ("1e3", 1000),
        ("08.5", 8.5),
        (".5", 0.5),
        (".", "."),
        ("1e400", "1e400"),
        ("0x1p4", "0x1p4"),
        ("2026-01-02", "2026-01-02"),
        ("18446744073709551615", 18446744073709551615.0),
        ("inf", "inf"),
    ],
)
def test_what_is_not_quoted_has_the_value_that_kubectl_reads(text, value):
    found = plain(text)
    assert (found, type(found)) == (value, type(value))


def test_keys_and_tags_are_read_as_kubectl_reads_them():
    assert load("{y: 1, No: 3, 1.10: 5, 1e9: 7, 0o17: 10, 1:2: 9}") == {
        "true": 1,
        "false": 3,
        "1.1": 5,
        "1e+09": 7,
        "15": 10,
        "1:2": 9,
    }
    assert load("[!!str 5, !!int '5', !!binary aGVsbG8=, !foo bar, '5', !!float 5]") == ["5", 5, "hello", "bar", "5", 5]


def test_merge_keys_act_where_they_stand():
    assert load("{b: 5, <<: {b: 6, c: 7}}") == {"b": 6, "c": 7}
    assert load("{<<: [{b: 6}, {b: 8, d: 1}], d: 2}") == {"b": 6, "d": 2}


def test_a_repeated_key_is_noted_where_notes_are_taken():
    notes = []
    assert list(documents("a: 1\na: 2\n", notes)) == [{"a": 2}]
    assert notes == ["line 2: duplicate key 'a'; the last value is used"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a:\n\tb: 1\n", "line 2, column 1: a tab in the indentation"),
        ("a:\n\u00a0\u00a0b: 1\n", "line 2, column 1: a non-breaking space in the indentation"),
        ("a:\u00a0b\nc: 1\n", "line 1, column 3: expected a plain space, found U+00A0"),
        ("{\u201ca\u201d: 1}", "line 1, column 2: typographic quotes"),
        ("```yaml\na: 1\n```\n", "line 1, column 1: a Markdown code fence"),
        ("a: 1\n```\n", "line 2, column 1: a Markdown code fence"),
        ("a: {{ .Values.a }}\n", "line 1, column 5: a key must be a string. If this is a template"),
        ("a: .inf", "line 1, column 4: the number .inf cannot be represented in JSON"),
        ("a: &a [*a]", "line 1, column 4: recursive alias: this value contains itself"),
        ("a: 1\n---\nb: 1\n", "expected one YAML document, found 2"),
        ("a: !!int x", "line 1, column 4: 'x' is not a valid !!int"),
        (
            "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]\n" for n in range(1, 12)),
            "its aliases expand to more than 3 MiB",
        ),
    ],
)
def test_what_is_wrong_is_reported_with_its_place(text, message):
    with pytest.raises(ValueError) as refused:  # noqa: PT011 - the message is compared below
        load(text)
    assert message in str(refused.value)
