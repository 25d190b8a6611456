"""Each kind: what a valid one is, what is wrong with others and where, what may not change.

A manifest per kind, and cases that change one place of it. `None` removes the place. The faults are those that Kubernetes'
validation finds: path and reason.
"""

from __future__ import annotations

import copy
from contextlib import nullcontext
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import REGISTRY, prepare_create, prepare_update
from steersman_control.registry.schemas import compile_check
from tests.unit.control.registry.manifests import BODIES, ONCE_SPEC, manifest, put


def causes(error: ApiError) -> set[tuple[str, str]]:
    return {(cause.field, cause.reason.removeprefix("FieldValue")) for cause in error.causes}


@pytest.mark.parametrize("kind", BODIES)
def test_a_plain_manifest_is_taken_shown_and_kept_by_an_update(client: Any, kind: str) -> None:
    stored = client.create(manifest(kind))
    resource = client.resource(stored)
    if kind != "HorizontalPodAutoscaler":  # its status has a null, as Kubernetes' has
        assert compile_check(resource.schema)(stored)
    cells = resource.row(stored, client.now)
    assert len(cells) == len(resource.columns)
    assert cells[0] == "a"
    _, again, _ = client.decode(manifest(kind))
    if "finalizers" in stored["metadata"]:
        # A client that leaves them out takes them away.
        again["metadata"]["finalizers"] = stored["metadata"]["finalizers"]
    again["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"]
    if kind != "Job":  # its selector was made for it
        prepare_update(resource, again, stored, client.context)
        assert again == stored


INVALID: list[tuple[str, str, Any, set[tuple[str, str]]]] = [
    ("ReplicationController", "spec.selector", {"x": "b"}, {("spec.template.metadata.labels", "Invalid")}),
    ("ReplicationController", "spec.template.metadata.labels", None, {("spec.selector", "Required")}),
    ("ReplicationController", "spec.template.spec.restartPolicy", "Never",
     {("spec.template.spec.restartPolicy", "NotSupported")}),
    ("ReplicationController", "spec.replicas", -1, {("spec.replicas", "Invalid")}),
    ("PodTemplate", "template.spec.containers", [], {("template.spec.containers", "Required")}),
    ("Endpoints", "subsets.0.addresses", [], {("subsets[0]", "Required")}),
    ("Endpoints", "subsets.0.addresses.0.ip", "127.0.0.1", {("subsets[0].addresses[0].ip", "Invalid")}),
    ("Endpoints", "subsets.0.addresses.0.ip", "here", {("subsets[0].addresses[0].ip", "Invalid")}),
    ("Endpoints", "subsets.0.ports", [{"port": 1}, {"port": 2, "name": "b"}], {("subsets[0].ports[0].name", "Required")}),
    ("Endpoints", "subsets.0.ports.0.protocol", "X", {("subsets[0].ports[0].protocol", "NotSupported")}),
    ("PersistentVolume", "spec.capacity", None, {("spec.capacity", "Required")}),
    ("PersistentVolume", "spec.capacity", {"cpu": "1"}, {("spec.capacity", "NotSupported")}),
    ("PersistentVolume", "spec.accessModes", ["Any"], {("spec.accessModes", "NotSupported")}),
    ("PersistentVolume", "spec.accessModes", None, {("spec.accessModes", "Required")}),
    ("PersistentVolume", "spec.hostPath", None, {("spec", "Required")}),
    ("PersistentVolume", "spec.nfs", {"server": "s", "path": "/p"}, {("spec.nfs", "Forbidden")}),
    ("PersistentVolume", "spec.hostPath.path", "/a/../b", {("spec.hostPath.path", "Invalid")}),
    ("PersistentVolume", "spec.persistentVolumeReclaimPolicy", "Keep", {("spec.persistentVolumeReclaimPolicy", "NotSupported")}),
    ("PersistentVolume", "spec.volumeMode", "Tape", {("spec.volumeMode", "NotSupported")}),
    ("PersistentVolumeClaim", "spec.accessModes", None, {("spec.accessModes", "Required")}),
    ("PersistentVolumeClaim", "spec.accessModes", ["ReadWriteOncePod", "ReadOnlyMany"], {("spec.accessModes", "Forbidden")}),
    ("PersistentVolumeClaim", "spec.resources", {}, {("spec.resources[storage]", "Required")}),
    ("PersistentVolumeClaim", "spec.resources.requests.storage", "0", {("spec.resources[storage]", "Invalid")}),
    ("PersistentVolumeClaim", "spec.dataSource", {"kind": "X", "name": "n"},
     {("spec.dataSource", "Invalid"), ("spec.dataSourceRef", "Invalid")}),
    ("ResourceQuota", "spec.hard.pods", "1.5", {("spec.hard[pods]", "Invalid")}),
    ("ResourceQuota", "spec.hard.cpu", "-1", {("spec.hard[cpu]", "Invalid")}),
    ("ResourceQuota", "spec.hard.gpus", "1", {("spec.hard[gpus]", "Invalid")}),
    ("ResourceQuota", "spec.scopes", ["BestEffort"], {("spec.scopes", "Invalid")}),
    ("ResourceQuota", "spec.scopes", ["Terminating", "NotTerminating"], {("spec.scopes", "Invalid")}),
    ("ResourceQuota", "spec.scopeSelector", {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In"}]},
     {("spec.scopeSelector.matchExpressions[0].values", "Required")}),
    ("LimitRange", "spec.limits.0.max", {"cpu": "500m"},
     {("spec.limits[0].default[cpu]", "Invalid"), ("spec.limits[0].defaultRequest[cpu]", "Invalid")}),
    ("LimitRange", "spec.limits.0.type", None, {("spec.limits[0].type", "Required")}),
    ("LimitRange", "spec.limits.0.type", "Pod", {("spec.limits[0].default", "Forbidden")}),
    ("LimitRange", "spec.limits.0", {"type": "PersistentVolumeClaim"}, {("spec.limits[0].limits", "Required")}),
    ("LimitRange", "spec.limits.0.maxLimitRequestRatio", {"cpu": "500m"},
     {("spec.limits[0].maxLimitRequestRatio[cpu]", "Invalid")}),
    ("StatefulSet", "spec.selector", {}, {("spec.selector", "Invalid")}),
    ("StatefulSet", "spec.podManagementPolicy", "Any", {("spec.podManagementPolicy", "Invalid")}),
    ("StatefulSet", "spec.updateStrategy", {"type": "OnDelete", "rollingUpdate": {"partition": 1}},
     {("spec.updateStrategy.rollingUpdate", "Invalid")}),
    ("StatefulSet", "spec.updateStrategy", {"type": "Any"}, {("spec.updateStrategy", "Invalid")}),
    ("StatefulSet", "spec.volumeClaimTemplates", [{"spec": {"resources": {"requests": {"storage": "1Gi"}}}}],
     {("spec.volumeClaimTemplates[0].metadata.name", "Required"), ("spec.volumeClaimTemplates[0].spec.accessModes", "Required")}),
    ("StatefulSet", "spec.ordinals", {"start": -1}, {("spec.ordinals.start", "Invalid")}),
    ("StatefulSet", "spec.template.spec.activeDeadlineSeconds", 5, {("spec.template.spec.activeDeadlineSeconds", "Forbidden")}),
    ("DaemonSet", "spec.updateStrategy", {"rollingUpdate": {"maxUnavailable": 0}},
     {("spec.updateStrategy.rollingUpdate.maxUnavailable", "Required")}),
    ("DaemonSet", "spec.updateStrategy", {"rollingUpdate": {"maxSurge": 1}},
     {("spec.updateStrategy.rollingUpdate.maxSurge", "Invalid")}),
    ("DaemonSet", "spec.template.spec.restartPolicy", "Never", {("spec.template.spec.restartPolicy", "NotSupported")}),
    ("ControllerRevision", "revision", -1, {("revision", "Invalid")}),
    ("ControllerRevision", "data", None, {("data", "Required")}),
    ("Job", "spec.completions", -1, {("spec.completions", "Invalid")}),
    ("Job", "spec.template.spec.restartPolicy", "Always", {("spec.template.spec.restartPolicy", "Required")}),
    ("Job", "spec", {"completionMode": "Indexed", "parallelism": 2, "template": {"spec": ONCE_SPEC}},
     {("spec.completions", "Required")}),
    ("Job", "spec.backoffLimitPerIndex", 1, {("spec.backoffLimitPerIndex", "Invalid")}),
    ("Job", "spec.selector", {"matchLabels": {"a": "b"}},
     {("spec.template.metadata.labels", "Invalid"), ("spec.selector", "Invalid")}),
    ("Job", "spec.podFailurePolicy", {"rules": [{"action": "FailJob"}]}, {("spec.podFailurePolicy.rules[0]", "Invalid")}),
    ("Job", "spec.podFailurePolicy", {"rules": [{"action": "FailJob", "onExitCodes": {"operator": "In", "values": [0]}}]},
     {("spec.podFailurePolicy.rules[0].onExitCodes.values[0]", "Invalid")}),
    ("Job", "spec.successPolicy", {"rules": [{"succeededCount": 1}]}, {("spec.successPolicy", "Invalid")}),
    ("Job", "spec.managedBy", "me", {("spec.managedBy", "Invalid")}),
    ("CronJob", "spec.schedule", "", {("spec.schedule", "Required")}),
    ("CronJob", "spec.schedule", "61 * * * *", {("spec.schedule", "Invalid")}),
    ("CronJob", "spec.schedule", "TZ=UTC 0 * * * *", {("spec.schedule", "Invalid")}),
    ("CronJob", "spec.timeZone", "Mars/Base", {("spec.timeZone", "Invalid")}),
    ("CronJob", "spec.concurrencyPolicy", "Maybe", {("spec.concurrencyPolicy", "NotSupported")}),
    ("CronJob", "spec.startingDeadlineSeconds", -1, {("spec.startingDeadlineSeconds", "Invalid")}),
    ("CronJob", "metadata.name", "a" * 53, {("metadata.name", "Invalid")}),
    ("CronJob", "spec.jobTemplate.spec.manualSelector", True, {("spec.jobTemplate.spec.manualSelector", "NotSupported")}),
    ("HorizontalPodAutoscaler", "spec.maxReplicas", None, {("spec.maxReplicas", "Invalid")}),
    ("HorizontalPodAutoscaler", "spec.minReplicas", 6, {("spec.maxReplicas", "Invalid")}),
    ("HorizontalPodAutoscaler", "spec.minReplicas", 0,
     {("spec.minReplicas", "Invalid"), ("spec.metrics", "Forbidden")}),
    ("HorizontalPodAutoscaler", "spec.scaleTargetRef.name", "a/b", {("spec.scaleTargetRef.name", "Invalid")}),
    ("HorizontalPodAutoscaler", "spec.metrics", [{"type": "Pods"}], {("spec.metrics[0].pods", "Required")}),
    ("HorizontalPodAutoscaler", "spec.metrics", [{"type": "Resource", "resource": {"name": "cpu",
     "target": {"type": "Utilization"}}}],
     {("spec.metrics[0].resource.target.averageUtilization", "Required")}),
    ("HorizontalPodAutoscaler", "spec.behavior", {"scaleUp": {"policies": [{"type": "Pods", "value": 0, "periodSeconds": 1801}]}},
     {("spec.behavior.scaleUp.policies[0].value", "Invalid"), ("spec.behavior.scaleUp.policies[0].periodSeconds", "Invalid")}),
    ("PodDisruptionBudget", "spec.maxUnavailable", 1, {("spec", "Invalid")}),
    ("PodDisruptionBudget", "spec.minAvailable", "101%", {("spec.minAvailable", "Invalid")}),
    ("PodDisruptionBudget", "spec.minAvailable", "some", {("spec.minAvailable", "Invalid")}),
    ("PodDisruptionBudget", "spec.unhealthyPodEvictionPolicy", "X", {("spec.unhealthyPodEvictionPolicy", "NotSupported")}),
    ("Ingress", "spec.rules", [], {("spec", "Invalid")}),
    ("Ingress", "spec.rules.0.host", "10.0.0.1", {("spec.rules[0].host", "Invalid")}),
    ("Ingress", "spec.rules.0.host", "*.*.example", {("spec.rules[0].host", "Invalid")}),
    ("Ingress", "spec.rules.0.http.paths.0.path", "x", {("spec.rules[0].http.paths[0].path", "Invalid")}),
    ("Ingress", "spec.rules.0.http.paths.0.path", "/a//b", {("spec.rules[0].http.paths[0].path", "Invalid")}),
    ("Ingress", "spec.rules.0.http.paths.0.pathType", None, {("spec.rules[0].http.paths[0].pathType", "Required")}),
    ("Ingress", "spec.rules.0.http.paths.0.backend", {}, {("spec.rules[0].http.paths[0].backend", "Invalid")}),
    ("Ingress", "spec.rules.0.http.paths.0.backend.service.port", {}, {("spec.rules[0].http.paths[0].backend", "Required")}),
    ("IngressClass", "spec.controller", "plain", {("spec.controller", "Invalid")}),
    ("IngressClass", "spec.parameters.scope", "Namespace", {("spec.parameters.namespace", "Required")}),
    ("NetworkPolicy", "spec.egress.0.to.0", {}, {("spec.egress[0].to[0]", "Required")}),
    ("NetworkPolicy", "spec.egress.0.to.0.podSelector", {}, {("spec.egress[0].to[0]", "Forbidden")}),
    ("NetworkPolicy", "spec.egress.0.to.0.ipBlock.except", ["11.0.0.0/24"],
     {("spec.egress[0].to[0].ipBlock.except[0]", "Invalid")}),
    ("NetworkPolicy", "spec.egress.0.ports.0.endPort", 50, {("spec.egress[0].ports[0].endPort", "Invalid")}),
    ("NetworkPolicy", "spec.policyTypes", ["Both"], {("spec.policyTypes[0]", "NotSupported")}),
    ("StorageClass", "provisioner", None, {("provisioner", "Required")}),
    ("StorageClass", "reclaimPolicy", "Recycle", {("reclaimPolicy", "NotSupported")}),
    ("StorageClass", "volumeBindingMode", "Later", {("volumeBindingMode", "NotSupported")}),
    ("CSIDriver", "spec.fsGroupPolicy", "X", {("spec.fsGroupPolicy", "NotSupported")}),
    ("CSIDriver", "spec.tokenRequests", [{"audience": "a"}, {"audience": "a"}],
     {("spec.tokenRequests[1].audience", "Duplicate")}),
    ("CSINode", "spec.drivers.0.nodeID", None, {("spec.drivers[0].nodeID", "Required")}),
    ("VolumeAttachment", "spec.source", {}, {("spec.source", "Required")}),
    ("VolumeAttachment", "spec.attacher", None, {("spec.attacher", "Required")}),
    ("VolumeAttributesClass", "parameters", None, {("parameters", "Required")}),
    ("PriorityClass", "value", 1_000_000_001, {("value", "Forbidden")}),
    ("PriorityClass", "metadata.name", "system-mine", {("metadata.name", "Forbidden")}),
    ("PriorityClass", "preemptionPolicy", "X", {("preemptionPolicy", "NotSupported")}),
    ("RuntimeClass", "handler", None, {("handler", "Required")}),
    ("CSIStorageCapacity", "capacity", "-1", {("capacity", "Invalid")}),
    ("FlowSchema", "spec.matchingPrecedence", -1, {("spec.matchingPrecedence", "Invalid")}),
    ("FlowSchema", "spec.rules.0.subjects.0.kind", "Group",
     {("spec.rules[0].subjects[0].user", "Forbidden"), ("spec.rules[0].subjects[0].group.name", "Required")}),
    ("FlowSchema", "spec.rules.0.resourceRules.0.verbs", ["*", "get"], {("spec.rules[0].resourceRules[0].verbs", "Invalid")}),
    ("FlowSchema", "spec.rules.0.resourceRules", [], {("spec.rules[0]", "Required")}),
    ("PriorityLevelConfiguration", "spec.type", "Exempt", {("spec.limited", "Forbidden")}),
    ("PriorityLevelConfiguration", "spec.limited.limitResponse.queuing.handSize", 5,
     {("spec.limited.limitResponse.queuing.handSize", "Invalid")}),
    ("PriorityLevelConfiguration", "spec.limited.limitResponse.queuing", {"queues": 512, "handSize": 8},
     {("spec.limited.limitResponse.queuing.handSize", "Invalid")}),
    ("ServiceCIDR", "spec.cidrs", ["10.1.0.1/24"], {("spec.cidrs[0]", "Invalid")}),
    ("ServiceCIDR", "spec.cidrs", ["10.1.0.0/24", "10.2.0.0/24"], {("spec.cidrs", "Invalid")}),
    ("DeviceClass", "spec.selectors.0.cel.expression", "device.drive", {("spec.selectors[0].cel.expression", "Invalid")}),
    ("ResourceClaim", "spec.devices.requests.0.exactly.count", -1, {("spec.devices.requests[0].exactly.count", "Invalid")}),
    ("ResourceClaim", "spec.devices.requests.0.exactly", None, {("spec.devices.requests[0]", "Invalid")}),
    ("ResourceClaim", "spec.devices.constraints.0.requests", ["s"], {("spec.devices.constraints[0].requests[0]", "Invalid")}),
    ("ResourceSlice", "spec.allNodes", True, {("spec", "Invalid")}),
    ("ResourceSlice", "spec.devices", [{"name": "a"}, {"name": "a"}], {("spec.devices[1].name", "Duplicate")}),
    ("DeviceTaintRule", "spec.taint.effect", "Never", {("spec.taint.effect", "NotSupported")}),
    ("RuntimeClass", "overhead", {"podFixed": {"cpus": "1"}}, {("overhead.podFixed.limits[cpus]", "Invalid")}),
]  # fmt: skip


@pytest.mark.parametrize(("kind", "place", "value", "found"), INVALID, ids=lambda v: v if isinstance(v, str) else "")
def test_an_error_is_reported_with_its_path(
    client: Any, kind: str, place: str, value: Any, found: set[tuple[str, str]]
) -> None:
    document = manifest(kind)
    put(document, place, value)
    resource, decoded, _ = client.decode(document)
    with pytest.raises(ApiError) as refused:
        prepare_create(resource, decoded, client.context)
    assert refused.value.code == 422
    assert causes(refused.value) == found


def test_a_flow_schemas_precedence_of_zero_is_not_set(client: Any) -> None:
    document = manifest("FlowSchema")
    put(document, "spec.matchingPrecedence", 0)  # as Go's JSON has it
    _, decoded, _ = client.decode(document)
    assert decoded["spec"]["matchingPrecedence"] == 1000


IMMUTABLE: list[tuple[str, str, Any, tuple[str, str]]] = [
    ("PersistentVolume", "spec.hostPath.path", "/other", ("spec.persistentvolumesource", "Forbidden")),
    ("PersistentVolume", "spec.volumeMode", "Block", ("volumeMode", "Invalid")),
    ("PersistentVolumeClaim", "spec.accessModes", ["ReadOnlyMany"], ("spec", "Forbidden")),
    ("ResourceQuota", "spec.scopes", ["NotTerminating"], ("spec.scopes", "Invalid")),
    ("StatefulSet", "spec.serviceName", "b", ("spec", "Forbidden")),
    ("DaemonSet", "spec.selector", {"matchLabels": {"x": "a", "y": "b"}}, ("spec.selector", "Invalid")),
    ("ControllerRevision", "data", {"a": 2}, ("data", "Invalid")),
    ("Job", "spec.completions", 2, ("spec.completions", "Invalid")),
    ("Job", "spec.template.spec.containers.0.image", "y", ("spec.template", "Invalid")),
    ("IngressClass", "spec.controller", "example.com/d", ("spec.controller", "Invalid")),
    ("StorageClass", "provisioner", "example.com/q", ("provisioner", "Invalid")),
    ("StorageClass", "parameters", {"a": "b"}, ("parameters", "Invalid")),
    ("CSIDriver", "spec.attachRequired", False, ("spec.attachRequired", "Invalid")),
    ("CSINode", "spec.drivers.0.nodeID", "m", ("spec.drivers[0]", "Invalid")),
    ("VolumeAttachment", "spec.nodeName", "m", ("spec", "Invalid")),
    ("PriorityClass", "value", 11, ("value", "Forbidden")),
    ("RuntimeClass", "handler", "kata", ("handler", "Invalid")),
    ("CSIStorageCapacity", "storageClassName", "slow", ("storageClassName", "Invalid")),
    ("ServiceCIDR", "spec.cidrs", ["10.2.0.0/24"], ("spec.cidrs", "Invalid")),
    ("ResourceClaim", "spec.devices", {}, ("spec", "Invalid")),
    ("ResourceSlice", "spec.driver", "e.example", ("spec.driver", "Invalid")),
]


@pytest.mark.parametrize(("kind", "place", "value", "found"), IMMUTABLE, ids=lambda v: v if isinstance(v, str) else "")
def test_what_may_not_change_is_refused(client: Any, kind: str, place: str, value: Any, found: tuple[str, str]) -> None:
    stored = client.create(manifest(kind))
    changed = copy.deepcopy(stored)
    put(changed, place, value)
    with pytest.raises(ApiError) as refused:
        prepare_update(client.resource(stored), changed, stored, client.context)
    assert found in causes(refused.value)


def test_a_generation_counts_changes_of_the_spec(client: Any) -> None:
    for kind in ("StatefulSet", "DaemonSet", "Ingress", "NetworkPolicy", "PodDisruptionBudget", "CronJob"):
        stored = client.create(manifest(kind))
        assert stored["metadata"]["generation"] == 1
        changed = copy.deepcopy(stored)
        place = {
            "StatefulSet": "spec.replicas",
            "DaemonSet": "spec.minReadySeconds",
            "Ingress": "spec.ingressClassName",
            "NetworkPolicy": "spec.policyTypes",
            "PodDisruptionBudget": "spec.minAvailable",
            "CronJob": "spec.suspend",
        }[kind]
        value = {"Ingress": "c", "NetworkPolicy": ["Egress"], "CronJob": True}.get(kind, 3)
        put(changed, place, value)
        prepare_update(client.resource(stored), changed, stored, client.context)
        assert changed["metadata"]["generation"] == 2, kind


@pytest.mark.parametrize("kind", ["HorizontalPodAutoscaler", "PersistentVolumeClaim"])
def test_kubernetes_counts_no_generations_of_some_kinds(client: Any, kind: str) -> None:
    assert "generation" not in client.create(manifest(kind))["metadata"]


def test_a_job_is_given_what_its_pods_are_known_by(client: Any) -> None:
    job = client.create(manifest("Job"))
    labels = {
        "batch.kubernetes.io/controller-uid": "uid-1",
        "batch.kubernetes.io/job-name": "a",
        "controller-uid": "uid-1",
        "job-name": "a",
    }
    assert job["spec"]["selector"] == {"matchLabels": {"batch.kubernetes.io/controller-uid": "uid-1"}}
    assert job["spec"]["template"]["metadata"]["labels"] == labels
    assert job["metadata"]["labels"] == labels
    assert {key: job["spec"][key] for key in ("completions", "parallelism", "backoffLimit", "completionMode")} == {
        "completions": 1,
        "parallelism": 1,
        "backoffLimit": 6,
        "completionMode": "NonIndexed",
    }
    changed = copy.deepcopy(job)
    changed["spec"]["parallelism"] = 3
    prepare_update(client.resource(job), changed, job, client.context)  # may change, as suspend may


def test_short_names_and_groups_lead_to_the_kinds() -> None:
    for name, kind in {
        "rc": "ReplicationController",
        "ep": "Endpoints",
        "sa": "ServiceAccount",
        "pv": "PersistentVolume",
        "pvc": "PersistentVolumeClaim",
        "quota": "ResourceQuota",
        "limits": "LimitRange",
        "cs": "ComponentStatus",
        "sts": "StatefulSet",
        "ds": "DaemonSet",
        "cj": "CronJob",
        "hpa": "HorizontalPodAutoscaler",
        "pdb": "PodDisruptionBudget",
        "ing": "Ingress",
        "netpol": "NetworkPolicy",
        "sc": "StorageClass",
        "pc": "PriorityClass",
        "ev": "Event",
    }.items():
        assert REGISTRY.find(name=name).kind == kind
    shown = {r.plural for r in REGISTRY.resources if "all" in r.categories}
    assert shown == {
        "pods",
        "replicationcontrollers",
        "services",
        "daemonsets",
        "deployments",
        "replicasets",
        "statefulsets",
        "horizontalpodautoscalers",
        "cronjobs",
        "jobs",
    }


def test_a_v1_autoscaler_is_made_without_a_status(client: Any) -> None:
    """Nobody may set the annotations in which v1 shows a v2 status."""
    prefix = "autoscaling.alpha.kubernetes.io/"
    made = client.create(
        {
            "apiVersion": "autoscaling/v1",
            "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "h", "annotations": {f"{prefix}conditions": "[]", "mine": "1"}},
            "spec": {"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}},
        }
    )
    assert made["metadata"]["annotations"] == {"mine": "1"}


@pytest.mark.parametrize(("active", "suspended", "may"), [(0, "True", True), (1, "True", False), (0, "False", False)])
def test_a_job_that_ran_is_resized_once_it_is_suspended(client, active, suspended, may):
    job = client.create(manifest("Job"))
    job["spec"]["suspend"] = True
    conditions = [{"type": "Suspended", "status": suspended}]
    job["status"] = {"startTime": "2026-01-01T00:00:00Z", "active": active, "conditions": conditions}
    changed = copy.deepcopy(job)
    changed["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "2"}}
    with nullcontext() if may else pytest.raises(ApiError, match="immutable"):
        prepare_update(client.resource(job), changed, job, client.context)


def test_a_webhook_may_have_an_empty_path(client):
    called = {"service": {"name": "hook", "namespace": "default", "path": ""}}
    hook = {"name": "a.example.com", "clientConfig": called, "sideEffects": "None", "admissionReviewVersions": ["v1"]}
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    assert client.create({**kind, "metadata": {"name": "hook"}, "webhooks": [hook]})["metadata"]["uid"]


@pytest.mark.parametrize(
    ("kind", "place", "value"),
    [
        ("PodDisruptionBudget", "metadata.name", "maxUnavailable"),
        ("ServiceAccount", "imagePullSecrets", [{"name": "My_Key"}]),
    ],
)
def test_some_names_are_free(client, kind, place, value):
    document = manifest(kind)
    put(document, place, value)
    assert client.create(document)["metadata"]["uid"]


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("7", "7"),
        ("007", "7"),
        ("+7", "7"),
        ("0", "1"),
        ("-3", "1"),
        ("", "1"),
        ("not a label", "1"),
        ("\u0663", "1"),
        ("9" * 5000, "1"),
    ],
    ids=lambda text: text[:12],
)
def test_a_daemon_sets_template_generation_is_a_positive_number(client, given, stored):
    """Its pods get the value as a label, so other text could keep them from being created."""
    annotation = "deprecated.daemonset.template.generation"
    document = manifest("DaemonSet")
    document["metadata"]["annotations"] = {annotation: given}
    assert client.create(document)["metadata"]["annotations"] == {annotation: stored}


@pytest.mark.parametrize(("given", "count"), [(None, 0), ("7", 0), ("-3", 0), ("", 1), ("seven", 1), ("9" * 20, 1)])
def test_a_template_generation_that_kubernetes_refuses_gets_a_warning(client, given, count):
    annotation = "deprecated.daemonset.template.generation"
    document = manifest("DaemonSet")
    if given is not None:
        document["metadata"]["annotations"] = {annotation: given}
    resource, decoded, _ = client.decode(document)
    warnings = prepare_create(resource, decoded, client.context)
    assert len([warning for warning in warnings if annotation in warning]) == count
