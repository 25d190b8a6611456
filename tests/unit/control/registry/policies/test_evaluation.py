"""Compiling and running a validating policy."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.policies.compiled import compile_policy, validate_condition
from steersman_control.registry.policies.evaluation import Evaluation, evaluate

VALUES = {"object": {"count": 1}, "namespaceObject": {"metadata": {"uid": "1"}}}
FAILING = [{"expression": "false"}]


def evaluation_of(**spec: Any) -> Evaluation:
    return evaluate(compile_policy(spec, ErrorList()), VALUES)


def test_false_condition_overrides_an_error_in_another() -> None:
    conditions = [{"expression": "object.missing == 1"}, {"expression": "false"}]
    assert evaluation_of(matchConditions=conditions, validations=FAILING).failures == []


def test_error_in_a_condition_is_the_only_failure() -> None:
    (failure,) = evaluation_of(matchConditions=[{"expression": "object.missing == 1"}], validations=FAILING).failures
    assert failure.broken
    assert failure.message == "expression 'object.missing == 1' resulted in error: no such key: missing"


def test_error_in_an_audit_annotation_is_not_a_failed_validation() -> None:
    evaluation = evaluation_of(auditAnnotations=[{"key": "a", "valueExpression": "string(object.missing)"}])
    assert (len(evaluation.annotation_errors), evaluation.failures) == (1, [])


@pytest.mark.parametrize(("source", "message"), [(r"' text\n'", "text"), (r"'a\nb'", "fallback"), ("' '", "fallback")])
def test_message_expression_must_give_one_line(source: str, message: str) -> None:
    validation = {"expression": "false", "message": "fallback", "messageExpression": source}
    (failure,) = evaluation_of(validations=[validation]).failures
    assert failure.message == message


@pytest.mark.parametrize(
    "validation",
    [
        {"expression": "namespaceObject.metadata.uid == '2'"},
        {"expression": "false", "messageExpression": "authorizer.path('/').check('get').reason()"},
    ],
)
def test_variable_that_only_stored_expressions_have_is_refused_but_works(validation: dict[str, str]) -> None:
    errors = ErrorList()
    policy = compile_policy({"validations": [validation]}, errors)
    assert len(errors.newly_refused) == len(errors.causes) == 1
    (failure,) = evaluate(policy, VALUES).failures
    assert not failure.broken


@pytest.mark.parametrize("has_params", [True, False])
def test_new_condition_needs_a_param_kind_to_use_params(has_params: bool) -> None:
    errors = ErrorList()
    validate_condition("params != null", "expression", errors, has_params=has_params)
    assert len(errors.newly_refused) == (0 if has_params else 1)
