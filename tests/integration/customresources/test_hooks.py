"""Webhooks and policies before writes: asked over TLS, by the member that plans the write."""

from __future__ import annotations

import base64
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

GROUP = "/apis/admissionregistration.k8s.io/v1"
MAPS = "/api/v1/namespaces/default/configmaps"


def config_map(name: str, **data: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def configuration(kind: str, hook: dict[str, Any]) -> dict[str, Any]:
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": f"{kind}WebhookConfiguration",
        "metadata": {"name": f"{kind.lower()}.example.com"},
        "webhooks": [
            {
                "name": f"{kind.lower()}.hooks.example.com",
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "rules": [rule],
                "objectSelector": {"matchExpressions": [{"key": "free", "operator": "DoesNotExist"}]},
                **hook,
            }
        ],
    }


@pytest.fixture
async def clean(api: Any, webhook: Any) -> AsyncIterator[None]:
    webhook.asked.clear()
    yield
    for plural in (
        "mutatingwebhookconfigurations",
        "validatingwebhookconfigurations",
        "validatingadmissionpolicybindings",
        "validatingadmissionpolicies",
    ):
        await api.ask("DELETE", f"{GROUP}/{plural}")
    await api.ask("DELETE", MAPS)


pytestmark = pytest.mark.usefixtures("clean")


async def test_a_mutating_webhook_completes_and_a_validating_one_judges(api: Any, webhook: Any) -> None:
    patch = [{"op": "add", "path": "/metadata/labels", "value": {"by": "hook"}}]
    webhook.answers["mutate"] = lambda _: {
        "allowed": True,
        "patchType": "JSONPatch",
        "patch": base64.b64encode(json.dumps(patch).encode()).decode(),
        "warnings": ["mind the hook"],
    }
    webhook.answers["judge"] = lambda request: {
        "allowed": "bad" not in (request["object"] or {}).get("data", {}),
        "status": {"message": "bad data", "code": 403},
    }
    hook = {"clientConfig": webhook.config("mutate")}
    await api.made(f"{GROUP}/mutatingwebhookconfigurations", configuration("Mutating", hook))
    await api.made(
        f"{GROUP}/validatingwebhookconfigurations",
        configuration("Validating", {"clientConfig": webhook.config("judge")}),
    )
    made = await api.ask("POST", MAPS, config_map("one", good="1"))
    assert made.json["metadata"]["labels"] == {"by": "hook"}
    assert "mind the hook" in made.headers["Warning"]
    assert [path for path, _ in webhook.asked] == ["mutate", "judge"]
    seen = webhook.asked[1][1]
    assert (seen["operation"], seen["userInfo"]["username"], seen["kind"]["kind"]) == ("CREATE", "admin", "ConfigMap")
    assert seen["object"]["metadata"]["labels"] == {"by": "hook"}
    refused = await api.ask("POST", MAPS, config_map("two", bad="1"))
    assert refused.status == 403
    assert refused.message == 'admission webhook "validating.hooks.example.com" denied the request: bad data'
    deleted = await api.ask("DELETE", f"{MAPS}/one")
    assert deleted.status == 200
    assert webhook.asked[-1][1]["oldObject"]["metadata"]["name"] == "one"


@pytest.mark.parametrize(("policy", "status"), [("Fail", 500), ("Ignore", 201)])
async def test_a_webhook_that_cannot_be_asked_refuses_or_not_as_its_policy_says(
    api: Any, policy: str, status: int
) -> None:
    hook = {"clientConfig": {"url": "https://127.0.0.1:1/x"}, "failurePolicy": policy, "timeoutSeconds": 30}
    await api.made(f"{GROUP}/validatingwebhookconfigurations", configuration("Validating", hook))
    answer = await api.ask("POST", MAPS, config_map("one"))
    assert answer.status == status
    if status == 500:
        assert 'failed calling webhook "validating.hooks.example.com"' in answer.message
        assert answer.message.endswith(
            'Post "https://127.0.0.1:1/x?timeout=30s": dial tcp 127.0.0.1:1: connection refused'
        )


async def test_a_certificate_of_another_authority_is_not_trusted(api: Any, webhook: Any) -> None:
    config = {"url": webhook.config("judge")["url"]}
    await api.made(f"{GROUP}/validatingwebhookconfigurations", configuration("Validating", {"clientConfig": config}))
    answer = await api.ask("POST", MAPS, config_map("one"))
    assert answer.status == 500
    assert "certificate" in answer.message.lower()


async def test_dry_runs_selectors_and_conditions_keep_webhooks_unasked(api: Any, webhook: Any) -> None:
    webhook.answers["judge"] = lambda _: {"allowed": True}
    hook = {
        "clientConfig": webhook.config("judge"),
        "matchConditions": [{"name": "named", "expression": "object.metadata.name != 'spared'"}],
    }
    await api.made(f"{GROUP}/validatingwebhookconfigurations", configuration("Validating", hook))
    await api.made(MAPS, config_map("spared"))
    await api.made(MAPS, {**config_map("labelled"), "metadata": {"name": "labelled", "labels": {"free": "yes"}}})
    answer = await api.ask("POST", f"{MAPS}?dryRun=All", config_map("dry"))
    assert answer.status == 201
    # The member itself writes ConfigMaps, too, when it comes to it.
    dry_runs = {request["name"]: request["dryRun"] for _, request in webhook.asked}
    assert dry_runs["dry"] is True
    assert not {"spared", "labelled"} & dry_runs.keys()


async def test_a_service_is_asked_at_its_endpoint_under_its_own_name(api: Any, webhook: Any) -> None:
    webhook.answers["judge"] = lambda _: {"allowed": False, "status": {"message": "by service"}}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "hooks"}, "spec": {"ports": [{"port": 443}]}}
    await api.made("/api/v1/namespaces/default/services", service)
    piece = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "hooks", "labels": {"kubernetes.io/service-name": "hooks"}},
        "addressType": "FQDN",
        "endpoints": [{"addresses": ["localhost"]}],
        "ports": [{"name": "", "port": webhook.port}],
    }
    await api.made("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", piece)
    config = {
        "service": {"name": "hooks", "namespace": "default", "path": "/judge"},
        "caBundle": webhook.bundle,
    }
    await api.made(f"{GROUP}/validatingwebhookconfigurations", configuration("Validating", {"clientConfig": config}))
    answer = await api.ask("POST", MAPS, config_map("one"))
    assert "denied the request: by service" in answer.message


POLICY = {
    "apiVersion": "admissionregistration.k8s.io/v1",
    "kind": "ValidatingAdmissionPolicy",
    "metadata": {"name": "few-keys"},
    "spec": {
        "matchConstraints": {
            "resourceRules": [
                {
                    "operations": ["CREATE", "UPDATE"],
                    "apiGroups": [""],
                    "apiVersions": ["v1"],
                    "resources": ["configmaps"],
                }
            ]
        },
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConditions": [{"name": "not-params", "expression": "object.metadata.name != 'limits'"}],
        "variables": [{"name": "most", "expression": "int(params.data.most)"}],
        "validations": [
            {
                "expression": "!has(object.data) || object.data.size() <= variables.most",
                "messageExpression": "'at most ' + string(variables.most) + ' keys'",
            }
        ],
    },
}


@pytest.mark.parametrize("action", ["Deny", "Warn"])
async def test_a_policy_judges_with_its_parameters(api: Any, action: str) -> None:
    await api.made(MAPS, config_map("limits", most="1"))
    await api.made(f"{GROUP}/validatingadmissionpolicies", POLICY)
    binding = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": {"name": "few-keys-here"},
        "spec": {
            "policyName": "few-keys",
            "validationActions": [action],
            "paramRef": {"name": "limits", "namespace": "default", "parameterNotFoundAction": "Deny"},
        },
    }
    await api.made(f"{GROUP}/validatingadmissionpolicybindings", binding)
    assert (await api.ask("POST", MAPS, config_map("few", a="1"))).status == 201
    answer = await api.ask("POST", MAPS, config_map("many", a="1", b="2"))
    if action == "Warn":
        assert answer.status == 201
        assert "with binding 'few-keys-here': at most 1 keys" in answer.headers["Warning"]
    else:
        assert answer.status == 422
        assert answer.message == (
            "configmaps \"many\" is forbidden: ValidatingAdmissionPolicy 'few-keys' with binding "
            "'few-keys-here' denied request: at most 1 keys"
        )


async def test_a_wrong_policy_or_configuration_is_refused(api: Any) -> None:
    wrong = json.loads(json.dumps(POLICY))
    wrong["spec"]["validations"][0]["expression"] = "object.x +"
    answer = await api.ask("POST", f"{GROUP}/validatingadmissionpolicies", wrong)
    assert answer.status == 422
    assert "spec.validations[0].expression: Invalid value" in answer.message
    answer = await api.ask(
        "POST",
        f"{GROUP}/validatingwebhookconfigurations",
        configuration("Validating", {"clientConfig": {"url": "http://x/"}, "sideEffects": "Some"}),
    )
    assert {cause["field"] for cause in answer.json["details"]["causes"]} == {
        "webhooks[0].clientConfig.url",
        "webhooks[0].sideEffects",
    }
