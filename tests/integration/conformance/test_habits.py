"""What Kubernetes does alike for all kinds, and the kinds that are the exception: creation by update, updates without a
revision, what becomes of dependents, generation. Source: test/integration/apiserver/apidefinitions of Kubernetes.
"""

from __future__ import annotations

from typing import Any

import pytest

from tests.integration.conformance.conftest import Api, unique, unstarted_pod
from tests.support.kinds import EXAMPLES, example_of, path_of, resources

CREATED_BY_UPDATE = {
    "clusterrolebindings",
    "clusterroles",
    "endpoints",
    "leases",
    "limitranges",
    "rolebindings",
    "roles",
    "runtimeclasses",
    "services",
}
REVISION_NEEDED = {
    "clustertrustbundles",
    "csidrivers",
    "csinodes",
    "csistoragecapacities",
    "leases",
    "mutatingadmissionpolicies",
    "mutatingadmissionpolicybindings",
    "mutatingwebhookconfigurations",
    "poddisruptionbudgets",
    "runtimeclasses",
    "storageversionmigrations",
    "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
    "validatingwebhookconfigurations",
    "volumeattachments",
}
ORPHANING = {"jobs", "replicationcontrollers"}
WITHOUT_GENERATION = {  # of those with a status
    "certificatesigningrequests",
    "horizontalpodautoscalers",
    "namespaces",
    "nodes",
    "persistentvolumeclaims",
    "persistentvolumes",
    "resourceclaims",
    "resourcequotas",
    "servicecidrs",
    "services",
    "storageversionmigrations",
    "volumeattachments",
}
HELD = "example.com/held"


@pytest.mark.sample(10)
@pytest.mark.parametrize(("version", "plural"), EXAMPLES, ids=lambda value: value.replace("/", "-"))
async def test_a_kind_has_the_habits_of_all(api: Api, namespace: str, version: str, plural: str) -> None:
    resource = (await resources(api))[version, plural]
    path = path_of(resource, namespace, version, plural)
    document = {"apiVersion": version, "kind": resource["kind"], **example_of(version, plural)}

    def named(**metadata: Any) -> dict[str, Any]:
        return {**document, "metadata": metadata}

    name = unique("u") if plural != "ipaddresses" else "192.0.2.9"
    await api.ask("PUT", f"{path}/{name}", named(name=name), 201 if plural in CREATED_BY_UPDATE else 404)
    await api.gone(f"{path}/{name}")
    answer = await api.rest.ask("POST", path, named(generateName="g-"))
    assert answer.status == (422 if plural == "ipaddresses" else 201), answer.body
    if answer.status == 201:
        await api.gone(f"{path}/{answer.json['metadata']['name']}")

    made = await api.post(path, named(name=name, finalizers=[HELD]))
    if resource["status"]:
        assert made["metadata"].get("generation", 0) == (0 if plural in WITHOUT_GENERATION else 1)
    del made["metadata"]["resourceVersion"]
    await api.ask("PUT", f"{path}/{name}", made, 422 if plural in REVISION_NEEDED else 200)
    answer = await api.rest.ask("DELETE", f"{path}/{name}")
    assert ("orphan" in answer.json["metadata"]["finalizers"]) == (plural in ORPHANING)
    assert ("child pods are preserved" in answer.headers.get("Warning", "")) == (plural == "jobs")
    response = await api.delete(f"{path}/{name}", {"propagationPolicy": "Foreground"})
    assert ("foregroundDeletion" in response["metadata"]["finalizers"]) == (plural != "namespaces"), (
        "a terminating namespace ignores further deletions"
    )
    await api.patch(f"{path}/{name}", {"metadata": {"finalizers": None}})


async def test_events_own_nothing(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/events"
    about = {"kind": "Pod", "namespace": namespace, "name": "x"}
    await api.post(path, {"metadata": {"name": "e"}, "involvedObject": about})
    assert (await api.delete(f"{path}/e", {"propagationPolicy": "Foreground"}))["status"] == "Success"


NORMAL, ORPHAN, FOREGROUND = {}, {"propagationPolicy": "Orphan"}, {"propagationPolicy": "Foreground"}


@pytest.mark.parametrize(
    ("plural", "going", "held", "options", "answered", "written"),
    [
        ("pods", False, False, NORMAL, "Pod", True),
        ("pods", False, False, {"gracePeriodSeconds": 0}, "Pod", True),
        ("pods", True, False, NORMAL, "Pod", False),
        ("pods", True, False, {"gracePeriodSeconds": 15}, "Pod", True),
        ("pods", True, True, ORPHAN, "Pod", False),
        ("pods", True, True, {"gracePeriodSeconds": 0}, "Pod", True),
        ("serviceaccounts", False, False, NORMAL, "ServiceAccount", True),
        ("serviceaccounts", True, True, NORMAL, "ServiceAccount", False),
        ("configmaps", False, False, NORMAL, "Status", True),
        ("configmaps", False, False, ORPHAN, "ConfigMap", True),
        ("configmaps", True, True, NORMAL, "ConfigMap", False),
        ("configmaps", True, True, FOREGROUND, "ConfigMap", True),
    ],
)
async def test_a_deletion_answers_the_object_or_a_status_with_its_revision(
    api: Api,
    namespace: str,
    plural: str,
    going: bool,
    held: bool,
    options: dict[str, Any],
    answered: str,
    written: bool,
) -> None:
    path = f"/api/v1/namespaces/{namespace}/{plural}"
    document = (
        unstarted_pod("x", nodeName="absent", terminationGracePeriodSeconds=30)
        if plural == "pods"
        else {"metadata": {}}
    )
    document["metadata"] |= {"name": "x", "finalizers": [HELD] if held else []}
    await api.post(path, document)
    if going:
        await api.delete(f"{path}/x", {"gracePeriodSeconds": 30} if plural == "pods" else None)
    before = int((await api.get(f"{path}/x"))["metadata"]["resourceVersion"])
    found = await api.delete(f"{path}/x", options)
    assert found["kind"] == answered
    assert (int(found["metadata"]["resourceVersion"]) > before) == written


async def test_only_orphan_dependents_false_gives_202_for_a_pending_deletion(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    for held, options, expected in (
        (False, {"orphanDependents": False}, 200),
        (True, None, 200),
        (True, {"orphanDependents": False}, 202),
    ):
        made = await api.post(path, {"metadata": {"generateName": "x", "finalizers": [HELD] if held else []}})
        await api.delete(f"{path}/{made['metadata']['name']}", options, expected)
