"""The scheduler's rounds against an API in memory: what it writes, what it reserves, and what wakes a pod."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest
from prometheus_client import REGISTRY

from steersman._reconciliation.events import reference
from steersman.clock import rfc3339
from steersman.types import Namespace, storage
from steersman.types.policy import PodDisruptionBudget
from steersman_common.volumes.local import SELECTED_NODE
from steersman_control.scheduler import service
from steersman_control.views.kinds import Pod
from tests.support.objects import pod
from tests.support.patience import until
from tests.unit.control.scheduler.cluster import CLAIM, OTHER_STORAGE, Cluster
from tests.unit.control.scheduler.conftest import make_node as node

IMPORTANT = {"priorityClassName": "system-node-critical"}
FULL = "0/1 nodes are available: 1 Insufficient cpu (1 requested, at most 0 of 1 free on a)."
USES_DATA = {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]}


@pytest.fixture
async def cluster() -> Cluster:
    one = Cluster()
    await one.namespace()
    return one


async def test_a_pod_is_bound_and_its_event_names_the_version_that_was_scheduled(cluster):
    await cluster.add("p")
    before = cluster.get("p")
    assert [await cluster.round(), await cluster.round()] == [True, False]
    assert (cluster.get("p").spec.node_name, cluster.free_cpu()) == ("a", 0)
    cluster.recorder.record.assert_called_once_with(
        reference(before), "Normal", "Scheduled", "Successfully assigned default/p to a", cause=before.metadata.revision
    )


async def test_an_unschedulable_pod_gets_a_condition_once_and_an_event_each_time(cluster):
    await cluster.add("first", node="a")
    await cluster.add("p")
    began = rfc3339(cluster.clock.now())
    await cluster.round()
    assert cluster.get("p").condition("PodScheduled").to_dict() == {
        "type": "PodScheduled",
        "status": "False",
        "reason": "Unschedulable",
        "message": FULL,
        "lastTransitionTime": began,
        "observedGeneration": 1,
    }
    revision = cluster.store.revision
    cluster.scheduler.queue.wake(cluster.get("p").uid)
    await cluster.round(60)
    assert (cluster.store.revision, cluster.events()) == (revision, [("p", "Warning", "FailedScheduling", FULL)] * 2)
    cluster.caches.put(node("b", cpu="0"))
    await cluster.round(60)
    condition = cluster.get("p").condition("PodScheduled")
    assert (condition.message[:3], condition.last_transition_time) == ("0/2", began)


@pytest.mark.parametrize(
    "spec", [{"schedulerName": "other"}, {"schedulingGates": [{"name": "wait"}]}], ids=["another scheduler", "a gate"]
)
async def test_a_pod_that_is_not_ours_yet_is_left_alone(cluster, spec):
    await cluster.add("p", **spec)
    assert not await cluster.round()


@pytest.mark.parametrize(
    ("before", "spec", "after"),
    [
        ({"cpu": "0"}, {}, {}),
        ({"unschedulable": True}, {}, {}),
        ({"taints": [{"key": "t", "effect": "NoSchedule"}]}, {}, {}),
        ({}, {"nodeSelector": {"a": "b"}}, {"labels": {"a": "b"}}),
        ({"cpu": "0"}, {}, {"labels": {"a": "b"}, "taints": [{"key": "t", "effect": "PreferNoSchedule"}]}),
        (
            {},
            {"nodeSelector": {"a": "b"}},
            {"labels": {"a": "b"}, "cpu": "2", "taints": [{"key": "t", "effect": "PreferNoSchedule"}]},
        ),
    ],
)
async def test_a_change_of_a_node_wakes_the_pods_that_it_may_help(cluster, before, spec, after):
    cluster.caches.put(node("a", **before))
    await cluster.add("p", **spec)
    await cluster.round()
    cluster.caches.put(node("a", **before))
    assert not await cluster.round(60)
    cluster.caches.put(node("a", **after))
    await cluster.round()
    assert cluster.get("p").spec.node_name == "a"


async def test_a_deleted_node_gets_no_pods(cluster):
    cluster.caches.delete(node("a"))
    await cluster.add("p")
    await cluster.round()
    assert cluster.events() == [("p", "Warning", "FailedScheduling", "no nodes available to schedule pods")]


@pytest.mark.parametrize("end", ["deleted", "finished", "resized"])
async def test_a_pod_that_frees_resources_wakes_a_waiting_one(cluster, end):
    await cluster.add("first", node="a")
    await cluster.add("p", "500m")
    await cluster.round()
    await cluster.client.patch("pods", "first", {"status": {"message": "idle"}}, "default", subresource="status")
    assert not await cluster.round(60)
    if end == "deleted":
        await cluster.client.delete("pods", "first", "default", grace=0)
    elif end == "finished":
        await cluster.client.patch("pods", "first", {"status": {"phase": "Failed"}}, "default", subresource="status")
    else:
        smaller = cluster.get("first").to_dict()
        smaller["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "500m"
        cluster.caches.put(Pod.from_dict(smaller))
        await cluster.scheduler.round()
    await cluster.round()
    assert cluster.get("p").spec.node_name == "a"


def near(kind="podAffinity", **term):
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "db"}}} | term
    return {"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}


@pytest.mark.parametrize("placement", [{}, {"node": "a"}], ids=["scheduled", "created on its node"])
async def test_a_placed_pod_wakes_those_that_need_it(cluster, placement):
    await cluster.add("p", "0", **near())
    await cluster.round()
    await cluster.add("db", labels={"app": "db"}, **placement)
    await cluster.round(60)
    await cluster.round(60)
    assert cluster.get("p").spec.node_name == "a"


@pytest.mark.parametrize("relabelled", ["db", "p", "namespace", "deleted namespace"])
async def test_new_labels_wake_a_pod_that_they_may_help(cluster, relabelled):
    def namespace(**labels):
        return Namespace.from_dict({"metadata": {"name": "default", "labels": labels}})

    cluster.caches.put(namespace(loud="yes"))
    await cluster.add(
        "db",
        "0",
        node="a",
        labels={"app": "db"},
        **near("podAntiAffinity", namespaceSelector={"matchLabels": {"loud": "yes"}}),
    )
    await cluster.add("p", labels={"app": "db"})
    await cluster.round()
    assert not await cluster.round(60)
    if relabelled == "namespace":
        cluster.caches.put(namespace(loud="no"))
    elif relabelled == "deleted namespace":
        cluster.caches.delete(namespace())
        cluster.scheduler.queue.wake(cluster.get("p").uid)
    else:
        await cluster.client.patch("pods", relabelled, {"metadata": {"labels": {"app": "web"}}}, "default")
    assert await cluster.round()
    assert cluster.get("p").spec.node_name == ("" if relabelled == "db" else "a")


async def test_a_rejected_binding_frees_its_node_and_is_retried_after_a_back_off(cluster):
    await cluster.add("p")
    cluster.fail_next_batch()
    await cluster.round()
    assert cluster.events() == [("p", "Warning", "FailedScheduling", "Binding rejected: a webhook said no")]
    assert cluster.free_cpu() == 1000
    assert [await cluster.round(), await cluster.round(1)] == [False, True]
    assert cluster.get("p").spec.node_name == "a"


async def test_a_pod_that_was_recreated_meanwhile_is_not_bound_by_the_old_decision(cluster):
    await cluster.add("p")
    await cluster.client.delete("pods", "p", "default")
    await cluster.client.create(pod("p", schedulerName="other"))
    await cluster.scheduler.round()
    assert not await cluster.round(60)
    assert (cluster.get("p").spec.node_name, cluster.free_cpu()) == ("", 1000)


async def test_a_pod_that_was_replaced_between_two_lists_frees_its_node(cluster):
    await cluster.add("db-0", node="a")
    await cluster.client.delete("pods", "db-0", "default", grace=0)
    await cluster.add("db-0")
    await cluster.round()
    assert (cluster.get("db-0").spec.node_name, cluster.free_cpu()) == ("a", 0)


async def test_an_error_in_one_decision_does_not_stop_the_others(cluster, monkeypatch):
    def schedule(nodes, pod, *arguments):
        if pod.name == "bad":
            raise ValueError("bug")
        return real(nodes, pod, *arguments)

    real = service.place_or_preempt
    monkeypatch.setattr(service, "place_or_preempt", schedule)
    await cluster.add("bad")
    await cluster.add("good")
    await cluster.round()
    message = "internal scheduler error, will retry: ValueError('bug')"
    assert cluster.events()[0] == ("bad", "Warning", "FailedScheduling", message)
    assert cluster.get("good").spec.node_name == "a"
    assert await cluster.round(1)


async def test_a_victim_is_marked_and_deleted_and_its_place_is_kept(cluster):
    await cluster.add("victim", node="a")
    await cluster.add("p", **IMPORTANT)
    await cluster.round()
    assert cluster.get("victim").deleting
    assert cluster.get("victim").condition("DisruptionTarget").to_dict() == {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": "PreemptionByScheduler",
        "message": "default-scheduler: preempting to accommodate a higher priority pod",
        "lastTransitionTime": rfc3339(cluster.clock.now()),
    }
    assert cluster.events() == [
        ("p", "Warning", "FailedScheduling", f"{FULL} Waiting for preempted pods to terminate on a."),
        ("victim", "Normal", "Preempted", f"Preempted by pod {cluster.get('p').uid} on node a"),
    ]
    assert cluster.get("p").status.nominated_node_name == "a"
    await cluster.client.delete("pods", "victim", "default", grace=0)
    await cluster.add("intruder")
    await cluster.round()
    assert cluster.get("intruder").spec.node_name == ""
    await cluster.client.delete("pods", "p", "default")
    await cluster.round(60)
    assert cluster.get("intruder").spec.node_name == "a"


async def test_a_pod_loses_its_nomination_to_a_more_important_one(cluster):
    await cluster.add("victim", node="a")
    await cluster.add("p", priorityClassName="system-cluster-critical")
    await cluster.round()
    await cluster.round(60)
    assert cluster.get("p").status.nominated_node_name == "a"
    await cluster.add("more-important", **IMPORTANT)
    await cluster.round()
    await cluster.round(60)
    assert [cluster.get(name).status.nominated_node_name for name in ("p", "more-important")] == ["", "a"]


async def test_a_displaced_pod_in_the_same_batch_is_tried_once(cluster):
    await cluster.add("victim", node="a")
    await cluster.add("p", priorityClassName="system-cluster-critical")
    await cluster.round()
    await cluster.round(60)
    await cluster.add("more-important", **IMPORTANT)
    cluster.scheduler.queue.wake(cluster.get("p").uid)
    assert [await cluster.round(), await cluster.round()] == [True, False]
    assert cluster.get("p").status.nominated_node_name == ""


async def test_a_failed_eviction_is_tried_again(cluster):
    await cluster.add("victim", node="a")
    await cluster.add("p", **IMPORTANT)
    cluster.fail_next_batch(skipped=1)
    await cluster.round()
    assert not cluster.get("victim").deleting
    await cluster.round(1)
    assert cluster.get("victim").deleting


async def test_preemption_spares_the_pod_that_a_budget_protects(cluster):
    spec = {"selector": {"matchLabels": {"app": "db"}}}
    cluster.caches.put(PodDisruptionBudget.from_dict({"metadata": {"name": "b", "namespace": "default"}, "spec": spec}))
    for name in ("a-web", "db"):
        await cluster.add(name, "500m", node="a", labels={"app": name})
    await cluster.add("p", "500m", **IMPORTANT)
    await cluster.round()
    assert (cluster.get("a-web").deleting, cluster.get("db").deleting) == (True, False)


async def add_claim(cluster):
    fields = {"provisioner": "disks", "volumeBindingMode": "WaitForFirstConsumer"}
    cluster.caches.put(storage.StorageClass.from_dict({"metadata": {"name": "csi"}, **fields}))
    spec = {"storageClassName": "csi", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return await cluster.client.create(
        {"apiVersion": "v1", "kind": CLAIM.KIND, "metadata": {"name": "data"}, "spec": spec}
    )


def selected_node(cluster):
    return cluster.caches.cache(CLAIM).get("default", "data").metadata.annotations.get(SELECTED_NODE)


async def test_a_pod_keeps_its_place_until_its_claim_is_bound(cluster):
    await cluster.add("p", **USES_DATA)
    await cluster.round()
    claim = await add_claim(cluster)
    await cluster.round()  # a new claim needs no back-off
    assert (selected_node(cluster), cluster.get("p").spec.node_name, cluster.free_cpu()) == ("a", "", 0)
    spec = {"claimRef": {"uid": claim["metadata"]["uid"]}}
    cluster.caches.put(storage.PersistentVolume.from_dict({"metadata": {"name": "disk"}, "spec": spec}))
    await cluster.client.patch("persistentvolumeclaims", "data", {"spec": {"volumeName": "disk"}}, "default")
    await cluster.round()
    assert (cluster.get("p").spec.node_name, cluster.free_cpu()) == ("a", 0)


@pytest.mark.parametrize("kind", OTHER_STORAGE)
async def test_any_storage_object_wakes_a_pod_that_waits_for_volumes(cluster, kind):
    await cluster.add("p", **USES_DATA)
    await cluster.round()
    cluster.caches.put(kind.from_dict({"metadata": {"name": "new"}}))
    assert await cluster.round(60)


async def test_a_claim_that_cannot_be_annotated_frees_the_node_until_the_retry(cluster):
    await add_claim(cluster)
    await cluster.add("p", **USES_DATA)
    cluster.fail_next_batch()
    await cluster.round()
    assert (selected_node(cluster), cluster.free_cpu()) == (None, 1000)
    await cluster.round(1)
    assert (selected_node(cluster), cluster.free_cpu()) == ("a", 0)


async def test_a_terminating_pod_gives_up_the_place_that_it_held_for_its_volumes(cluster):
    await add_claim(cluster)
    await cluster.add("p", metadata={"finalizers": ["example.com/hold"]}, **USES_DATA)
    await cluster.round()
    await cluster.client.delete("pods", "p", "default")
    assert not await cluster.round(60)
    assert cluster.free_cpu() == 1000


async def test_the_loop_binds_a_pod_that_arrives_while_it_sleeps(cluster):
    loop = asyncio.create_task(cluster.scheduler.run())
    await asyncio.sleep(0)
    await cluster.add("p")
    await until(cluster.events)
    loop.cancel()
    await asyncio.gather(loop, return_exceptions=True)
    assert (await cluster.client.get(Pod, "p", "default")).spec.node_name == "a"


async def test_a_pod_that_stalls_the_scheduler_is_set_aside(cluster, monkeypatch):
    await cluster.add("p")
    before, error = cluster.get("p"), service.SetAsideError("too slow")
    monkeypatch.setattr(service, "WATCHDOG", Mock(**{"call.side_effect": error}))
    assert [await cluster.round(), await cluster.round(600)] == [True, False]
    cluster.recorder.record.assert_called_once_with(
        reference(before), "Warning", service.SET_ASIDE, str(error), cause=before.metadata.revision
    )


async def test_a_round_that_cannot_write_is_repeated(cluster, monkeypatch):
    await cluster.add("p", "2")
    with monkeypatch.context() as patch:
        patch.setattr(cluster.scheduler._client, "batch", Mock(side_effect=RuntimeError("bug")))
        await cluster.round()
    assert [await cluster.round(), await cluster.round(1)] == [False, True]


async def test_attempts_are_counted_by_profile_and_result(cluster):
    def counts():
        labels = (
            {"profile": "default-scheduler", "result": result} for result in ("scheduled", "unschedulable", "error")
        )
        return [REGISTRY.get_sample_value("steersman_scheduler_attempts_total", one) or 0 for one in labels]

    before = counts()
    for name, cpu in (("small", "1"), ("large", "2"), ("larger", "3")):
        await cluster.add(name, cpu)
    cluster.fail_next_batch()
    await cluster.round()
    assert [after - earlier for after, earlier in zip(counts(), before, strict=True)] == [1, 2, 1]
