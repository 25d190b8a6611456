"""The validation rules of a schema see values as they do in Kubernetes."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.custom.costs import check_costs
from steersman_control.registry.custom.rules import Rules, compile_rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import ErrorList

STRING = {"type": "string"}
SET = {"type": "array", "items": STRING, "x-kubernetes-list-type": "set"}
UNTYPED = {"x-kubernetes-preserve-unknown-fields": True}


def ruled(rule: str, schema: dict[str, Any], **options: Any) -> dict[str, Any]:
    return {**schema, "x-kubernetes-validations": [{"rule": rule, **options}]}


def record(**properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties}


def compiled(schema: dict[str, Any], *, root: bool = False) -> tuple[Rules, ErrorList]:
    errors = ErrorList()
    rules = compile_rules(StructuralSchema.of(schema), "schema", errors, root=root, estimate_cost=True)
    assert rules is not None
    check_costs(rules, "schema", errors)
    return rules, errors


def violations(schema: dict[str, Any], value: Any, *old: Any) -> list[str]:
    errors = ErrorList()
    rules, _ = compiled(schema)
    rules.check(value, errors, *old)
    return [cause.message for cause in errors.causes]


@pytest.mark.parametrize(
    ("field", "old", "same", "other"),
    [
        (SET, ["a", "b"], ["b", "a"], ["a", "c"]),
        ({"type": "string", "format": "duration"}, "60s", "1m", "61s"),
    ],
)
def test_nested_fields_are_compared_by_their_types(field: dict[str, Any], old: Any, same: Any, other: Any) -> None:
    schema = ruled("self == oldSelf", record(field=field))
    assert not violations(schema, {"field": same}, {"field": old})
    assert violations(schema, {"field": other}, {"field": old})


def test_null_field_cannot_be_read() -> None:
    schema = ruled("self.note != ''", record(note={**STRING, "nullable": True}))
    (message,) = violations(schema, {"note": None})
    assert "no such key: note" in message


def test_optional_old_value_has_its_declared_type() -> None:
    rule = "!oldSelf.hasValue() || self >= oldSelf.value()"
    schema = ruled(rule, {"type": "string", "format": "duration"}, optionalOldSelf=True)
    assert not violations(schema, "2m", "90s")


def test_message_may_end_with_a_line_break() -> None:
    _, errors = compiled(ruled("self != ''", STRING, message="must not be empty\n"))
    assert not errors


@pytest.mark.parametrize(
    "schema",
    [
        ruled("self.?a == self.?b", record(a=STRING, b=STRING)),
        ruled("self.a == self.b", record(a=UNTYPED, b=UNTYPED)),
        ruled("self.a in [self.b, 1]", record(a=STRING, b=STRING)),
    ],
)
def test_rule_that_an_earlier_release_stored_is_refused_but_enforced(schema: dict[str, Any]) -> None:
    _, errors = compiled(schema)
    assert errors.causes
    assert errors.newly_refused == errors.causes
    assert not violations(schema, {"a": "x", "b": "x"})
    assert violations(schema, {"a": "x", "b": "y"})


@pytest.mark.parametrize(
    "rule",
    [
        "sets.contains(self.names, ['a'])",
        "type(self.since) == google.protobuf.Timestamp",
        "self.metadata.name.contains(self.metadata.generateName)",
    ],
)
def test_estimate_does_not_refuse_a_cheap_rule(rule: str) -> None:
    schema = record(names=SET, since={"type": "string", "format": "date-time"})
    _, errors = compiled(ruled(rule, schema), root=True)
    assert not errors
