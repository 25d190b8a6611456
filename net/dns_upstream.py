"""The resolvers that know names outside the cluster."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from contextlib import suppress

from net.dns_messages import HEADER

PORT = 53
TIMEOUT_S = 2.0  # a stub resolver gives up after 5
AT_ONCE = 256  # queries in flight; more are refused, so that a dead resolver cannot use up the sockets


class Upstream:
    """Resolvers in the order in which they are asked."""

    def __init__(self, addresses: Sequence[str], port: int = PORT) -> None:
        self._addresses = tuple(addresses)
        self._port = port
        self._asking = asyncio.Semaphore(AT_ONCE)

    def __bool__(self) -> bool:
        return bool(self._addresses)

    @property
    def busy(self) -> bool:
        return self._asking.locked()

    async def ask(self, query: bytes, *, stream: bool) -> bytes | None:
        """The first answer that one of them gives; None when none does."""
        ask = self._ask_by_stream if stream else self._ask_by_datagram
        async with self._asking:
            for resolver in self._addresses:
                with suppress(TimeoutError, OSError, asyncio.IncompleteReadError):
                    async with asyncio.timeout(TIMEOUT_S):
                        return await ask(query, resolver)
        return None

    async def _ask_by_datagram(self, query: bytes, resolver: str) -> bytes:
        """A socket of its own for each question: the source port is the guard against forged answers."""
        loop = asyncio.get_running_loop()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as channel:
            channel.connect((resolver, self._port))
            await loop.sock_sendall(channel, query)
            while True:
                answer = await loop.sock_recv(channel, 65535)
                if len(answer) >= HEADER and answer[:2] == query[:2] and answer[2] & 0x80:
                    return answer

    async def _ask_by_stream(self, query: bytes, resolver: str) -> bytes:
        reader, writer = await asyncio.open_connection(resolver, self._port)
        try:
            writer.write(len(query).to_bytes(2, "big") + query)
            length = int.from_bytes(await reader.readexactly(2), "big")
            if length < HEADER:
                raise OSError(f"{resolver} sent a DNS message of {length} bytes")
            return await reader.readexactly(length)
        finally:
            writer.close()
