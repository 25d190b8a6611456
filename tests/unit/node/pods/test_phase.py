"""A pod's status shows its outcome only after all its containers have stopped."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.kubelet.phase import phase
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running, Terminated, Waiting
from steersman_node.pods.worker import PodWorker
from tests.unit.node.conftest import Node, make_pod, settle

NOW = "2026-01-01T00:00:00Z"
SIDECAR = {"name": "upload", "image": "busybox", "restartPolicy": "Always"}
COMPLETED = Terminated(0, "Completed", NOW)


def job_pod(*init: dict[str, Any]) -> dict[str, Any]:
    return make_pod(restartPolicy="Never", initContainers=[SIDECAR, *init])


def condition(worker: PodWorker, kind: str) -> str:
    return next(entry["status"] for entry in worker.status()["conditions"] if entry["type"] == kind)


@pytest.fixture
def may_stop(node: Node, monkeypatch: pytest.MonkeyPatch) -> asyncio.Event:
    """Containers that are told to stop keep running until this event is set, and then exit with 0."""
    event = asyncio.Event()

    async def stop_slowly(container_id: str) -> bool:
        await event.wait()
        node.runtime.exit(container_id, 0)
        return True

    monkeypatch.setattr(node.runtime, "signal", stop_slowly)
    return event


@pytest.mark.parametrize(("code", "result"), [(0, "Succeeded"), (1, "Failed")])
async def test_a_pod_is_running_until_its_sidecar_has_exited(
    node: Node, may_stop: asyncio.Event, code: int, result: str
) -> None:
    worker = await node.start(job_pod())
    await settle()
    await node.exit("main", code)
    assert (worker.status()["phase"], condition(worker, "Ready")) == ("Running", "False")
    may_stop.set()
    await settle()
    assert (worker.status()["phase"], condition(worker, "Initialized")) == (result, "True")


async def test_a_pod_whose_init_container_failed_is_pending_until_its_sidecar_has_exited(
    node: Node, may_stop: asyncio.Event
) -> None:
    worker = await node.start(job_pod({"name": "migrate", "image": "busybox"}))
    await settle()
    await node.exit("migrate", 1)
    assert worker.status()["phase"] == "Pending"
    may_stop.set()
    await settle()
    assert worker.status()["phase"] == "Failed"


async def test_a_restarted_agent_waits_for_the_sidecar_and_reports_its_exit_code(
    node: Node, may_stop: asyncio.Event
) -> None:
    await node.start(job_pod())
    await settle()
    await node.exit("main", 0)
    (worker,) = (await node.restart()).values()
    assert worker.status()["phase"] == "Running"
    may_stop.set()
    await settle()
    status = worker.status()
    assert (status["phase"], status["initContainerStatuses"][0]["state"]["terminated"]["exitCode"]) == ("Succeeded", 0)


def finished_main() -> PodLocal:
    main = ContainerLocal("main", state=COMPLETED, done=True)
    return PodLocal("u", "default", "web", NOW, sandbox_ready=True, containers={"main": main})


@pytest.mark.parametrize(("reason", "expected"), [("PodInitializing", "Running"), ("CrashLoopBackOff", "Succeeded")])
def test_only_a_sidecar_that_is_being_restarted_delays_the_outcome(reason: str, expected: str) -> None:
    local = finished_main()
    local.init["upload"] = ContainerLocal("upload", state=Waiting(reason), last=COMPLETED)
    assert phase(Pod.from_dict(job_pod()), local) == expected


def test_a_running_ephemeral_container_delays_the_outcome() -> None:
    local = finished_main()
    local.ephemeral["debug"] = ContainerLocal("debug", state=Running(NOW))
    assert phase(Pod.from_dict(make_pod(restartPolicy="Never")), local) == "Running"


def test_an_outcome_that_an_older_agent_reported_is_kept() -> None:
    local = finished_main()
    local.init["upload"] = ContainerLocal("upload", state=Running(NOW))
    assert phase(Pod.from_dict(job_pod() | {"status": {"phase": "Succeeded"}}), local) == "Succeeded"
