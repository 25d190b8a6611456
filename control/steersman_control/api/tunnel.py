"""Runs HTTP over a stream to a pod's port.

`Pump` copies the stream's bytes to a socket, and `Connector` gives that socket to aiohttp.

Proxies, webhooks and aggregated APIs reach pods in this way, because control hosts need not be on the pod network.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import aiohttp

from steersman._streamframes import FRAME_BYTES
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import StreamFrame
from steersman_common.process.cancellation import cancel_all
from steersman_common.transport import networkerrors
from steersman_control.transport.duplex import Duplex

END_OF_HEAD: Final = b"\r\n\r\n"
HEAD_MAX: Final = 64 << 10  # bytes


class Pump:
    """Copies bytes between a socket and a stream.

    Set `head_only` for a HEAD request, because some servers respond with a body that would confuse the reader.
    """

    def __init__(self, duplex: Duplex, *, head_only: bool = False) -> None:
        self._duplex = duplex
        self._head_only = head_only
        self.problem = ""

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[socket.socket]:
        """Yield a socket that is connected to the stream. Both are closed on exit."""
        client_end, pump_end = socket.socketpair()
        client_end.setblocking(False)
        pump_end.setblocking(False)
        pumping = asyncio.create_task(self.run(pump_end))
        try:
            yield client_end
        finally:
            await cancel_all(pumping)
            client_end.close()
            pump_end.close()
            with suppress(ApiError):
                await self._duplex.close()

    async def run(self, sock: socket.socket) -> None:
        reader, writer = await asyncio.open_connection(sock=sock)
        sender = asyncio.create_task(self._send_input(reader))
        head = b""
        try:
            while (frame := await self._duplex.receive()) is not None:
                match frame.WhichOneof("frame"):
                    case "stdout" if self._head_only:
                        head += frame.stdout
                        if END_OF_HEAD in head or len(head) > HEAD_MAX:
                            writer.write(head[: head.find(END_OF_HEAD) + len(END_OF_HEAD)])
                            return
                    case "stdout":
                        writer.write(frame.stdout)
                        await writer.drain()
                    case "refused":
                        self.problem = frame.refused.message
                        return
                    case "exit":
                        return
        except ApiError as error:
            self.problem = error.message
        except ConnectionError:
            pass
        finally:
            # Close before any await, because an await can be cancelled. If an open uvloop transport is garbage
            # collected, both the socket and libuv close the descriptor. By the second close, it may belong to another
            # connection.
            writer.close()
            await cancel_all(sender)
            with suppress(ConnectionError):
                await writer.wait_closed()

    async def _send_input(self, reader: asyncio.StreamReader) -> None:
        while data := await reader.read(FRAME_BYTES):
            await self._duplex.send(StreamFrame(stdin=data))
        await self._duplex.send(StreamFrame(close_stdin=True))


class Connector(aiohttp.BaseConnector):
    """A connector that always returns the same single connection."""

    def __init__(self, sock: socket.socket, tls: ssl.SSLContext | None, host: str = "pod") -> None:
        """`host` is the name that the server's certificate must have, if it is verified."""
        super().__init__(force_close=True)
        self._sock = sock
        self._tls = tls
        self._host = host

    async def _create_connection(self, _request: Any, _traces: Any, _timeout: Any) -> Any:
        name = self._host if self._tls is not None else None
        loop = asyncio.get_running_loop()
        try:
            _, protocol = await loop.create_connection(
                self._factory, sock=self._sock, ssl=self._tls, server_hostname=name
            )
        except OSError as error:
            raise aiohttp.ClientConnectionError(networkerrors.describe(error)) from None
        return protocol
