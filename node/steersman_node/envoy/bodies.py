"""The memory that the bodies of waiting requests take in Envoy.

An upload is charged the most that it can take. A gRPC call or a WebSocket states no size, and nearly always sends
little or nothing before it is answered. Charging the maximum would let only a few of them wait, so Envoy's memory is
measured instead.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

from steersman_node.envoy import waiting
from steersman_node.envoy.availability import Verdict
from steersman_node.envoy.waiting import MIB, Refusal, WaitingRequests

# The most that Envoy buffers of one body. HTTP/2 fills the stream's buffer, and then its flow control window.
MAX_BUFFERED: Final = 2 * MIB
MEASURE_PERIOD_S: Final = 0.2


def buffered_size(headers: Mapping[str, str]) -> int | None:
    """Return how many bytes of a request's body Envoy may keep while the request waits, or None for a stream."""
    length = headers.get("content-length", "")
    if "upgrade" in headers:
        return None
    if length.isdecimal():
        return min(int(length), MAX_BUFFERED)
    return None if headers.get("content-type", "").startswith("application/grpc") else MAX_BUFFERED


class StreamWatch:
    """Refuses waiting streams when Envoy's memory has grown by more than one route's limit, and nothing explains that.

    Envoy does not say which streams use the memory. Those of the route with the most streams are refused first.
    """

    def __init__(self, requests: WaitingRequests, envoy_memory: Callable[[], Awaitable[int]]) -> None:
        self._requests = requests
        self._envoy_memory = envoy_memory
        self._streams: dict[str, set[asyncio.Future[Verdict]]] = {}  # by route
        self._measuring: asyncio.Task[None] | None = None

    def watch(self, route: str, decision: asyncio.Future[Verdict]) -> None:
        """Watch a stream until its `decision` is done."""
        streams = self._streams.setdefault(route, set())
        streams.add(decision)
        decision.add_done_callback(streams.discard)
        if self._measuring is None or self._measuring.done():
            self._measuring = asyncio.create_task(self._measure(), name="envoy-streams")

    def close(self) -> None:
        if self._measuring is not None:
            self._measuring.cancel()

    async def _measure(self) -> None:
        baseline = math.inf
        while any(self._streams.values()):
            with suppress(OSError):
                allocated = await self._envoy_memory()
                baseline = min(baseline, allocated)
                if allocated - baseline - self._requests.expected_memory() > waiting.MEMORY.route:
                    self._refuse_busiest_route()
            await asyncio.sleep(MEASURE_PERIOD_S)
        self._streams.clear()

    def _refuse_busiest_route(self) -> None:
        for decision in max(self._streams.values(), key=len):
            if not decision.done():
                decision.set_result(Refusal.MEMORY)
