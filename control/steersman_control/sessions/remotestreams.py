"""Forwards a client's stream to the member that has the node's session.

Each stream has a connection of its own, so it does not depend on which member leads.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any, Final

import grpc.aio

from steersman._streamframes import FrameQueue
from steersman.errors import ApiError, unavailable
from steersman.transport import CHANNEL_OPTIONS
from steersman.v1 import streams_pb2, streams_pb2_grpc
from steersman_control.sessions.streams import METHODS, OPEN_TIMEOUT_S, SESSION_WAIT_S, Frame, not_started

CONNECT_S: Final = 5.0
# A stream cannot be repeated like a request, so it outwaits a stall that costs the other member its leadership.
SILENCE_MS: Final = 15_000
OPTIONS: Final = tuple(
    (
        dict(CHANNEL_OPTIONS) | {"grpc.keepalive_timeout_ms": SILENCE_MS, "grpc.http2.ping_timeout_ms": SILENCE_MS}
    ).items()
)
SILENT_MEMBER: Final = (
    "the control plane member that the node is connected to does not respond: "
    "try again in a few seconds, when the node has moved to another member"
)


async def open_over(channel: grpc.aio.Channel, start: Frame) -> RemoteDuplex:
    """Open a stream at another member, over a new channel that is closed with the stream. Raises ApiError."""
    kind = RemoteLogs if start.WhichOneof("frame") == "logs" else RemoteDuplex
    try:
        await _connect(channel)
        async with asyncio.timeout(OPEN_TIMEOUT_S + SESSION_WAIT_S):
            duplex = await kind.open(streams_pb2_grpc.StreamsStub(channel), start)
    except BaseException as error:
        await channel.close()
        if isinstance(error, TimeoutError):
            raise unavailable(SILENT_MEMBER) from None
        raise
    duplex.own_channel = channel
    return duplex


async def _connect(channel: grpc.aio.Channel) -> None:
    try:
        async with asyncio.timeout(CONNECT_S):
            await channel.channel_ready()
    except TimeoutError:
        raise not_started(SILENT_MEMBER) from None


class RemoteDuplex:
    """A client's stream that another member serves."""

    def __init__(self, call: Any) -> None:
        self.own_channel: grpc.aio.Channel | None = None  # to be closed with the stream
        self._call = call
        self._outgoing = FrameQueue()
        self._sending = asyncio.create_task(self._send_queued())

    @classmethod
    async def open(cls, stub: Any, start: Frame) -> RemoteDuplex:
        """Open a stream at another member. Raises ApiError if that member refuses."""
        call = getattr(stub, METHODS[start.WhichOneof("frame") or ""])()
        try:
            await call.write(start)
            await call.initial_metadata()  # sent by the member once the agent has opened its end of the stream
            if call.done():
                await _raise_if_failed(call)
        except grpc.aio.AioRpcError as error:
            raise ApiError.from_rpc(error) from None
        except asyncio.InvalidStateError:
            await _raise_if_failed(call)
        except BaseException:
            call.cancel()
            raise
        return cls(call)

    async def send(self, frame: Frame) -> None:
        await self._outgoing.put(frame)

    async def _send_queued(self) -> None:
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            await self._outgoing.forward(self._call.write)

    async def receive(self) -> Frame | None:
        try:
            frame = await self._call.read()
            if frame is grpc.aio.EOF:
                await _raise_if_failed(self._call)
                return None
        except grpc.aio.AioRpcError as error:
            raise ApiError.from_rpc(error) from None
        return frame

    async def close(self) -> None:
        self._call.cancel()
        self._outgoing.close()
        self._sending.cancel()
        if self.own_channel is not None:
            await self.own_channel.close()


class RemoteLogs(RemoteDuplex):
    """A remote log stream. It converts the chunks of the Logs call to frames, followed by an `exit` frame."""

    def __init__(self, call: Any) -> None:
        super().__init__(call)
        self._begun = False
        self._ended = False

    @classmethod
    async def open(cls, stub: Any, start: Frame) -> RemoteLogs:
        call = stub.Logs(start.logs)
        try:
            await call.initial_metadata()  # the member sends it when the agent has found the log
            if call.done():
                await _raise_if_failed(call)
        except grpc.aio.AioRpcError as error:
            raise ApiError.from_rpc(error) from None
        except BaseException:
            call.cancel()
            raise
        return cls(call)

    async def send(self, frame: Frame) -> None:
        """A log takes no input."""

    async def receive(self) -> Frame | None:
        if not self._begun:
            self._begun = True
            return Frame(stdout=b"")
        if self._ended:
            return None
        response: Any = await super().receive()
        if response is not None:
            return Frame(stdout=response.data)
        self._ended = True
        return Frame(exit=streams_pb2.ExitStatus())


async def _raise_if_failed(call: Any) -> None:
    """Raise ApiError if the call ended with an error."""
    if await call.code() is not grpc.StatusCode.OK:
        trailing, details = await call.trailing_metadata(), await call.details()
        ended = grpc.aio.AioRpcError(await call.code(), grpc.aio.Metadata(), trailing, details=details)
        raise ApiError.from_rpc(ended)
