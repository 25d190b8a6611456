"""Which containers that never started get an exit code, from the agent's report to the status that is stored."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from steersman_control.sessions.podstatus import final_status, merged_status
from tests.unit.node.pods.containers import reboot

NOW = "2026-01-01T00:00:00Z"
SETUP = {"name": "setup", "image": "busybox"}
SIDECAR = {"name": "proxy", "image": "busybox", "restartPolicy": "Always"}
WAITING = {"waiting": {"reason": "PodInitializing"}}


@pytest.fixture(params=["deadline", "deletion"])
def end(node: Any, request: pytest.FixtureRequest) -> Any:
    """Return a function that ends a pod, and returns the state of its regular container as the leader stores it."""

    async def end(worker: Any, document: dict[str, Any]) -> dict[str, Any]:
        if request.param == "deadline":
            change = {"spec": document["spec"] | {"activeDeadlineSeconds": 1}}
        else:
            change = {"metadata": document["metadata"] | {"deletionTimestamp": NOW, "deletionGracePeriodSeconds": 30}}
        await node.update(worker, document | change)
        await node.time.advance(2)
        assert worker.torn_down
        status = merged_status(worker.status(), {})
        if worker.terminated:
            status = final_status(status, "Pending", NOW)
        assert status["phase"] == "Failed"
        return status["containerStatuses"][0]["state"]

    return end


@pytest.mark.parametrize(
    "init",
    [[SETUP], [SIDECAR, SETUP], [SIDECAR | {"startupProbe": {"exec": {"command": ["up"]}, "initialDelaySeconds": 60}}]],
    ids=["init", "sidecar and init", "starting sidecar"],
)
async def test_an_exit_with_0_during_the_stop_does_not_initialize_the_pod(
    node: Any, pod: Any, end: Any, init: Any
) -> None:
    exit_container = node.runtime.exit
    node.runtime.exit = lambda container_id, _code: exit_container(container_id, 0)
    document = pod(initContainers=init)
    worker = await node.start(document)
    state = await end(worker, document)
    assert worker.status()["initContainerStatuses"][-1]["state"]["terminated"]["exitCode"] == 0
    assert state == WAITING


@pytest.mark.xfail(strict=True, reason="after a reboot, the agent cannot tell whether the init container was stopped")
async def test_an_exit_with_0_during_the_stop_does_not_initialize_a_rebooted_pod(node: Any, pod: Any, end: Any) -> None:
    exit_container = node.runtime.exit
    node.runtime.exit = lambda container_id, _code: exit_container(container_id, 0)
    document = pod(initContainers=[SETUP])
    await node.start(document)
    assert await end(await reboot(node), document) == WAITING


@pytest.mark.parametrize("init", [SETUP, SIDECAR], ids=["init", "sidecar"])
@pytest.mark.parametrize("is_pull_slow", [True, False])
async def test_a_container_without_its_image_ends_if_the_pod_was_initialized(
    node: Any, pod: Any, end: Any, init: Any, is_pull_slow: bool
) -> None:
    pull = node.runtime.pull

    async def slowly(image: str, *args: Any, **kwargs: Any) -> Any:
        if is_pull_slow and "nosuch" in image:
            await asyncio.Event().wait()
        return await pull(image, *args, **kwargs)

    node.runtime.pull = slowly
    document = pod(initContainers=[init], containers=[{"name": "main", "image": "nosuch:1"}])
    worker = await node.start(document)
    if init is SETUP:
        await node.exit("setup")
    assert (worker.status()["containerStatuses"][0]["state"] == WAITING) == is_pull_slow
    assert (await end(worker, document))["terminated"]["exitCode"] == 137


@pytest.mark.parametrize(
    ("init_state", "reason", "ends"),
    [
        ({"terminated": {"exitCode": 143}}, "ImagePullBackOff", True),  # a sidecar that had started
        ({"waiting": {"reason": "Unsupported"}}, "Unsupported", False),  # the whole pod was held back
    ],
)
def test_another_reason_to_wait_counts_once_the_last_init_container_has_run(
    init_state: Any, reason: str, ends: bool
) -> None:
    reported = {
        "phase": "Failed",
        "initContainerStatuses": [{"name": "proxy", "state": init_state}],
        "containerStatuses": [{"name": "main", "state": {"waiting": {"reason": reason}}}],
    }
    assert ("terminated" in merged_status(reported, {})["containerStatuses"][0]["state"]) == ends
