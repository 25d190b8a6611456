"""What a node is sent, and what it is not."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import msgspec
import pytest

from steersman.types import Pod
from steersman_control.store.encryption import DecryptionError
from tests.support.patience import PATIENCE_S
from tests.unit.control.sessions.plane import Plane, drain, observed, running_plane


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    async with running_plane() as plane:
        yield plane


async def test_a_node_is_sent_its_pods_what_they_name_and_what_all_share(plane: Plane) -> None:
    await plane.create("ConfigMap", "mine", data={"a": "1"})
    await plane.create("ConfigMap", "other", data={"a": "1"})
    await plane.pod("here", volumes=[{"name": "v", "configMap": {"name": "mine"}}])
    await plane.pod("there", node="node-2")
    feed = plane.feeds.open("node-1")
    names = [(kind, name) for _, kind, name in drain(feed)]
    assert names == [("Namespace", "default"), ("ConfigMap", "mine"), ("Pod", "here")], (
        "what pods need comes before them"
    )


async def test_a_change_that_the_store_could_not_deliver_is_found_all_the_same(plane: Plane) -> None:
    def refuse(events: object) -> None:
        plane.store._applied.hub.check = None
        raise DecryptionError("no key opens it")

    feed = plane.feeds.open("node-1")
    await plane.create("Secret", "key", stringData={"k": "1"})
    await plane.pod("web", containers=[{"name": "c", "image": "i", "envFrom": [{"secretRef": {"name": "key"}}]}])
    drain(feed)
    plane.store._applied.hub.check = refuse
    await plane.client.patch("secrets", "key", {"stringData": {"k": "2"}}, "default")
    await plane.caught_up()
    assert drain(feed) == [("MODIFIED", "Secret", "key")]


@pytest.mark.parametrize("is_forged", [False, True])
async def test_a_new_pod_comes_with_the_workload_of_its_job(plane: Plane, is_forged: bool) -> None:
    spec = {"containers": [{"name": "c", "image": "i"}], "restartPolicy": "Never", "nodeName": "node-1"}

    def owned(name: str, kind: str, owner: str, uid: str) -> dict[str, object]:
        reference = {"apiVersion": "batch/v1", "kind": kind, "name": owner, "uid": uid, "controller": True}
        return {"name": name, "namespace": "default", "ownerReferences": [reference]}

    metadata = owned("by-hand", "CronJob", "nightly", "7")
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {"template": {"spec": spec}}}
    uid = (await plane.client.create(job))["metadata"]["uid"]
    metadata = owned("run", "Job", "by-hand", "forged" if is_forged else uid)
    await plane.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    await plane.caught_up()
    feed = plane.feeds.open("node-1")
    workloads = {}
    while (message := feed.take()) is not None:
        workloads.update({key: (owner.kind, owner.name) for key, owner in message.changes.workloads.items()})
    assert workloads == ({} if is_forged else {"default/run": ("CronJob", "nightly")})


async def test_changes_are_coalesced_and_only_what_concerns_the_node(plane: Plane) -> None:
    feed = plane.feeds.open("node-1")
    drain(feed)
    await plane.create("Secret", "key", stringData={"k": "1"})
    assert drain(feed) == []
    pod = await plane.pod("web", containers=[{"name": "c", "image": "i", "envFrom": [{"secretRef": {"name": "key"}}]}])
    assert drain(feed) == [("ADDED", "Secret", "key"), ("ADDED", "Pod", "web")]
    for value in ("2", "3"):
        await plane.client.patch("secrets", "key", {"stringData": {"k": value}}, "default")
    await plane.caught_up()
    assert drain(feed) == [("MODIFIED", "Secret", "key")]
    await plane.client.delete(Pod, pod.name, "default", grace=0)
    await plane.caught_up()
    assert sorted(drain(feed)) == [("DELETED", "Pod", "web"), ("DELETED", "Secret", "key")]


async def test_a_node_that_gets_a_service_in_a_large_cluster_knows_the_nodes_that_joined_before(plane: Plane) -> None:
    """Nodes may gather for longer than Services, whose endpoints may be on them."""
    feeds = [plane.feeds.open(f"node-{number}") for number in range(100)]
    for feed in feeds:
        drain(feed)
    for name in ("first", "second"):
        await plane.create("Node", name)
    await plane.create("Service", "web", spec={"ports": [{"port": 80}]})
    names: list[str] = []
    async with asyncio.timeout(PATIENCE_S):
        while "web" not in names:
            await feeds[-1].pending.wait()
            names += [name for _, _, name in drain(feeds[-1])]
    assert sorted(names) == ["first", "second", "web"]


async def test_what_the_agent_itself_reported_is_not_sent_back(plane: Plane) -> None:
    pod = await plane.pod("web")
    feed = plane.feeds.open("node-1")
    drain(feed)
    await plane.report("node-1", pods=[observed(pod, {"phase": "Running"})])
    assert (await plane.client.get(Pod, "web", "default")).status.phase == "Running"
    assert drain(feed) == []
    await plane.client.patch(Pod, "web", {"metadata": {"labels": {"a": "b"}}}, "default")
    await plane.caught_up()
    assert drain(feed) == [("MODIFIED", "Pod", "web")]


async def test_a_node_is_not_sent_the_managed_fields_of_a_pod(plane: Plane) -> None:
    pod = await plane.pod("web")
    await plane.report("node-1", pods=[observed(pod, {"phase": "Running"})])
    stored = await plane.client.get("v1/Pod", "web", "default")
    assert {entry["manager"] for entry in stored["metadata"].pop("managedFields")} == {"test", "kubelet"}
    assert msgspec.json.decode(plane.feeds.get("Pod", "default/web").for_nodes) == stored


async def test_a_node_gets_its_labels_before_a_pod_that_bypassed_the_scheduler(plane: Plane) -> None:
    await plane.client.create(
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "fast", "labels": {"disk": "ssd"}}}
    )
    await plane.caught_up()
    feed = plane.feeds.open("fast")
    drain(feed)
    spec = {"nodeName": "fast", "nodeSelector": {"disk": "ssd"}, "containers": [{"name": "c", "image": "i"}]}
    await plane.client.create(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "default"}, "spec": spec}
    )
    await plane.caught_up()
    assert [event for event in drain(feed) if event[1] != "ConfigMap"] == [
        ("ADDED", "NodeLabels", "fast"),
        ("ADDED", "Pod", "web"),
    ]
    assert msgspec.json.decode(plane.feeds.get("NodeLabels", "fast").for_nodes)["metadata"]["labels"]["disk"] == "ssd"


async def test_every_node_gets_the_custom_dns_names(plane: Plane) -> None:
    await plane.create("Namespace", "kube-system")
    feed = plane.feeds.open("node-1")
    drain(feed)
    for namespace in ("default", "kube-system"):
        metadata = {"name": "coredns-custom", "namespace": namespace}
        await plane.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    await plane.caught_up()
    assert drain(feed) == [("ADDED", "ConfigMap", "coredns-custom")]
    assert ("ADDED", "ConfigMap", "coredns-custom") in drain(plane.feeds.open("node-2"))
