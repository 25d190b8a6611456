"""StatefulSets, DaemonSets and ReplicationControllers in whole clusters, by real handlers, controllers and scheduler."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman import ApiError
from steersman.types import ControllerRevision, DaemonSet, Node, ReplicationController, StatefulSet


def workload(kind: str, name: str, image: str = "web:1", **spec: Any) -> dict[str, Any]:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": image}]}}
    template["spec"] |= spec.pop("pod", {})
    selector: Any = labels if kind == "ReplicationController" else {"matchLabels": labels}
    return {
        "apiVersion": "v1" if kind == "ReplicationController" else "apps/v1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"selector": selector, "template": template, **spec},
    }


async def nodes(world: Any, count: int) -> None:
    for number in range(1, count + 1):
        await world.nodes.add(f"n{number}")
    await world.fixpoint()


def images(world: Any, **labels: str) -> list[str]:
    return [pod.spec.containers[0].image for pod in world.pods(**labels)]


async def test_a_stateful_set_comes_up_rolls_and_goes_in_order(world: Any) -> None:
    await nodes(world, 2)
    seen: list[str] = []

    def in_order() -> None:
        here = [pod.name for pod in world.pods(app="db")]
        if here != seen[-len(here) :]:
            seen.append(here[-1] if here else "")
        ready = {pod.name for pod in world.ready(app="db")}
        assert all(f"db-{n}" in ready for n in range(len(here) - 1)) or world.rolling

    world.rolling = False
    world.invariants.append(in_order)
    await world.apply(workload("StatefulSet", "db", replicas=3, serviceName="db"))
    await world.fixpoint()
    assert [pod.name for pod in world.ready(app="db")] == ["db-0", "db-1", "db-2"]

    world.rolling = True
    before = {pod.name: pod.uid for pod in world.pods(app="db")}

    def one_at_a_time() -> None:
        assert len(world.ready(app="db")) >= 2

    world.invariants.append(one_at_a_time)
    await world.apply(workload("StatefulSet", "db", "web:2", replicas=3, serviceName="db"))
    await world.fixpoint()
    assert images(world, app="db") == ["web:2"] * 3
    assert not before.items() & {pod.name: pod.uid for pod in world.pods(app="db")}.items()
    found = await world.client.get(StatefulSet, "db")
    assert found.status.current_revision == found.status.update_revision
    assert (found.status.updated_replicas, found.status.available_replicas) == (3, 3)
    revisions = (await world.client.list(ControllerRevision)).items
    assert sorted(one.revision for one in revisions) == [1, 2]


async def test_a_broken_rollout_goes_on_by_itself_once_it_is_mended(world: Any) -> None:
    await nodes(world, 1)
    await world.apply(workload("StatefulSet", "db", replicas=3))
    await world.fixpoint()
    world.nodes.starts = lambda pod: pod.spec.containers[0].image != "web:bad"
    await world.apply(workload("StatefulSet", "db", "web:bad", replicas=3))
    await world.fixpoint()
    assert images(world) == ["web:1", "web:1", "web:bad"]
    await world.apply(workload("StatefulSet", "db", "web:2", replicas=3))
    await world.fixpoint()
    assert images(world) == ["web:2"] * 3
    assert len(world.ready()) == 3


async def test_claims_outlive_pods_and_go_when_the_policy_says_so(world: Any) -> None:
    await nodes(world, 1)
    claims = [
        {
            "metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        }
    ]

    def db(replicas: int, when_scaled: str = "Retain") -> dict[str, Any]:
        policy = {"whenDeleted": "Delete", "whenScaled": when_scaled}
        return workload(
            "StatefulSet",
            "db",
            replicas=replicas,
            volumeClaimTemplates=claims,
            persistentVolumeClaimRetentionPolicy=policy,
        )

    async def present() -> list[str]:
        return [one["metadata"]["name"] for one in (await world.client.list("persistentvolumeclaims")).items]

    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "steersman.io/local",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    await world.apply(storage_class)
    await world.apply(db(3))
    await world.fixpoint()
    assert await present() == ["data-db-0", "data-db-1", "data-db-2"]
    await world.apply(db(2))
    await world.fixpoint()
    assert await present() == ["data-db-0", "data-db-1", "data-db-2"]
    await world.apply(db(1, "Delete"))
    await world.fixpoint()
    assert await present() == ["data-db-0", "data-db-2"]
    await world.client.delete(StatefulSet, "db")
    await world.fixpoint()
    assert await present() == []


async def test_pods_left_behind_by_a_stateful_set_are_adopted_as_they_are(world: Any) -> None:
    await nodes(world, 1)
    await world.apply(workload("StatefulSet", "db", replicas=2))
    await world.fixpoint()
    before = [pod.uid for pod in world.ready()]
    await world.client.delete(StatefulSet, "db", propagation="Orphan")
    await world.fixpoint()
    assert [pod.uid for pod in world.ready()] == before
    await world.apply(workload("StatefulSet", "db", replicas=2))
    await world.fixpoint()
    assert [pod.uid for pod in world.ready()] == before
    assert {pod.metadata.controller.kind for pod in world.pods()} == {"StatefulSet"}
    await world.client.delete(StatefulSet, "db")
    await world.fixpoint()
    assert world.pods() == []
    assert (await world.client.list(ControllerRevision)).items == ()


async def test_a_daemon_set_follows_the_nodes(world: Any) -> None:
    await nodes(world, 3)
    await world.apply(workload("DaemonSet", "log", pod={"nodeSelector": {"log": "yes"}}))
    await world.fixpoint()
    assert world.pods() == []
    for name in ("n1", "n2"):
        await world.client.patch(Node, name, {"metadata": {"labels": {"log": "yes"}}})
    await world.fixpoint()
    assert sorted(pod.spec.node_name for pod in world.ready()) == ["n1", "n2"]

    await world.nodes.add("n4", log="yes")
    await world.client.patch(Node, "n1", {"metadata": {"labels": {"log": None}}})
    await world.client.patch(Node, "n2", {"spec": {"unschedulable": True}})
    await world.fixpoint()
    assert sorted(pod.spec.node_name for pod in world.ready()) == ["n2", "n4"]

    taint = {"key": "repair", "effect": "NoExecute"}
    await world.client.patch(Node, "n4", {"spec": {"taints": [taint]}})
    await world.fixpoint()
    assert [pod.spec.node_name for pod in world.ready()] == ["n2"]
    status = (await world.client.get(DaemonSet, "log")).status
    assert (status.desired_number_scheduled, status.number_available, status.number_misscheduled) == (1, 1, 0)


@pytest.mark.parametrize("limits", [{"maxUnavailable": 1}, {"maxSurge": 1, "maxUnavailable": 0}])
@pytest.mark.parametrize("seed", [1, 2])
async def test_a_daemon_set_rolls_within_its_limits_in_any_order(simulation: Any, seed: int, limits: Any) -> None:
    async with simulation(seed) as world:
        world.shuffled = True
        await nodes(world, 4)
        strategy = {"updateStrategy": {"rollingUpdate": limits}}
        await world.apply(workload("DaemonSet", "log", **strategy))
        await world.fixpoint()

        def within_limits() -> None:
            served = {pod.spec.node_name for pod in world.ready()}
            assert len(served) >= 4 - limits["maxUnavailable"]

        world.invariants.append(within_limits)
        await world.apply(workload("DaemonSet", "log", "web:2", **strategy))
        await world.fixpoint()
        assert images(world) == ["web:2"] * 4


async def test_a_replication_controller_keeps_adopts_and_releases(world: Any) -> None:
    await nodes(world, 1)
    await world.apply(workload("ReplicationController", "web", replicas=2))
    await world.fixpoint()
    first = world.ready(app="web")[0]
    await world.client.patch("v1/Pod", first.name, {"metadata": {"labels": {"app": "taken"}}})
    await world.fixpoint()
    assert len(world.ready(app="web")) == 2
    assert world.ready(app="taken")[0].metadata.controller is None
    await world.client.patch("v1/ReplicationController", "web", {"spec": {"replicas": 1}}, subresource="scale")
    await world.fixpoint()
    found = await world.client.get(ReplicationController, "web")
    assert (found.status.replicas, found.status.ready_replicas, len(world.ready(app="web"))) == (1, 1, 1)
    await world.client.delete(ReplicationController, "web", propagation="Background")
    await world.fixpoint()
    assert world.pods(app="web") == []
    with pytest.raises(ApiError, match="not found"):
        await world.client.get(ReplicationController, "web")


@pytest.mark.parametrize("policy", ["OrderedReady", "Parallel"])
async def test_a_stateful_set_creates_no_pod_while_a_quota_refuses_one_of_its_claims(world: Any, policy: str) -> None:
    async def pods_with_quota(claims: int) -> list[str]:
        spec = {"hard": {"persistentvolumeclaims": str(claims)}}
        await world.apply({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q"}, "spec": spec})
        await world.advance(2)
        return [pod.name for pod in world.pods()]

    await pods_with_quota(1)
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    templates = [{"metadata": {"name": name}, "spec": claim} for name in ("data", "log")]
    await world.apply(
        workload("StatefulSet", "db", replicas=2, podManagementPolicy=policy, volumeClaimTemplates=templates)
    )
    assert await pods_with_quota(1) == []
    refusals = [event["message"] for event in await world.client.list("events") if event["reason"] == "FailedCreate"]
    assert any("log-db-0" in message and "exceeded quota" in message for message in refusals)
    assert await pods_with_quota(2) == ["db-0"]


async def test_a_failed_binding_is_retried_and_keeps_no_capacity(world: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    await nodes(world, 1)
    scheduler = world.controllers.scheduler
    with monkeypatch.context() as patch:
        patch.setattr(scheduler._client, "batch", AsyncMock(side_effect=ApiError("ServiceUnavailable", "no leader")))
        await world.apply(workload("StatefulSet", "db", replicas=1))
        await world.fixpoint()
        assert (len(world.pods()), world.ready(), scheduler.nodes.pods) == (1, [], {})
    await world.advance(3)
    assert [pod.name for pod in world.ready()] == ["db-0"]
