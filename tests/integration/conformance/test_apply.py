"""Server-side apply as conformance tests use it."""

from __future__ import annotations

import json
from typing import Any

from tests.integration.conformance.conftest import APPLY, STRATEGIC, Api, unstarted_pod
from tests.integration.conformance.objects import deployment


async def test_apply_creates_and_every_applier_owns_what_it_said(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    cases = [
        (
            "pods/test-pod",
            {
                "kind": "Pod",
                "metadata": {"name": "test-pod"},
                "spec": {"containers": [{"name": "test-container", "image": "test-image"}]},
            },
            '{"f:spec":{"f:containers":{"k:{\\"name\\":\\"test-container\\"}":{".":{},"f:image":{},"f:name":{}}}}}',
        ),
        (
            "services/test-svc",
            {
                "kind": "Service",
                "metadata": {"name": "test-svc"},
                "spec": {"ports": [{"port": 8080, "protocol": "UDP"}]},
            },
            '{"f:spec":{"f:ports":{"k:{\\"port\\":8080,\\"protocol\\":\\"UDP\\"}":{".":{},"f:port":{},"f:protocol":{}}}}}',
        ),
    ]
    for path, body, fields in cases:
        document = {"apiVersion": "v1", **body}
        await api.patch(f"{root}/{path}?fieldManager=apply_test", document, APPLY, 201)
        found = await api.patch(f"{root}/{path}?fieldManager=apply_test_2", document, APPLY)
        entries = {
            entry["manager"]: entry for entry in found["metadata"]["managedFields"] if entry["operation"] == "Apply"
        }
        assert set(entries) == {"apply_test", "apply_test_2"}
        for entry in entries.values():
            assert entry["fieldsV1"] == json.loads(fields)


async def test_apply_leaves_the_status_to_its_subresource(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods/test-pod"
    document = unstarted_pod("test-pod")
    del document["metadata"]["labels"]
    await api.patch(f"{path}?fieldManager=apply_test", document, APPLY, 201)
    status = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "test-pod"},
        "status": {"conditions": [{"type": "MyStatus", "status": "True"}]},
    }

    def types(found: Any) -> list[str]:
        return [condition["type"] for condition in found["status"].get("conditions", ())]

    await api.patch(f"{path}?fieldManager=apply_test2", status, APPLY)
    assert "MyStatus" not in types(await api.get(path))
    await api.patch(f"{path}/status?fieldManager=apply_test2", status, APPLY)
    assert "MyStatus" in types(await api.get(path))


async def test_apply_removes_what_its_owner_left_out_unless_another_owns_it(api: Api, namespace: str) -> None:
    root = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    ports = [{"containerPort": 80, "protocol": "TCP"}]
    await api.patch(f"{root}/deployment?fieldManager=a", deployment(ports=ports), APPLY, 201)
    found = await api.patch(f"{root}/deployment?fieldManager=a", deployment(), APPLY)
    assert "ports" not in found["spec"]["template"]["spec"]["containers"][0]
    shared = deployment("shared")
    shared["spec"]["template"]["spec"]["hostname"] = "test-hostname"
    await api.patch(f"{root}/shared?fieldManager=one", shared, APPLY, 201)
    await api.patch(f"{root}/shared?fieldManager=two", shared, APPLY)
    less = deployment("shared")
    del less["spec"]["replicas"]
    found = await api.patch(f"{root}/shared?fieldManager=one", less, APPLY)
    assert (found["spec"]["replicas"], found["spec"]["template"]["spec"]["hostname"]) == (3, "test-hostname")
    found = await api.patch(f"{root}/shared?fieldManager=two", less, APPLY)
    assert found["spec"]["replicas"] == 1, "the default, when nobody says it"
    assert "hostname" not in found["spec"]["template"]["spec"]


async def test_apply_conflicts_with_other_writers_unless_forced(api: Api, namespace: str) -> None:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/deployment"
    await api.patch(f"{path}?fieldManager=apply_test", deployment(), APPLY, 201)
    await api.patch(f"{path}?fieldManager=patcher", {"spec": {"replicas": 5}})
    status = await api.patch(f"{path}?fieldManager=apply_test", deployment(), APPLY, 409)
    assert status["reason"] == "Conflict"
    (cause,) = status["details"]["causes"]
    assert cause["reason"] == "FieldManagerConflict"
    assert cause["field"] == ".spec.replicas"
    assert cause["message"].startswith('conflict with "patcher" using apps/v1')
    found = await api.patch(f"{path}?fieldManager=apply_test&force=true", deployment(), APPLY)
    assert found["spec"]["replicas"] == 3
    named_otherwise = {"kind": "Deployment", "spec": {"replicas": 4}}
    await api.patch(f"{path}/scale?fieldManager=s", named_otherwise, expected=400)
    await api.patch(f"{path}/scale?fieldManager=s", named_otherwise, STRATEGIC)
    given = deployment()
    del given["spec"]["replicas"]
    await api.patch(f"{path}?fieldManager=apply_test", given, APPLY)
    assert (await api.get(path))["spec"]["replicas"] == 4, "it is the scaler's now"


async def test_apply_does_not_conflict_with_a_zero_value_of_the_creator(api, namespace):
    path = f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "a"}}
    await api.post(path, policy | {"spec": {"podSelector": {}}})
    spec = {"podSelector": {"matchLabels": {"a": "b"}}}
    applied = await api.patch(f"{path}/a?fieldManager=other", policy | {"spec": spec}, APPLY)
    assert applied["spec"]["podSelector"] == spec["podSelector"]
