"""Tells the leader the request rate of each Ingress and route on this node, and the requests that are open.

A rate covers two intervals of the sampler. The autoscaler's rounds are not in step with the samples, so it would miss
some windows of one interval, and with them a lone request. A route has a rate only if the same Envoy has served it
throughout the window. Otherwise it is left out, which the leader takes as unknown.

The counts are part of each sample. The leader also asks for them just before it removes a workload's last pod.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Hashable, Iterable, Mapping
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman.types.proxy import ProxyHost
from steersman.v1 import node_pb2
from steersman_common.network.proxymetrics import counted_objects
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.metrics.sampler import Send
from steersman_node.state.assignments import Assignments

log = logging.getLogger(__name__)

WINDOW_INTERVALS: Final = 2
READ_TIMEOUT_S: Final = 2.0  # an Envoy that hangs must not hold up the pods' samples


class Reading(NamedTuple):
    """The requests that one Envoy has counted up to a monotonic time, by `CountedObject.key`."""

    at: float
    envoy: Hashable
    requests: Mapping[int, int]


def rates(current: Reading, earlier: Iterable[Reading], min_window_s: float) -> dict[int, float]:
    """Return the requests per second, each since the oldest of the `earlier` readings that is comparable."""
    by_key: dict[int, float] = {}
    for reading in earlier:
        window_s = current.at - reading.at
        if reading.envoy != current.envoy or window_s < min_window_s:
            continue
        for key, before in reading.requests.items():
            if key in current.requests and current.requests[key] >= before:
                by_key.setdefault(key, (current.requests[key] - before) / window_s)
    return by_key


class RequestReporter:
    """Reports one node's requests. `interval_s` is the time between two calls of `sample`."""

    def __init__(
        self, envoy: EnvoyManager, assignments: Assignments, clock: Clock, send: Send, interval_s: float
    ) -> None:
        self._envoy = envoy
        self._assignments = assignments
        self._clock = clock
        self._send = send
        self._min_window_s = interval_s / 2  # the agent's first interval is short, and would show busy routes as idle
        self._readings: deque[Reading] = deque(maxlen=WINDOW_INTERVALS)
        self._query_id = 0
        self._asked = asyncio.Event()

    async def sample(self) -> node_pb2.RequestCounts:
        """Return the counts for a regular sample."""
        return await self._count(starts_window=True)

    def ask(self, query_id: int) -> None:
        """Answer the leader's query as soon as possible."""
        self._query_id = query_id
        self._asked.set()

    async def run(self) -> None:
        """Answer queries until cancelled."""
        while True:
            await self._asked.wait()
            self._asked.clear()
            query_id = self._query_id
            counts = await self._count(starts_window=False)
            counts.query_id = query_id
            self._send(node_pb2.AgentMessage(request_counts=counts))

    async def _count(self, *, starts_window: bool) -> node_pb2.RequestCounts:
        is_running = bool(self._envoy.process.pid)
        if not is_running and not self._envoy.start_error:
            return node_pb2.RequestCounts()
        hosts = self._assignments.objects[ProxyHost.KIND].values()
        objects = counted_objects(route for host in hosts for route in host.routes)
        if not is_running:  # a node that cannot start Envoy serves no requests
            return node_pb2.RequestCounts(rates={counted.key: 0.0 for counted in objects.values()})
        if not objects:
            return node_pb2.RequestCounts()
        # Envoy does not count the requests in the gate. Asking before and after misses none that enters or leaves it.
        waiting = Counter(self._envoy.waiting_requests())
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                traffic = await self._envoy.statistics.traffic(objects)
        except OSError as error:  # includes the timeout
            log.debug("cannot read Envoy's request counts: %r", error)
            return node_pb2.RequestCounts(unreadable=True)
        waiting |= Counter(self._envoy.waiting_requests())
        open_requests = Counter(traffic.open_requests)
        for name in waiting.keys() & objects.keys():
            open_requests.update(dict.fromkeys(objects[name].services, waiting[name]))
        requests = {objects[name].key: count for name, count in traffic.requests.items()}
        reading = Reading(self._clock.monotonic(), traffic.envoy, requests)
        counts = node_pb2.RequestCounts(rates=rates(reading, self._readings, self._min_window_s), open=+open_requests)
        if starts_window:
            self._readings.append(reading)
        return counts
