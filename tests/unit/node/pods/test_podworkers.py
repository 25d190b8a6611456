from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from steersman_common.annotations import FENCING
from steersman_node.controlplane.fencing import Terms
from steersman_node.pods.group import ContainerGroup
from steersman_node.pods.podworkers import PodWorkers
from steersman_node.runtime.interface import RUNTIME_UNAVAILABLE, RuntimeFailure
from tests.unit.node.conftest import settle


class NullReporter:
    """In the place of the reporter."""

    def changed(self, uid: str, urgent: bool) -> None:
        return

    def forget(self, uid: str) -> None:
        return


@pytest.fixture
async def workers(node: Any) -> AsyncIterator[PodWorkers]:
    workers = PodWorkers(node.host, NullReporter(), node.kept_logs)  # type: ignore[arg-type]
    node.assignments.synced = True
    yield workers
    await workers.close()


async def assign(node: Any, workers: PodWorkers, document: dict[str, Any]) -> None:
    node.assignments.seed(msgspec.json.encode(document))
    workers.follow()
    await settle()


async def uids(node: Any) -> list[str]:
    return [container.key.pod_uid for container in await node.runtime.containers() if container.running]


async def test_a_pod_waits_for_the_end_of_the_one_of_its_name_that_was_deleted_by_force(
    node: Any, workers: PodWorkers, pod: Any
) -> None:
    await assign(node, workers, pod("db-0", metadata={"uid": "first"}))
    node.runtime.fail("signal", RuntimeFailure(RUNTIME_UNAVAILABLE, "away"), times=4)
    await assign(node, workers, pod("db-0", metadata={"uid": "second"}))
    await node.time.advance(1)
    assert await uids(node) == ["first"]
    await node.time.advance(4)
    assert await uids(node) == ["second"]


async def test_a_pod_is_fenced_while_its_failed_worker_waits_to_be_replaced(
    node: Any, workers: PodWorkers, pod: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = ContainerGroup.run

    async def fail(group: ContainerGroup) -> None:
        node.tasks.append(asyncio.ensure_future(run(group)))
        await node.time.sleep(1)
        raise OSError("unexpected")

    monkeypatch.setattr(ContainerGroup, "run", fail)
    fenced = pod()
    fenced["metadata"]["annotations"] = {FENCING: "lease"}
    await assign(node, workers, fenced)
    await node.time.advance(1)
    assert (await uids(node), len(node.messages("FailedSync"))) == (["uid-web"], 1)
    workers.fence(Terms(node.time.clock.monotonic() - 10_000, 40))
    await node.time.advance(0)
    assert await uids(node) == []
