"""What a status update may contain and change."""

from __future__ import annotations

import pytest

from steersman.document import Document
from steersman.errors import ApiError
from tests.unit.control.registry.kinds.examples import (
    BUDGET,
    CLAIM,
    CREATED_AT,
    DAEMON_SET,
    DEPLOYMENT,
    INGRESS,
    JOB,
    NAMESPACE,
    NODE,
    POD,
    SERVICE,
    STATEFUL_SET,
    UPDATED_AT,
    VOLUME,
    create,
    manifest,
    patched,
    update,
    with_spec,
)

BALANCER = with_spec(SERVICE, type="LoadBalancer")
INDEXED = with_spec(JOB, completionMode="Indexed", completions=5, backoffLimitPerIndex=1)
FLOW_SCHEMA = manifest(
    "flowcontrol.apiserver.k8s.io/v1", "FlowSchema", spec={"priorityLevelConfiguration": {"name": "a"}}
)
PRIORITY_LEVEL = manifest(
    "flowcontrol.apiserver.k8s.io/v1",
    "PriorityLevelConfiguration",
    spec={"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}},
)
ANY_REQUEST = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]}
ADMISSION_POLICY = manifest(
    "admissionregistration.k8s.io/v1",
    "ValidatingAdmissionPolicy",
    spec={"matchConstraints": {"resourceRules": [ANY_REQUEST]}, "validations": [{"expression": "true"}]},
)
API_SERVICE = manifest(
    "apiregistration.k8s.io/v1",
    "APIService",
    metadata={"name": "v1.example.com"},
    spec={"group": "example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1},
)
TIMES = {"startTime": CREATED_AT, "completionTime": UPDATED_AT}


def ingress(**entry: str) -> Document:
    return {"loadBalancer": {"ingress": [entry]}}


def conditions(*types: str) -> Document:
    return {"conditions": [{"type": name, "status": "True"} for name in types]}


def container(**fields: object) -> Document:
    return {"containerStatuses": [{"name": "c", **fields}]}


def write_status(manifest: Document, *statuses: Document) -> Document:
    stored = create(manifest).document
    for status in statuses:
        stored = update(stored, {"status": status}, "status").document
    return stored


FAILED_CONTAINER = container(state={"terminated": {"exitCode": 1}})
RUNNING_CONTAINER = container(state={"running": {}})
COMPLETE = conditions("SuccessCriteriaMet", "Complete")

# A manifest, statuses of which only the last is refused, and the field that the error names.
REFUSED = [
    (POD, [conditions("25%")], "status.conditions[0].Type"),
    (POD, [{"observedGeneration": -1}], "status.observedGeneration"),
    (POD, [{"nominatedNodeName": "-"}], "status.nominatedNodeName"),
    (POD, [{"podIP": "a"}], "status.podIPs[0]"),
    (POD, [{"podIPs": [{"ip": "10.0.0.1"}, {"ip": "10.0.0.2"}]}], "status.podIPs"),
    (POD, [{"hostIPs": [{"ip": "10.0.0.1"}]}], "status.hostIPs[0].ip"),
    (POD, [FAILED_CONTAINER, RUNNING_CONTAINER], "status.containerStatuses[0].state"),
    (POD, [container(user={"linux": {"uid": -1, "gid": 0}})], "status.containerStatuses[0].user.linux.uid"),
    (
        POD,
        [container(allocatedResourcesStatus=[{"name": "gpu"}])],
        "status.containerStatuses[0].allocatedResourcesStatus[0].name",
    ),
    (POD, [{"resourceClaimStatuses": [{"name": "a"}]}], "status.resourceClaimStatuses[0].name"),
    (
        POD,
        [{"extendedResourceClaimStatus": {"resourceClaimName": "a"}}],
        "status.extendedResourceClaimStatus.requestMappings",
    ),
    (SERVICE, [ingress(ip="192.0.2.1")], "status.loadBalancer.ingress"),
    (BALANCER, [ingress(ip="a")], "status.loadBalancer.ingress[0].ip"),
    (BALANCER, [ingress(hostname="a", ipMode="VIP")], "status.loadBalancer.ingress[0].ipMode"),
    (INGRESS, [ingress(hostname="192.0.2.1")], "status.loadBalancer.ingress[0].hostname"),
    (JOB, [{"completedIndexes": "0"}], "status.completedIndexes"),
    (JOB, [{"failedIndexes": ""}], "status.failedIndexes"),
    (INDEXED, [{"completedIndexes": "a"}], "status.completedIndexes"),
    (INDEXED, [{"completedIndexes": "0-3", "failedIndexes": "2"}], "status.failedIndexes"),
    (JOB, [{"active": 1, "ready": 2}], "status.ready"),
    (JOB, [{"failed": 2}, {"failed": 1}], "status.failed"),
    (JOB, [{"succeeded": 1}, {"succeeded": 0}], "status.succeeded"),
    (JOB, [{"startTime": CREATED_AT}, {"startTime": UPDATED_AT}], "status.startTime"),
    (JOB, [{"uncountedTerminatedPods": {"failed": ["a", "a"]}}], "status.uncountedTerminatedPods.failed[1]"),
    (JOB, [TIMES | conditions("Complete")], "status.conditions"),
    (JOB, [conditions("FailureTarget"), conditions()], "status.conditions"),
    (JOB, [TIMES | COMPLETE | {"active": 1}], "status.active"),
    (JOB, [{"startTime": CREATED_AT} | COMPLETE], "status.completionTime"),
    (DEPLOYMENT, [{"replicas": 1, "readyReplicas": 2}], "status.readyReplicas"),
    (DEPLOYMENT, [{"collisionCount": 2}, {"collisionCount": 1}], "status.collisionCount"),
    (STATEFUL_SET, [{"replicas": 1, "availableReplicas": 1}], "status.availableReplicas"),
    (DAEMON_SET, [{"numberReady": -1}], "status.numberReady"),
    (
        BUDGET,
        [{"conditions": [{"type": "A", "status": "True", "reason": "B"}]}],
        "status.conditions[0].lastTransitionTime",
    ),
    (CLAIM, [{"allocatedResources": {"cpu": "1"}}], "status.allocatedResources"),
    (CLAIM, [{"allocatedResourceStatuses": {"storage": "Done"}}], "status.allocatedResourceStatuses"),
    (NAMESPACE, [{"phase": "Terminating"}], "status.Phase"),
    (NODE, [{"allocatable": {"cpu": "-1"}}], "status.allocatable.cpu"),
    (FLOW_SCHEMA, [conditions("A", "A")], "status.conditions[1].type"),
    (PRIORITY_LEVEL, [conditions("")], "status.conditions[0].type"),
    (API_SERVICE, [{"conditions": [{"type": "Available", "status": "Yes"}]}], "status.conditions[0].status"),
    (
        ADMISSION_POLICY,
        [{"typeChecking": {"expressionWarnings": [{"fieldRef": "spec.validations[0].expression"}]}}],
        "status.typeChecking.expressionWarnings[0].warning",
    ),
    (
        ADMISSION_POLICY,
        [{"typeChecking": {"expressionWarnings": [{"fieldRef": "spec[", "warning": "a"}]}}],
        "status.typeChecking.expressionWarnings[0].fieldRef",
    ),
]
ACCEPTED = [
    (with_spec(POD, restartPolicy="OnFailure"), [FAILED_CONTAINER, RUNNING_CONTAINER]),
    (POD, [{"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}]),
    (JOB, [TIMES | COMPLETE]),
    (INDEXED, [{"completedIndexes": "0,2-3", "failedIndexes": "1"}]),
    (with_spec(JOB, suspend=True), [{"startTime": CREATED_AT}, {"startTime": UPDATED_AT}]),
    (CLAIM, [{"phase": "Unknown"}]),
]


@pytest.mark.parametrize(("manifest", "statuses", "field"), REFUSED, ids=[case[2] for case in REFUSED])
def test_an_invalid_status_is_refused(manifest: Document, statuses: list[Document], field: str) -> None:
    stored = write_status(manifest, *statuses[:-1])
    with pytest.raises(ApiError) as refused:
        update(stored, {"status": statuses[-1]}, "status")
    assert [cause.field for cause in refused.value.causes] == [field]


@pytest.mark.parametrize(("manifest", "statuses"), ACCEPTED)
def test_a_valid_status_is_stored(manifest: Document, statuses: list[Document]) -> None:
    assert write_status(manifest, *statuses)["status"].keys() >= statuses[-1].keys()


def test_a_stored_violation_does_not_block_other_changes() -> None:
    stored = patched(create(JOB).document, {"status": {"completedIndexes": "a"}})
    assert update(stored, {"status": {"active": 1}}, "status").document["status"] == {
        "completedIndexes": "a",
        "active": 1,
    }


def test_a_stored_violation_cannot_be_replaced_by_another() -> None:
    stored = patched(create(JOB).document, {"status": {"completedIndexes": "a"}})
    with pytest.raises(ApiError, match="completedIndexes"):
        update(stored, {"status": {"completedIndexes": "b"}}, "status")


def test_a_status_update_may_change_finalizers() -> None:
    written = update(create(CLAIM).document, {"metadata": {"finalizers": None}}, "status")
    assert "finalizers" not in written.document["metadata"]


def test_a_status_update_cannot_change_the_owners_of_a_pod() -> None:
    owner = {"apiVersion": "v1", "kind": "Node", "name": "a", "uid": "b"}
    written = update(create(POD).document, {"metadata": {"ownerReferences": [owner]}}, "status")
    assert "ownerReferences" not in written.document["metadata"]


def test_a_pod_keeps_its_observed_generation_if_a_client_omits_it() -> None:
    assert (
        write_status(POD, {"observedGeneration": 1}, {"observedGeneration": None})["status"]["observedGeneration"] == 1
    )


def test_pod_ip_overrides_pod_ips() -> None:
    status = write_status(POD, {"podIP": "10.0.0.1"}, {"podIP": "10.0.0.2"})["status"]
    assert status["podIPs"] == [{"ip": "10.0.0.2"}]


@pytest.mark.parametrize(("phase", "time"), [("Pending", CREATED_AT), ("Available", UPDATED_AT)])
def test_a_volume_records_when_its_phase_changed(phase: str, time: str) -> None:
    assert write_status(VOLUME, {"phase": phase})["status"]["lastPhaseTransitionTime"] == time


def test_a_service_loses_its_load_balancer_with_its_type() -> None:
    stored = write_status(BALANCER, ingress(ip="192.0.2.1"))
    assert update(stored, {"spec": {"type": "ClusterIP"}}).document["status"] == {"loadBalancer": {}}
