"""The session service as a whole: clients' streams, and what outlives a failure."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest

from steersman.clock import SeededEntropy
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import streams_pb2
from steersman.v1.node_pb2 import Hello
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.service import SessionService
from steersman_control.sessions.sessions import Session
from steersman_control.sessions.settings import SessionSettings
from steersman_control.sessions.streams import Bridges, Frame, Target, follower_of, target_of
from tests.unit.control.sessions.plane import Plane, coordinator, running_plane


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    async with running_plane() as plane:
        yield plane


def service_of(plane: Plane, heartbeats: Heartbeats) -> SessionService:
    """The session service of a member that knows of no other leader."""
    cluster = Mock(leader_channel=lambda: None)
    served = plane.client, plane.store, heartbeats
    return SessionService(
        *served,
        Mock(),
        Mock(),
        cluster,
        plane.clock,
        SeededEntropy(1),
        SessionSettings(),
        pki=Mock(),
        issue_token=Mock(),
        take_samples=None,
        count_requests=int,
    )


async def test_clients_streams_wait_for_a_member_that_was_just_elected(plane: Plane) -> None:
    service = service_of(plane, Heartbeats(plane.clock))
    waiting = asyncio.ensure_future(service.led())
    await plane.caught_up()
    assert not waiting.done()
    leading = asyncio.ensure_future(service.lead())
    await waiting
    assert service.leading
    leading.cancel()
    await asyncio.gather(leading, return_exceptions=True)


async def test_heartbeats_outlive_a_session_service_that_failed(plane: Plane) -> None:
    """Else the nodes' silence would count from the start of the term, and nodes with a good lease be called lost."""
    heartbeats = Heartbeats(plane.clock)
    service = service_of(plane, heartbeats)
    for _ in range(2):
        leading = asyncio.ensure_future(service.lead())
        await plane.until(lambda: service.leading)
        if heartbeats.last("node-1") is None:
            plane.clock.advance(3)
            heartbeats.beat("node-1")
        assert heartbeats.last("node-1") == 3
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)
        assert heartbeats.last("node-1") == 3


async def test_a_stream_waits_for_the_session_of_a_node_unless_that_is_lost(plane: Plane) -> None:
    """After an election, or a restart of its agent, a node has none for a moment."""
    await plane.create("Node", "node-1")
    await plane.pod("web")
    leader, target = coordinator(plane), target_of(plane.feeds, Frame(logs=streams_pb2.LogsRequest(pod="web")))
    session = Session(Hello(node_name="node-1", node_json=b'{"metadata": {}}'))
    session.follower = "control-2"

    async def comes_back(_seconds: float) -> None:
        await leader.open(session)

    assert await follower_of(target, plane.feeds, leader, lambda: True, comes_back) == "control-2"

    leader.close(session)
    unknown = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    await plane.client.patch(Node, "node-1", unknown, subresource="status", format="strategic")
    await plane.caught_up()
    with pytest.raises(ApiError, match='node "node-1" of pod "web" is not connected'):
        await follower_of(target, plane.feeds, leader, lambda: True, comes_back)
    assert leader.endpoint("node-1") is None, "nobody waited"


async def test_a_stream_that_is_not_open_yet_fails_when_the_session_of_its_node_ends(monkeypatch) -> None:
    monkeypatch.setattr("steersman_control.sessions.streams.LATE_OPEN_S", 0)
    session = Session(Hello(node_name="node-1"))
    bridges = Bridges(lambda _: session, SeededEntropy(1))
    asyncio.get_running_loop().call_soon(session.close)
    with pytest.raises(ApiError, match='node "node-1" is not connected'):
        await bridges.connect(Target("node-1", Frame()))
    assert not bridges._bridges
