"""What webhooks are asked, and how often."""

from __future__ import annotations

import base64
from contextlib import suppress
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest
from prometheus_client import generate_latest

from steersman import ApiError
from steersman.clock import ManualClock, SeededEntropy
from steersman.v1 import objects_pb2 as pb
from steersman_control.admission import CREATE, Request, View
from steersman_control.api import audit
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.webhooks.admission import WebhooksAndPolicies
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY
from steersman_control.registry.custom.kinds import kinds_of
from steersman_control.registry.kinds.admissionregistration import MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS
from steersman_control.store.interface import Delete, Put, StoreError, Txn
from steersman_control.store.local import LocalStore
from tests.unit.control.api.webhooks.fakes import HOOK, Answering, bind

DEPLOYMENTS = REGISTRY.find(kind="Deployment")


@pytest.fixture
def webhook() -> Answering:
    return Answering()


@pytest.fixture
def hooks(webhook: Answering) -> WebhooksAndPolicies:
    clock = ManualClock()
    context = ApiContext(
        LocalStore(clock), Leadership("local", alone=True), clock, SeededEntropy(7), dynamic_admission=tuple
    )
    made = WebhooksAndPolicies(context, webhook)  # type: ignore[arg-type]
    made.take({VALIDATING_WEBHOOKS.key("", "v"): {"metadata": {"name": "v"}, "webhooks": [HOOK]}})
    return made


def write_request(**more: Any) -> Request:
    document = {"metadata": {"name": "a", "namespace": "default", "uid": "1"}, "spec": {"replicas": 1}}
    return msgspec.structs.replace(Request(CREATE, DEPLOYMENTS, document, caller=Caller("alice")), warnings=[], **more)


async def test_configurations_count_as_soon_as_the_store_has_them_and_no_longer() -> None:
    clock = ManualClock()
    store = LocalStore(clock)
    hooks = WebhooksAndPolicies(
        ApiContext(store, Leadership("local", alone=True), clock, SeededEntropy(7), dynamic_admission=tuple),
        Answering(),
    )  # type: ignore[arg-type]
    assert not hooks.concerns(DEPLOYMENTS)
    key = VALIDATING_WEBHOOKS.key("", "v")
    await store.commit([Txn((Put(key, msgspec.json.encode({"metadata": {"name": "v"}, "webhooks": [HOOK]})),))])
    assert hooks.concerns(DEPLOYMENTS)
    await store.commit([Txn((Delete(key),))])
    assert not hooks.concerns(DEPLOYMENTS)


async def test_a_write_that_is_planned_again_asks_only_about_what_changed(
    hooks: WebhooksAndPolicies, webhook: Answering
) -> None:
    answers: dict[bytes, Any] = {}
    planned_again = {"metadata": {"name": "a", "namespace": "default", "uid": "2"}, "spec": {"replicas": 1}}
    first, again = write_request(), write_request(document=planned_again)
    await hooks.validate(first, View(), answers)
    await hooks.validate(again, View(), answers)
    assert webhook.calls == 1
    assert again.warnings == first.warnings == ["seen"]
    await hooks.validate(write_request(document={"metadata": {"name": "a"}, "spec": {"replicas": 2}}), View(), answers)
    assert webhook.calls == 2


async def test_configurations_that_could_not_be_read_are_looked_at_again(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = ManualClock()
    store = LocalStore(clock)
    hooks = WebhooksAndPolicies(
        ApiContext(store, Leadership("local", alone=True), clock, SeededEntropy(7), dynamic_admission=tuple),
        Answering(),
    )  # type: ignore[arg-type]
    assert not hooks.concerns(DEPLOYMENTS)
    value = msgspec.json.encode({"metadata": {"name": "a"}, "webhooks": [HOOK]})
    await store.commit([Txn((Put(VALIDATING_WEBHOOKS.key("", "a"), value),))])
    with monkeypatch.context() as broken:
        broken.setattr(store, "present", Mock(side_effect=StoreError("the key is not here")))
        with pytest.raises(StoreError):
            hooks.concerns(DEPLOYMENTS)
    assert hooks.concerns(DEPLOYMENTS)


async def test_a_refusal_is_remembered_too(hooks: WebhooksAndPolicies, webhook: Answering) -> None:
    webhook.allowed = False
    answers: dict[bytes, Any] = {}
    for _ in range(2):
        with pytest.raises(ApiError, match=r'admission webhook "judge.hooks.example.com" denied the request'):
            await hooks.validate(write_request(), View(), answers)
    assert webhook.calls == 1


@pytest.mark.parametrize(
    ("more", "count"),
    [
        ({"subresource": "status"}, 0),
        ({"subresource": "scale"}, 1),
        ({"resource": REGISTRY.find(kind="ReplicaSet")}, 0),
        ({"operation": "UPDATE"}, 1),
    ],
)
async def test_rules_say_what_is_asked_about(
    hooks: WebhooksAndPolicies, webhook: Answering, more: dict[str, Any], count: int
) -> None:
    await hooks.validate(write_request(**more), View(), {})
    assert webhook.calls == count


def test_configurations_themselves_are_never_asked_about(hooks: WebhooksAndPolicies) -> None:
    assert hooks.concerns(DEPLOYMENTS)
    assert not hooks.concerns(VALIDATING_WEBHOOKS)


class Mutating(Answering):
    """One that patches."""

    def __init__(self, *operations: dict[str, Any]) -> None:
        super().__init__()
        self.operations = list(operations)

    async def post(self, config: Any, body: bytes, timeout_s: float) -> bytes:
        answer = msgspec.json.decode(await super().post(config, body, timeout_s))
        patch = base64.b64encode(msgspec.json.encode(self.operations)).decode()
        answer["response"] |= {"patchType": "JSONPatch", "patch": patch, "auditAnnotations": {"why": "because"}}
        return msgspec.json.encode(answer)


def mutating(api: Any, *operations: dict[str, Any], resources: str = "pods") -> Mutating:
    """Let a webhook change what the member's handlers create."""
    webhook = Mutating(*operations)
    hooks = WebhooksAndPolicies(api.context, webhook)  # type: ignore[arg-type]
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resources]}
    configuration = {"metadata": {"name": "m"}, "webhooks": [{**HOOK, "rules": [rule]}]}
    hooks.take({MUTATING_WEBHOOKS.key("", "m"): configuration})
    api.admitters.append(hooks)
    return webhook


async def test_bounds_hold_for_what_a_webhook_made_of_a_pod(api: Any) -> None:
    limit = {"type": "Container", "max": {"cpu": "1"}}
    metadata = {"name": "l", "namespace": "default"}
    await api.client.create(
        {"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": [limit]}}
    )
    limits = {"limits": {"cpu": "2"}, "requests": {"cpu": "2"}}
    mutating(api, {"op": "replace", "path": "/spec/containers/0/resources", "value": limits})
    with pytest.raises(ApiError, match="maximum cpu usage per Container is 1, but limit is 2"):
        await api.pod("greedy")


async def test_an_account_that_a_webhook_names_must_exist(api: Any) -> None:
    object.__setattr__(api.context, "admission", replace(api.context.admission, service_accounts=True))
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": "default"}}
    await api.client.create(account)
    await api.pod("plain")
    mutating(api, {"op": "replace", "path": "/spec/serviceAccountName", "value": "lost"})
    with pytest.raises(ApiError, match='serviceaccount "lost" not found'):
        await api.pod("changed")


async def test_a_webhook_moves_nothing_into_another_namespace(api: Any) -> None:
    await api.namespace("other")
    mutating(api, {"op": "replace", "path": "/metadata/namespace", "value": "other"}, resources="configmaps")
    with pytest.raises(ApiError, match="the namespace of the provided object does not match"):
        await api.config_map("a")


async def test_a_webhook_may_say_who_owns_what_but_owns_nothing_itself(api: Any) -> None:
    webhook = mutating(api, {"op": "add", "path": "/data", "value": {"k": "v"}}, resources="configmaps")
    (entry,) = (await api.config_map("plain", a="b"))["metadata"]["managedFields"]
    assert "f:data" not in entry["fieldsV1"]
    webhook.operations = [{"op": "replace", "path": "/metadata/managedFields/0/manager", "value": "somebody"}]
    (entry,) = (await api.config_map("renamed", a="b"))["metadata"]["managedFields"]
    assert entry["manager"] == "somebody"
    webhook.operations = [{"op": "replace", "path": "/metadata/managedFields/0/operation", "value": "Guess"}]
    (entry,) = (await api.config_map("wrong", a="b"))["metadata"]["managedFields"]
    assert entry["operation"] == "Update"


async def test_what_webhooks_and_policies_note_stands_in_the_audit_log(api: Any) -> None:
    mutating(api, resources="configmaps")
    noted = audit.gather()
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
    await api.handlers.create(pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(document))), api.admin)
    assert noted == {"judge.hooks.example.com/why": "because"}


async def test_a_configuration_counts_for_the_very_next_write(api: Any) -> None:
    """Also for one that is planned before any watch has reported the configuration: on a member that starts, or that
    just gained leadership.
    """
    webhook = Answering()
    webhook.allowed = False
    api.admitters.append(WebhooksAndPolicies(api.context, webhook))  # type: ignore[arg-type]
    await api.config_map("before")
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    hook = {**HOOK, "rules": [rule], "admissionReviewVersions": ["v1"]}
    configuration = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "v"},
        "webhooks": [hook],
    }
    await api.client.create(configuration)
    with pytest.raises(ApiError, match="denied the request"):
        await api.config_map("after")
    await api.client.delete("ValidatingWebhookConfiguration", "v")
    await api.config_map("free")


def seeing(api: Any, resource: str, **more: Any) -> list[dict[str, Any]]:
    """Let a webhook see the requests about a resource; return their list."""
    seen: list[dict[str, Any]] = []

    class Seeing(Mutating):
        async def post(self, config: Any, body: bytes, timeout_s: float) -> bytes:
            seen.append(msgspec.json.decode(body)["request"])
            return await super().post(config, body, timeout_s)

    hooks = WebhooksAndPolicies(api.context, Seeing(*more.pop("operations", ())))  # type: ignore[arg-type]
    rule = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource], **more}
    hooks.take({MUTATING_WEBHOOKS.key("", "m"): {"metadata": {"name": "m"}, "webhooks": [{**HOOK, "rules": [rule]}]}})
    api.admitters[:] = [hooks]
    return seen


async def test_scaling_is_seen_as_the_update_of_a_scale(api: Any) -> None:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 1, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    metadata = {"name": "web", "namespace": "default"}
    await api.client.create({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
    unasked = seeing(api, "deployments")
    await api.client.patch("Deployment", "web", {"spec": {"replicas": 5}}, subresource="scale")
    assert unasked == []
    seen = seeing(api, "deployments/scale", operations=({"op": "replace", "path": "/spec/replicas", "value": 3},))
    await api.client.patch("Deployment", "web", {"spec": {"replicas": 7}}, subresource="scale")
    (request,) = seen
    assert (request["kind"], request["subResource"], request["operation"]) == (
        {"group": "autoscaling", "version": "v1", "kind": "Scale"},
        "scale",
        "UPDATE",
    )
    assert (request["oldObject"]["spec"], request["object"]["spec"]) == ({"replicas": 5}, {"replicas": 7})
    assert (await api.client.get("Deployment", "web"))["spec"]["replicas"] == 3
    seen = seeing(api, "deployments/scale")
    await api.client.patch("Deployment", "web", {"spec": {"replicas": 0}}, subresource="scale")
    assert seen[0]["object"]["spec"] == {"replicas": 0}  # Kubernetes omits it, but existing policies may read it


async def test_evicting_is_seen_as_the_creation_of_an_eviction(api: Any) -> None:
    await api.pod("p")
    seen = seeing(api, "pods/eviction")
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p", "namespace": "default"}}
    body = pb.Object(json=msgspec.json.encode(eviction))
    await api.handlers.create(pb.CreateRequest(object=body, subresource="eviction"), api.admin)
    (request,) = seen
    assert (request["operation"], request["name"], request["kind"]["kind"]) == ("CREATE", "p", "Eviction")
    assert (request["object"]["metadata"]["name"], request["oldObject"]) == ("p", None)


async def test_a_deleted_webhook_loses_its_metrics(hooks: WebhooksAndPolicies) -> None:
    await hooks.validate(write_request(), View(), {})
    assert generate_latest().decode().count(HOOK["name"]) > 0
    hooks.take({})
    assert generate_latest().decode().count(HOOK["name"]) == 0


def validating(api: Any, webhook: Any, resource: str, *more_hooks: dict[str, Any]) -> None:
    rule = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource]}
    configured = [{**HOOK, "rules": [rule], **changes} for changes in ({}, *more_hooks)]
    hooks = WebhooksAndPolicies(api.context, webhook)
    hooks.take({VALIDATING_WEBHOOKS.key("", "v"): {"metadata": {"name": "v"}, "webhooks": configured}})
    api.admitters[:] = [hooks]


async def test_a_webhook_can_annotate_a_pod_through_its_binding(api: Any) -> None:
    await api.pod("p")
    annotate = {"op": "add", "path": "/metadata/annotations", "value": {"zone": "a"}}
    seen = seeing(api, "pods/binding", operations=(annotate,))
    await bind(api, "p")
    assert [(request["kind"]["kind"], request["namespace"]) for request in seen] == [("Binding", "default")]
    assert (await api.client.get("Pod", "p"))["metadata"]["annotations"] == {"zone": "a"}


async def test_a_webhook_can_refuse_a_binding(api: Any, webhook: Answering) -> None:
    await api.pod("p")
    webhook.allowed = False
    validating(api, webhook, "pods/binding")
    with pytest.raises(ApiError, match="denied the request"):
        await bind(api, "p")


async def test_a_webhook_for_pods_is_not_asked_about_bindings(api: Any, webhook: Answering) -> None:
    await api.pod("p")
    validating(api, webhook, "pods")
    await bind(api, "p")
    assert webhook.calls == 0


async def test_no_validating_webhook_is_called_if_a_match_condition_fails(api: Any, webhook: Answering) -> None:
    validating(api, webhook, "pods", {"matchConditions": [{"name": "broken", "expression": "object.absent == 1"}]})
    with pytest.raises(ApiError, match="no such key"):
        await api.pod("p")
    assert webhook.calls == 0


async def test_a_validating_webhook_sees_the_allocated_address_and_a_denial_frees_it(api: Any) -> None:
    addresses = []

    class Seeing(Answering):
        async def post(self, config: Any, body: bytes, timeout_s: float) -> bytes:
            addresses.append(msgspec.json.decode(body)["request"]["object"]["spec"]["clusterIP"])
            return await super().post(config, body, timeout_s)

    webhook = Seeing()
    webhook.allowed = False
    validating(api, webhook, "services")
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}}
    with pytest.raises(ApiError, match="denied the request"):
        await api.client.create(service)
    webhook.allowed = True
    service["spec"]["clusterIP"] = addresses[0]
    assert (await api.client.create(service))["spec"]["clusterIP"] == addresses[0]


async def test_a_review_names_the_requests_namespace_after_a_webhook_has_removed_it(api: Any) -> None:
    seen = seeing(api, "pods", operations=({"op": "remove", "path": "/metadata/namespace"},))
    (hooks,) = api.admitters
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
    twice = [{**HOOK, "rules": [rule], "failurePolicy": "Ignore"}] * 2
    hooks.take({MUTATING_WEBHOOKS.key("", "m"): {"metadata": {"name": "m"}, "webhooks": twice}})
    with suppress(ApiError):  # the second patch finds nothing to remove
        await api.pod("p")
    assert [request.get("namespace") for request in seen] == ["default", "default"]


async def test_a_batch_commits_its_first_writes_while_a_slow_webhook_delays_the_others(api: Any) -> None:
    stored_at_each_call = []

    class Slow(Answering):
        async def post(self, config: Any, body: bytes, timeout_s: float) -> bytes:
            api.clock.advance(10)
            stored_at_each_call.append(len(await api.keys(REGISTRY.find(kind="ConfigMap").prefix)))
            return await super().post(config, body, timeout_s)

    validating(api, Slow(), "configmaps")
    documents = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}} for name in "abc"]
    await api.client.batch([api.client.create_request(document, "default") for document in documents])
    assert stored_at_each_call == [0, 1, 2]


async def create_widget(api: Any, *operations: dict[str, Any]) -> tuple[list[dict[str, Any]], pb.WriteResponse]:
    """Create a custom resource under two webhooks with the same patch. Return their requests and the response."""
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"plural": "widgets", "kind": "Widget"}
    api.context = replace(api.context, registry=api.context.registry.copy())
    api.context.registry.set_custom(
        kinds_of({"spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}})
    )
    seen = seeing(api, "widgets", operations=operations)
    rule = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["widgets"]}
    twice = {"metadata": {"name": "m"}, "webhooks": [{**HOOK, "rules": [rule]}] * 2}
    api.admitters[0].take({MUTATING_WEBHOOKS.key("", "m"): twice})
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a", "labels": {"a": "b"}}}
    request = pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(widget)))
    return seen, await Handlers(api.context).create(request, api.admin)


async def test_an_unknown_field_reaches_the_next_webhook_but_not_the_store(api: Any) -> None:
    seen, response = await create_widget(api, {"op": "add", "path": "/note", "value": 1})
    assert seen[1]["object"]["note"] == 1
    assert "note" not in msgspec.json.decode(response.object.json)


async def test_malformed_metadata_of_a_custom_resource_is_dropped_with_a_warning(api: Any) -> None:
    _, response = await create_widget(api, {"op": "add", "path": "/metadata/labels", "value": []})
    assert "labels" not in msgspec.json.decode(response.object.json)["metadata"]
    assert any("metadata.labels" in warning for warning in response.warnings)


async def test_a_webhook_sees_a_missing_port_as_zero(api: Any) -> None:
    seen = seeing(api, "pods")
    container = {"name": "c", "image": "i", "readinessProbe": {"tcpSocket": {}}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": [container]}}
    with pytest.raises(ApiError, match="port"):
        await api.client.create(pod)
    assert seen[0]["object"]["spec"]["containers"][0]["readinessProbe"]["tcpSocket"] == {"port": 0}
