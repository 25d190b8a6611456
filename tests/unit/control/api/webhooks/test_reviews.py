"""What an AdmissionReview contains, and how the response to it is read."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import msgspec
import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from tests.unit.control.api.webhooks.recording import Webhook, patching

SIDECAR = {"op": "add", "path": "/spec/containers/-", "value": {"name": "sidecar", "image": "proxy"}}


async def create_service_account(api: Any, name: str, **fields: Any) -> None:
    object.__setattr__(api.context, "admission", replace(api.context.admission, service_accounts=True))
    metadata = {"name": name, "namespace": "default"}
    await api.client.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata, **fields})


async def test_review_has_the_options_of_a_create(api: Any) -> None:
    webhook = Webhook(api, {"allowed": True})
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
    options = pb.WriteOptions(dry_run=True, field_manager="flux", field_validation=pb.WriteOptions.STRICT)
    request = pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(document)), options=options)
    await api.handlers.create(request, api.admin)
    assert webhook.requests[0]["options"] == {
        "apiVersion": "meta.k8s.io/v1",
        "kind": "CreateOptions",
        "dryRun": ["All"],
        "fieldManager": "flux",
        "fieldValidation": "Strict",
    }


async def test_review_has_the_options_of_a_delete(api: Any) -> None:
    await api.pod("a")
    webhook = Webhook(api, {"allowed": True})
    request = pb.DeleteRequest(
        type=pb.Type(kind="Pod"),
        namespace="default",
        name="a",
        grace_period_seconds=0,
        propagation=pb.DeleteRequest.ORPHAN,
    )
    await api.handlers.delete(request, api.admin)
    options = webhook.requests[0]["options"]
    assert (options["gracePeriodSeconds"], options["propagationPolicy"]) == (0, "Orphan")


@pytest.mark.parametrize(("node", "seconds"), [("", 0), ("n1", 30)])
async def test_review_of_a_pods_deletion_has_the_grace_period_that_applies(api: Any, node: str, seconds: int) -> None:
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "app"}]}
    await api.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})
    webhook = Webhook(api, {"allowed": True})
    await api.handlers.delete(pb.DeleteRequest(type=pb.Type(kind="Pod"), namespace="default", name="a"), api.admin)
    assert webhook.requests[0]["options"]["gracePeriodSeconds"] == seconds


async def test_patch_can_write_into_a_struct_that_kubernetes_always_sends(api: Any) -> None:
    Webhook(api, patching([{"op": "test", "path": "/status", "value": {}}]))
    metadata = {"name": "a", "namespace": "default"}
    created = await api.client.create({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": {}})
    assert created["metadata"]["uid"]


async def test_validating_webhook_sees_the_owners_after_an_update(api: Any) -> None:
    await api.config_map("a", key="value")
    webhook = Webhook(api, {"allowed": True}, mutating=False)
    await api.client.patch("ConfigMap", "a", {"data": {"added": "b"}})
    assert "f:added" in str(webhook.requests[0]["object"]["metadata"]["managedFields"])


async def test_injected_container_gets_the_service_account_token(api: Any) -> None:
    await create_service_account(api, "default")
    Webhook(api, patching([SIDECAR]))
    own, injected = (await api.pod("a"))["spec"]["containers"]
    assert injected["volumeMounts"] == own["volumeMounts"]


async def test_account_that_a_webhook_names_provides_the_pull_secrets(api: Any) -> None:
    await create_service_account(api, "default")
    await create_service_account(api, "other", imagePullSecrets=[{"name": "registry"}])
    Webhook(api, patching([{"op": "replace", "path": "/spec/serviceAccountName", "value": "other"}]))
    assert (await api.pod("a"))["spec"]["imagePullSecrets"] == [{"name": "registry"}]


async def test_response_without_allowed_denies_despite_failure_policy_ignore(api: Any) -> None:
    Webhook(api, {}, failurePolicy="Ignore")
    with pytest.raises(ApiError, match="denied the request"):
        await api.config_map("a")


async def test_denial_keeps_its_causes(api: Any) -> None:
    details = {"kind": "Thing", "causes": [{"reason": "FieldValueInvalid", "message": "too big", "field": "spec.size"}]}
    Webhook(api, {"allowed": False, "status": {"code": 422, "reason": "Invalid", "details": details}})
    with pytest.raises(ApiError) as denial:
        await api.config_map("a")
    assert [(cause.field, cause.message) for cause in denial.value.causes] == [("spec.size", "too big")]


async def test_denial_with_409_does_not_claim_that_the_object_exists(api: Any) -> None:
    Webhook(api, {"allowed": False, "status": {"code": 409}})
    with pytest.raises(ApiError) as denial:
        await api.config_map("a")
    assert denial.value.reason == "Conflict"


@pytest.mark.parametrize(
    ("response", "mutating"),
    [
        ({"allowed": True, "patchType": "JSONPatch"}, True),
        ({"allowed": True, "patch": "W10="}, True),
        (patching({}), True),
        (patching([]), False),
    ],
)
async def test_malformed_patch_is_a_failed_call(api: Any, response: dict[str, Any], mutating: bool) -> None:
    Webhook(api, response, mutating=mutating, failurePolicy="Fail")
    with pytest.raises(ApiError, match="failed calling webhook"):
        await api.config_map("a")
    Webhook(api, response, mutating=mutating, failurePolicy="Ignore")
    assert await api.config_map("a")


async def test_patch_in_response_to_a_delete_is_ignored_with_a_warning(api: Any) -> None:
    await api.config_map("a")
    Webhook(api, patching([SIDECAR]))
    request = pb.DeleteRequest(type=pb.Type(kind="ConfigMap"), namespace="default", name="a")
    (warning,) = (await api.handlers.delete(request, api.admin)).warnings
    assert "Kubernetes refuses the deletion" in warning


async def test_error_in_a_match_condition_is_forbidden(api: Any) -> None:
    Webhook(api, {"allowed": True}, matchConditions=[{"name": "broken", "expression": "object.absent == 1"}])
    with pytest.raises(ApiError) as refusal:
        await api.config_map("a")
    assert refusal.value.code == 403


async def test_namespace_that_a_webhook_removes_is_restored(api: Any) -> None:
    Webhook(api, patching([{"op": "remove", "path": "/metadata/namespace"}]))
    assert (await api.config_map("a"))["metadata"]["namespace"] == "default"


@pytest.mark.xfail(strict=True, reason="an empty list gets its stored form, null, before admission instead of after it")
async def test_review_has_an_empty_list_as_the_request_has_it(api: Any) -> None:
    webhook = Webhook(api, {"allowed": True})
    spec = {"containers": [{"name": "c", "image": "i"}], "volumes": [{"name": "v", "projected": {"sources": []}}]}
    await api.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})
    assert webhook.requests[0]["object"]["spec"]["volumes"][0]["projected"]["sources"] == []
