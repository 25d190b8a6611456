"""A TCP relay on loopback with limited bandwidth and a delay, for kernels without netem.

All connections share the bandwidth of each direction equally. The relay does not model packet loss or TCP's slow start.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress

ROUND_TRIP_S = 0.05
SLICE_S = 0.01  # a connection sends for this long before the next connection has its turn


class _Direction:
    def __init__(self, bytes_per_s: float, delay_s: float) -> None:
        self._bytes_per_s, self._delay_s = bytes_per_s, delay_s
        self._free_at = 0.0

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(round(self._delay_s / SLICE_S) + 64)

        async def deliver() -> None:
            while True:
                arrival, data = await in_flight.get()
                await asyncio.sleep(arrival - loop.time())
                if not data:
                    writer.write_eof()
                    return
                writer.write(data)
                await writer.drain()

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(deliver())
            while True:
                data = await reader.read(round(self._bytes_per_s * SLICE_S))
                self._free_at = max(self._free_at, loop.time()) + len(data) / self._bytes_per_s
                await in_flight.put((self._free_at + self._delay_s, data))
                if not data:
                    return
                await asyncio.sleep(self._free_at - loop.time() - 2 * SLICE_S)  # wake early, so the link stays busy


@asynccontextmanager
async def slow_link(
    port: int, megabits: float, round_trip_s: float = ROUND_TRIP_S, *, listener: socket.socket | None = None
) -> AsyncIterator[int]:
    """Relay connections to a port on 127.0.0.1, and yield the relay's port. By default, it listens there too."""
    up, down = (_Direction(megabits * 1e6 / 8, round_trip_s / 2) for _ in range(2))
    connections: set[asyncio.Task[None]] = set()

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, ExceptionGroup):
            server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(server_writer):
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(up.copy(reader, server_writer))
                    tasks.create_task(down.copy(server_reader, writer))

    server = await asyncio.start_server(
        lambda *streams: connections.add(asyncio.create_task(relay(*streams))),
        sock=listener or socket.create_server(("127.0.0.1", 0)),
    )
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()
        for connection in connections:
            connection.cancel()
        await asyncio.gather(*connections, return_exceptions=True)
