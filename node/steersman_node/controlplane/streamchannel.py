"""Keeps a second connection to the member of a session that runs through a load balancer, a proxy or NAT.

Streams need their own connection, because on a slow link heartbeats would wait behind their data. But a new connection
to such an address may reach another member, which knows nothing of the node's streams. So the agent dials until the
member that answers confirms that it has the session. Until then, streams share the session's connection.

At 1 to 4 Mbit/s, an exec on the session's connection ended the session within 17 s. A node's streams still wait behind
each other's data.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NoReturn

import grpc
import grpc.aio

from steersman.v1 import node_pb2_grpc, streams_pb2

FIRST_PAUSE_S: Final = 0.02  # with three members, one attempt in three succeeds
MAX_PAUSE_S: Final = 30.0
CONFIRM_PERIOD_S: Final = 10.0  # below the idle timeout, after which gRPC would reconnect to any member
POLL_S: Final = 0.5
FIRST_CONFIRM_TIMEOUT_S: Final = 30.0


class StreamChannel:
    """The channel for a session's streams."""

    def __init__(
        self,
        session: grpc.aio.Channel,
        connect: Callable[[], grpc.aio.Channel],
        release: Callable[[grpc.aio.Channel], Awaitable[None]],
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._current = session
        self._session = session
        self._connect = connect
        self._release = release
        self._sleep = sleep

    def current(self) -> grpc.aio.Channel:
        """Return the confirmed connection if there is one, and otherwise the session's."""
        return self._current

    async def run(self) -> NoReturn:
        """Keep a confirmed connection until cancelled, and then release it."""
        channels = []  # streams may still use one that was confirmed earlier
        pause_s = FIRST_PAUSE_S
        try:
            while True:
                channel = self._connect()
                channels.append(channel)
                if await _has_session(channel, FIRST_CONFIRM_TIMEOUT_S):
                    self._current = channel
                    await self._watch(channel)
                    self._current = self._session
                    pause_s = FIRST_PAUSE_S
                else:
                    await channels.pop().close()
                await self._sleep(pause_s)
                pause_s = min(2 * pause_s, MAX_PAUSE_S)
        finally:
            for channel in channels:
                await self._release(channel)

    async def _watch(self, channel: grpc.aio.Channel) -> None:
        """Return when the connection has broken, or its member no longer confirms."""
        while True:
            # Polled, because gRPC cannot cancel a wait for a change of state.
            for _ in range(round(CONFIRM_PERIOD_S / POLL_S)):
                await self._sleep(POLL_S)
                if channel.get_state() is not grpc.ChannelConnectivity.READY:
                    return
            if not await _has_session(channel, None):  # the answer may wait behind a transfer
                return


async def _has_session(channel: grpc.aio.Channel, timeout_s: float | None) -> bool:
    return await ask_member(channel, timeout_s) is grpc.StatusCode.OK


async def ask_member(channel: grpc.aio.Channel, timeout_s: float | None, stream_id: str = "") -> grpc.StatusCode:
    """Ask the member at the other end whether it has a stream, or by default this node's session. OK means yes."""
    question = streams_pb2.StreamFrame(opened=streams_pb2.StreamFrame.StreamOpened(asks_about=stream_id))
    call = node_pb2_grpc.NodeGatewayStub(channel).Stream(iter([question]), timeout=timeout_s)
    try:
        return await call.code()
    finally:
        call.cancel()
