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
        (unavailable("there is no leader"), "node a cannot be asked: there is no leader", 2),
        (TimeoutError(), "node a cannot be asked: it did not answer in time", 1),
    ],
)
async def test_only_a_node_that_does_not_answer_is_blamed(outcome, reason, attempts):
    open_stream = AsyncMock(return_value=AsyncMock(receive=AsyncMock(side_effect=[outcome] * 2)))
    link = AgentLink(Mock(), Mock(), open_stream, Mock())
    for _ in range(2):
        (reply,) = await asyncio.to_thread(link.ask, [("a", ListVolumes(()))])
        assert reply.reason == reason
    assert open_stream.await_count == attempts
