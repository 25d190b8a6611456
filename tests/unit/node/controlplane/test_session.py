"""An agent holds on to its control plane: through sessions that break off anywhere, and while the members are replaced."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import grpc
import grpc.aio
import pytest

from node.controlplane.credentials import Identity, IdentityFile
from node.controlplane.enrolment import Enrolment
from node.controlplane.session import ControlPlane, Lease
from node.metrics import NodeMetrics
from steersman.clock import ManualClock, SeededEntropy, SystemClock
from steersman.v1 import node_pb2
from tests.support.patience import PATIENCE_S


class Call:
    """A session that welcomes its node and may end as soon as a heartbeat was sent, so that the next write finds it over."""

    def __init__(self, *, ends: bool) -> None:
        self._ends = ends
        self._over = asyncio.Event()
        self._welcomed = False

    async def write(self, message: node_pb2.AgentMessage) -> None:
        if self._over.is_set():
            raise asyncio.InvalidStateError("RPC already finished.")
        if message.WhichOneof("message") == "heartbeat" and self._ends:
            self._over.set()

    async def read(self) -> node_pb2.GatewayMessage:
        if self._welcomed:
            await asyncio.Event().wait()  # the writer notices the end first
        self._welcomed = True
        return node_pb2.GatewayMessage(welcome=node_pb2.Welcome(lease_seconds=8.0, heartbeat_seconds=0.001))

    async def code(self) -> grpc.StatusCode:
        await self._over.wait()
        return grpc.StatusCode.UNAVAILABLE

    async def initial_metadata(self) -> Any:
        return grpc.aio.Metadata()

    trailing_metadata = initial_metadata

    async def details(self) -> str:
        return "Socket closed"

    def cancel(self) -> None:
        self._over.set()


async def test_a_session_that_ends_between_two_writes_is_followed_by_another() -> None:
    calls = iter([Call(ends=True), Call(ends=False)])
    channel = Mock(get_state=lambda **_: grpc.ChannelConnectivity.READY, close=AsyncMock())
    channel.stream_stream = lambda *_, **__: lambda: next(calls)
    handler = Mock(hello=node_pb2.Hello, welcomed=AsyncMock())
    lease, clock, entropy = Lease(0.0, 0.0), SystemClock(), SeededEntropy(1)
    agent = ControlPlane(["member:1"], lambda _: channel, lease, NodeMetrics(), clock, entropy)
    running = asyncio.create_task(agent.run(handler))
    async with asyncio.timeout(PATIENCE_S):
        while handler.welcomed.await_count < 2 and not running.done():
            await asyncio.sleep(0.001)
    assert not running.done(), "the agent has no session, and looks for none"
    assert handler.disconnected.call_count == 1
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


def test_the_members_received_are_dialled_first_and_kept_for_the_next_start(tmp_path: Path) -> None:
    clock, entropy, nobody = ManualClock(), SeededEntropy(1), Any
    enrolment = Enrolment(IdentityFile(tmp_path), clock, entropy)
    enrolment.identity = Identity(b"c", b"k", b"a", ("old:1",))
    plane = ControlPlane(["old:1", "given:1"], nobody, Lease(1.0, 0.0), NodeMetrics(), clock, entropy)
    plane.on_members = enrolment.save_members
    plane.learn(["new:1", "newer:1"])
    assert plane.members == ["new:1", "newer:1", "old:1", "given:1"]
    plane.learn([])
    assert plane.members[0] == "new:1"
    kept = IdentityFile(tmp_path).load()
    assert kept is not None
    assert kept.members == ("new:1", "newer:1")
