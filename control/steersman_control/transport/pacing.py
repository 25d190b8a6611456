"""Slows down bulk transfers (exec, cp, port forwarding) while the member is busy with API requests.

A full frame takes as much CPU time as a dozen requests, and all requests that arrive meanwhile wait for it. The client,
the agent and the runtime also compete with the member for the CPU on a small host.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from steersman._streamframes import FRAME_BYTES
from steersman.clock import Clock
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.transport.duplex import Duplex

BUSY_REQUESTS_PER_S: Final = 500.0
MIN_SAMPLE_S: Final = 0.02  # over less time, a few requests that arrive together would look like a high rate
PAUSE_S: Final = 0.04  # the pause after each FRAME_BYTES, which limits a stream to about 12 MB/s


class PacedDuplex:
    """A stream that is throttled while the API request rate is high. `requests` returns the total request count."""

    def __init__(
        self,
        duplex: Duplex,
        requests: Callable[[], int],
        clock: Clock,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._duplex = duplex
        self._requests = requests
        self._clock = clock
        self._sleep = sleep
        self._unpaced_bytes = 0
        self._sampled_at, self._sampled_requests = clock.monotonic(), requests()
        self._is_busy = False

    async def send(self, frame: StreamFrame) -> None:
        await self._pace()
        self._unpaced_bytes += len(frame.stdin)
        await self._duplex.send(frame)

    async def receive(self) -> StreamFrame | None:
        await self._pace()
        frame = await self._duplex.receive()
        if frame is not None:
            self._unpaced_bytes += len(frame.stdout) + len(frame.stderr)
        return frame

    async def close(self) -> None:
        await self._duplex.close()

    async def _pace(self) -> None:
        if self._unpaced_bytes < FRAME_BYTES:
            return
        self._unpaced_bytes -= FRAME_BYTES
        now = self._clock.monotonic()
        if (elapsed_s := now - self._sampled_at) >= MIN_SAMPLE_S:
            requests = self._requests()
            self._is_busy = requests - self._sampled_requests >= BUSY_REQUESTS_PER_S * elapsed_s
            self._sampled_at, self._sampled_requests = now, requests
        if self._is_busy:
            await self._sleep(PAUSE_S)
