"""What validating and mutating admission policies do to a write."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

import msgspec
import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api import audit
from steersman_control.api.webhooks.admission import WebhooksAndPolicies
from steersman_control.registry.kinds.admissionpolicies import BINDINGS, MUTATING_BINDINGS, MUTATING_POLICIES, POLICIES
from steersman_control.registry.kinds.admissionregistration import VALIDATING_WEBHOOKS
from tests.unit.control.api.webhooks.fakes import HOOK, Answering, bind


async def test_a_failure_that_a_policy_audits_stands_in_the_audit_log(api: Any) -> None:
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    policy = {
        "metadata": {"name": "p"},
        "spec": {
            "failurePolicy": "Fail",
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "true"}, {"expression": "object.metadata.name != 'a'", "message": "no a"}],
            "auditAnnotations": [{"key": "name", "valueExpression": "object.metadata.name"}],
        },
    }
    binding = {"metadata": {"name": "b"}, "spec": {"policyName": "p", "validationActions": ["Audit"]}}
    hooks = WebhooksAndPolicies(api.context, Answering())  # type: ignore[arg-type]
    hooks.take({POLICIES.key("", "p"): policy, BINDINGS.key("", "b"): binding})
    api.admitters.append(hooks)
    noted = audit.gather()
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
    await api.handlers.create(pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(document))), api.admin)
    assert noted["p/name"] == "a"
    (failure,) = msgspec.json.decode(noted["validation.policy.admission.k8s.io/validation_failure"])
    assert failure == {
        "message": "no a",
        "policy": "p",
        "binding": "b",
        "expressionIndex": 1,
        "validationActions": ["Audit"],
    }


FAILING = "object.data.absent == 'x'"


def bind_policy(api: Any, actions: list[str], **spec: Any) -> None:
    """Put a ValidatingAdmissionPolicy about ConfigMaps to use, by a binding with these actions."""
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    policy = {"failurePolicy": "Fail", "matchConstraints": {"resourceRules": [rule]}, **spec}
    hooks = WebhooksAndPolicies(api.context, Answering())  # type: ignore[arg-type]
    binding = {"metadata": {"name": "b"}, "spec": {"policyName": "p", "validationActions": actions}}
    hooks.take({POLICIES.key("", "p"): {"metadata": {"name": "p"}, "spec": policy}, BINDINGS.key("", "b"): binding})
    api.admitters.append(hooks)


async def test_a_policy_that_only_warns_lets_pass_also_what_it_cannot_evaluate(api: Any) -> None:
    bind_policy(api, ["Warn"], validations=[{"expression": FAILING}])
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
    body = pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(document)))
    response = await api.handlers.create(body, api.admin)
    assert any("resulted in error" in warning for warning in response.warnings)
    bind_policy(api, ["Deny"], validations=[{"expression": FAILING}])
    api.admitters[:] = api.admitters[-1:]
    with pytest.raises(ApiError, match="resulted in error"):
        await api.config_map("b")


async def test_error_in_a_validation_is_invalid_whatever_its_reason(api: Any) -> None:
    bind_policy(api, ["Deny"], validations=[{"expression": FAILING, "reason": "Forbidden"}])
    with pytest.raises(ApiError) as caught:
        await api.config_map("a")
    assert caught.value.reason == "Invalid"


async def test_error_in_an_audit_annotation_denies_although_the_binding_only_warns(api: Any) -> None:
    bind_policy(api, ["Warn"], auditAnnotations=[{"key": "a", "valueExpression": "string(object.absent)"}])
    with pytest.raises(ApiError, match="no such key: absent"):
        await api.config_map("a")


async def test_policy_sees_the_managed_fields_of_a_new_object(api: Any) -> None:
    bind_policy(api, ["Deny"], validations=[{"expression": "!has(object.metadata.managedFields)"}])
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"a": "b"}}
    with pytest.raises(ApiError, match="failed expression"):
        await api.handlers.create(pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(document))), api.admin)


async def test_a_match_condition_that_fails_loses_to_one_that_is_false(api: Any) -> None:
    conditions = [{"name": "fails", "expression": FAILING}, {"name": "no", "expression": "false"}]
    bind_policy(api, ["Deny"], validations=[{"expression": "false"}], matchConditions=conditions)
    await api.config_map("a")
    webhook = Answering()
    hooks = WebhooksAndPolicies(api.context, webhook)  # type: ignore[arg-type]
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    hook = {**HOOK, "rules": [rule], "matchConditions": conditions}
    hooks.take({VALIDATING_WEBHOOKS.key("", "v"): {"metadata": {"name": "v"}, "webhooks": [hook]}})
    api.admitters[:] = [hooks]
    await api.config_map("b")
    assert webhook.calls == 0
    hook["matchConditions"] = conditions[:1]
    with pytest.raises(ApiError, match="match condition 'fails'"):
        await api.config_map("c")


def changing(api: Any, *mutations: dict[str, Any], **spec: Any) -> None:
    """Put a MutatingAdmissionPolicy about pods to use, by a binding."""
    rule = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
    policy = {"matchConstraints": {"resourceRules": [rule]}, "mutations": list(mutations), **spec}
    hooks = WebhooksAndPolicies(api.context, Answering())  # type: ignore[arg-type]
    hooks.take(
        {
            MUTATING_POLICIES.key("", "p"): {"metadata": {"name": "p"}, "spec": policy},
            MUTATING_BINDINGS.key("", "b"): {"metadata": {"name": "b"}, "spec": {"policyName": "p"}},
        }
    )
    api.admitters.append(hooks)


def merging(expression: str) -> dict[str, Any]:
    return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}


async def test_a_policy_merges_into_lists_by_their_keys_and_sees_what_it_changed(api: Any) -> None:
    container = "Object.spec.containers{name: 'c', env: [Object.spec.containers.env{name: 'A', value: variables.who}]}"
    patch = """has(object.spec.containers[0].env) ? [JSONPatch{
        op: 'add', path: '/metadata/labels', value: {'app.kubernetes.io/by': request.userInfo.username}
    }] : []"""
    changing(
        api,
        merging(f"Object{{spec: Object.spec{{containers: [{container}]}}}}"),
        {"patchType": "JSONPatch", "jsonPatch": {"expression": patch}},
        variables=[{"name": "who", "expression": "'b' + object.metadata.name"}],
    )
    made = await api.pod("p")
    assert made["spec"]["containers"][0]["env"] == [{"name": "A", "value": "bp"}]
    assert made["spec"]["containers"][0]["image"]
    assert made["metadata"]["labels"]["app.kubernetes.io/by"]


@pytest.mark.parametrize(("failure", "refused"), [("Fail", True), ("Ignore", False)])
async def test_a_mutation_that_fails_refuses_or_not_as_its_policy_says(api: Any, failure: str, refused: bool) -> None:
    changing(api, merging("Object{spec: Object.spec{nodeName: object.spec.absent}}"), failurePolicy=failure)
    denied = r"MutatingAdmissionPolicy 'p' with binding 'b' denied request: .*no such key"
    with pytest.raises(ApiError, match=denied) if refused else nullcontext():
        await api.pod("p")


async def test_a_policy_asks_what_the_caller_may(api: Any) -> None:
    may = "authorizer.group('').resource('pods').namespace('default').check('create').allowed()"
    another = "authorizer.serviceAccount('default', 'x').requestResource.check('create').allowed()"
    label = f"Object{{metadata: Object.metadata{{labels: {{'may': string({may}), 'another': string({another})}}}}}}"
    changing(api, merging(label))
    assert (await api.pod("p"))["metadata"]["labels"] == {"may": "true", "another": "false"}


async def test_a_policy_for_events_holds_in_both_of_their_groups(api: Any) -> None:
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["events"]}
    spec = {
        "failurePolicy": "Fail",
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "object.involvedObject.name != 'secret'"}],
    }
    binding = {"metadata": {"name": "b"}, "spec": {"policyName": "p", "validationActions": ["Deny"]}}
    hooks = WebhooksAndPolicies(api.context, Answering())  # type: ignore[arg-type]
    hooks.take({POLICIES.key("", "p"): {"metadata": {"name": "p"}, "spec": spec}, BINDINGS.key("", "b"): binding})
    api.admitters.append(hooks)
    for name, refused in (("web", False), ("secret", True)):
        event = {
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": {"name": name, "namespace": "default"},
            "regarding": {"kind": "Pod", "name": name, "namespace": "default"},
            "eventTime": "2026-01-01T00:00:00.000000Z",
            "reportingController": "example.com/watcher",
            "reportingInstance": "watcher-1",
            "action": "Look",
            "reason": "Seen",
            "type": "Normal",
        }
        with pytest.raises(ApiError, match="denied request") if refused else nullcontext():
            await api.client.create(event)


async def test_a_policy_for_one_version_holds_for_writes_in_another(api: Any) -> None:
    rule = {
        "operations": ["*"],
        "apiGroups": ["autoscaling"],
        "apiVersions": ["v2"],
        "resources": ["horizontalpodautoscalers"],
    }
    spec = {
        "failurePolicy": "Fail",
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "object.spec.metrics[0].resource.target.averageUtilization < 90"}],
    }
    binding = {"metadata": {"name": "b"}, "spec": {"policyName": "p", "validationActions": ["Deny"]}}
    hooks = WebhooksAndPolicies(api.context, Answering())  # type: ignore[arg-type]
    hooks.take({POLICIES.key("", "p"): {"metadata": {"name": "p"}, "spec": spec}, BINDINGS.key("", "b"): binding})
    api.admitters.append(hooks)
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    for percent, refused in ((80, False), (95, True)):
        scaler = {
            "apiVersion": "autoscaling/v1",
            "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": f"a{percent}", "namespace": "default"},
            "spec": {"scaleTargetRef": target, "maxReplicas": 3, "targetCPUUtilizationPercentage": percent},
        }
        with pytest.raises(ApiError, match="denied request") if refused else nullcontext():
            await api.client.create(scaler)


@pytest.mark.parametrize("value", ["has(variables.x) ? 'yes' : 'no'", "variables.?x.orValue('no')", "dyn(variables).x"])
async def test_a_variable_is_present_before_its_first_use(api: Any, value: str) -> None:
    mutation = merging(f"Object{{metadata: Object.metadata{{labels: {{'present': {value}}}}}}}")
    changing(api, mutation, variables=[{"name": "x", "expression": "has(dyn(variables).x) ? 'cycle' : 'yes'"}])
    assert (await api.pod("p"))["metadata"]["labels"] == {"present": "yes"}


async def test_a_policy_can_annotate_a_pod_through_its_binding(api: Any) -> None:
    await api.pod("p")
    rule = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods/binding"]}
    annotate = merging("Object{metadata: Object.metadata{annotations: {'node': object.target.name}}}")
    changing(api, annotate, matchConstraints={"resourceRules": [rule]})
    await bind(api, "p")
    assert (await api.client.get("Pod", "p"))["metadata"]["annotations"] == {"node": "node-1"}
