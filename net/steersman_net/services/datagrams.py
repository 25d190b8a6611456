"""Relays datagrams: each client of a socket gets its own socket to its endpoint, until it has been idle for long."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Any, Final

from steersman_common.network.ipfamilies import family_of

IDLE_S: Final = 60.0

Address = tuple[str, int]
Choose = Callable[[str], Address | None]  # chooses the endpoint for a client's address; None: there is none
IsEndpoint = Callable[[Address], bool]
Connect = Callable[[int, Address], Awaitable[socket.socket]]  # a socket of this kind to an endpoint


async def connected(kind: int, endpoint: Address) -> socket.socket:
    """Return a socket connected to an endpoint, in the process's network namespace. Raises OSError."""
    return await connect(socket.socket(family_of(endpoint[0]).socket_family, kind | socket.SOCK_NONBLOCK), endpoint)


async def connect(channel: socket.socket, endpoint: Address) -> socket.socket:
    """Connect a socket to an endpoint. On failure, close the socket and raise OSError."""
    try:
        await asyncio.get_running_loop().sock_connect(channel, endpoint)
    except BaseException:
        channel.close()
        raise
    return channel


class Datagrams(asyncio.DatagramProtocol):
    """Relays the datagrams of one socket.

    Args:
        choose: picks the endpoint for a new client.
        remains: whether an endpoint still exists; if not, its clients get another.
    """

    def __init__(self, choose: Choose, remains: IsEndpoint, connect: Connect = connected) -> None:
        self._choose = choose
        self._connect = connect
        self._remains = remains
        self._transport: asyncio.DatagramTransport | None = None
        self._clients: dict[Any, _Client] = {}

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]
        self._transport = transport

    def datagram_received(self, data: bytes, address: Any) -> None:
        client = self._clients.get(address)
        if client is not None and not self._remains(client.endpoint):
            client.end()
            client = None
        if client is None:
            endpoint = self._choose(address[0])
            if endpoint is None or self._transport is None:
                return
            client = self._clients[address] = _Client(self._transport, address, endpoint, self._clients, self._connect)
        client.send(data)

    def connection_lost(self, error: Exception | None) -> None:  # noqa: ARG002
        for client in list(self._clients.values()):
            client.end()


class _Client(asyncio.DatagramProtocol):
    """The connection between a client and its endpoint."""

    def __init__(
        self,
        listener: asyncio.DatagramTransport,
        address: Any,
        endpoint: Address,
        clients: dict[Any, _Client],
        connect: Connect,
    ) -> None:
        self.endpoint = endpoint
        self._listener, self._address, self._clients = listener, address, clients
        self._queued: list[bytes] = []
        self._transport: asyncio.DatagramTransport | None = None
        self._loop = asyncio.get_running_loop()
        self._idle = self._loop.call_later(IDLE_S, self.end)
        self._opening = asyncio.ensure_future(self._open(connect))

    async def _open(self, connect: Connect) -> None:
        try:
            channel = await connect(socket.SOCK_DGRAM, self.endpoint)
        except OSError:
            self.end()
            return
        await self._loop.create_datagram_endpoint(lambda: self, sock=channel)

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]
        self._transport = transport
        for data in self._queued:
            transport.sendto(data)

    def send(self, data: bytes) -> None:
        self._idle.cancel()
        self._idle = self._loop.call_later(IDLE_S, self.end)
        if self._transport is None:
            self._queued.append(data)
        else:
            self._transport.sendto(data)

    def datagram_received(self, data: bytes, address: Any) -> None:  # noqa: ARG002
        self._listener.sendto(data, self._address)

    def end(self) -> None:
        self._idle.cancel()
        self._opening.cancel()
        if self._clients.get(self._address) is self:
            del self._clients[self._address]
        if self._transport is not None:
            self._transport.close()
