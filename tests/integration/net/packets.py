"""Clients and servers that say who they are, inside network namespaces."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from typing import Any

from steersman_common.network.ipfamilies import family_of
from tests.support.patience import PATIENCE_S


@contextlib.asynccontextmanager
async def answering(
    world: Any, netns: str, port: int, name: str, kind: int = socket.SOCK_STREAM
) -> AsyncIterator[None]:
    """Something in the namespace that answers every client with `name`, and what it saw as the client's address."""
    in_netns = world.in_netns

    def listen() -> socket.socket:
        channel = socket.socket(world.family.socket_family, kind | socket.SOCK_NONBLOCK)
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        channel.bind(("", port))
        if kind == socket.SOCK_STREAM:
            channel.listen(64)
        return channel

    channel = await in_netns(netns, listen)
    loop = asyncio.get_running_loop()

    async def serve() -> None:
        while True:
            if kind == socket.SOCK_STREAM:
                client, address = await loop.sock_accept(channel)
                await loop.sock_sendall(client, f"{name} {address[0]}".encode())
                client.close()
            else:
                _, address = await loop.sock_recvfrom(channel, 100)
                await loop.sock_sendto(channel, f"{name} {address[0]}".encode(), address)

    task = asyncio.create_task(serve())
    try:
        yield
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        channel.close()


def tcp(address: str, port: int, source: str = "") -> list[str]:
    with socket.create_connection((address, port), PATIENCE_S, (source, 0)) as channel:
        return channel.recv(200).decode().split()


def udp(address: str, port: int, source_port: int = 0) -> list[str]:
    with socket.socket(family_of(address).socket_family, socket.SOCK_DGRAM) as channel:
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        channel.settimeout(PATIENCE_S)
        channel.bind(("", source_port))
        channel.connect((address, port))
        channel.send(b"?")
        return channel.recv(200).decode().split()


def datagram_socket(address: str = "", port: int = 0) -> socket.socket:
    channel = socket.socket(family_of(address).socket_family, socket.SOCK_DGRAM)
    channel.settimeout(PATIENCE_S)
    channel.bind((address, port))
    return channel


def drain(channel: socket.socket) -> list[bytes]:
    """The packets that have arrived so far."""
    packets = []
    channel.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        while True:
            packets.append(channel.recv(1 << 16))
    return packets


class Capture(contextlib.AbstractContextManager["Capture"]):
    """Every frame on every link of the namespace in which it is created."""

    ETH_P_ALL, SO_RCVBUFFORCE = 3, 33

    def __init__(self) -> None:
        self._channel = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(self.ETH_P_ALL))
        self._channel.setsockopt(socket.SOL_SOCKET, self.SO_RCVBUFFORCE, 64 << 20)
        self._frames: list[bytes] = []

    def __exit__(self, *_: object) -> None:
        self._channel.close()

    def frames(self) -> list[bytes]:
        self._frames += drain(self._channel)
        return self._frames

    def saw(self, payload: bytes) -> bool:
        return any(payload in frame for frame in self.frames())
