"""Why `steer why` has no answer from a node."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.errors import unavailable
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.reads.agents import AgentLink
from steersman_control.transport.questions import ListVolumes


@pytest.mark.parametrize(
    ("outcome", "reason", "attempts"),
    [
        (StreamFrame(refused={"message": "no such Service"}), "no such Service", 2),
        (unavailable("there is no leader"), "there is no leader", 2),
        (TimeoutError(), "it did not answer in time", 1),
    ],
)
async def test_the_reason_names_the_node_and_only_a_silent_one_is_not_asked_again(outcome, reason, attempts):
    open_stream = AsyncMock(return_value=AsyncMock(receive=AsyncMock(side_effect=[outcome] * 2)))
    link = AgentLink(Mock(), Mock(), open_stream, Mock())
    for _ in range(2):
        (reply,) = await asyncio.to_thread(link.ask, [("a", ListVolumes(()))])
        assert reply.reason == f"the question to node a failed: {reason}"
    assert open_stream.await_count == attempts
