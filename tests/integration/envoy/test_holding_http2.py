"""Requests that share an HTTP/2 connection with waiting uploads, as those from a CDN do."""

from __future__ import annotations

import asyncio
from contextlib import closing

import aiohttp
import h2.connection
import h2.events
import pytest

from tests.integration.envoy.conftest import Node, echo
from tests.integration.envoy.heldroutes import Site, held
from tests.support.patience import PATIENCE_S
from tests.unit.control.ingress.asking import ingress, rule

UPLOADS = 30  # more than Envoy's default window for a connection has room for


@pytest.mark.release
async def test_waiting_uploads_leave_room_for_another_route(node: Node, session: aiohttp.ClientSession) -> None:
    node.service("fine", await node.backend(echo))
    await Site(node, session).serve(
        held(host="slow.test"), ingress(rule("/", service="fine", host="fine.test"), "fine")
    )
    reader, writer = await asyncio.open_connection("127.0.0.1", node.ports[80])
    connection = h2.connection.H2Connection()

    async def exchange(awaited: type[h2.events.Event]) -> h2.events.Event:
        while True:
            writer.write(connection.data_to_send())
            data = await reader.read(1 << 16)
            assert data, "Envoy closed the connection"
            for event in connection.receive_data(data):
                if isinstance(event, awaited):
                    return event

    def post(host: str, size: int) -> int:
        stream = connection.get_next_available_stream_id()
        target = {":method": "POST", ":scheme": "http", ":authority": host, ":path": "/", "content-length": str(size)}
        connection.send_headers(stream, list(target.items()))
        return stream

    async def fill(streams: list[int]) -> None:
        """Send until Envoy, which has read everything by the time it answers a ping, takes no more."""
        while any(map(connection.local_flow_control_window, streams)):
            for stream in streams:
                while count := min(connection.local_flow_control_window(stream), connection.max_outbound_frame_size):
                    connection.send_data(stream, bytes(count))
            for _ in range(2):  # a window update can follow the first answer
                connection.ping(bytes(8))
                await exchange(h2.events.PingAckReceived)

    with closing(writer):
        async with asyncio.timeout(PATIENCE_S):
            connection.initiate_connection()
            await exchange(h2.events.RemoteSettingsChanged)
            await fill([post("slow.test", 50 << 20) for _ in range(UPLOADS)])
            small = post("fine.test", 100)
            assert connection.local_flow_control_window(small) >= 100
            connection.send_data(small, bytes(100), end_stream=True)
            response = await exchange(h2.events.ResponseReceived)
    assert (response.stream_id, dict(response.headers)[b":status"]) == (small, b"200")
