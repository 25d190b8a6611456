"""ResourceQuotas and LimitRanges as conformance tests use them."""

from __future__ import annotations

from typing import Any

import pytest

from tests.integration.conformance.conftest import STRATEGIC, Api, template, unstarted_pod
from tests.integration.conformance.objects import until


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
    await api.post(f"{root}/pods", unstarted_pod("fits", resources={"requests": requests, "limits": limits}))
    used = (await api.get(path))["status"]["used"]
    expected = {
        "pods": "1",
        "cpu": "500m",
        "memory": "252Mi",
        "ephemeral-storage": "30Gi",
        "requests.example.com/dongle": "2",
    }
    assert used.items() >= expected.items()
    big = unstarted_pod("big", resources={"requests": {"cpu": "600m", "memory": "100Mi", "ephemeral-storage": "1Gi"}})
    status = await api.post(f"{root}/pods", big, 403)
    assert status["reason"] == "Forbidden"
    assert "exceeded quota: quota, requested: cpu=600m, used: cpu=500m, limited: cpu=1" in status["message"]
    dongle = {"cpu": "100m", "memory": "1Mi", "ephemeral-storage": "1Gi", "example.com/dongle": "2"}
    status = await api.post(
        f"{root}/pods", unstarted_pod("dongles", resources={"requests": dongle, "limits": limits}), 403
    )
    assert "requests.example.com/dongle=2" in status["message"]
    status = await api.post(f"{root}/pods", unstarted_pod("silent"), 403)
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
    await api.post(pods, unstarted_pod("outside", **outside))
    await api.post(pods, unstarted_pod("inside", **inside))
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
    made = await api.post(f"{root}/pods", unstarted_pod("none"))
    resources = made["spec"]["containers"][0]["resources"]
    assert resources == {"limits": limit["default"], "requests": limit["defaultRequest"]}
    partial = {"requests": {"cpu": "300m", "memory": "150Mi"}, "limits": {"cpu": "300m"}}
    made = await api.post(f"{root}/pods", unstarted_pod("partial", resources=partial))
    resources = made["spec"]["containers"][0]["resources"]
    assert resources["limits"] == {**limit["default"], "cpu": "300m"}
    assert resources["requests"] == {"cpu": "300m", "memory": "150Mi", "ephemeral-storage": "200Gi"}
    small = {"requests": {"cpu": "10m", "memory": "50Mi", "ephemeral-storage": "50Gi"}}
    status = await api.post(f"{root}/pods", unstarted_pod("small", resources=small), 403)
    assert "minimum cpu usage per Container is 50m" in status["message"]
    large = {"requests": {"cpu": "600m"}, "limits": {"cpu": "600m"}}
    status = await api.post(f"{root}/pods", unstarted_pod("large", resources=large), 403)
    assert "maximum cpu usage per Container is 500m" in status["message"]
