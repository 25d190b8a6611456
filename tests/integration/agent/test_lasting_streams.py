"""Streams that are still open when their member's term, and with it the node's session, has ended."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1.streams_pb2 import LogsRequest, StreamFrame
from steersman_node.controlplane.session import ControlPlane

FOLLOW = LogsRequest(namespace="default", pod="web", follow=True)


@pytest.fixture
async def log(plane: Any, host: Any, until: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Any]:
    """A followed log whose first line has arrived."""
    monkeypatch.setattr("steersman_node.controlplane.openstreams.CHECK_PERIOD_S", 0.01)
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    await write(host, "one\n")
    async with plane.user() as user:
        stream = user.logs(FOLLOW)
        assert (await anext(stream)).data == b"one\n"
        yield stream


@pytest.fixture(params=["direct", "load balancer", "the session's connection"])
def route(plane: Any, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param != "direct":
        plane.advertised = f"localhost:{plane.port}"
        monkeypatch.setattr(ControlPlane, "dial", lambda self: self._search.next([plane.address]))
    if request.param == "the session's connection":
        monkeypatch.setattr("steersman_node.controlplane.streamchannel._has_session", lambda *_: asyncio.Event().wait())


async def write(host: Any, text: str) -> None:
    (container,) = await host.running()
    host.runtime.write(container.id, text)


async def test_a_log_outlives_the_term(route: None, log: Any, plane: Any, host: Any, until: Any) -> None:
    control = host.agent.parts.control
    await plane.resign()
    await until(lambda: not control.connected)
    plane.lead()
    await until(lambda: control.connected)
    await write(host, "two\n")
    assert (await anext(log)).data == b"two\n"
    await log.aclose()
    await until(lambda: not control._streams._draining and not plane.sessions.bridges._bridges)


async def test_a_deleted_node_loses_its_streams(log: Any, plane: Any) -> None:
    await plane.resign()
    await plane.client.delete(Node, "node-1")
    with pytest.raises(ApiError, match="lost the stream"):
        await anext(log)


async def test_a_stream_full_of_unread_input_ends_with_its_client(log: Any, plane: Any, host: Any, until: Any) -> None:
    duplex = await plane.sessions.connect(StreamFrame(logs=FOLLOW))
    with pytest.raises(TimeoutError):  # noqa: PT012
        while True:
            await asyncio.wait_for(duplex.send(StreamFrame(stdin=bytes(1 << 18))), 0.3)
    await plane.resign()
    await duplex.close()
    await until(lambda: len(host.agent.parts.streams._tasks) == 1)
    await write(host, "two\n")
    assert (await anext(log)).data == b"two\n"


async def test_a_new_stream_waits_for_its_node_across_terms(log: Any, plane: Any, host: Any, until: Any) -> None:
    await host.kill()
    await until(lambda: not plane.sessions.nodes)
    opening = asyncio.create_task(plane.sessions.connect(StreamFrame(logs=FOLLOW)))
    await asyncio.sleep(0)
    await plane.resign()
    plane.lead()
    await host.start()
    await (await opening).close()
