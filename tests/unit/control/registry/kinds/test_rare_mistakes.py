"""Rare mistakes in pods, StatefulSets and StorageClasses that Kubernetes refuses."""

from __future__ import annotations

import pytest

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.registry.fielderrors import StricterCause
from tests.unit.control.registry.kinds.examples import (
    CONTAINER,
    DEPLOYMENT,
    POD,
    STATEFUL_SET,
    create,
    manifest,
    patched,
    with_spec,
)

SECCOMP = "seccomp.security.alpha.kubernetes.io/pod"
APPARMOR = "container.apparmor.security.beta.kubernetes.io/c"
FROM_FILE = {"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "v", "path": "a", "key": "A"}}}
FILE_VOLUME = "spec.containers[0].env[0].valueFrom.fileKeyRef.volumeName"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
ZONE = {"key": "zone", "values": ["a", "b"]}


def refused_fields(document: Document) -> list[str]:
    with pytest.raises(ApiError) as caught:
        create(document)
    assert all(isinstance(cause, StricterCause) for cause in caught.value.causes)
    return [cause.field for cause in caught.value.causes]


def user(name: str) -> Document:
    return {"securityContext": {"windowsOptions": {"runAsUserName": name}}}


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"overhead": {"cpu": "-1"}}, "spec.overhead.limits[cpu]"),
        ({"resources": {"limits": {"ephemeral-storage": "1Gi"}}}, "spec.resources.limits[ephemeral-storage]"),
        ({"resources": {"limits": {"cpu": "1"}}, "os": {"name": "windows"}}, "spec.resources"),
        ({"runtimeClassName": ""}, "spec.runtimeClassName"),
        ({"containers": [{**CONTAINER, "env": [FROM_FILE]}]}, FILE_VOLUME),
        (
            {"containers": [{**CONTAINER, "env": [FROM_FILE]}], "volumes": [{"name": "v", "hostPath": {"path": "/"}}]},
            FILE_VOLUME,
        ),
        (
            {
                "hostUsers": False,
                "containers": [{**CONTAINER, "volumeDevices": [{"name": "v", "devicePath": "/dev/a"}]}],
                "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "a"}}],
            },
            "spec.containers[0].volumeDevices",
        ),
        (user("a/b"), "spec.securityContext.windowsOptions.runAsUserName"),
        (user("domain\\.."), "spec.securityContext.windowsOptions.runAsUserName"),
    ],
)
def test_an_invalid_pod_spec_is_refused(spec: Document, field: str) -> None:
    assert refused_fields(with_spec(POD, **spec)) == [field]


def test_a_node_field_selector_needs_a_node_name() -> None:
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["A B"]}]}
    pod = with_spec(POD, affinity={"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}})
    assert refused_fields(pod) == [
        f"spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms[0].matchFields[0].values[0]"
    ]


def test_a_preferred_node_label_with_an_invalid_value_warns() -> None:
    term = {"weight": 1, "preference": {"matchExpressions": [{"key": "a", "operator": "In", "values": ["a b"]}]}}
    pod = with_spec(POD, affinity={"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}})
    (warning,) = create(pod).warnings
    assert "matchExpressions[0].values[0]: a b is invalid" in warning


@pytest.mark.parametrize("value", ["strict", "localhost//etc/a", "localhost/../a"])
def test_a_seccomp_annotation_must_name_a_profile(value: str) -> None:
    pod = patched(POD, {"metadata": {"annotations": {SECCOMP: value}}})
    assert refused_fields(pod) == [f"metadata.annotations.{SECCOMP}"]


def test_a_seccomp_annotation_must_match_the_field() -> None:
    pod = with_spec(POD, securityContext={"seccompProfile": {"type": "RuntimeDefault"}})
    create(patched(pod, {"metadata": {"annotations": {SECCOMP: "docker/default"}}}))
    pod = patched(pod, {"metadata": {"annotations": {SECCOMP: "unconfined"}}})
    assert refused_fields(pod) == ["spec.securityContext.seccompProfile.type"]


def test_an_apparmor_annotation_overrides_the_pods_profile_but_not_a_templates() -> None:
    template = {
        "metadata": {"annotations": {APPARMOR: "localhost/a"}},
        "spec": {"securityContext": {"appArmorProfile": {"type": "Localhost", "localhostProfile": "b"}}},
    }
    create(patched(POD, template))
    assert refused_fields(with_spec(DEPLOYMENT, template=template)) == [
        "spec.template.spec.containers[0].securityContext.appArmorProfile.localhostProfile"
    ]


def test_no_more_than_all_pods_of_a_stateful_set_can_be_unavailable() -> None:
    document = with_spec(
        STATEFUL_SET, updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "101%"}}
    )
    assert refused_fields(document) == ["spec.updateStrategy.rollingUpdate.maxUnavailable"]


@pytest.mark.parametrize(
    ("terms", "field"),
    [
        ([[ZONE, ZONE]], "allowedTopologies[0].matchLabelExpressions[1].key"),
        ([[ZONE], [{**ZONE, "values": ["b", "a"]}]], "allowedTopologies[1].matchLabelExpressions"),
    ],
)
def test_a_storage_class_cannot_repeat_a_topology(terms: list[list[Document]], field: str) -> None:
    topologies = [{"matchLabelExpressions": term} for term in terms]
    document = manifest("storage.k8s.io/v1", "StorageClass", provisioner="example.com/a", allowedTopologies=topologies)
    assert refused_fields(document) == [field]
