"""Pods on a disk that does not respond, and what the next agent makes of their records."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from steersman_node.controlplane.fencing import Terms
from steersman_node.controlplane.session import Lease
from steersman_node.host.writer import BackgroundWriter
from steersman_node.pods.fencer import Fencer
from steersman_node.pods.killing import SAVE_WAIT_S
from steersman_node.pods.podworkers import PodWorkers
from steersman_node.runtime.interface import ExitDelayed
from tests.unit.node.conftest import Node, make_pod, settle

FENCED = {"annotations": {"steersman.io/fencing": "lease"}}


def stall(node: Node) -> Callable[[], None]:
    """Stall the checkpoint's writes, and return the function that ends the stall."""
    responds = asyncio.Event()

    async def stalled(function: Callable[..., Any], *args: Any) -> Any:
        await responds.wait()
        return function(*args)

    node.checkpoint.writer = BackgroundWriter(stalled)
    return responds.set


async def is_running(node: Node) -> bool:
    await settle()
    return any(container.running for container in await node.runtime.containers())


async def restart_with_workers(node: Node) -> PodWorkers:
    await node.kill()
    await node.boot()
    workers = PodWorkers(node.host, Mock(), node.kept_logs)
    workers.adopt(node.checkpoint.load())
    await settle()
    return workers


@pytest.mark.parametrize("host_network", [False, True])
async def test_a_pod_gets_no_sandbox_before_its_record_is_written(node: Node, host_network: bool) -> None:
    resume = stall(node)
    await node.start(make_pod(hostNetwork=host_network))
    assert await node.runtime.sandboxes() == []
    resume()
    assert await is_running(node)


async def test_a_container_does_not_restart_before_its_attempt_is_written(node: Node) -> None:
    await node.start(make_pod())
    while await is_running(node):
        await node.exit(code=1)
    resume = stall(node)
    await node.time.advance(60)
    assert not await is_running(node)
    resume()
    assert await is_running(node)


async def test_an_exited_container_is_kept_until_its_exit_is_written(node: Node) -> None:
    await node.start(make_pod(restartPolicy="Never"))
    resume = stall(node)
    await node.exit()
    assert await node.runtime.containers()
    resume()
    await settle()
    assert not await node.runtime.containers()


async def test_a_container_whose_exit_is_delayed_is_not_ready(node: Node) -> None:
    worker = await node.start(make_pod())
    node.runtime._publish(ExitDelayed((await node.running()).id))
    await settle()
    assert not worker.status()["containerStatuses"][0]["ready"]


async def test_a_deleted_pod_gets_its_signal_during_a_stall(node: Node) -> None:
    worker = await node.start(make_pod())
    resume = stall(node)
    worker.stop(30)
    await node.time.advance(SAVE_WAIT_S)
    assert not await is_running(node)
    resume()


async def test_the_fence_stops_a_pod_whose_worker_waits_for_the_disk(node: Node) -> None:
    await node.start(make_pod(metadata=FENCED))
    resume = stall(node)
    workers = await restart_with_workers(node)
    assert await is_running(node)
    workers.fence(Terms(acknowledged=-1000, lease_s=8))
    assert not await is_running(node)
    resume()
    await workers.close()


async def test_a_new_agent_fences_before_the_runtime_answers(node: Node) -> None:
    await node.start(make_pod(metadata=FENCED, tolerations=[]))
    await node.kill()
    fencer = Fencer(Lease(8, 0), Mock(), node.checkpoint, "boot", node.time.clock, node.time.sleep)
    node.tasks.append(asyncio.create_task(fencer.run_without_workers(node.checkpoint.load(), node.runtime)))
    await node.time.advance(7)
    assert await is_running(node)
    await node.time.advance(1)
    assert not await is_running(node)


@pytest.mark.parametrize("is_assigned", [True, False])
async def test_after_a_reboot_a_fenced_pod_starts_only_if_a_session_assigns_it(node: Node, is_assigned: bool) -> None:
    await node.start(make_pod(metadata=FENCED))
    await node.kill()
    await node.runtime.remove((await node.running()).id)
    await node.runtime.remove_sandbox("uid-web")
    workers = await restart_with_workers(node)
    await node.time.advance(30)
    assert await node.runtime.sandboxes() == []
    if not is_assigned:
        node.assignments.pods.clear()
    node.assignments.synced = True
    workers.follow()
    await node.time.advance(1)
    assert await is_running(node) == is_assigned
    await workers.close()


async def test_a_record_without_transition_times_gets_the_time_of_its_file(node: Node) -> None:
    worker = await node.start(make_pod())
    before = worker.status()
    await node.checkpoint.save(worker.document, msgspec.structs.replace(worker.local, conditions={}))
    written = node.time.clock.now().timestamp()
    os.utime(worker.directory() / "record.json", (written, written))
    await node.time.advance(60)
    workers = await restart_with_workers(node)
    assert workers["uid-web"].status() == before
    await workers.close()


@pytest.mark.parametrize("gate", ["True", "False"])
async def test_a_restart_keeps_readiness_gates_and_transition_times(node: Node, gate: str) -> None:
    document = make_pod(readinessGates=[{"conditionType": "example.com/gate"}])
    worker = await node.start(document)
    document["status"]["conditions"].append({"type": "example.com/gate", "status": gate})
    await node.update(worker, document)
    before = worker.status()
    await node.time.advance(60)
    assert (await node.restart())["uid-web"].status() == before
