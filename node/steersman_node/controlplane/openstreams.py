"""Keeps a connection to a member open for its streams after the session with that member has ended.

A stream that is full of unread input cannot signal its own end, so a member sends `CloseStream` in the session. A member
that no longer has the session cannot do that, and the agent asks it about each remaining stream instead. The question
also detects a member that is gone, as the session's heartbeats did.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

import grpc
import grpc.aio

from steersman_common.process.cancellation import cancel_all
from steersman_node.controlplane.streamchannel import ask_member

CHECK_PERIOD_S: Final = 3.0
CHECK_TIMEOUT_S: Final = 20.0  # the answer may wait behind a transfer, or for a member that is stalled
ENDED: Final = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


class Stream(NamedTuple):
    """An open stream. `end` is called with its ID when its member no longer has it."""

    stream_id: str
    channel: grpc.aio.Channel
    task: asyncio.Task[None]
    end: Callable[[str], None]


class OpenStreams:
    """The streams that are being served, and the channels that stay open only for them."""

    def __init__(self) -> None:
        self._streams: set[Stream] = set()
        self._draining: set[asyncio.Task[None]] = set()

    def add(self, stream: Stream) -> None:
        self._streams.add(stream)
        stream.task.add_done_callback(lambda _: self._streams.discard(stream))

    async def release(self, channel: grpc.aio.Channel) -> None:
        """Close a channel now if it has no streams, and otherwise in the background when they have ended."""
        streams = [stream for stream in self._streams if stream.channel is channel]
        if not streams:
            with suppress(Exception):
                await channel.close()
            return
        draining = asyncio.create_task(_drain(channel, streams))
        self._draining.add(draining)
        draining.add_done_callback(self._draining.discard)

    async def close(self) -> None:
        """Close the released channels, which breaks their streams."""
        await cancel_all(*self._draining)


async def _drain(channel: grpc.aio.Channel, streams: list[Stream]) -> None:
    try:
        await asyncio.gather(*map(_watch, streams))
    finally:
        await channel.close()


async def _watch(stream: Stream) -> None:
    """Return when the stream has ended on either side."""
    while True:
        await asyncio.wait([stream.task], timeout=CHECK_PERIOD_S)
        if stream.task.done():
            return
        if await ask_member(stream.channel, CHECK_TIMEOUT_S, stream.stream_id) in ENDED:
            stream.end(stream.stream_id)
            return
