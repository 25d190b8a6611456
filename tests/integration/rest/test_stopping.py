"""A stopping member sends its REST clients elsewhere before it ends their watches.

Otherwise an informer returns to the same member, gets a 503, backs off and lists everything again.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from h2.errors import ErrorCodes

from tests.integration.served import InProcessCluster
from tests.support.http2 import connected


async def test_clients_are_sent_away_while_the_last_writes_finish(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 1) as cluster:
        (member,) = cluster.members
        port = cluster.rest().port
        async with connected(f"127.0.0.1:{port}", cluster.tls()) as client:
            watch = await client.watch("/api/v1/configmaps?watch=1&labelSelector=none")
            with member.parts.link.writes:  # a slow write, which holds the stop
                stopping = asyncio.create_task(cluster.members.pop().stop())
                await client.until(lambda: client.goaway)
                assert not watch.ended
                with pytest.raises(ConnectionRefusedError):
                    await asyncio.open_connection("127.0.0.1", port)
            await client.until_closed()
            await stopping
        assert (client.goaway.error_code, client.goaway.last_stream_id) == (ErrorCodes.NO_ERROR, watch.stream_id)
