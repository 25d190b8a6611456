from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from node.pods.podworkers import PodWorkers
from node.runtime.interface import RUNTIME_UNAVAILABLE, RuntimeFailure
from tests.unit.node.conftest import settle


class NullReporter:
    """In the place of the reporter."""

    def changed(self, uid: str, urgent: bool) -> None:
        return

    def forget(self, uid: str) -> None:
        return


@pytest.fixture
async def workers(node: Any) -> AsyncIterator[PodWorkers]:
    workers = PodWorkers(node.host, NullReporter())  # type: ignore[arg-type]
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
