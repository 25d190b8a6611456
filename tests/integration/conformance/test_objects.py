"""Single kinds as conformance tests use them: apply, namespaces, quotas, limits, events, secrets, services, pods,
budgets, certificates.
"""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Callable
from typing import Any

import pytest

from tests.integration.conformance.conftest import APPLY, STRATEGIC, Api, pod, template, unique
from tests.patience import PATIENCE_S


async def until(api: Api, path: str, holds: Callable[[int, Any], bool]) -> Any:
    async with asyncio.timeout(PATIENCE_S):
        while True:
            answer = await api.rest.get(path)
            if holds(answer.status, answer.json):
                return answer.json
            await asyncio.sleep(0.01)


def deployment(name: str = "deployment", **container: Any) -> dict[str, Any]:
    made = template(app="nginx")
    made["spec"]["containers"][0] |= container
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": {"app": "nginx"}},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "nginx"}}, "template": made},
    }


# --- server-side apply ----------------------------------------------------------------------------------------------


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
    document = pod("test-pod")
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


# --- namespaces -----------------------------------------------------------------------------------------------------


async def test_a_namespace_takes_patches_updates_status_and_finalizers(api: Api) -> None:
    made = await api.post("/api/v1/namespaces", {"metadata": {"generateName": "ns-"}})
    name = made["metadata"]["name"]
    path = f"/api/v1/namespaces/{name}"
    assert name.startswith("ns-")
    assert made["status"]["phase"] == "Active"
    assert made["metadata"]["labels"] == {"kubernetes.io/metadata.name": name}
    found = await api.patch(path, {"metadata": {"labels": {"testLabel": "testValue"}}}, STRATEGIC)
    assert found["metadata"]["labels"]["testLabel"] == "testValue"
    condition = {"type": "StatusPatch", "status": "True", "reason": "E2E", "message": "Patched by a test"}
    found = await api.patch(
        f"{path}/status", {"metadata": {"annotations": {"p": "s"}}, "status": {"conditions": [condition]}}
    )
    assert found["metadata"]["annotations"]["p"] == "s"
    assert found["status"]["conditions"][0]["type"] == "StatusPatch"
    found["status"]["conditions"].append({**condition, "type": "StatusUpdate"})
    found = await api.put(f"{path}/status", found)
    assert [one["type"] for one in found["status"]["conditions"]] == ["StatusPatch", "StatusUpdate"]
    found["spec"]["finalizers"].append("example.com/fake")
    found = await api.put(f"{path}/finalize", found)
    assert "example.com/fake" in found["spec"]["finalizers"]
    await api.delete(path)
    found = await until(api, path, lambda _, found: found["spec"]["finalizers"] == ["example.com/fake"])
    assert found["status"]["phase"] == "Terminating"
    found["spec"]["finalizers"] = []
    del found["metadata"]["resourceVersion"]  # its controller may write too
    await api.put(f"{path}/finalize", found)
    await until(api, path, lambda status, _: status == 404)


async def test_deleting_a_namespace_removes_what_is_in_it(api: Api) -> None:
    name = unique("nsdeletetest")
    path = f"/api/v1/namespaces/{name}"
    for again in (False, True):
        await api.post("/api/v1/namespaces", {"metadata": {"name": name}})
        await until(api, f"{path}/serviceaccounts/default", lambda status, _: status == 200)
        await until(api, f"{path}/configmaps/kube-root-ca.crt", lambda status, _: status == 200)
        if not again:
            await api.post(f"{path}/pods", pod("test-pod"))
            await api.post(
                f"{path}/services", {"metadata": {"name": "test-service"}, "spec": {"ports": [{"port": 80}]}}
            )
        await api.get(f"{path}/pods/test-pod", 404 if again else 200)
        await api.get(f"{path}/services/test-service", 404 if again else 200)
        await api.delete(path)
        answer = await api.rest.ask("POST", f"{path}/configmaps", {"metadata": {"name": "late"}})
        assert answer.status in (403, 404)
        await until(api, path, lambda status, _: status == 404)


# --- quotas and limits ----------------------------------------------------------------------------------------------


async def quota(api: Api, namespace: str, **spec: Any) -> str:
    path = f"/api/v1/namespaces/{namespace}/resourcequotas/quota"
    await api.post(path.rpartition("/")[0], {"metadata": {"name": "quota"}, "spec": spec})
    await until(api, path, lambda _, found: found.get("status", {}).get("hard") == spec["hard"])
    return path


HARD = {
    "count/replicasets.apps": "5",
    "configmaps": "10",
    "cpu": "1",
    "ephemeral-storage": "50Gi",
    "memory": "500Mi",
    "persistentvolumeclaims": "10",
    "pods": "5",
    "replicationcontrollers": "10",
    "requests.example.com/dongle": "3",
    "requests.storage": "10Gi",
    "resourcequotas": "1",
    "secrets": "10",
    "services": "10",
    "services.loadbalancers": "1",
    "services.nodeports": "1",
}


async def test_a_quota_counts_what_comes_and_goes(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    path = await quota(api, namespace, hard=HARD)
    before = (await api.get(path))["status"]["used"]
    assert before["resourcequotas"] == "1"
    assert set(before) == set(HARD)
    replicas = {"replicas": 0, "template": template(app="x")}
    load_balancer = {"type": "LoadBalancer", "ports": [{"port": 80}], "allocateLoadBalancerNodePorts": False}
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "none",
        "resources": {"requests": {"storage": "1Gi"}},
    }
    cases = [
        (f"{root}/configmaps", {"data": {"a": "b"}}, {"configmaps": 1}),
        (f"{root}/secrets", {}, {"secrets": 1}),
        (f"{root}/services", {"spec": {"ports": [{"port": 80}]}}, {"services": 1}),
        (
            f"{root}/services",
            {"spec": {"type": "NodePort", "ports": [{"port": 80}]}},
            {"services": 1, "services.nodeports": 1},
        ),
        (f"{root}/services", {"spec": load_balancer}, {"services": 1, "services.loadbalancers": 1}),
        (
            f"{root}/replicationcontrollers",
            {"spec": {**replicas, "selector": {"app": "x"}}},
            {"replicationcontrollers": 1},
        ),
        (f"{root}/persistentvolumeclaims", {"spec": claim}, {"persistentvolumeclaims": 1, "requests.storage": "1Gi"}),
        (
            f"/apis/apps/v1/namespaces/{namespace}/replicasets",
            {"spec": {**replicas, "selector": {"matchLabels": {"app": "x"}}}},
            {"count/replicasets.apps": 1},
        ),
    ]
    for where, body, more in cases:
        await api.post(where, {"metadata": {"name": "one"}, **body})
        expected = {
            name: value if isinstance(value, str) else str(int(before[name]) + value) for name, value in more.items()
        }

        def counted(_: int, found: Any, expected: dict[str, str] = expected) -> bool:
            return found["status"]["used"] == {**before, **expected}

        await until(api, path, counted)
        await api.delete(f"{where}/one")
        await until(api, path, lambda _, found: found["status"]["used"] == before)


async def test_a_quota_bounds_pods_and_their_requests(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    path = await quota(api, namespace, hard=HARD)
    requests = {"cpu": "500m", "memory": "252Mi", "ephemeral-storage": "30Gi", "example.com/dongle": "2"}
    limits = {"example.com/dongle": "2"}
    await api.post(f"{root}/pods", pod("fits", resources={"requests": requests, "limits": limits}))
    used = (await api.get(path))["status"]["used"]
    expected = {
        "pods": "1",
        "cpu": "500m",
        "memory": "252Mi",
        "ephemeral-storage": "30Gi",
        "requests.example.com/dongle": "2",
    }
    assert used.items() >= expected.items()
    big = pod("big", resources={"requests": {"cpu": "600m", "memory": "100Mi", "ephemeral-storage": "1Gi"}})
    status = await api.post(f"{root}/pods", big, 403)
    assert status["reason"] == "Forbidden"
    assert "exceeded quota: quota, requested: cpu=600m, used: cpu=500m, limited: cpu=1" in status["message"]
    dongle = {"cpu": "100m", "memory": "1Mi", "ephemeral-storage": "1Gi", "example.com/dongle": "2"}
    status = await api.post(f"{root}/pods", pod("dongles", resources={"requests": dongle, "limits": limits}), 403)
    assert "requests.example.com/dongle=2" in status["message"]
    status = await api.post(f"{root}/pods", pod("silent"), 403)
    assert "must specify" in status["message"]
    change = {"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "100m"}}}]}}
    await api.patch(f"{root}/pods/fits", change, STRATEGIC, 422)
    assert (await api.get(path))["status"]["used"]["cpu"] == "500m"
    await api.delete(f"{root}/pods/fits")
    await until(api, path, lambda _, found: found["status"]["used"]["pods"] == "0")


@pytest.mark.parametrize(
    ("scope", "inside", "outside"),
    [
        ("Terminating", {"activeDeadlineSeconds": 3600}, {}),
        ("NotTerminating", {}, {"activeDeadlineSeconds": 3600}),
        ("BestEffort", {}, {"resources": {"requests": {"cpu": "1m"}}}),
        ("NotBestEffort", {"resources": {"requests": {"cpu": "1m"}}}, {}),
    ],
)
async def test_scopes_choose_the_pods_that_count(
    api: Api, namespace: str, scope: str, inside: dict[str, Any], outside: dict[str, Any]
) -> None:
    path = await quota(api, namespace, hard={"pods": "5"}, scopes=[scope])
    pods = f"/api/v1/namespaces/{namespace}/pods"
    await api.post(pods, pod("outside", **outside))
    await api.post(pods, pod("inside", **inside))
    await until(api, path, lambda _, found: found["status"]["used"] == {"pods": "1"})
    await api.delete(f"{pods}/inside")
    await until(api, path, lambda _, found: found["status"]["used"] == {"pods": "0"})


async def test_a_quotas_status_can_be_written_apart_from_its_spec(api: Api, namespace: str) -> None:
    path = await quota(api, namespace, hard={"cpu": "500m", "memory": "500Mi"})
    found = await api.patch(path, {"metadata": {"labels": {"q": "1"}}, "spec": {"hard": {"cpu": "1", "memory": "1Gi"}}})
    assert found["spec"]["hard"] == {"cpu": "1", "memory": "1Gi"}
    await until(api, path, lambda _, found: found["status"]["hard"] == {"cpu": "1", "memory": "1Gi"})
    found = await api.patch(f"{path}/status", {"status": {"hard": {"cpu": "2", "memory": "2Gi"}}})
    assert found["spec"]["hard"] == {"cpu": "1", "memory": "1Gi"}
    assert found["status"]["hard"] == {"cpu": "2", "memory": "2Gi"}
    await until(api, path, lambda _, found: found["status"]["hard"] == {"cpu": "1", "memory": "1Gi"})
    assert len((await api.get("/api/v1/resourcequotas?labelSelector=q=1"))["items"]) == 1
    await api.delete(f"/api/v1/namespaces/{namespace}/resourcequotas?labelSelector=q=1")
    await api.get(path, 404)


async def test_limits_fill_in_and_refuse(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    limit = {
        "type": "Container",
        "min": {"cpu": "50m", "memory": "100Mi", "ephemeral-storage": "150Gi"},
        "max": {"cpu": "500m", "memory": "500Mi", "ephemeral-storage": "500Gi"},
        "default": {"cpu": "500m", "memory": "500Mi", "ephemeral-storage": "500Gi"},
        "defaultRequest": {"cpu": "100m", "memory": "200Mi", "ephemeral-storage": "200Gi"},
    }
    await api.post(f"{root}/limitranges", {"metadata": {"name": "limits"}, "spec": {"limits": [limit]}})
    made = await api.post(f"{root}/pods", pod("none"))
    resources = made["spec"]["containers"][0]["resources"]
    assert resources == {"limits": limit["default"], "requests": limit["defaultRequest"]}
    partial = {"requests": {"cpu": "300m", "memory": "150Mi"}, "limits": {"cpu": "300m"}}
    made = await api.post(f"{root}/pods", pod("partial", resources=partial))
    resources = made["spec"]["containers"][0]["resources"]
    assert resources["limits"] == {**limit["default"], "cpu": "300m"}
    assert resources["requests"] == {"cpu": "300m", "memory": "150Mi", "ephemeral-storage": "200Gi"}
    small = {"requests": {"cpu": "10m", "memory": "50Mi", "ephemeral-storage": "50Gi"}}
    status = await api.post(f"{root}/pods", pod("small", resources=small), 403)
    assert "minimum cpu usage per Container is 50m" in status["message"]
    large = {"requests": {"cpu": "600m"}, "limits": {"cpu": "600m"}}
    status = await api.post(f"{root}/pods", pod("large", resources=large), 403)
    assert "maximum cpu usage per Container is 500m" in status["message"]


# --- core kinds -----------------------------------------------------------------------------------------------------


async def test_events_are_one_kind_in_two_groups(api: Api, namespace: str) -> None:
    core, new = f"/api/v1/namespaces/{namespace}/events", f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    about = {"kind": "Pod", "namespace": namespace, "name": "x"}
    event = {
        "metadata": {"name": "event-test", "labels": {"t": "e"}},
        "message": "This is a test event",
        "reason": "Test",
        "type": "Normal",
        "count": 1,
        "involvedObject": about,
    }
    await api.post(core, event)
    found = await api.patch(f"{core}/event-test", {"message": "patched"}, STRATEGIC)
    assert found["message"] == "patched"
    shown = await api.get(f"{new}/event-test")
    assert (shown["note"], shown["regarding"]["name"], shown["deprecatedCount"]) == ("patched", "x", 1)
    assert len((await api.get("/api/v1/events?labelSelector=t=e"))["items"]) == 1
    modern = {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {"name": "modern", "labels": {"t": "e"}},
        "regarding": about,
        "action": "Do",
        "reason": "Test",
        "type": "Normal",
        "note": "This is a note",
        "eventTime": "2024-01-01T00:00:00.123456Z",
        "reportingController": "test-controller",
        "reportingInstance": "test-node",
    }
    made = await api.post(new, modern)
    assert made["eventTime"] == "2024-01-01T00:00:00.123456Z"
    series = {"count": 2, "lastObservedTime": "2024-01-01T00:00:02.123456Z"}
    patched = await api.patch(f"{new}/modern", {"series": series}, STRATEGIC)
    assert patched["series"] == series
    patched["series"]["count"] = 100
    assert (await api.put(f"{new}/modern", patched))["series"]["count"] == 100
    for query in ("reportingController=test-controller", "regarding.name=x,reason=Test"):
        found = await api.get(f"{new}?fieldSelector={query}")
        assert "modern" in [item["metadata"]["name"] for item in found["items"]]
    found = await api.get(f"{core}?fieldSelector=involvedObject.kind=Pod,reportingComponent=test-controller")
    assert [item["metadata"]["name"] for item in found["items"]] == ["modern"]
    await api.delete(f"{new}?labelSelector=t=e")
    assert (await api.get(core))["items"] == []


async def test_secrets_and_config_maps(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    await api.post(f"{root}/secrets", {"metadata": {"name": "s", "labels": {"t": "1"}}, "data": {"key": "dmFsdWU="}})
    value = base64.b64encode(b"value1").decode()
    body = {"metadata": {"labels": {"t": "2"}}, "data": {"key": value}}
    found = await api.patch(f"{root}/secrets/s", body, STRATEGIC)
    assert (found["data"], found["metadata"]["labels"]) == ({"key": value}, {"t": "2"})
    assert len((await api.get("/api/v1/secrets?labelSelector=t=2"))["items"]) == 1
    await api.delete(f"{root}/secrets?labelSelector=t=2")
    await api.get(f"{root}/secrets/s", 404)
    for kind, data in (("configmaps", {"": "value"}), ("secrets", {"": "dmFsdWU="})):
        status = await api.post(f"{root}/{kind}", {"metadata": {"name": "empty"}, "data": data}, 422)
        assert status["details"]["causes"][0]["field"] == "data[]"
    for kind, data in (("configmaps", {"a": "b"}), ("secrets", {"a": "YQ=="})):
        await api.post(f"{root}/{kind}", {"metadata": {"name": "fixed"}, "data": data, "immutable": True})
        status = await api.patch(f"{root}/{kind}/fixed", {"data": {"c": "Yg=="}}, expected=422)
        assert "field is immutable when `immutable` is set" in status["message"]
        await api.patch(f"{root}/{kind}/fixed", {"immutable": False}, expected=422)
        await api.patch(f"{root}/{kind}/fixed", {"metadata": {"labels": {"x": "y"}}})


async def test_services_change_type_and_go_as_a_collection(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    ports = [{"port": 80}]
    external = {"type": "ExternalName", "externalName": "foo.example.com"}
    made = await api.post(path, {"metadata": {"name": "s"}, "spec": external})
    assert "clusterIP" not in made["spec"]
    found = await api.patch(f"{path}/s", {"spec": {"type": "ClusterIP", "externalName": None, "ports": ports}})
    assert found["spec"]["clusterIP"]
    found = await api.patch(f"{path}/s", {"spec": {"type": "NodePort"}})
    assert 30000 <= found["spec"]["ports"][0]["nodePort"] <= 32767
    address = found["spec"]["clusterIP"]
    found = await api.patch(f"{path}/s", {"spec": {"type": "ClusterIP", "ports": [{"port": 80, "nodePort": None}]}})
    assert (found["spec"]["clusterIP"], "nodePort" in found["spec"]["ports"][0]) == (address, False)
    found = await api.patch(f"{path}/s", {"spec": external | {"clusterIP": None, "clusterIPs": None}})
    assert "clusterIP" not in found["spec"]
    balancer = {"status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}]}}}
    await api.post(
        path, {"metadata": {"name": "lb", "labels": {"c": "1"}}, "spec": {"type": "LoadBalancer", "ports": ports}}
    )
    found = await api.patch(f"{path}/lb/status", {"metadata": {"annotations": {"p": "s"}}, **balancer})
    assert (found["status"], found["metadata"]["annotations"]["p"]) == (
        {"loadBalancer": {"ingress": [{"ip": "203.0.113.1", "ipMode": "VIP"}]}},
        "s",
    )
    await api.delete(f"{path}?labelSelector=c=1")
    assert [item["metadata"]["name"] for item in (await api.get(path))["items"]] == ["s"]


async def test_pods_keep_their_spec_and_take_status(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    made = await api.post(path, pod("p", activeDeadlineSeconds=30))
    assert made["status"]["phase"] == "Pending"
    assert made["status"]["qosClass"] == "BestEffort"
    found = await api.patch(f"{path}/p", {"spec": {"activeDeadlineSeconds": 5}}, STRATEGIC)
    assert found["spec"]["activeDeadlineSeconds"] == 5
    await api.patch(f"{path}/p", {"spec": {"activeDeadlineSeconds": 50}}, STRATEGIC, 422)
    image = {"spec": {"containers": [{"name": "main", "image": "registry.example/other:1"}]}}
    assert (await api.patch(f"{path}/p", image, STRATEGIC))["spec"]["containers"][0][
        "image"
    ] == "registry.example/other:1"
    status = await api.patch(f"{path}/p", {"spec": {"hostname": "x"}}, STRATEGIC, 422)
    assert "pod updates may not change fields other than" in status["message"]
    ready = {"type": "Ready", "status": "False"}
    body = {"metadata": {"labels": {"s": "1"}}, "status": {"message": "Patched by a test", "conditions": [ready]}}
    found = await api.patch(f"{path}/p/status", body, STRATEGIC)
    assert (found["status"]["message"], found["metadata"]["labels"]["s"]) == ("Patched by a test", "1")
    await api.delete(f"{path}?labelSelector=s=1&gracePeriodSeconds=0")
    await api.get(f"{path}/p", 404)


async def test_a_pod_must_name_a_runtime_class_that_there_is(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    status = await api.post(path, pod("p", runtimeClassName="absent"), 403)
    assert 'pod rejected: RuntimeClass "absent" not found' in status["message"]
    name = unique("runtime")
    overhead = {"podFixed": {"cpu": "100m"}}
    classes = "/apis/node.k8s.io/v1/runtimeclasses"
    await api.post(classes, {"metadata": {"name": name}, "handler": "runc", "overhead": overhead})
    assert (await api.post(path, pod("p", runtimeClassName=name)))["spec"]["overhead"] == {"cpu": "100m"}
    await api.gone(f"{classes}/{name}")


async def test_unsafe_sysctls_have_valid_names(api: Api, namespace: str) -> None:
    sysctls = [{"name": name, "value": "1"} for name in ("foo-", "kernel.shmmax", "safe-and-unsafe", "bar..")]
    body = pod("p", securityContext={"sysctls": sysctls})
    status = await api.post(f"/api/v1/namespaces/{namespace}/pods", body, 422)
    assert 'spec.securityContext.sysctls[0].name: Invalid value: "foo-"' in status["message"]
    assert 'spec.securityContext.sysctls[3].name: Invalid value: "bar.."' in status["message"]
    assert "sysctls[1]" not in status["message"]


async def test_generated_names_are_unique_and_long_prefixes_are_cut(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    names = {(await api.post(path, {"metadata": {"generateName": "g-"}}))["metadata"]["name"] for _ in range(10)}
    assert len(names) == 10
    assert all(len(name) == len("g-") + 5 for name in names)
    made = await api.post(path, {"metadata": {"generateName": "x" * 80}})
    assert len(made["metadata"]["name"]) == 63
    status = await api.post(path, {"metadata": {}}, 422)
    assert "name or generateName is required" in status["message"]


async def test_a_budget_is_scaled_through_its_status_and_an_eviction_asks_it(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    budgets = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets"
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "p"}}}
    await api.post(budgets, {"metadata": {"name": "b"}, "spec": spec})
    await until(api, f"{budgets}/b", lambda _, found: found["status"].get("observedGeneration") == 1)
    await api.post(f"{root}/pods", pod("p"))
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p", "namespace": namespace}}
    dry = await api.rest.ask("POST", f"{root}/pods/p/eviction?dryRun=All", eviction)
    assert dry.status in (201, 429)
    found = await api.patch(f"{budgets}/b", {"spec": {"minAvailable": "60%"}})
    assert found["spec"]["minAvailable"] == "60%"
    found = await api.patch(f"{budgets}/b/status", {"status": {"disruptedPods": {"p": "2020-01-01T00:00:00Z"}}})
    assert found["status"]["disruptedPods"] == {"p": "2020-01-01T00:00:00Z"}


async def test_a_signing_request_is_approved_and_answered_by_subresources(api: Api) -> None:
    from tests.integration.conformance.test_every_kind import signing_request

    path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
    signer = f"example.com/{unique('e2e')}"
    spec = {
        "request": signing_request(),
        "signerName": signer,
        "expirationSeconds": 3600,
        "usages": ["digital signature", "key encipherment", "server auth"],
    }
    made = await api.post(path, {"metadata": {"generateName": "e2e-"}, "spec": spec})
    name = made["metadata"]["name"]
    assert len((await api.get(f"{path}?fieldSelector=spec.signerName={signer}"))["items"]) == 1
    found = await api.get(f"{path}/{name}/approval")
    assert (found["kind"], found["metadata"]["uid"]) == ("CertificateSigningRequest", made["metadata"]["uid"])
    condition = {"type": "ApprovalPatch", "status": "True", "reason": "e2e"}
    body = {"metadata": {"annotations": {"patchedapproval": "true"}}, "status": {"conditions": [condition]}}
    found = await api.patch(f"{path}/{name}/approval", body)
    assert [one["type"] for one in found["status"]["conditions"]] == ["ApprovalPatch"]
    assert found["metadata"]["annotations"]["patchedapproval"] == "true"
    found["status"]["conditions"].append({"type": "Approved", "status": "True", "reason": "E2E", "message": "x"})
    found = await api.put(f"{path}/{name}/approval", found)
    assert [one["type"] for one in found["status"]["conditions"]] == ["ApprovalPatch", "Approved"]
    certificate = base64.b64encode(b"-----BEGIN CERTIFICATE-----\nMIIBfake\n-----END CERTIFICATE-----\n").decode()
    body = {"metadata": {"annotations": {"patchedstatus": "true"}}, "status": {"certificate": certificate}}
    found = await api.patch(f"{path}/{name}/status", body)
    assert found["status"]["certificate"] == certificate
    assert found["metadata"]["annotations"]["patchedstatus"] == "true"
    found["status"]["conditions"].append({"type": "StatusUpdate", "status": "True", "reason": "E2E", "message": "x"})
    found = await api.put(f"{path}/{name}/status", found)
    assert len(found["status"]["conditions"]) == 3
    await api.delete(f"{path}/{name}")


async def test_every_group_has_a_preferred_version_and_resources(api: Api) -> None:
    groups = await api.groups()
    for group in groups:
        versions = [version["groupVersion"] for version in group["versions"]]
        assert group["preferredVersion"]["groupVersion"] in versions
        one = await api.get(f"/apis/{group['name']}")
        assert (one["kind"], one["name"]) == ("APIGroup", group["name"])
        for version in versions:
            listed = await api.get(f"/apis/{version}")
            assert listed["groupVersion"] == version
            assert listed["resources"]
            for resource in listed["resources"]:
                assert {"name", "singularName", "namespaced", "kind", "verbs"} <= set(resource)
    names = {group["name"] for group in groups}
    for name in ("admissionregistration.k8s.io", "apiregistration.k8s.io", "apps", "batch", "policy", "storage.k8s.io"):
        assert name in names
    version = await api.get("/version")
    assert version["major"].isdecimal()
    assert version["minor"].isdecimal()


async def test_a_deletion_that_finds_another_object_is_refused(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    made = await api.post(path, {"metadata": {"name": "x"}})
    for preconditions in ({"uid": "other"}, {"resourceVersion": "1"}):
        status = await api.delete(f"{path}/x", {"preconditions": preconditions}, 409)
        assert status["reason"] == "Conflict"
    exact = {"uid": made["metadata"]["uid"], "resourceVersion": made["metadata"]["resourceVersion"]}
    status = await api.delete(f"{path}/x", {"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": exact})
    assert status["status"] == "Success"
    assert status["details"] == {"name": "x", "kind": "configmaps", "uid": made["metadata"]["uid"]}


async def test_a_policy_refuses_a_connection_to_a_pod(api: Api, namespace: str) -> None:
    policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
    name, pods = unique("p"), f"/api/v1/namespaces/{namespace}/pods"
    await api.post(pods, pod("p"))
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CONNECT"], "resources": ["pods/attach"]}
    refused = f"request.namespace != '{namespace}' || object.container == 'b'"
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": refused, "message": "no"}]}
    await api.post(policies, {"metadata": {"name": name}, "spec": spec})
    binding = {"policyName": name, "validationActions": ["Deny"]}
    await api.post(policies.replace("policies", "policybindings"), {"metadata": {"name": name}, "spec": binding})
    status = await api.get(f"{pods}/p/attach?stdout=1&container=a", 422)
    assert status["message"].endswith("denied request: no")
    await api.get(f"{pods}/p/attach?stdout=1&container=b", 400)  # let pass, and then it runs nowhere yet
    await api.gone(f"{policies}/{name}")
