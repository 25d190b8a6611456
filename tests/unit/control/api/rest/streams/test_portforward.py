"""Forwarding several ports over one plain WebSocket."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from steersman import ApiError
from steersman._streamframes import FRAME_BYTES
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.rest.streams import portforward
from steersman_control.api.rest.streams.websocket import Piece
from tests.support.patience import PATIENCE_S


@pytest.mark.parametrize("is_refused", [True, False])
async def test_data_for_a_closed_port_does_not_block_other_ports(is_refused: bool) -> None:
    incoming, output = asyncio.Queue(), asyncio.Queue()
    for data in [bytes(FRAME_BYTES)] * 10 + [b"\2hello"]:
        incoming.put_nowait(Piece(data))
    closed = ApiError("BadRequest", "refused") if is_refused else AsyncMock(receive=AsyncMock(return_value=None))
    working = AsyncMock(receive=output.get)
    working.send.side_effect = lambda _: output.put_nowait(None)  # closes after the first message
    websocket = AsyncMock(receive=incoming.get, protocol="")
    async with asyncio.timeout(PATIENCE_S):
        await portforward._serve_channels(websocket, [1, 2], AsyncMock(side_effect=[closed, working]))
    working.send.assert_awaited_once_with(StreamFrame(stdin=b"hello"))


async def test_a_half_closed_connection_stays_open_while_the_pod_sends() -> None:
    pieces, output, received = [b"one", b"two", b"three"], asyncio.Queue(), asyncio.Queue()

    async def a_minute_passes() -> None:
        if pieces:
            output.put_nowait(StreamFrame(stdout=pieces.pop(0)))
            await received.get()
        raise TimeoutError

    stream = AsyncMock(headers={"port": "80"}, read=AsyncMock(return_value=b""), write=received.put)
    stream.abandoned = Mock(wait=a_minute_passes, is_set=lambda: False)
    duplex = AsyncMock(receive=output.get)
    duplex.send.side_effect = lambda frame: frame.client_gone and output.put_nowait(None)
    async with asyncio.timeout(PATIENCE_S):
        await portforward._forward_stream(stream, AsyncMock(return_value=duplex))
    assert not pieces
    duplex.close.assert_awaited_once()
