"""The agent reconnects after a session breaks, and learns the addresses of new members."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest

from steersman.clock import ManualClock, SeededEntropy, SystemClock
from steersman.v1 import node_pb2
from steersman_node.controlplane.credentials import Identity, IdentityFile
from steersman_node.controlplane.enrolment import Enrolment
from steersman_node.controlplane.session import ControlPlane, Lease
from steersman_node.metrics import NodeMetrics
from tests.support.patience import until


class Call:
    """A session's gRPC call, which welcomes the node. With `ends`, it finishes after the first heartbeat."""

    def __init__(self, *, ends: bool) -> None:
        self._ends = ends
        self._finished = asyncio.Event()
        self._welcomed = False

    async def write(self, message: node_pb2.AgentMessage) -> None:
        if self._finished.is_set():
            raise asyncio.InvalidStateError("RPC already finished.")
        if message.WhichOneof("message") == "heartbeat" and self._ends:
            self._finished.set()

    async def read(self) -> node_pb2.GatewayMessage:
        if self._welcomed:
            await asyncio.Event().wait()  # the writer notices the end first
        self._welcomed = True
        heartbeat_s = 0.001 if self._ends else 3600.0  # a call that stays must not time out, although it is silent
        welcome = node_pb2.Welcome(lease_seconds=36_000.0, heartbeat_seconds=heartbeat_s, members=["member:1"])
        return node_pb2.GatewayMessage(welcome=welcome)

    async def code(self) -> grpc.StatusCode:
        await self._finished.wait()
        return grpc.StatusCode.UNAVAILABLE

    async def initial_metadata(self) -> Any:
        return grpc.aio.Metadata()

    trailing_metadata = initial_metadata

    async def details(self) -> str:
        return "Socket closed"

    def cancel(self) -> None:
        self._finished.set()


class Channel:
    """A connected channel on which each new session gets the next of `calls`."""

    def __init__(self, *calls: Call) -> None:
        self._calls = iter(calls)

    def get_state(self, **_options: Any) -> grpc.ChannelConnectivity:
        return grpc.ChannelConnectivity.READY

    def stream_stream(self, *_method: Any, **_options: Any) -> Callable[[], Call]:
        return lambda: next(self._calls)

    unary_unary = unary_stream = stream_unary = stream_stream

    async def close(self) -> None:
        pass


class RecordingHandler:
    """Records when sessions begin and end."""

    def __init__(self) -> None:
        self.events: list[str] = []

    def hello(self) -> node_pb2.Hello:
        return node_pb2.Hello()

    def check_cluster(self, _cluster_uid: str) -> None:
        pass

    def revoked(self) -> None:
        self.events.append("revoked")

    async def welcomed(self, _welcome: node_pb2.Welcome) -> None:
        self.events.append("welcomed")

    def disconnected(self) -> None:
        self.events.append("disconnected")


def control_plane(members: list[str], channel: Channel, save_members=lambda _: None) -> ControlPlane:
    return ControlPlane(
        members,
        lambda _: channel,
        Lease(0.0, 0.0),
        NodeMetrics(),
        SystemClock(),
        SeededEntropy(1),
        save_members=save_members,
    )


async def test_the_agent_reconnects_if_a_session_ends_between_two_writes() -> None:
    plane = control_plane(["member:1"], Channel(Call(ends=True), Call(ends=False)))
    handler = RecordingHandler()
    running = asyncio.create_task(plane.run(handler))
    await until(lambda: len(handler.events) == 3 or running.done(), "the second session has begun")
    assert not running.done(), "the agent has stopped reconnecting"
    assert handler.events == ["welcomed", "disconnected", "welcomed"]
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_an_agent_that_is_still_starting_has_not_lost_the_leader() -> None:
    channel = Channel()
    channel.get_state = lambda **_: grpc.ChannelConnectivity.CONNECTING
    channel.wait_for_state_change = lambda _state: asyncio.Event().wait()
    plane = control_plane(["member:1"], channel)
    assert not plane.is_searching
    running = asyncio.create_task(plane.run(RecordingHandler()))
    await until(lambda: plane.is_searching, "the search has begun")
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


def test_learned_members_are_dialled_first() -> None:
    plane = control_plane(["old:1", "given:1"], Channel())
    plane.learn(["new:1", "newer:1"])
    assert plane.members == ["new:1", "newer:1", "old:1", "given:1"]


def test_an_empty_list_does_not_replace_the_learned_members() -> None:
    plane = control_plane(["old:1"], Channel())
    plane.learn(["new:1"])
    plane.learn([])
    assert plane.members == ["new:1", "old:1"]


async def test_learned_members_are_saved_for_the_next_start(tmp_path: Path) -> None:
    enrolment = Enrolment(IdentityFile(tmp_path), ManualClock(), SeededEntropy(1))
    enrolment.identity = Identity(b"c", b"k", b"a", ("old:1",))
    plane = control_plane(["old:1", "given:1"], Channel(), enrolment.save_members)
    plane.learn(["new:1", "newer:1"])
    plane.learn([])
    await enrolment._saving_members
    assert IdentityFile(tmp_path).load().members == ("new:1", "newer:1")
