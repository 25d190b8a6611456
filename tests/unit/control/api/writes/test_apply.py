"""Server-side apply of empty values and null, pruning, and the hints for its known traps."""

from __future__ import annotations

import copy
import dataclasses
import json
from typing import Any

import pytest
import yaml

from steersman.errors import ApiError
from steersman_common.changes import LAST_APPLIED
from steersman_control.api.handlers import Handlers
from steersman_control.registry.custom.kinds import kinds_of
from tests.unit.control.api.writes.patcher import DEPLOYMENT, Patcher, owners, with_

RBAC = "rbac.authorization.k8s.io"
POD_SPEC = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "busybox"}]}
AGGREGATION = {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}
RULE = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
STRING = {"type": "string"}


@pytest.fixture
def cluster(api: Any) -> Patcher:
    api.context = dataclasses.replace(api.context, registry=api.context.registry.copy())
    api.handlers = Handlers(api.context)
    return Patcher(api)


def manifest(api_version: str, kind: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "x"}, **fields}


def job(template_metadata: Any) -> dict[str, Any]:
    return manifest("batch/v1", "Job", spec={"template": {"metadata": template_metadata, "spec": POD_SPEC}})


def deployment(**pod_spec: Any) -> dict[str, Any]:
    document = copy.deepcopy(DEPLOYMENT)
    document["spec"]["template"]["spec"] |= pod_spec
    return document


def widget(**spec: Any) -> dict[str, Any]:
    return manifest("example.com/v1", "Widget", spec=spec)


def define_widgets(cluster: Patcher, **properties: Any) -> None:
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": properties}}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}],
    }
    registry = cluster.api.context.registry
    registry.set_custom(kinds_of({"spec": spec}))


def define_versions(cluster: Patcher, storage: str = "v1", **properties_by_version: Any) -> None:
    """Define Widget with a status subresource, and with other fields of the spec in each version."""
    versions = []
    for name, properties in properties_by_version.items():
        spec_schema = {"type": "object", "properties": properties}
        status_schema = {"type": "object", "properties": {"a": STRING}}
        schema = {"type": "object", "properties": {"spec": spec_schema, "status": status_schema}}
        versions.append(
            {
                "name": name,
                "served": True,
                "storage": name == storage,
                "schema": {"openAPIV3Schema": schema},
                "subresources": {"status": {}},
            }
        )
    names = {"plural": "widgets", "kind": "Widget"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions}
    cluster.api.context.registry.set_custom(kinds_of({"spec": spec}))


def widget_v2(**spec: Any) -> dict[str, Any]:
    return manifest("example.com/v2", "Widget", spec=spec)


async def apply_in_version(cluster: Patcher, document: dict[str, Any], manager: str = "m", **more: Any) -> Any:
    return await cluster.apply(document, manager, api_version=document["apiVersion"], **more)


# --- empty values and null ---


async def test_a_forced_empty_list_removes_the_subjects_of_a_binding(cluster: Patcher) -> None:
    binding = manifest(f"{RBAC}/v1", "RoleBinding", roleRef={"apiGroup": RBAC, "kind": "Role", "name": "r"})
    await cluster.create({**binding, "subjects": [{"kind": "User", "name": "former"}]})
    result = await cluster.apply({**binding, "subjects": []}, force=True)
    assert "subjects" not in result


@pytest.mark.parametrize(
    ("name", "value", "empty"),
    [
        ("hostPID", True, False),
        ("hostname", "a", ""),
        ("hostname", "a", None),
        ("nodeSelector", {"a": "b"}, {}),
        ("tolerations", [{"operator": "Exists"}], []),
    ],
)
async def test_an_empty_value_conflicts_with_another_managers_value(
    cluster: Patcher, name: str, value: Any, empty: Any
) -> None:
    await cluster.apply(deployment(**{name: value}), "other")
    with pytest.raises(ApiError, match=f'conflict with "other": .spec.template.spec.{name}'):
        await cluster.apply(deployment(**{name: empty}))


@pytest.mark.parametrize(
    ("name", "value", "empty"),
    [
        ("securityContext", {"runAsUser": 1}, {}),
        ("securityContext", {"runAsUser": 1}, None),
        ("imagePullSecrets", [{"name": "a"}], []),
        ("imagePullSecrets", [{"name": "a"}], None),
    ],
)
async def test_an_empty_container_leaves_another_managers_contents(
    cluster: Patcher, name: str, value: Any, empty: Any
) -> None:
    await cluster.apply(deployment(**{name: value}), "other")
    result = await cluster.apply(deployment(**{name: empty}))
    assert result["spec"]["template"]["spec"][name] == value


@pytest.mark.parametrize("metadata", [{}, {"creationTimestamp": None}, {"annotations": None}, {"labels": {}}])
async def test_reapplying_a_job_with_empty_template_metadata_writes_nothing(cluster: Patcher, metadata: Any) -> None:
    await cluster.apply(job(metadata))
    await cluster.apply(job(metadata))
    assert cluster.outcome == "UNCHANGED"


async def test_pruning_the_last_label_keeps_the_unowned_labels_of_an_applied_map(cluster: Patcher) -> None:
    namespace = manifest("v1", "Namespace")
    await cluster.apply({**namespace, "metadata": {"name": "x", "labels": {"a": "1"}}})
    result = await cluster.apply({**namespace, "metadata": {"name": "x", "labels": {}}})
    assert result["metadata"]["labels"] == {"kubernetes.io/metadata.name": "x"}


@pytest.mark.parametrize("metadata", [{}, {"creationTimestamp": None}, {"finalizers": []}])
async def test_owners_that_0_5_0_recorded_do_not_prune_a_struct_that_is_still_applied(
    cluster: Patcher, metadata: Any
) -> None:
    await cluster.apply(job({}))  # 0.5.0 recorded the same owners for all these configurations
    result = await cluster.apply(job(metadata))
    assert result["spec"]["template"]["metadata"]["labels"]["job-name"] == "x"


async def test_an_item_with_an_empty_name_can_be_applied_again(cluster: Patcher) -> None:
    await cluster.apply(deployment(imagePullSecrets=[{"name": ""}]))
    await cluster.apply(deployment(imagePullSecrets=[{"name": ""}]))
    assert cluster.outcome == "UNCHANGED"


@pytest.mark.parametrize("protocol", [None, ""])
async def test_an_empty_protocol_is_tcp_and_gets_a_warning(cluster: Patcher, protocol: Any) -> None:
    service = manifest("v1", "Service", spec={"ports": [{"port": 80, "protocol": protocol}]})
    await cluster.apply(service)
    await cluster.apply(service)
    assert cluster.outcome == "UNCHANGED"
    assert cluster.warnings[0].startswith('.spec.ports[port=80,protocol="TCP"].protocol is empty')


@pytest.mark.parametrize("protocol", [None, ""])
async def test_an_empty_protocol_does_not_conflict_with_tcp(cluster: Patcher, protocol: Any) -> None:
    await cluster.create(manifest("v1", "Service", spec={"ports": [{"port": 80, "protocol": "TCP"}]}))
    with pytest.raises(ApiError) as refused:
        await cluster.apply(
            manifest("v1", "Service", spec={"ports": [{"port": 80, "protocol": protocol, "targetPort": 81}]})
        )
    assert [cause.field for cause in refused.value.causes] == ['.spec.ports[port=80,protocol="TCP"].targetPort']


async def test_null_does_not_conflict_with_a_list_that_an_update_has_emptied(cluster: Patcher) -> None:
    limit_range = await cluster.create(manifest("v1", "LimitRange", spec={"limits": [{"type": "Pod"}]}))
    await cluster.update({**limit_range, "spec": {}})
    result = await cluster.apply(manifest("v1", "LimitRange", spec={"limits": None}))
    assert owners(result)["m", "Apply"] == {"f:spec": {"f:limits": {}}}


# --- repeated applies ---


async def test_a_repeated_apply_reverts_a_change_made_in_between(cluster: Patcher) -> None:
    await cluster.apply(DEPLOYMENT, force=True)
    await cluster.apply(DEPLOYMENT, force=True)
    await cluster.patch({"spec": {"replicas": 7}}, "merge", "editor")
    result = await cluster.apply(DEPLOYMENT, force=True)
    assert result["spec"]["replicas"] == 2


async def test_a_second_manager_of_an_unchanged_manifest_becomes_an_owner(cluster: Patcher) -> None:
    await cluster.apply(DEPLOYMENT)
    await cluster.apply(DEPLOYMENT)
    result = await cluster.apply(DEPLOYMENT, "second")
    assert set(owners(result)) == {("m", "Apply"), ("second", "Apply")}


async def test_a_stale_resource_version_is_refused_every_time(cluster: Patcher) -> None:
    await cluster.apply(DEPLOYMENT)
    stale = {**DEPLOYMENT, "metadata": {**DEPLOYMENT["metadata"], "resourceVersion": "1"}}
    for _ in range(2):
        with pytest.raises(ApiError, match="the object has been modified"):
            await cluster.apply(stale)


async def test_a_repeated_apply_skips_the_merge(cluster: Patcher, monkeypatch: pytest.MonkeyPatch) -> None:
    await cluster.apply(DEPLOYMENT)
    await cluster.apply(DEPLOYMENT)
    monkeypatch.delattr("steersman_control.registry.managedfields.apply")
    await cluster.apply(DEPLOYMENT)
    assert cluster.outcome == "UNCHANGED"


async def test_a_repeated_apply_repeats_its_warnings(cluster: Patcher) -> None:
    define_widgets(cluster, template={"type": "object"})
    for _ in range(3):
        await cluster.apply(widget(template={"a": "1"}))
    assert cluster.warnings == ['unknown field "spec.template.a"']


# --- custom resources ---


async def test_null_in_a_field_that_is_not_nullable_is_refused(cluster: Patcher) -> None:
    define_widgets(cluster, a=STRING)
    with pytest.raises(ApiError, match=r'spec.a in body must be of type string: "null"\. .* Omit the field'):
        await cluster.apply(widget(a=None))


async def test_emptying_an_object_stores_it_empty_with_a_warning(cluster: Patcher) -> None:
    define_widgets(cluster, limits={"type": "object", "properties": {"a": STRING}})
    await cluster.apply(widget(limits={"a": "1"}))
    result = await cluster.apply(widget(limits={}))
    assert result["spec"] == {"limits": {}}
    assert cluster.warnings[0].startswith("spec.limits: this apply removes the field's last contents")


async def test_emptying_an_object_in_another_version_stores_it_empty_with_a_warning(cluster: Patcher) -> None:
    define_versions(cluster, v1={"a": STRING}, v2={"a": STRING})
    await apply_in_version(cluster, widget(a="1"))
    result = await apply_in_version(cluster, widget_v2())
    assert result["spec"] == {}
    assert cluster.warnings[0].startswith("spec: this apply removes the field's last contents")


async def test_an_apply_keeps_a_field_that_the_version_of_the_last_apply_lacks(cluster: Patcher) -> None:
    define_versions(cluster, v1={"a": STRING, "b": STRING}, v2={"a": STRING})
    await apply_in_version(cluster, widget_v2(a="1"))
    result = await apply_in_version(cluster, widget(b="2"))
    assert result["spec"] == {"b": "2"}


async def test_pruning_handles_fields_that_another_owners_version_lacks(cluster: Patcher) -> None:
    define_versions(cluster, v1={"a": STRING, "kept": STRING, "omitted": STRING}, v2={"a": STRING})
    await apply_in_version(cluster, widget_v2(a="1"), "other")
    await apply_in_version(cluster, widget(kept="2", omitted="3"))
    result = await apply_in_version(cluster, widget(kept="2"))
    assert result["spec"] == {"a": "1", "kept": "2"}


async def test_null_conflicts_with_an_owner_of_another_version(cluster: Patcher) -> None:
    define_versions(cluster, v1={"a": STRING}, v2={"a": STRING})
    await apply_in_version(cluster, widget_v2(a="1"), "other")
    with pytest.raises(ApiError, match='conflict with "other"'):
        await apply_in_version(cluster, widget(a=None))


async def test_a_null_status_is_accepted_if_the_object_has_no_status(cluster: Patcher) -> None:
    define_versions(cluster, v1={"a": STRING})
    await apply_in_version(cluster, widget(a="1"))
    result = await apply_in_version(cluster, manifest("example.com/v1", "Widget", status=None), subresource="status")
    assert "status" not in result


async def test_a_status_write_returns_the_defaults_of_a_new_storage_version(cluster: Patcher) -> None:
    versions = {"v1": {"a": STRING}, "v2": {"a": STRING, "b": {**STRING, "default": "d"}}}
    define_versions(cluster, "v1", **versions)
    await apply_in_version(cluster, widget(a="1"))
    define_versions(cluster, "v2", **versions)
    result = await apply_in_version(
        cluster, manifest("example.com/v2", "Widget", status={"a": "1"}), subresource="status"
    )
    assert result["spec"] == {"a": "1", "b": "d"}


async def test_true_replaces_1_in_a_field_without_a_schema(cluster: Patcher) -> None:
    define_widgets(cluster, a={"x-kubernetes-preserve-unknown-fields": True})
    await cluster.apply(widget(a=1))
    result = await cluster.apply(widget(a=True))
    assert result["spec"]["a"] is True


async def test_a_patch_cannot_replace_the_integer_1_with_true(cluster: Patcher) -> None:
    define_widgets(cluster, a={"type": "integer"})
    await cluster.apply(widget(a=1))
    with pytest.raises(ApiError, match="must be of type integer"):
        await cluster.patch({"spec": {"a": True}}, "merge", "m", "Widget", "x")


async def test_null_in_a_field_with_a_default_gets_the_default(cluster: Patcher) -> None:
    define_widgets(cluster, a={**STRING, "default": "d"})
    result = await cluster.apply(widget(a=None))
    assert result["spec"] == {"a": "d"}


async def test_fields_under_an_object_without_properties_are_pruned_with_a_warning(cluster: Patcher) -> None:
    define_widgets(cluster, template={"type": "object"})
    result = await cluster.apply(widget(template={"labels": {"a": "1"}}))
    assert result["spec"] == {"template": {}}
    assert cluster.warnings == ['unknown field "spec.template.labels"']


async def test_unknown_fields_are_accepted_below_an_object_that_preserves_them(cluster: Patcher) -> None:
    inner = {"type": "object", "properties": {"a": STRING}}
    outer = {"type": "object", "x-kubernetes-preserve-unknown-fields": True, "properties": {"inner": inner}}
    define_widgets(cluster, outer=outer)
    result = await cluster.apply(widget(outer={"inner": {"a": "1", "b": "2"}}))
    assert result["spec"] == {"outer": {"inner": {"a": "1"}}}


async def test_the_owner_of_a_key_owns_the_whole_map_once_it_is_atomic(cluster: Patcher) -> None:
    granular = {"type": "object", "additionalProperties": STRING}
    define_widgets(cluster, selector=granular)
    await cluster.apply(widget(selector={"a": "1"}), "other")
    define_widgets(cluster, selector={**granular, "x-kubernetes-map-type": "atomic"})
    with pytest.raises(ApiError, match=r'conflict with "other": \.spec\.selector$'):
        await cluster.apply(widget(selector={"b": "2"}))


# --- the last-applied annotation ---


async def test_the_annotation_holds_the_configuration_as_it_was_sent(cluster: Patcher) -> None:
    config_map = manifest("v1", "ConfigMap", data={"a": "<1>"}, binaryData={})
    await cluster.create({**config_map, "metadata": {"name": "x", "annotations": {LAST_APPLIED: "{}"}}})
    result = await cluster.apply(config_map, "kubectl")
    assert result["metadata"]["annotations"][LAST_APPLIED] == (
        '{"apiVersion":"v1","binaryData":{},"data":{"a":"\\u003c1\\u003e"},"kind":"ConfigMap","metadata":{"name":"x"}}\n'
    )


async def test_the_annotation_is_dropped_if_the_configuration_is_too_large_for_it(cluster: Patcher) -> None:
    config_map = manifest("v1", "ConfigMap")
    await cluster.create({**config_map, "metadata": {"name": "x", "annotations": {LAST_APPLIED: "{}"}}})
    result = await cluster.apply({**config_map, "data": {"a": "x" * 300_000}}, "kubectl")
    assert "annotations" not in result["metadata"]


# --- scale ---


async def test_scaling_does_not_own_a_count_that_had_no_owner(cluster: Patcher) -> None:
    unscaled = copy.deepcopy(DEPLOYMENT)
    del unscaled["spec"]["replicas"]
    await cluster.apply(unscaled)
    await cluster.patch({"spec": {"replicas": 5}}, "merge", "hpa", subresource="scale")
    result = await cluster.apply(DEPLOYMENT)
    assert result["spec"]["replicas"] == 2


async def test_scaling_to_zero_leaves_the_count_without_an_owner(cluster: Patcher) -> None:
    await cluster.apply(DEPLOYMENT)
    await cluster.patch({"spec": {"replicas": 0}}, "merge", "hpa", subresource="scale")
    result = await cluster.patch({}, "merge")
    assert "f:replicas" not in json.dumps(result["metadata"]["managedFields"])


# --- owners after other writes ---


@pytest.mark.parametrize(("fields", "owned"), [({"rules": []}, True), ({"rules": None}, False), ({}, False)])
async def test_a_creator_owns_empty_rules_only_if_it_sent_a_list(cluster: Patcher, fields: Any, owned: bool) -> None:
    result = await cluster.create(manifest(f"{RBAC}/v1", "ClusterRole", **fields))
    assert owners(result) == ({("creator", "Update"): {"f:rules": {}}} if owned else {})


async def test_the_writer_of_a_condition_owns_its_null_times(cluster: Patcher) -> None:
    pod = await cluster.create(manifest("v1", "Pod", spec=POD_SPEC))
    pod["status"]["conditions"] = [{"type": "Custom", "status": "True"}]
    result = await cluster.update(pod, subresource="status")
    condition = owners(result)["updater", "Update", "status"]["f:status"]["f:conditions"]['k:{"type":"Custom"}']
    assert list(condition) == [".", "f:lastProbeTime", "f:lastTransitionTime", "f:status", "f:type"]


async def test_a_resize_owns_only_the_resources(cluster: Patcher) -> None:
    def pod(cpu: str) -> dict[str, Any]:
        container = {"name": "c", "image": "busybox", "resources": {"requests": {"cpu": cpu}}}
        return manifest("v1", "Pod", spec={"containers": [container]})

    await cluster.create(pod("1"))
    result = await cluster.apply(pod("2"), subresource="resize", force=True)
    containers = owners(result)["m", "Apply", "resize"]["f:spec"]["f:containers"]
    assert containers == {'k:{"name":"c"}': {"f:resources": {"f:requests": {"f:cpu": {}}}}}


# --- hints ---


async def test_the_refusal_of_recreate_names_the_patch_that_allows_it(cluster: Patcher) -> None:
    recreate = with_(DEPLOYMENT, strategy={"type": "Recreate"})
    await cluster.apply(DEPLOYMENT)
    with pytest.raises(ApiError) as refused:
        await cluster.apply(recreate)
    (cause,) = refused.value.causes
    await cluster.patch(json.loads(cause.message.partition("'--patch=")[2].partition("'")[0]), "merge", "kubectl-patch")
    result = await cluster.apply(recreate)
    assert result["spec"]["strategy"] == {"type": "Recreate"}


async def test_the_refusal_of_recreate_names_an_apply_that_allows_it_and_a_rollback(cluster: Patcher) -> None:
    recreate = with_(DEPLOYMENT, strategy={"type": "Recreate"})
    await cluster.apply(DEPLOYMENT)
    with pytest.raises(ApiError) as refused:
        await cluster.apply(recreate)
    advised = yaml.safe_load(refused.value.message.partition("apply the strategy ")[2].partition(", and then")[0])
    await cluster.apply(with_(DEPLOYMENT, strategy=advised))
    assert (await cluster.apply(recreate))["spec"]["strategy"] == {"type": "Recreate"}
    assert (await cluster.apply(DEPLOYMENT))["spec"]["strategy"]["type"] == "RollingUpdate"


async def test_removing_a_key_from_string_data_warns_that_it_stays(cluster: Patcher) -> None:
    await cluster.apply(manifest("v1", "Secret", stringData={"a": "1", "b": "2"}))
    result = await cluster.apply(manifest("v1", "Secret", stringData={"a": "1"}))
    assert list(result["data"]) == ["a", "b"]
    (warning,) = cluster.warnings
    assert warning.endswith("""kubectl patch secret x --type=merge '--patch={"data":{"b":null}}' -n default""")


async def test_moving_a_key_from_string_data_to_data_does_not_warn(cluster: Patcher) -> None:
    await cluster.apply(manifest("v1", "Secret", stringData={"a": "1"}))
    await cluster.apply(manifest("v1", "Secret", data={"a": "MQ=="}))
    assert cluster.warnings == []


async def test_empty_rules_in_an_aggregated_role_get_a_warning(cluster: Patcher) -> None:
    await cluster.apply(manifest(f"{RBAC}/v1", "ClusterRole", aggregationRule=AGGREGATION, rules=[]))
    (warning,) = cluster.warnings
    assert warning.endswith("Remove `rules` from the manifest")


async def test_the_conflict_over_aggregated_rules_names_the_fix(cluster: Patcher) -> None:
    role = manifest(f"{RBAC}/v1", "ClusterRole", aggregationRule=AGGREGATION, rules=[])
    await cluster.apply(role)
    await cluster.patch({"rules": [RULE]}, "merge", "aggregator", "ClusterRole", "x")
    with pytest.raises(ApiError, match=r"(?s)conflict with .*\.rules.*Remove `rules` from the manifest"):
        await cluster.apply(role)


# --- the call Apply, which the SDK and steer use ---


async def test_none_from_the_sdk_leaves_the_value_of_another_manager(cluster: Patcher) -> None:
    await cluster.apply(with_(DEPLOYMENT, replicas=3), "autoscaler")
    unset = DEPLOYMENT | {"spec": DEPLOYMENT["spec"] | {"replicas": None}}
    await cluster.api.client.apply(unset, server_side=True, force=True)
    assert (await cluster.api.client.get("deployments", "web"))["spec"]["replicas"] == 3


async def test_none_from_the_sdk_is_dropped_from_a_custom_resource_with_a_warning(cluster: Patcher) -> None:
    define_widgets(cluster, size=STRING, colour=STRING | {"nullable": True})
    (result,) = await cluster.api.client_of(cluster.api.admin).apply(widget(size=None, colour=None), server_side=True)
    assert json.loads(result.object.json)["spec"] == {"colour": None}
    assert result.warnings == ("spec.size: null was dropped. Steersman accepts this, but Kubernetes refuses it",)


async def test_none_from_the_sdk_is_an_empty_value_in_a_map(cluster: Patcher) -> None:
    await cluster.api.client.apply(manifest("v1", "ConfigMap", data={"a": None}), server_side=True)
    (config_map,) = (await cluster.api.client.list("configmaps")).items
    assert config_map["data"] == {"a": ""}


async def test_none_from_the_sdk_stays_in_a_field_without_a_schema(cluster: Patcher) -> None:
    revision = manifest("apps/v1", "ControllerRevision", revision=1, data={"a": None})
    (result,) = await cluster.api.client_of(cluster.api.admin).apply(revision, server_side=True)
    assert json.loads(result.object.json)["data"] == {"a": None}


async def test_applying_a_v1_autoscaler_does_not_write_its_status_through_an_annotation(cluster: Patcher) -> None:
    spec = {"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}}
    autoscaler = manifest("autoscaling/v1", "HorizontalPodAutoscaler", spec=spec)
    conditions = '[{"type":"AbleToScale","status":"True"}]'
    autoscaler["metadata"]["annotations"] = {"autoscaling.alpha.kubernetes.io/conditions": conditions}
    await cluster.apply(autoscaler, api_version="autoscaling/v1")
    await cluster.apply(autoscaler, api_version="autoscaling/v1")
    assert cluster.outcome == "UNCHANGED"


async def test_an_empty_list_of_a_client_side_apply_conflicts_as_in_kubernetes(cluster: Patcher) -> None:
    role = manifest(f"{RBAC}/v1", "ClusterRole", rules=[])
    await cluster.create({**role, "metadata": {"name": "x", "annotations": {LAST_APPLIED: json.dumps(role)}}})
    with pytest.raises(ApiError, match=r"conflict with .*\.rules"):
        await cluster.apply({**role, "rules": [RULE]}, "kubectl")
