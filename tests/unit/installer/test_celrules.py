"""The upgrade check names the CEL expressions whose results can change, and no others."""

from __future__ import annotations

from collections import defaultdict

import pytest

from installer.upgradecheck.celrules import audit_annotation_errors, cel_results
from installer.upgradecheck.state import Cluster
from steersman_common.cluster.versions import Build

SET = {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "set"}


def named(**documents):
    cluster = Cluster({Build((0, 5, 0))}, {}, defaultdict(list, documents))
    return [affected.description.partition(" uses ")[2] for affected in cel_results(cluster)]


def definition(rule, field):
    schema = {"type": "object", "properties": {"field": field}, "x-kubernetes-validations": [{"rule": rule}]}
    spec = {"group": "example.test", "versions": [{"schema": {"openAPIV3Schema": schema}}]}
    return {"kind": "CustomResourceDefinition", "metadata": {"name": "things.example.test"}, "spec": spec}


@pytest.mark.parametrize(
    ("expression", "operation", "expected"),
    [
        ("has(object.data)", "CREATE", []),
        ("has(object.data)", "*", ["has() on object, which can be null"]),
        ("has(oldObject.data)", "CREATE", ["has() on oldObject, which can be null"]),
        ("isURL(object.data.url)", "CREATE", ["isURL()"]),
        ("object.data.text == 'isURL(x)'", "CREATE", []),
        ("timestamp(object.data.day) > timestamp(0)", "CREATE", ["timestamp()"]),
        ("quantity(object.data.size).sign() > 0", "CREATE", []),
    ],
)
def test_policy_is_named_if_its_result_can_change(expression, operation, expected):
    spec = {
        "matchConstraints": {"resourceRules": [{"apiGroups": [""], "operations": [operation]}]},
        "validations": [{"expression": expression, "messageExpression": "'%s'.format([object.data])"}],
    }
    policy = {"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "policy"}, "spec": spec}
    assert named(validatingadmissionpolicies=[policy]) == expected


def test_match_condition_of_a_webhook_is_named():
    webhook = {"matchConditions": [{"expression": "isCIDR(object.spec.range)"}]}
    configuration = {"kind": "MutatingWebhookConfiguration", "metadata": {"name": "hook"}, "webhooks": [webhook]}
    assert named(mutatingwebhookconfigurations=[configuration]) == ["isCIDR()"]


@pytest.mark.parametrize(
    ("rule", "field", "is_named"),
    [
        ("self == oldSelf", SET, True),
        ("self.field == oldSelf.field", SET, False),
        ("['a', 'b'] == self.field", SET, True),
        ("self.field != ''", {"type": "string", "nullable": True}, True),
        ("self.field != ''", {"type": "string"}, False),
        ("string(self.field) != ''", {"type": "number"}, True),
        ("string(self.field) != ''", {"type": "integer"}, False),
    ],
)
def test_definition_is_named_if_its_result_can_change(rule, field, is_named):
    assert bool(named(customresourcedefinitions=[definition(rule, field)])) == is_named


@pytest.mark.parametrize(
    ("action", "failure_policy", "is_named"),
    [("Warn", "Fail", True), ("Deny", "Fail", False), ("Warn", "Ignore", False)],
)
def test_policy_is_named_if_an_audit_annotation_can_start_to_deny(action, failure_policy, is_named):
    spec = {"failurePolicy": failure_policy, "auditAnnotations": [{"key": "a", "valueExpression": "request.name"}]}
    documents = {
        "validatingadmissionpolicies": [{"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "a"}, "spec": spec}],
        "validatingadmissionpolicybindings": [{"spec": {"policyName": "a", "validationActions": [action]}}],
    }
    assert any(audit_annotation_errors(Cluster({Build((0, 5, 0))}, {}, documents))) == is_named
