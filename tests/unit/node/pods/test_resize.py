"""A running pod's cpu and memory are resized, or its conditions say why not."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from node.runtime.interface import RESIZE_ERROR, RuntimeFailure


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
