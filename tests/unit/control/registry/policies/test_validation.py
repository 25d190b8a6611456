"""Validation of admission policies and their bindings."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.fielderrors import ErrorList, added_causes
from steersman_control.registry.kinds.admissionpolicies import BINDINGS, MUTATING_POLICIES, POLICIES
from steersman_control.registry.resources import Resource

RULE = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
MATCH = {"resourceRules": [RULE]}
VALID = {"expression": "true"}
STORED_ONLY = {"expression": "quantity('1').sign() > 0"}
ANNOTATION = {"key": "a", "valueExpression": "'a'"}
MUTATION = {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{}"}}
SPECS: dict[str, dict[str, Any]] = {
    POLICIES.kind: {"matchConstraints": MATCH, "validations": [VALID]},
    MUTATING_POLICIES.kind: {"matchConstraints": MATCH, "mutations": [MUTATION]},
    BINDINGS.kind: {"policyName": "a", "validationActions": ["Deny"]},
}


def document_of(resource: Resource, **spec: Any) -> dict[str, Any]:
    document = {"metadata": {"name": "a"}, "spec": SPECS[resource.kind] | spec}
    resource.default(document)
    return document


def errors_of(resource: Resource, **spec: Any) -> ErrorList:
    errors = ErrorList()
    resource.validate(document_of(resource, **spec), errors)
    return errors


@pytest.mark.parametrize(
    ("resource", "spec", "field"),
    [
        (POLICIES, {"validations": [STORED_ONLY]}, "spec.validations[0].expression"),
        (POLICIES, {"validations": [VALID | {"message": "a\nb"}]}, "spec.validations[0].message"),
        (POLICIES, {"variables": [VALID | {"name": "namespace"}]}, "spec.variables[0].name"),
        (POLICIES, {"auditAnnotations": [ANNOTATION, ANNOTATION]}, "spec.auditAnnotations[1].key"),
        (POLICIES, {"paramKind": {"apiVersion": "apps/", "kind": "Deployment"}}, "spec.paramKind.apiVersion"),
        (
            MUTATING_POLICIES,
            {"matchConstraints": {"resourceRules": [RULE | {"operations": ["DELETE"]}]}},
            "spec.matchConstraints.resourceRules.operations",
        ),
        (BINDINGS, {"policyName": "A"}, "spec.policyName"),
        (BINDINGS, {"paramRef": {"name": "a/b", "parameterNotFoundAction": "Deny"}}, "spec.paramRef.name"),
    ],
)
def test_rule_that_earlier_releases_lack_is_marked_as_stricter(resource: Resource, spec: Any, field: str) -> None:
    errors = errors_of(resource, **spec)
    assert [cause.field for cause in errors.causes] == [field]
    assert errors.newly_refused == errors.causes


def test_stored_expression_may_move_but_not_be_repeated() -> None:
    stored = errors_of(POLICIES, validations=[STORED_ONLY]).causes
    assert not added_causes(errors_of(POLICIES, validations=[VALID, STORED_ONLY]).causes, stored)
    assert added_causes(errors_of(POLICIES, validations=[STORED_ONLY, STORED_ONLY]).causes, stored)


def test_namespace_object_in_a_match_condition_gives_a_warning() -> None:
    conditions = [{"name": "a", "expression": "namespaceObject.metadata.name == 'a'"}]
    (warning,) = POLICIES.warn(document_of(POLICIES, matchConditions=conditions), None)
    assert "in Kubernetes, namespaceObject is null" in warning
