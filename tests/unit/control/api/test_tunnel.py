"""The socket between a pod's stream and aiohttp."""

from __future__ import annotations

import asyncio
import socket
from unittest.mock import AsyncMock

import pytest

from steersman_control.api.tunnel import Pump


@pytest.mark.parametrize("turns", range(1, 10))
async def test_a_pump_closes_its_socket_whenever_it_is_cancelled(turns: int) -> None:
    """The garbage collector would close the descriptor twice, the second time when it belongs to another connection."""
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    with ours, theirs:
        pumping = asyncio.create_task(Pump(AsyncMock(receive=AsyncMock(return_value=None))).run(theirs))
        for _ in range(turns):
            await asyncio.sleep(0)

        pumping.cancel()
        await asyncio.gather(pumping, return_exceptions=True)
        await asyncio.sleep(0)

        assert theirs.fileno() == -1
