"""A node may give up unpacked data while the client prepares other volumes."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.errors import ApiError
from steersman.v1.streams_pb2 import StreamFrame, VolumesReady
from steersman_storage.volumes import transfer
from steersman_storage.volumes.orphaned import VolumeError


async def test_a_staged_import_shows_its_failure_before_any_swap():
    ready = StreamFrame(volumes_ready=VolumesReady(holds=True))
    stream = Mock(send=AsyncMock(), receive=AsyncMock(side_effect=[ready, ready, ApiError("InternalError", "no room")]))
    client = Mock(**{"transport.duplex.return_value": stream})

    async def archive():
        yield b"rows"

    volume = {"spec": {"capacity": {"storage": "1Gi"}}}
    async with transfer.staged_import(client, "node-1", volume, archive(), Mock(), overwrite=False) as commit:
        await asyncio.sleep(0)
        with pytest.raises(VolumeError, match="node-1: no room"):
            await commit.check()
