"""Downloads over a real socket, whose send buffer takes longer than the idle period to make room for the next write."""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from h2.connection import H2Connection
from h2.events import DataReceived
from h2.settings import SettingCodes
from multidict import CIMultiDict

from steersman_control.api.rest.connection import Connection
from steersman_control.api.rest.http2.connection import Http2Connection
from steersman_control.api.rest.outbox import Outbox
from steersman_control.api.rest.responses import Response
from tests.support.http2 import WIDE_WINDOW
from tests.support.patience import PATIENCE_S, until

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="needs Linux's TCP_INFO"),
    pytest.mark.parametrize("version", ["HTTP/1.1", "HTTP/2"]),
]

IDLE_S = 0.8
BODY_BYTES = 8 << 20
SIP_BYTES = 4096


async def handle(request):
    request.is_authenticated = True
    return Response(bytes(BODY_BYTES), CIMultiDict())


class Download:
    """A client that has requested the response, and reads only when it is told to."""

    def __init__(self, sock: socket.socket, version: str, connections: set) -> None:
        self.connections = connections
        self.received_bytes = 0
        self._socket = sock
        self._h2 = H2Connection() if version == "HTTP/2" else None
        if self._h2 is None:
            sock.send(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            return
        self._h2.initiate_connection()
        self._h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WIDE_WINDOW})
        self._h2.increment_flow_control_window(BODY_BYTES)
        headers = {":method": "GET", ":scheme": "https", ":authority": "x", ":path": "/"}
        self._h2.send_headers(1, list(headers.items()), end_stream=True)
        sock.send(self._h2.data_to_send())

    async def read(self, size: int) -> None:
        data = await asyncio.get_running_loop().sock_recv(self._socket, size)
        assert data, "the connection was closed"
        if self._h2 is not None:
            data = b"".join(event.data for event in self._h2.receive_data(data) if isinstance(event, DataReceived))
        self.received_bytes += data.count(0)


@asynccontextmanager
async def downloading(version: str) -> AsyncIterator[Download]:
    loop = asyncio.get_running_loop()
    connections = set()

    def accept() -> asyncio.Protocol:
        if version == "HTTP/2":
            return Http2Connection(loop, handle, lambda _: asyncio.Protocol(), connections, IDLE_S)
        return Connection(loop, handle, asyncio.Protocol, asyncio.Protocol, connections, Outbox(loop), IDLE_S)

    async with await loop.create_server(accept, "127.0.0.1", 0) as listener, asyncio.timeout(PATIENCE_S):
        with socket.socket() as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SIP_BYTES)  # so that each read opens the window
            sock.setblocking(False)
            await loop.sock_connect(sock, listener.sockets[0].getsockname())
            download = Download(sock, version, connections)
            await download.read(SIP_BYTES)
            yield download
        await until(lambda: not connections)


async def test_a_response_that_is_read_slowly_arrives(version):
    async with downloading(version) as download:
        for _ in range(60):
            await download.read(SIP_BYTES)
            await asyncio.sleep(IDLE_S / 30)
        while download.received_bytes < BODY_BYTES:
            await download.read(1 << 20)


async def test_a_client_that_stops_reading_is_disconnected(version):
    async with downloading(version) as download:
        assert download.connections
        await until(lambda: not download.connections)
