"""What a create or update of each kind may contain and change, what raises its generation, and its warnings."""

from __future__ import annotations

import base64

import pytest

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import REFUSED_BY_KUBERNETES
from tests.unit.control.registry.kinds.examples import (
    ACCOUNT,
    AUTOSCALER,
    CLAIM,
    CLAIM_SPEC,
    CONTAINER,
    CREATED_AT,
    CRON_JOB,
    DEPLOYMENT,
    DRIVER,
    JOB,
    LEASE,
    LIMITS,
    NAMESPACE,
    NODE,
    POD,
    POLICY,
    PRIORITY,
    QUOTA,
    SECRET,
    SERVICE,
    SLICE,
    STATEFUL_SET,
    VOLUME,
    create,
    patched,
    update,
    with_spec,
)

CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
APPARMOR = "container.apparmor.security.beta.kubernetes.io/c"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
TERMS = f"spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms"


def annotations(key: str, value: str | None) -> Document:
    return {"metadata": {"annotations": {key: value}}}


def node_affinity(*keys: str) -> Document:
    term = {"matchExpressions": [{"key": key, "operator": "Exists"} for key in keys]}
    return {"spec": {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}}}}


def claim_template(**fields: object) -> Document:
    return {"spec": {"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM_SPEC, **fields}]}}


def secret(secret_type: str, data: dict[str, bytes]) -> Document:
    return SECRET | {
        "type": secret_type,
        "data": {key: base64.b64encode(value).decode() for key, value in data.items()},
    }


GATED = patched(with_spec(POD, schedulingGates=[{"name": "a"}]), node_affinity("a"))
FIELD_REF = {"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v2", "fieldPath": "metadata.name"}}}
POD_AFFINITY = {"podAffinity": {REQUIRED: [{"topologyKey": "a"}]}}
SNAPSHOT = {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "a"}

# A manifest, and the field that the error names.
INVALID = [
    (
        with_spec(POD, containers=[CONTAINER | {"env": [FIELD_REF]}]),
        "spec.containers[0].env[0].valueFrom.fieldRef.fieldPath",
    ),
    (with_spec(POLICY, ingress=[{"ports": [{"protocol": ""}]}]), "spec.ingress[0].ports[0].protocol"),
    (with_spec(AUTOSCALER, behavior={"scaleUp": {"policies": []}}), "spec.behavior.scaleUp.policies"),
    (SLICE | {"ports": [{"protocol": ""}]}, "ports[0].protocol"),
    (SLICE | {"ports": [{"appProtocol": "-"}]}, "ports[0].appProtocol"),
    (SLICE | {"endpoints": [{"addresses": ["169.254.0.1"]}]}, "endpoints[0].addresses[0]"),
    (
        SLICE | {"endpoints": [{"addresses": ["10.0.0.1"], "hints": {"forNodes": [{"name": "-1"}]}}]},
        "endpoints[0].hints.forNodes[0].name",
    ),
    (patched(STATEFUL_SET, {"metadata": {"name": "a.b"}}), "metadata.name"),
    (patched(with_spec(JOB, completionMode="Indexed", completions=1), {"metadata": {"name": "a.b"}}), "metadata.name"),
    (with_spec(SERVICE, ipFamilyPolicy=""), "spec.ipFamilyPolicy"),
    (with_spec(AUTOSCALER, scaleTargetRef={"apiVersion": "/v1"}), "spec.scaleTargetRef.apiVersion"),
    (with_spec(JOB, managedBy=""), "spec.managedBy"),
    (with_spec(JOB, completionMode=""), "spec.completionMode"),
    (with_spec(JOB, podReplacementPolicy=""), "spec.podReplacementPolicy"),
    (
        with_spec(JOB, completionMode="Indexed", completions=1, successPolicy={"rules": [{"succeededCount": 2}]}),
        "spec.successPolicy.rules[0].succeededCount",
    ),
    (with_spec(JOB, completionMode="Indexed", completions=100_001, backoffLimitPerIndex=1), "spec.maxFailedIndexes"),
    (with_spec(CRON_JOB, jobTemplate={"spec": {"selector": {}}}), "spec.jobTemplate.spec.selector"),
    (with_spec(CLAIM, dataSource=SNAPSHOT, dataSourceRef=SNAPSHOT | {"name": "b"}), "spec"),
    (with_spec(NAMESPACE, finalizers=["mine"]), "spec.finalizers"),
    (with_spec(LIMITS, limits=[{"type": "Node"}]), "spec.limits[0].type"),
    (with_spec(LIMITS, limits=[{"type": "Pod", "max": {"storage": "1"}}]), "spec.limits[0].max[storage]"),
    (
        with_spec(
            LIMITS, limits=[{"type": "Container", "default": {"a.io/b": "2"}, "defaultRequest": {"a.io/b": "1"}}]
        ),
        "spec.limits[0].defaultRequest[a.io/b]",
    ),
    (secret("kubernetes.io/ssh-auth", {"ssh-privatekey": b""}), "data[ssh-privatekey]"),
    (secret("kubernetes.io/dockercfg", {".dockercfg": b"[]"}), "data[.dockercfg]"),
]
# A manifest, a merge patch, and the field that the error names.
FORBIDDEN_CHANGES = [
    (SECRET, {"metadata": {"deletionTimestamp": CREATED_AT}}, "metadata.deletionTimestamp"),
    (SECRET, {"metadata": {"deletionGracePeriodSeconds": 5}}, "metadata.deletionGracePeriodSeconds"),
    (POD, annotations(APPARMOR, "unconfined"), f"metadata.annotations[{APPARMOR}]"),
    (with_spec(POD, nodeName="a"), {"spec": {"nodeName": None}}, "spec"),
    (GATED, node_affinity("b"), f"{TERMS}[0]"),
    (with_spec(JOB, suspend=True), {"spec": {"template": {"spec": {"affinity": POD_AFFINITY}}}}, "spec.template"),
    (CLAIM, annotations(CLASS_ANNOTATION, "fast"), f"metadata.annotations.{CLASS_ANNOTATION}"),
    (CLAIM, {"spec": {"volumeAttributesClassName": "fast"}}, "spec"),
    (
        with_spec(VOLUME, volumeAttributesClassName="a"),
        {"spec": {"volumeAttributesClassName": None}},
        "spec.volumeAttributesClassName",
    ),
    (with_spec(NODE, providerID="a"), {"spec": {"providerID": None}}, "spec.providerID"),
]
# A manifest, a merge patch, a path, and the value that is then stored there.
CHANGES = [
    (SECRET, {"metadata": {"generateName": "b"}}, "metadata.generateName", "b"),
    (GATED, node_affinity("a", "b"), "metadata.generation", 2),
    (QUOTA, {"spec": {"scopeSelector": {"matchExpressions": []}}}, "spec.scopeSelector", {}),
    (DRIVER, {}, "metadata.generation", None),
    (DRIVER, {"spec": {"podInfoOnMount": True}}, "metadata.generation", 1),
    (PRIORITY, {"description": "b"}, "metadata.generation", 1),
    (SLICE, {"metadata": {"labels": {"a": "b"}}}, "metadata.generation", 2),
    (
        SLICE,
        {"endpoints": [{"addresses": ["10.0.0.2"], "deprecatedTopology": {"a": "b"}}]},
        "endpoints",
        [{"addresses": ["10.0.0.2"], "conditions": {}}],
    ),
    (STATEFUL_SET, claim_template(apiVersion="v2"), "metadata.generation", 1),
    (STATEFUL_SET, {"spec": {"revisionHistoryLimit": -1}}, "spec.revisionHistoryLimit", -1),
    (ACCOUNT, {"secrets": [{"name": "a", "namespace": "b"}]}, "secrets", [{"name": "a"}]),
    (with_spec(NAMESPACE, finalizers=["a.io/b"]), {}, "spec.finalizers", ["a.io/b", "kubernetes"]),
    (SERVICE, {"spec": {"type": "ExternalName", "externalName": "a"}}, "spec.internalTrafficPolicy", None),
    (with_spec(CLAIM, volumeName="b"), {"spec": {"storageClassName": "c"}}, "spec.storageClassName", "c"),
    (
        VOLUME,
        {"spec": {"csi": {"controllerExpandSecretRef": {"name": "a", "namespace": "b"}}}},
        "spec.csi.controllerExpandSecretRef.name",
        "a",
    ),
    (with_spec(CLAIM, dataSourceRef={"apiGroup": "a.io", "kind": "B", "name": "c"}), {}, "spec.dataSource.kind", "B"),
]
# A manifest, and a part of its only warning.
WARNINGS = [
    (
        secret("kubernetes.io/tls", {"tls.crt": b"a", "tls.key": b"b"}),
        "tls: failed to find any PEM data in certificate input",
    ),
    (
        with_spec(QUOTA, hard={"cpu": "2", "limits.cpu": "1"}),
        "ResourceQuota cpu (2) should be less than limits.cpu (1)",
    ),
    (patched(ACCOUNT, annotations("kubernetes.io/enforce-mountable-secrets", "true")), "deprecated in v1.32+"),
    (patched(VOLUME, annotations(CLASS_ANNOTATION, "fast")), "deprecated since v1.8"),
    (SLICE | {"addressType": "FQDN", "endpoints": []}, "FQDN endpoints are deprecated"),
    (with_spec(CLAIM, volumeMode=""), REFUSED_BY_KUBERNETES),
    (with_spec(VOLUME, volumeAttributesClassName=""), REFUSED_BY_KUBERNETES),
    (patched(POD, annotations(APPARMOR, "unconfined")), "deprecated since v1.30"),
    (with_spec(DEPLOYMENT, template=annotations(APPARMOR, "unconfined")), "deprecated since v1.30"),
    (with_spec(NODE, externalID="a"), "spec.externalID: this field is deprecated"),
]


@pytest.mark.parametrize(("manifest", "field"), INVALID, ids=[case[1] for case in INVALID])
def test_an_invalid_object_is_refused(manifest: Document, field: str) -> None:
    with pytest.raises(ApiError) as refused:
        create(manifest)
    assert [cause.field for cause in refused.value.causes] == [field]


@pytest.mark.parametrize(("manifest", "patch", "field"), FORBIDDEN_CHANGES, ids=[case[2] for case in FORBIDDEN_CHANGES])
def test_a_forbidden_change_is_refused(manifest: Document, patch: Document, field: str) -> None:
    stored = create(manifest).document
    with pytest.raises(ApiError) as refused:
        update(stored, patch)
    assert [cause.field for cause in refused.value.causes] == [field]


@pytest.mark.parametrize(("manifest", "patch", "path", "value"), CHANGES, ids=[case[2] for case in CHANGES])
def test_an_update_stores_what_kubernetes_stores(manifest: Document, patch: Document, path: str, value: object) -> None:
    assert value_at(update(create(manifest).document, patch).document, path.split(".")) == value


@pytest.mark.parametrize(("manifest", "text"), WARNINGS, ids=[case[0]["kind"] for case in WARNINGS])
def test_a_likely_mistake_gets_a_warning(manifest: Document, text: str) -> None:
    (warning,) = create(manifest).warnings
    assert text in warning


def test_a_service_warns_even_if_its_spec_is_unchanged() -> None:
    stored, warnings = create(with_spec(SERVICE, externalName="a"))
    assert update(stored, {}).warnings == warnings != []


def test_a_template_warns_again_only_with_a_new_generation() -> None:
    stored, warnings = create(
        with_spec(DEPLOYMENT, template={"spec": {"nodeSelector": {"beta.kubernetes.io/os": "linux"}}})
    )
    assert update(stored, {}).warnings == []
    assert update(stored, annotations("a", "b")).warnings == warnings != []


def test_a_larger_claim_template_warns_that_kubernetes_refuses_it() -> None:
    larger = claim_template(spec=CLAIM_SPEC | {"resources": {"requests": {"storage": "2Gi"}}})
    (warning,) = update(create(STATEFUL_SET).document, larger).warnings
    assert warning.endswith(REFUSED_BY_KUBERNETES)


def test_low_pod_level_resources_warn_that_kubernetes_refuses_them() -> None:
    containers = [CONTAINER | {"resources": {"requests": {"cpu": "2"}}}]
    (warning,) = create(with_spec(POD, containers=containers, resources={"requests": {"cpu": "1"}})).warnings
    assert warning.endswith(REFUSED_BY_KUBERNETES)


def test_an_endpoint_name_without_a_dot_warns_that_kubernetes_refuses_it() -> None:
    warnings = create(SLICE | {"addressType": "FQDN", "endpoints": [{"addresses": ["localhost"]}]}).warnings
    assert warnings[-1].endswith(REFUSED_BY_KUBERNETES)


def test_a_long_stateful_set_name_warns_that_kubernetes_creates_no_pods() -> None:
    (warning,) = create(patched(STATEFUL_SET, {"metadata": {"name": "a" * 53}})).warnings
    assert "Kubernetes would refuse to create the pods" in warning


def test_a_stateful_set_stored_with_another_claim_type_can_be_scaled() -> None:
    stored = create(STATEFUL_SET).document
    stored["spec"]["volumeClaimTemplates"][0]["apiVersion"] = "v2"
    assert update(stored, {"spec": {"replicas": 2}}).document["spec"]["replicas"] == 2


def test_a_claim_stored_without_a_data_source_can_be_updated() -> None:
    stored = create(with_spec(CLAIM, dataSourceRef={"apiGroup": "a.io", "kind": "B", "name": "c"})).document
    del stored["spec"]["dataSource"]
    assert update(stored, annotations("a", "b")).document["metadata"]["annotations"] == {"a": "b"}


@pytest.mark.parametrize("port", [{"name": "web", "port": 81}, {"name": "renamed", "port": 80}])
def test_a_port_keeps_its_node_port_if_its_name_or_number_stays(port: Document) -> None:
    stored = create(
        with_spec(SERVICE, type="NodePort", ports=[{"name": "web", "port": 80, "nodePort": 30080}])
    ).document
    assert update(stored, {"spec": {"ports": [port]}}).document["spec"]["ports"][0]["nodePort"] == 30080


def test_a_node_port_can_move_to_another_port() -> None:
    stored = create(
        with_spec(SERVICE, type="NodePort", ports=[{"name": "web", "port": 80, "nodePort": 30080}])
    ).document
    ports = [{"name": "web", "port": 80}, {"name": "new", "port": 81, "nodePort": 30080}]
    written = update(stored, {"spec": {"ports": ports}})
    assert [port.get("nodePort") for port in written.document["spec"]["ports"]] == [None, 30080]


def test_a_resize_ignores_other_changes() -> None:
    stored = create(POD).document
    assert update(stored, {"spec": {"containers": [CONTAINER | {"image": "app:2"}]}}, "resize").document == stored


def test_a_micro_time_needs_six_decimals() -> None:
    with pytest.raises(ApiError, match="must have six decimals"):
        create(with_spec(LEASE, acquireTime=CREATED_AT))


def test_a_lease_may_have_a_finalizer_without_a_path() -> None:
    stored = update(create(LEASE).document, {"metadata": {"finalizers": ["cleanup.example.com"]}}).document
    assert stored["metadata"]["finalizers"] == ["cleanup.example.com"]
