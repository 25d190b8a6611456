"""Rules that may become too expensive are refused with the schema that has them."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.custom.costs import check_costs
from steersman_control.registry.custom.rules import compile_rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import ErrorList

STRINGS = {"type": "array", "items": {"type": "string"}}
NUMBERS = {"type": "array", "maxItems": 725, "items": {"type": "integer"}}


def cost_errors(schema: dict[str, Any]) -> list[tuple[str, str]]:
    errors, place = ErrorList(), StructuralSchema.of({"type": "object", "properties": {"x": schema}})
    check_costs(compile_rules(place, "s", errors, estimate_cost=True), "s", errors)
    return [(cause.field, cause.message) for cause in errors.causes]


@pytest.mark.parametrize(
    ("schema", "rule"),
    [
        (STRINGS, "self.all(s, s == 'a')"),
        (NUMBERS, "self.all(x, self.all(y, y == x))"),
        ({"type": "array", "items": {"type": "string", "maxLength": 30}}, "self.exists(s, s != '')"),
        ({"type": "object", "additionalProperties": {"type": "string"}}, "self.all(k, self[k].startsWith(k))"),
        ({"type": "string"}, "self.contains('a') || self.matches('^b+$')"),
    ],
)
def test_rules_that_kubernetes_takes_are_taken(schema: dict[str, Any], rule: str) -> None:
    assert cost_errors({**schema, "x-kubernetes-validations": [{"rule": rule}]}) == []


def test_rules_over_members_without_bounds_are_refused_with_advice() -> None:
    inner = {**STRINGS, "x-kubernetes-validations": [{"rule": "self.all(s, s == 'a')"}]}
    rule, share, whole = cost_errors({"type": "array", "items": inner})
    assert rule[0] == "s.properties[x].items.x-kubernetes-validations[0].rule"
    assert (
        "estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding" in rule[1]
    )
    assert (share[0], whole[0]) == (rule[0], "s")
    assert cost_errors({"type": "array", "maxItems": 10, "items": {**inner, "maxItems": 10}}) == []
    (quadratic,) = cost_errors(
        {**STRINGS, "x-kubernetes-validations": [{"rule": "self.all(a, self.exists(b, a != b))"}]}
    )[:1]
    assert "exceeds budget" in quadratic[1]
