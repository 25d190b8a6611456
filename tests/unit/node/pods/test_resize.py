"""A running pod's cpu and memory are resized, or its conditions say why not."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman_node.runtime.interface import RESIZE_ERROR, RuntimeFailure


def sized(cpu: str, memory: str = "64Mi", **container: Any) -> dict[str, Any]:
    amounts = {"cpu": cpu, "memory": memory}
    return {"name": "main", "image": "busybox", "resources": {"limits": amounts, "requests": amounts}, **container}


def resized(document: dict[str, Any], cpu: str, memory: str = "64Mi") -> dict[str, Any]:
    """The document after a resize of its first container, as the API stores it."""
    document = copy.deepcopy(document)
    document["metadata"]["generation"] += 1
    document["spec"]["containers"][0]["resources"] = sized(cpu, memory)["resources"]
    return document


def condition(status: dict[str, Any], kind: str) -> dict[str, Any] | None:
    return next((one for one in status["conditions"] if one["type"] == kind), None)


async def test_a_running_container_gets_other_amounts_without_a_restart(node: Any, pod: Any) -> None:
    document = pod(containers=[sized("500m")])
    worker = await node.start(document)
    before = await node.running()
    await node.update(worker, resized(document, "1", "128Mi"))
    status = worker.status()
    (main,) = status["containerStatuses"]
    assert main["resources"] == sized("1", "128Mi")["resources"]
    assert main["allocatedResources"] == {"cpu": "1", "memory": "128Mi"}
    assert (main["restartCount"], await node.running()) == (0, before)
    assert status["observedGeneration"] == 2
    assert condition(status, "PodResizeInProgress") is None
    assert [(name, to.cpu_limit, to.memory_limit) for name, to in node.runtime.updates] == [
        ("uid-web", 1000, 128 << 20),  # the pod first: none of its containers may have more than it
        ("main", 1000, 128 << 20),
        ("uid-web", 1000, 128 << 20),
    ]
    assert [event["reason"] for event in node.events][-2:] == ["ResizeStarted", "ResizeCompleted"]


@pytest.mark.parametrize(("cpu", "memory", "restarts"), [("1", "64Mi", 0), ("500m", "128Mi", 1)])
async def test_a_container_is_restarted_for_what_it_names_only(
    node: Any, pod: Any, cpu: str, memory: str, restarts: int
) -> None:
    policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    document = pod(containers=[sized("500m", resizePolicy=policy)], restartPolicy="OnFailure")
    worker = await node.start(document)
    await node.update(worker, resized(document, cpu, memory))
    (main,) = worker.status()["containerStatuses"]
    assert (main["restartCount"], main["resources"]["limits"]) == (restarts, {"cpu": cpu, "memory": memory})
    assert node.messages("Killing") == ["Container main resize requires restart"] * restarts
    assert condition(worker.status(), "PodResizeInProgress") is None


async def test_what_the_node_never_has_is_infeasible_and_what_others_hold_deferred_until_they_go(
    node: Any, pod: Any
) -> None:
    document = pod(containers=[sized("500m")])
    worker, other = await node.start(document), await node.start(pod("other", containers=[sized("1")]))
    await node.update(worker, resized(document, "3"))
    pending = condition(worker.status(), "PodResizePending")
    assert pending is not None
    assert pending["reason"] == "Infeasible"
    assert pending["message"] == "Node didn't have enough capacity: cpu, requested: 3000, capacity: 2000"
    await node.update(worker, resized(document, "1500m"))
    pending = condition(worker.status(), "PodResizePending")
    assert pending is not None
    assert pending["reason"] == "Deferred"
    assert pending["message"] == "Node didn't have enough resource: cpu, requested: 1500, used: 1000, capacity: 2000"
    assert worker.status()["containerStatuses"][0]["allocatedResources"]["cpu"] == "500m"
    other.stop(0)
    await node.time.advance(1)
    assert condition(worker.status(), "PodResizePending") is None
    assert worker.status()["containerStatuses"][0]["resources"]["limits"]["cpu"] == "1500m"


async def test_a_resize_that_fails_says_why_and_is_finished_by_the_next_agent(node: Any, pod: Any) -> None:
    document = pod(containers=[sized("500m", "128Mi")])
    worker = await node.start(document)
    node.runtime.fail("update_container", RuntimeFailure(RESIZE_ERROR, "memory limit is below current usage"))
    await node.update(worker, resized(document, "500m", "64Mi"))
    progress = condition(worker.status(), "PodResizeInProgress")
    assert progress is not None
    assert (progress["reason"], progress["message"]) == ("Error", "memory limit is below current usage")
    assert worker.status()["containerStatuses"][0]["resources"]["limits"]["memory"] == "128Mi"
    worker = (await node.restart())["uid-web"]
    assert worker.status()["containerStatuses"][0]["resources"]["limits"]["memory"] == "64Mi"
    assert condition(worker.status(), "PodResizeInProgress") is None
    assert worker.status()["containerStatuses"][0]["restartCount"] == 0


def with_pod_level(document: dict[str, Any], cpu: str, memory: str = "64Mi") -> dict[str, Any]:
    document = copy.deepcopy(document)
    document["metadata"]["generation"] += 1
    document["spec"]["resources"] = sized(cpu, memory)["resources"]
    return document


async def test_a_pod_level_resize_reaches_the_pod_and_the_containers_that_inherit_its_limits(
    node: Any, pod: Any
) -> None:
    document = with_pod_level(pod(), "1")
    worker = await node.start(document)
    await node.update(worker, with_pod_level(document, "500m"))
    updates = [(name, resources.cpu_limit) for name, resources in node.runtime.updates]
    assert updates == [("uid-web", 1000), ("main", 500), ("uid-web", 500)]  # the pod shrinks last
    status = worker.status()
    assert status["resources"] == sized("500m")["resources"]
    assert status["allocatedResources"] == {"cpu": "500m", "memory": "64Mi"}
    assert condition(status, "PodResizeInProgress") is None


async def test_the_pod_level_status_shows_the_old_amounts_until_a_resize_is_applied(node: Any, pod: Any) -> None:
    document = with_pod_level(pod(), "1")
    worker = await node.start(document)
    node.runtime.fail("update_sandbox", RuntimeFailure(RESIZE_ERROR, "busy"))
    await node.update(worker, with_pod_level(document, "2"))
    assert (worker.status()["allocatedResources"]["cpu"], worker.status()["resources"]["limits"]["cpu"]) == ("2", "1")
    (worker,) = (await node.restart()).values()
    await node.until(lambda: worker.status()["resources"]["limits"]["cpu"] == "2")


@pytest.mark.parametrize(("own_limits", "restarts"), [({}, 1), ({"memory": "32Mi"}, 0)])
async def test_a_changed_inherited_limit_follows_the_resize_policy(
    node: Any, pod: Any, own_limits: dict[str, str], restarts: int
) -> None:
    policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    main = {"name": "main", "image": "busybox", "resizePolicy": policy, "resources": {"limits": own_limits}}
    document = with_pod_level(pod(containers=[main]), "1")
    worker = await node.start(document)
    await node.update(worker, with_pod_level(document, "1", "128Mi"))
    assert worker.status()["containerStatuses"][0]["restartCount"] == restarts
    assert worker.status()["resources"]["limits"]["memory"] == "128Mi"


async def test_a_checkpoint_without_pod_level_amounts_causes_no_resize(node: Any, pod: Any) -> None:
    worker = await node.start(with_pod_level(pod(), "1"))
    local = worker.local
    local.allocated_pod_level = local.applied_pod_level = local.containers["main"].applied_pod_level = None
    await node.checkpoint.save(worker.document, local)
    await node.restart()
    assert (node.runtime.updates, node.messages("ResizeStarted")) == ([], [])


async def test_a_restart_does_not_apply_a_resize_that_the_node_refused(node: Any, pod: Any) -> None:
    document = with_pod_level(pod(), "1")
    worker = await node.start(document)
    await node.update(worker, with_pod_level(document, "100"))
    await node.exit(code=1)
    assert node.runtime.specs[(await node.running()).id].resources.cpu_limit == 1000


@pytest.mark.parametrize(("cpu", "memory"), [("1", "64Mi"), ("500m", "128Mi")])
async def test_the_pod_level_status_keeps_the_resource_that_was_not_resized(
    node: Any, pod: Any, cpu: str, memory: str
) -> None:
    document = pod(containers=[sized("500m")])
    worker = await node.start(document)
    await node.update(worker, resized(document, cpu, memory))
    assert worker.status()["resources"] == sized(cpu, memory)["resources"]


async def test_a_running_init_container_is_resized_and_a_later_one_starts_resized(node: Any, pod: Any) -> None:
    worker = await node.start(pod(initContainers=[sized("500m", name=name) for name in "ab"]))
    await node.update(worker, pod(initContainers=[sized("1", name=name) for name in "ab"]))
    assert ("a", 1000) in [(name, resources.cpu_limit) for name, resources in node.runtime.updates]
    await node.exit("a")
    assert node.runtime.specs[(await node.running("b")).id].resources.cpu_limit == 1000
    assert [status["resources"]["limits"]["cpu"] for status in worker.status()["initContainerStatuses"]] == ["1", "1"]
