"""Tells the leader at once when an autoscaled pod's CPU usage stays above its threshold for a few seconds.

The leader answers each regular measurement with thresholds (`steersman_control.autoscale.surges`). Without any, nothing is read.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Mapping
from itertools import pairwise

from steersman.clock import Clock
from steersman.v1 import node_pb2
from steersman_common.pods import surges
from steersman_node.metrics.host import Host
from steersman_node.metrics.sampler import Sampler, Send


class SurgeWatch:
    """Reads the CPU counters of the pods that have thresholds, once a second."""

    def __init__(
        self, sampler: Sampler, host: Host, clock: Clock, send: Send, sleep: Callable[[float], Awaitable[None]]
    ) -> None:
        self._sampler, self._host, self._clock, self._send, self._sleep = sampler, host, clock, send, sleep
        self._thresholds: Mapping[str, int] = {}
        self._expires_at = 0.0
        self._renewed = asyncio.Event()
        self._readings: deque[tuple[float, Mapping[str, int]]] = deque(maxlen=surges.READINGS + 1)
        self._reported: Mapping[str, int] = {}

    def follow(self, thresholds: node_pb2.CpuRates) -> None:
        """Use these thresholds until two regular measurements have gone unanswered."""
        self._thresholds = dict(thresholds.millicores)
        self._expires_at = self._clock.monotonic() + 2 * self._sampler.interval_s
        self._renewed.set()

    async def run(self) -> None:
        """Watch until cancelled."""
        while True:
            if self._clock.monotonic() >= self._expires_at:
                self._readings.clear()
                self._renewed.clear()
                await self._renewed.wait()
            await self.check()
            await self._sleep(1.0)

    async def check(self) -> None:
        """Take one reading. Report the surges if one began or ended, or if the leader renewed the thresholds."""
        self._readings.append(await asyncio.to_thread(self._read))
        current = {key: rate for key, limit in self._thresholds.items() if (rate := self._lowest_rate(key)) > limit}
        if current.keys() != self._reported.keys() or (current and self._renewed.is_set()):
            self._send(node_pb2.AgentMessage(cpu_surges=node_pb2.CpuRates(millicores=current)))
        self._reported = current
        self._renewed.clear()

    def _read(self) -> tuple[float, Mapping[str, int]]:
        used_ns = Counter[str]()
        for container, path in self._sampler.cgroups.items():
            for key in (surges.key(container.pod_uid), surges.key(container.pod_uid, container.container)):
                if key in self._thresholds:
                    used_ns[key] += self._host.cpu_ns(path)
        return self._clock.monotonic(), used_ns

    def _lowest_rate(self, key: str) -> int:
        """Return the lowest usage between the recent readings, in millicores."""
        counters = [(at, used_ns[key]) for at, used_ns in self._readings if key in used_ns]
        if len(counters) <= surges.READINGS:
            return 0
        return min(
            round((after - before) / 1e6 / max(end - start, 1.0))
            for (start, before), (end, after) in pairwise(counters)
        )
