"""Behind a load balancer, streams use only a connection that has reached the member of the session."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from unittest.mock import AsyncMock, Mock

import grpc

from steersman_common.process.cancellation import cancel_all
from steersman_node.controlplane.streamchannel import StreamChannel
from tests.support.patience import until


@dataclass(eq=False)
class Channel:
    """A connection to a member that answers every stream with `code`."""

    code: grpc.StatusCode
    state: grpc.ChannelConnectivity = grpc.ChannelConnectivity.READY
    is_closed: bool = False

    def get_state(self):
        return self.state

    def stream_stream(self, *_method, **_options):
        return lambda *_, **__: Mock(code=AsyncMock(return_value=self.code))

    unary_unary = unary_stream = stream_unary = stream_stream

    async def close(self):
        self.is_closed = True


def stream_channel(session, *dialled):
    return StreamChannel(session, iter(dialled).__next__, Channel.close, lambda _: asyncio.sleep(0.001))


async def test_the_agent_dials_until_it_reaches_the_member_of_its_session():
    other = Channel(grpc.StatusCode.NOT_FOUND)
    own = Channel(grpc.StatusCode.OK)
    streams = stream_channel("session", other, own)
    assert streams.current() == "session"
    running = asyncio.create_task(streams.run())
    await until(lambda: streams.current() != "session", "a connection is confirmed")
    assert streams.current() is own
    assert other.is_closed
    await cancel_all(running)
    assert own.is_closed


async def test_a_broken_connection_is_replaced_because_it_could_reconnect_to_another_member():
    first = Channel(grpc.StatusCode.OK)
    second = Channel(grpc.StatusCode.OK)
    streams = stream_channel("session", first, second)
    running = asyncio.create_task(streams.run())
    await until(lambda: streams.current() is first, "a connection is confirmed")
    first.state = grpc.ChannelConnectivity.IDLE
    await until(lambda: streams.current() is second, "it is replaced")
    await cancel_all(running)
