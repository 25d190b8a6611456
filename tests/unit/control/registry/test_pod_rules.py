"""Pods' less usual parts: volumes of every sort, block devices, security contexts, resizes, placement while gated."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import prepare_create, prepare_update


def causes(error: ApiError) -> set[tuple[str, str]]:
    return {(cause.field, cause.reason.removeprefix("FieldValue")) for cause in error.causes}


def put(document: Any, path: str, value: Any) -> None:
    *parents, last = path.split(".")
    for part in parents:
        document = document[int(part)] if part.isdecimal() else document.setdefault(part, {})
    document[last] = value


@pytest.mark.parametrize(
    ("source", "found"),
    [
        ({"iscsi": {"iqn": "x"}}, {("iscsi.targetPortal", "Required"), ("iscsi.iqn", "Invalid")}),
        ({"fc": {}}, {("fc.targetWWNs", "Required")}),
        ({"rbd": {"monitors": ["m"]}}, {("rbd.image", "Required")}),
        ({"azureFile": {"secretName": "s"}}, {("azureFile.shareName", "Required")}),
        ({"gcePersistentDisk": {}}, {("persistentDisk.pdName", "Required")}),
        ({"csi": {"driver": "A_B"}}, {("csi.driver", "Invalid")}),
        ({"image": {"reference": "x", "pullPolicy": "Maybe"}}, {("image.pullPolicy", "NotSupported")}),
        (
            {"ephemeral": {"volumeClaimTemplate": {"spec": {"accessModes": ["ReadWriteOnce"]}}}},
            {("ephemeral.volumeClaimTemplate.spec.resources[storage]", "Required")},
        ),
        (
            {"projected": {"sources": [{"serviceAccountToken": {"path": "t"}}, {"downwardAPI": {"items": [
                {"path": "t", "fieldRef": {"fieldPath": "metadata.name"}}]}}]}},
            {("projected.sources[0].serviceAccountToken", "Forbidden")},
        ),
    ],
)  # fmt: skip
def test_a_volume_says_what_its_source_needs(client: Any, pod: Any, source: Any, found: set[tuple[str, str]]) -> None:
    pod["spec"]["volumes"] = [{"name": "v", **source}]
    resource, decoded, _ = client.decode(pod)
    with pytest.raises(ApiError) as refused:
        prepare_create(resource, decoded, client.context)
    assert causes(refused.value) == {(f"spec.volumes[0].{path}", reason) for path, reason in found}


@pytest.mark.parametrize(
    ("place", "value", "fault"),
    [
        ("spec.securityContext.seccompProfile", {"type": "Localhost"},
         ("spec.securityContext.seccompProfile.localhostProfile", "Required")),
        ("spec.securityContext.appArmorProfile", {"type": "X"}, ("spec.securityContext.appArmorProfile.type", "NotSupported")),
        ("spec.securityContext.sysctls", [{"name": "Net.X", "value": "1"}], ("spec.securityContext.sysctls[0].name", "Invalid")),
        ("spec.containers.0.securityContext.procMount", "Unmasked", ("spec.containers[0].securityContext.procMount", "Invalid")),
        ("spec.os", {"name": "beos"}, ("spec.os", "NotSupported")),
        ("spec.containers.0.resizePolicy", [{"resourceName": "disk", "restartPolicy": "NotRequired"}],
         ("spec.containers[0].resizePolicy", "NotSupported")),
        ("spec.containers.0.volumeDevices", [{"name": "v", "devicePath": "/dev/x"}],
         ("spec.containers[0].volumeDevices[0].name", "Invalid")),
        ("spec.containers.0.volumeMounts", [{"name": "v", "mountPath": "/x", "mountPropagation": "Bidirectional"}],
         ("spec.containers[0].volumeMounts.mountPropagation", "Forbidden")),
        ("spec.containers.0.volumeMounts", [{"name": "v", "mountPath": "/x", "recursiveReadOnly": "Enabled"}],
         ("spec.containers[0].volumeMounts.recursiveReadOnly", "Forbidden")),
        ("spec.topologySpreadConstraints", [{"maxSkew": 1, "topologyKey": "z", "whenUnsatisfiable": "ScheduleAnyway",
         "minDomains": 2}],
         ("spec.topologySpreadConstraints[0].minDomains", "Invalid")),
        ("spec.resourceClaims", [{"name": "c"}], ("spec.resourceClaims[0]", "Invalid")),
    ],
)  # fmt: skip
def test_an_error_in_a_pod_is_reported_with_its_path(
    client: Any, pod: Any, place: str, value: Any, fault: tuple[str, str]
) -> None:
    pod["spec"]["volumes"] = [{"name": "v", "emptyDir": {}}]
    put(pod, place, value)
    resource, decoded, _ = client.decode(pod)
    with pytest.raises(ApiError) as refused:
        prepare_create(resource, decoded, client.context)
    assert causes(refused.value) == {fault}


AMOUNTS = {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"cpu": "1"}}


@pytest.mark.parametrize(
    ("place", "value", "fault"),
    [
        ("spec.containers.0.resources", {"requests": {"cpu": "200m", "memory": "64Mi"}, "limits": {"cpu": "1"}}, None),
        ("spec.containers.0.resources", {"requests": {"cpu": "100m"}, "limits": {"cpu": "1"}},
         ("spec.containers[0].resources.requests", "Forbidden")),
        ("spec.containers.0.resources", {**AMOUNTS, "requests": {**AMOUNTS["requests"], "ephemeral-storage": "1"}},
         ("spec.containers[0].resources.requests", "Forbidden")),
        ("spec.containers.0.resources", {"requests": {"cpu": "2", "memory": "64Mi"}, "limits": {"cpu": "1"}},
         ("spec.containers[0].resources.requests", "Invalid")),
        ("spec.containers.0.resources",
         {"requests": {"cpu": "1", "memory": "64Mi"}, "limits": {"cpu": "1", "memory": "64Mi"}}, ("spec", "Invalid")),
        ("spec.initContainers.0.resources.limits.cpu", "2", None),
        ("spec.resources", {"requests": {"cpu": "1"}}, None),
        ("spec.resources", {"requests": {"cpu": "1m"}}, ("spec.resources.requests[cpu]", "Invalid")),
        ("spec.resources", {"limits": {"cpu": "900m"}}, ("spec.resources.containers[0][cpu].limits", "Invalid")),
        ("spec.resources", {"requests": {"hugepages-2Mi": "2Mi"}}, ("spec.resources.requests", "Forbidden")),
        ("spec.containers.0.name", "other", ("spec.containers[0].name", "Forbidden")),
        ("spec.initContainers", [], ("spec.initContainers", "Forbidden")),
        ("spec.containers.0.resizePolicy", [{"resourceName": "cpu", "restartPolicy": "NotRequired"}], ("spec", "Forbidden")),
    ],
)  # fmt: skip
def test_a_resize_changes_amounts_and_nothing_else(
    client: Any, pod: Any, place: str, value: Any, fault: tuple[str, str] | None
) -> None:
    pod["spec"]["containers"][0]["resources"] = copy.deepcopy(AMOUNTS)
    guaranteed = {kind: {"cpu": "100m", "memory": "64Mi"} for kind in ("requests", "limits")}
    pod["spec"]["initContainers"] = [{"name": "init", "image": "i", "resources": guaranteed}]
    stored = client.create(pod)
    requested = copy.deepcopy(stored)
    put(requested, place, value)
    if fault is None:
        warnings = prepare_update(client.resource(stored), requested, stored, client.context, subresource="resize")
        assert requested["metadata"]["generation"] == 2
        assert warnings == []
        return
    with pytest.raises(ApiError) as refused:
        prepare_update(client.resource(stored), requested, stored, client.context, subresource="resize")
    assert fault in causes(refused.value)


def test_an_update_of_resources_points_to_the_resize_subresource(client: Any, pod: Any) -> None:
    stored = client.create(pod)
    requested = copy.deepcopy(stored)
    requested["spec"]["containers"][0]["resources"] = copy.deepcopy(AMOUNTS)
    with pytest.raises(ApiError, match="in place with `--subresource resize`"):
        prepare_update(client.resource(stored), requested, stored, client.context)


def test_a_gated_pod_may_be_kept_to_fewer_nodes(client: Any, pod: Any) -> None:
    pod["spec"] |= {"schedulingGates": [{"name": "example.com/wait"}], "nodeSelector": {"a": "b"}}
    stored = client.create(pod)
    resource = client.resource(stored)
    narrowed = copy.deepcopy(stored)
    narrowed["spec"]["nodeSelector"] = {"a": "b", "c": "d"}
    narrowed["spec"]["affinity"] = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{"matchExpressions": [{"key": "x", "operator": "Exists"}]}]}}}  # fmt: skip
    prepare_update(resource, narrowed, stored, client.context)
    widened = copy.deepcopy(stored)
    widened["spec"].pop("nodeSelector")
    with pytest.raises(ApiError, match=r"only additions to spec\.nodeSelector"):
        prepare_update(resource, widened, stored, client.context)
    free = copy.deepcopy(stored)
    del free["spec"]["schedulingGates"]
    later = copy.deepcopy(free)
    later["spec"]["nodeSelector"] = {"a": "b", "c": "d"}
    with pytest.raises(ApiError, match="these differ: nodeSelector"):
        prepare_update(resource, later, free, client.context)


def test_a_negative_grace_period_is_one_second_in_an_update_too(client: Any, pod: Any) -> None:
    pod["spec"]["terminationGracePeriodSeconds"] = -1
    stored = client.create(pod)
    resource, update, _ = client.decode({**stored, "spec": {**stored["spec"], "terminationGracePeriodSeconds": -1}})
    prepare_update(resource, update, stored, client.context)
    assert update["spec"]["terminationGracePeriodSeconds"] == 1


def test_pod_level_resources_below_those_of_the_containers_get_a_warning(client: Any, pod: Any) -> None:
    pod["spec"]["containers"][0]["resources"] = {"requests": {"memory": "2Gi"}}
    pod["spec"]["resources"] = {"requests": {"memory": "1Gi"}}
    resource, decoded, _ = client.decode(pod)
    (warning,) = prepare_create(resource, decoded, client.context)
    assert "must be greater than or equal to aggregate container requests of 2Gi" in warning


def test_a_container_with_a_resource_claim_can_be_resized_but_keeps_the_claim(client: Any, pod: Any) -> None:
    pod["spec"]["resourceClaims"] = [{"name": "gpu", "resourceClaimName": "gpu"}]
    pod["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1"}, "claims": [{"name": "gpu"}]}
    stored = client.create(pod)
    resized, unclaimed = copy.deepcopy(stored), copy.deepcopy(stored)
    put(resized, "spec.containers.0.resources.requests.cpu", "2")
    prepare_update(client.resource(stored), resized, stored, client.context, subresource="resize")
    del unclaimed["spec"]["containers"][0]["resources"]["claims"]
    with pytest.raises(ApiError, match="only cpu and memory resources are mutable"):
        prepare_update(client.resource(stored), unclaimed, stored, client.context, subresource="resize")
