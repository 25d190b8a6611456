"""A pod whose volume cannot be attached because the node has reached its driver's limit."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

from steersman_node.pods.worker import ATTACH_LIMIT_WAIT_S
from steersman_node.volumes.interface import AttachLimitExceeded, VolumeWaits

LONGEST_BACKOFF_S = 20


async def test_a_pod_fails_if_the_node_stays_at_its_attach_limit(node: Any, pod: Any) -> None:
    node.host.volumes.set_up = Mock(side_effect=AttachLimitExceeded("data", "no free slot"))
    worker = await node.start(pod())
    await node.time.advance(ATTACH_LIMIT_WAIT_S - 1)
    assert worker.status()["phase"] == "Pending"
    await node.until(lambda: worker.torn_down)
    status = worker.status()
    assert (status["phase"], status["reason"]) == ("Failed", "VolumeAttachmentLimitExceeded")
    assert "no free slot" in status["message"]


async def test_a_pod_keeps_waiting_for_a_volume_that_is_only_slow(node: Any, pod: Any) -> None:
    node.host.volumes.set_up = Mock(side_effect=VolumeWaits("data", "not attached"))
    worker = await node.start(pod())
    await node.time.advance(ATTACH_LIMIT_WAIT_S + 2 * LONGEST_BACKOFF_S)
    assert worker.status()["phase"] == "Pending"
    assert node.messages("FailedMount")[-1] == "Unable to attach or mount volumes: not attached"
