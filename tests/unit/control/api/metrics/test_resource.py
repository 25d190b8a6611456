"""metrics.k8s.io: from the metrics_cache to documents, on a member that leads and on one that does not."""

from __future__ import annotations

from typing import Any

import pytest

from steersman import ApiError
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.metrics import resource
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.ca.identity import Caller
from tests.unit.control.api.conftest import ApiUnderTest

PODS, NODES = "metrics.k8s.io/v1beta1/PodMetrics", "metrics.k8s.io/v1beta1/NodeMetrics"


async def measured(api: ApiUnderTest) -> MetricsCache:
    """A pod and a node that were measured, and a pod that was not."""
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1", "labels": {"disk": "fast"}}}
    await api.client.create(node)
    web = await api.pod("web", app="web")
    await api.pod("young", app="web")
    metrics_cache = MetricsCache(api.clock, resource.pod_labels(api.context))
    samples = node_pb2.ResourceSamples(interval_ms=15_000)
    samples.node.CopyFrom(node_pb2.UsageSample(window_ms=15_000, window_cpu_ns=3 * 10**9, memory_bytes=1 << 30))
    for name, uid in (("web", web["metadata"]["uid"]), ("young", "of another life")):  # type: ignore[index]
        pod = samples.pods.add(namespace="default", name=name, uid=uid)
        pod.containers.add(
            name="c", usage=node_pb2.UsageSample(window_ms=15_000, window_cpu_ns=15 * 10**8, memory_bytes=5 << 20)
        )
    metrics_cache.update("node-1", samples)
    return metrics_cache


async def never(_request: pb.ListRequest, _caller: Caller) -> pb.ListResponse:
    raise AssertionError("a leader asks nobody")


async def test_a_measured_pod_is_served_with_its_labels_and_an_older_pod_of_its_name_is_not(api: ApiUnderTest) -> None:
    resource.register(api.context, await measured(api), never)
    (pod,) = (await api.client.list(PODS, "default")).items
    assert pod["metadata"]["labels"] == {"app": "web"}
    assert pod["containers"] == [{"name": "c", "usage": {"cpu": "100000000n", "memory": "5120Ki"}}]
    assert pod["window"] == "15s"
    assert pod["timestamp"] == pod["metadata"]["creationTimestamp"]
    assert len((await api.client.list(PODS, "default", labels="app=none")).items) == 0
    one = await api.client.get(PODS, "web", "default")
    assert [sample["usage"] for sample in one.pop("history")] == [pod["containers"][0]["usage"]]
    assert one == pod
    with pytest.raises(ApiError, match=r'podmetrics\.metrics\.k8s\.io "default/young" not found'):
        await api.client.get(PODS, "young", "default")


async def test_a_node_is_found_by_name_and_by_label(api: ApiUnderTest) -> None:
    resource.register(api.context, await measured(api), never)
    node = await api.client.get(NODES, "node-1")
    assert node["usage"] == {"cpu": "200000000n", "memory": "1048576Ki"}
    assert [n["metadata"]["name"] for n in (await api.client.list(NODES, labels="disk=fast")).items] == ["node-1"]
    with pytest.raises(ApiError, match=r'nodemetrics\.metrics\.k8s\.io "node-2" not found'):
        await api.client.get(NODES, "node-2")


async def test_a_member_that_does_not_lead_asks_the_leader_as_the_caller(api: ApiUnderTest) -> None:
    metrics_cache = await measured(api)
    resource.register(api.context, metrics_cache, never)
    follower = ApiUnderTest()
    calls: list[tuple[str, Caller]] = []

    async def ask(request: pb.GetRequest | pb.ListRequest, caller: Caller) -> Any:
        is_get = isinstance(request, pb.GetRequest)
        calls.append(("get" if is_get else "list", caller))
        return await (api.handlers.get if is_get else api.handlers.list)(request, caller)

    resource.register(follower.context, MetricsCache(follower.clock, lambda *_: None), ask)
    follower.leadership.is_self = False
    found: list[Any] = list((await follower.client.list(PODS, "default", labels="app=web")).items)
    assert [pod["metadata"]["name"] for pod in found] == ["web"]
    assert (await follower.client.get(NODES, "node-1"))["usage"]["cpu"] == "200000000n"
    uid = (await api.client.get("pods", "web", "default"))["metadata"]["uid"]
    assert (await follower.client.get(PODS, f"uid:{uid}", "default"))["pods"] == ["web"]
    assert calls == [(verb, api.admin) for verb in ("list", "get", "get")], "the leader must authorize the same verb"
    for name in ("web", f"uid:{uid}", r"a\,b"):
        by_follower, by_leader = [
            await member.client.list(PODS, "default", fields=f"metadata.name={name}") for member in (follower, api)
        ]
        assert by_follower.items == by_leader.items
    with pytest.raises(ApiError, match='"default/young" not found'):
        await follower.client.get(PODS, "young", "default")


async def test_a_workloads_graph_includes_its_deleted_pods_and_stays_in_its_namespace(api: ApiUnderTest) -> None:
    def owned(name: str, kind: str, uid: str) -> dict[str, Any]:
        return {"name": name, "ownerReferences": [{"apiVersion": "batch/v1", "kind": kind, "name": "run", "uid": uid}]}

    spec = {"containers": [{"name": "c", "image": "app"}], "restartPolicy": "Never"}
    job = {"metadata": owned("run", "CronJob", "nightly"), "spec": {"template": {"spec": spec}}}
    await api.client.create({"apiVersion": "batch/v1", "kind": "Job", **job})
    metrics_cache = MetricsCache(api.clock, resource.pod_labels(api.context), resource.pod_owners(api.context))
    resource.register(api.context, metrics_cache, never)
    for name, cpu, memory in (("a", 10, 300), ("b", 30, 100)):
        await api.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": owned(name, "Job", "j"), "spec": spec})
        metrics_cache.history.add(("default", name), name, 60, [("c", cpu, memory)])
    await api.client.delete("pods", "a", "default")
    assert (await api.client.get(PODS, "uid:nightly", "default"))["series"] == {"c": [[60, 30, 20, 300, 200]]}
    assert (await api.client.get(PODS, "uid:nightly", "other"))["series"] == {}


async def test_nothing_is_written_to_a_measurement(api: ApiUnderTest) -> None:
    resource.register(api.context, await measured(api), never)
    with pytest.raises(ApiError) as refused:
        await api.client.create(
            {"apiVersion": "metrics.k8s.io/v1beta1", "kind": "PodMetrics", "metadata": {"name": "x"}}
        )
    assert refused.value.reason == "MethodNotAllowed"
