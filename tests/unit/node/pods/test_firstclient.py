"""A container that starts only when a client is attached."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman_common.annotations import WAIT_FOR_ATTACH
from steersman_node.pods.firstclient import WAIT_S
from steersman_node.runtime.interface import RUN_CONTAINER_ERROR, RuntimeFailure

METADATA = {"annotations": {WAIT_FOR_ATTACH: "main"}}


async def test_the_container_starts_with_its_client(node: Any, pod: Any) -> None:
    worker = await node.start(pod(metadata=METADATA))
    assert worker.status()["containerStatuses"][0]["state"]["waiting"]["reason"] == "WaitingForAttach"
    assert not node.runtime.specs
    attaching = asyncio.ensure_future(node.host.arrivals.attach(worker.pod.uid, "main", stdin=True))
    await node.until(attaching.done)
    assert await attaching is node.runtime.attached[0][2]
    assert not node.host.arrivals.is_awaited(worker.pod.uid, "main")


async def test_a_command_whose_client_died_never_runs(node: Any, pod: Any) -> None:
    worker = await node.start(pod(metadata=METADATA, restartPolicy="Never"))
    await node.time.advance(WAIT_S)
    await node.until(lambda: worker.torn_down)
    assert (worker.status()["phase"], worker.status()["reason"]) == ("Failed", "NotAttached")
    assert not node.runtime.specs


async def test_a_pod_that_restarts_runs_without_a_client_and_waits_only_once(node: Any, pod: Any) -> None:
    worker = await node.start(pod(metadata=METADATA, restartPolicy="Always"))
    await node.time.advance(WAIT_S)
    await node.exit()
    await node.time.advance(WAIT_S / 2)
    assert (await node.running()).key.attempt == 1
    assert not node.host.arrivals.is_awaited(worker.pod.uid, "main")


async def test_a_restarted_agent_still_waits(node: Any, pod: Any) -> None:
    worker = await node.start(pod(metadata=METADATA))
    await node.restart()
    assert node.host.arrivals.is_awaited(worker.pod.uid, "main")
    assert not node.runtime.specs


async def test_the_client_gets_the_error_of_a_failed_start(node: Any, pod: Any) -> None:
    node.runtime.start_container = AsyncMock(side_effect=RuntimeFailure(RUN_CONTAINER_ERROR, "no such file"))
    worker = await node.start(pod(metadata=METADATA, restartPolicy="Never"))
    with pytest.raises(RuntimeFailure, match="no such file"):
        await node.host.arrivals.attach(worker.pod.uid, "main", stdin=False)
