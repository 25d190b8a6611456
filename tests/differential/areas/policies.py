"""ValidatingAdmissionPolicies: the values of CEL expressions, and which requests a policy admits."""

from __future__ import annotations

import json
import re
import tomllib
from pathlib import Path
from random import Random

from tests.differential.engine.documents import Json
from tests.differential.engine.observations import refused_expressions
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.choices import some

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
POLICIES = f"{ADMISSION}/validatingadmissionpolicies"
BINDINGS = f"{ADMISSION}/validatingadmissionpolicybindings"
CONFIG_MAPS = "/api/v1/namespaces/$NS/configmaps"
DEPLOYMENT = "/apis/apps/v1/namespaces/$NS/deployments/$ID"
OWN_NAMESPACE = {"matchLabels": {"kubernetes.io/metadata.name": "$NS"}}
OWN_OBJECTS = {"matchLabels": {"case": "$ID"}}
TAKES_EFFECT_S = 4
EXPRESSIONS = tomllib.loads((Path(__file__).parents[1] / "inputs" / "expressions.toml").read_text())
FAILURE_DETAILS = (
    {"reason": "Forbidden"},
    {"reason": "RequestEntityTooLarge"},
    {"messageExpression": "'has ' + string(object.spec.nothing)"},
)


def _named(spec: Json) -> Json:
    return {"metadata": {"name": "$ID"}, "spec": spec}


def _binding(action: str, match: Json, **spec: Json) -> Json:
    resources = {"namespaceSelector": OWN_NAMESPACE} | match
    return _named({"policyName": "$ID", "validationActions": [action], "matchResources": resources} | spec)


def expression_sequence(rng: Random, odd: bool) -> Sequence:
    """Compile twelve expressions, and evaluate those that Kubernetes accepts."""

    def literal(placeholder: re.Match[str]) -> str:
        literals = EXPRESSIONS["literals"][placeholder[1]]
        return rng.choice(literals if odd or placeholder[1] == "format" else literals[:3])

    expressions = [re.sub("<([a-z]+)>", literal, template) for template in rng.sample(EXPRESSIONS["templates"], 12)]
    response = yield Step("create", POLICIES, _printing(expressions), {"dryRun": "All"}, "compilation", expressions)
    refused = refused_expressions(response)
    expressions = ["'active'", *(text for index, text in enumerate(expressions) if index not in refused)]
    response = yield Step("create", POLICIES, _printing(expressions), observe="success")
    if not response.ok:
        return
    yield Step("create", BINDINGS, _binding("Warn", {"objectSelector": OWN_OBJECTS}))
    probe = {"metadata": {"name": "probe", "labels": {"case": "$ID"}}, "data": {"a": "b"}}
    yield Step("create", CONFIG_MAPS, probe, {"dryRun": "All"}, "evaluation", expressions)


def _printing(expressions: list[str]) -> Json:
    """Return a policy whose validations all fail, with the value of an expression as their message."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE"]}
    validations = [
        {"expression": f"[{text}].size() == 0", "messageExpression": f"'#{index}=' + strings.quote(string({text}))"}
        for index, text in enumerate(expressions)
    ]
    return _named({"matchConstraints": {"resourceRules": [rule]}, "validations": validations})


def admission_sequence(rng: Random, odd: bool) -> Sequence:
    """Write a Deployment under a policy with random matching, parameters and conditions."""
    spec, binding_spec = _policy_spec(rng, odd), {}
    if "params" in json.dumps(spec):
        spec["paramKind"] = {"apiVersion": "v1", "kind": "ConfigMap"}
        reference = rng.choice(({"name": "$ID"}, {"name": "absent"}, {"selector": OWN_OBJECTS}))
        if rng.random() < 0.85:
            binding_spec["paramRef"] = reference | {"parameterNotFoundAction": rng.choice(("Allow", "Deny"))}
        parameters = {"metadata": {"name": "$ID", "labels": {"case": "$ID"}}, "data": {"most": "1"}}
        yield Step("create", CONFIG_MAPS, parameters)
    response = yield Step("create", POLICIES, _named(spec))
    if not response.ok:
        return
    match = some(rng, 0.33, objectSelector=[{"matchLabels": {"team": "a"}}])
    yield Step("create", BINDINGS, _binding(rng.choice(("Deny", "Deny", "Warn")), match, **binding_spec))
    yield Step("wait", body=TAKES_EFFECT_S)
    for turn in range(6):
        steps = (
            Step("apply", DEPLOYMENT, _deployment(rng), {"fieldManager": "manager-a", "force": "true"}),
            Step("merge", f"{DEPLOYMENT}/scale", {"spec": {"replicas": rng.randint(0, 2)}}),
            Step("delete", DEPLOYMENT),
            Step("merge", DEPLOYMENT, {}),
        )
        yield steps[0] if turn < 2 else rng.choice(steps)


def _policy_spec(rng: Random, odd: bool) -> Json:
    rule = {
        "apiGroups": [rng.choice(("apps", "*"))],
        "apiVersions": [rng.choice(("v1", "*"))],
        "resources": rng.choice((["deployments"], ["deployments"], ["deployments", "deployments/scale"])),
        "operations": rng.choice((["CREATE", "UPDATE"], ["UPDATE"], ["*"], ["DELETE"])),
    }
    rule |= some(rng, 0.25, resourceNames=[["$ID"]], scope=["Namespaced"])
    validations = []
    for expression in rng.sample(EXPRESSIONS["conditions"], rng.randint(1, 2)):
        validations.append({"expression": expression} | rng.choice(({}, {}, *FAILURE_DETAILS)))
    spec = {
        "matchConstraints": {"resourceRules": [rule]},
        "failurePolicy": rng.choice(("Fail", "Ignore")),
        "variables": [{"name": "count", "expression": "object.spec.replicas"}],
        "validations": validations,
    }
    if rng.random() < 0.3:
        spec["matchConditions"] = [{"name": "a", "expression": rng.choice(EXPRESSIONS["conditions"])}]
    if odd and rng.random() < 0.4:
        value = rng.choice(("string(object.spec.replicas)", "null", "string(object.spec.nothing)"))
        spec["auditAnnotations"] = [{"key": "a", "valueExpression": value}]
    return spec


def _deployment(rng: Random) -> Json:
    container = {"name": "c", "image": rng.choice(("a", "a:1"))}
    container |= some(rng, resources=[{"limits": {"cpu": 0.5}}, {"limits": {"cpu": "2"}}])
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "$ID"} | some(rng, 0.67, labels=[{"team": "a"}, {"team": "b"}]),
        "spec": {
            "replicas": rng.randint(0, 2),
            "selector": {"matchLabels": {"app": "a"}},
            "template": {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [container]}},
        },
    }
