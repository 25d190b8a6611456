"""The errors reported for a custom object's values that do not match its schema."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.values import validate
from steersman_control.registry.fielderrors import ErrorList

PORT = {"x-kubernetes-int-or-string": True, "anyOf": [{"type": "integer"}, {"type": "string"}]}
SOURCE = {
    "type": "object",
    "properties": {"claim": {"type": "string"}, "content": {"type": "string", "minLength": 3}},
    "oneOf": [{"required": ["claim"]}, {"required": ["content"]}],
}
POLICY = {
    "type": "object",
    "properties": {"egress": {"type": "array", "items": {"type": "string"}}, "deny": {"type": "boolean"}},
    "anyOf": [{"properties": {"ingress": {}}, "required": ["ingress"]}, {"required": ["egress"]}],
}


def problems(schema: dict[str, Any], value: Any) -> list[tuple[str, str]]:
    errors = ErrorList()
    whole = {"type": "object", "properties": {"a": schema}}
    validate(StructuralSchema.of(whole), {"a": value}, "", errors)
    return sorted((cause.field, cause.message.rpartition('": ')[2]) for cause in errors.causes)


@pytest.mark.parametrize(
    ("schema", "value", "expected"),
    [
        (SOURCE, {"claim": "c"}, []),
        (SOURCE, {}, [("<nil>", ('"a" must validate one and only one schema (oneOf). '
        'Found none valid')), ("a.claim", "Required value")]),
        (SOURCE, {"claim": "c", "content": "long"},
         [("<nil>", '"a" must validate one and only one schema (oneOf). Found 2 valid alternatives')]),
        (POLICY, {"deny": True}, [("<nil>", '"a" must validate at least one schema (anyOf)'), ("a.ingress", "Required value")]),
        (PORT, "http", []),
        (PORT, True, [("<nil>", '"a" must validate at least one schema (anyOf)'),
                      ("a", 'a in body must be of type integer,string: "boolean"'),
                      ("a", 'a in body must be of type integer: "boolean"')]),
        ({"type": "string", "not": {"enum": ["x"]}}, "x", [("<nil>", '"a" must not validate the schema (not)')]),
    ],
)  # fmt: skip
def test_alternatives_are_reported_with_what_the_nearest_one_lacks(schema: Any, value: Any, expected: Any) -> None:
    assert [(field, text.removeprefix('Invalid value: "": ')) for field, text in problems(schema, value)] == expected


def test_what_is_missing_hides_no_other_problem() -> None:
    schema = {
        "type": "object",
        "required": ["b"],
        "properties": {"b": {"type": "string"}, "c": {"type": "integer", "maximum": 3}},
    }
    assert [field for field, _ in problems(schema, {"c": 4})] == ["a.b", "a.c"]


@pytest.mark.parametrize(
    ("schema", "value", "expected"),
    [
        ({"type": "integer", "format": "int32"}, 1 << 31, ["<nil>"]),
        ({"type": "integer", "format": "int32", "maximum": 4294967295}, 64512, ["<nil>"]),
        ({"type": "integer", "format": "int64", "maximum": 4294967295}, 64512, []),
        ({"type": "integer", "format": "uint32"}, 1 << 31, []),
        ({"type": "number", "format": "float"}, 3.5e38, ["<nil>"]),
        ({"type": "integer"}, 1.5, ["<nil>", "a"]),
    ],
)
def test_numbers_and_their_bounds_are_of_the_format(schema: Any, value: Any, expected: list[str]) -> None:
    assert [field for field, _ in problems(schema, value)] == expected


@pytest.mark.parametrize(
    ("bounds", "value", "is_valid"),
    [
        ({"minimum": 0.5}, 0, True),
        ({"minimum": 0.5}, 0.25, False),
        ({"maximum": 1.5, "exclusiveMaximum": True}, 1, False),
        ({"multipleOf": 0.1}, 1, False),
        ({"multipleOf": 0.1}, 0.3, True),
        ({"multipleOf": 0.1}, 1e308, False),
        ({"multipleOf": 2}, 2**53 + 1, False),
    ],
)
def test_an_integer_is_compared_with_the_whole_part_of_a_bound(bounds: Any, value: float, is_valid: bool) -> None:
    assert (problems({"type": "number", **bounds}, value) == []) is is_valid
