"""Counts the requests that wait for a pod, and enforces the limits on their number and memory. No I/O.

The limits apply to each Ingress, HTTPRoute or GRPCRoute, and to the node. The second half of the node's capacity is
reserved for routes that use little of it, so that a few flooded routes cannot lock out the others.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Set
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

WAITING_METRIC: Final = "steersman_ingress_waiting_requests"
WAIT_SECONDS_METRIC: Final = "steersman_ingress_wait_duration_seconds"
HOLD_REFUSED_METRIC: Final = "steersman_ingress_hold_refused_total"

MIB: Final = 1 << 20
REQUEST_BYTES: Final = MIB // 8  # of Envoy's memory, for the connection and the headers
WAIT_BUCKETS_S: Final = (0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0)
FLOOD_COUNTER: Final = re.compile(r'\nenvoy_http_local_rate_limit_enforced\{\w+="(gate\+[^"]*)"\} (\d+)')
FAMILIES: Final = {
    WAITING_METRIC: ("gauge", "Requests that wait for a pod, by namespace and by ingress, httproute or grpcroute."),
    WAIT_SECONDS_METRIC: (
        "histogram",
        "How long requests waited for a pod, whatever the outcome, by namespace and by ingress, httproute or grpcroute.",
    ),
    HOLD_REFUSED_METRIC: (
        "counter",
        "Requests that got 503 instead of a pod, by namespace, by ingress, httproute or grpcroute, and by reason.",
    ),
}


class Refusal(StrEnum):
    """Why a request is refused. The values are those of the label `reason`."""

    TIMEOUT = "timeout"  # no pod accepted connections within the limit
    STOPPED = "stopped"  # the workload was stopped
    CHANGED = "changed"  # the route no longer has the request's backend, or no longer holds requests
    REQUESTS = "requests"  # too many requests wait
    MEMORY = "memory"  # the bodies of the waiting requests need too much memory
    RATE = "rate"  # requests arrive faster than the gate takes them; Envoy refuses and counts these


@dataclass(frozen=True, slots=True)
class Limit:
    """The limits on one resource. Once half of `node` is in use, a route gets no more than `assured`."""

    route: int
    node: int
    assured: int

    def allows(self, of_route: int, of_node: int) -> bool:
        """Whether these totals are acceptable."""
        if of_route > self.route or of_node > self.node:
            return False
        return of_route <= self.assured or of_node <= self.node // 2


REQUESTS: Final = Limit(route=1000, node=4000, assured=100)
MEMORY: Final = Limit(route=128 * MIB, node=512 * MIB, assured=32 * MIB)


def flood_prefix(route: str) -> str:
    """Return the name of a route in `FLOOD_COUNTER`. With a slash, it would be taken for a counter of invalid routes."""
    return f"gate/{route}".replace("/", "+").replace(".", "_")


@dataclass(slots=True)
class _History:
    """The counters of one route."""

    waits: Counter[float] = field(default_factory=Counter)  # by the upper bound of their bucket, cumulative
    seconds: float = 0.0
    count: int = 0
    refused: Counter[Refusal] = field(default_factory=Counter)


class WaitingRequests:
    """The requests in a node's gate. A route is identified by `Route.name`."""

    def __init__(self) -> None:
        self._requests: Counter[str] = Counter()
        self._visitors: Counter[str] = Counter()
        self._services: Counter[str] = Counter()  # visitors
        self._bytes: Counter[str] = Counter()
        self._histories: dict[str, _History] = {}

    def by_route(self) -> dict[str, int]:
        """Return the number of waiting requests, without those of uptime monitors. Routes without any are left out."""
        return dict(self._visitors)

    def services(self) -> Set[str]:
        """Return the Services ("namespace/name") for which visitors wait."""
        return self._services.keys()

    def expected_memory(self) -> int:
        """Return how much of Envoy's memory the waiting requests account for."""
        return self._bytes.total() + self._requests.total() * REQUEST_BYTES

    def set_routes(self, routes: Iterable[str]) -> None:
        """Name the routes that hold requests. Their series start at zero, so that the first increase is visible."""
        self._histories = {route: self._histories.get(route) or _History() for route in routes}

    def refusal(self, route: str, size: int) -> Refusal | None:
        """Return the limit that one more request, with `size` bytes of its body in memory, would exceed."""
        if not REQUESTS.allows(self._requests[route] + 1, self._requests.total() + 1):
            return Refusal.REQUESTS
        if size and not MEMORY.allows(self._bytes[route] + size, self._bytes.total() + size):
            return Refusal.MEMORY
        return None

    @contextmanager
    def admitted(self, route: str, service: str, size: int, *, is_monitor: bool) -> Iterator[None]:
        """Count a request while it waits."""
        visitors = 0 if is_monitor else 1
        shares = (
            (self._requests, route, 1),
            (self._bytes, route, size),
            (self._visitors, route, visitors),
            (self._services, service, visitors),
        )
        for counter, key, amount in shares:
            _add(counter, key, amount)
        try:
            yield
        finally:
            for counter, key, amount in shares:
                _add(counter, key, -amount)

    def record_wait(self, route: str, seconds: float) -> None:
        if (history := self._histories.get(route)) is not None:
            history.waits.update(bound for bound in WAIT_BUCKETS_S if seconds <= bound)
            history.seconds += seconds
            history.count += 1

    def record_refusal(self, route: str, reason: Refusal) -> None:
        if (history := self._histories.get(route)) is not None:
            history.refused[reason] += 1

    def metrics(self, envoy_page: bytes) -> bytes:
        """Return `FAMILIES` in Prometheus' text format, or nothing if no route holds requests."""
        if not self._histories:
            return b""
        flooded = dict(FLOOD_COUNTER.findall(envoy_page.decode(errors="replace")))
        samples: dict[str, list[str]] = {name: [] for name in FAMILIES}
        for route, history in self._histories.items():
            kind, namespace, name = route.split("/")[:3]
            labels = f'namespace="{namespace}",{kind}="{name}"'
            samples[WAITING_METRIC].append(f"{{{labels}}} {self._visitors[route]}")
            samples[WAIT_SECONDS_METRIC].extend(_histogram(labels, history))
            history.refused[Refusal.RATE] = int(flooded.get(flood_prefix(route), history.refused[Refusal.RATE]))
            labels += f',envoy_route="{route.replace(".", "_")}"'  # alerts join this with Envoy's own series
            for reason in Refusal:
                samples[HOLD_REFUSED_METRIC].append(f'{{{labels},reason="{reason}"}} {history.refused[reason]}')
        lines = []
        for name, (kind, description) in FAMILIES.items():
            lines += [f"# HELP {name} {description}\n", f"# TYPE {name} {kind}\n"]
            lines += [f"{name}{sample}\n" for sample in samples[name]]
        return "".join(lines).encode()


def _add(counter: Counter[str], key: str, amount: int) -> None:
    counter[key] += amount
    if not counter[key]:
        del counter[key]


def _histogram(labels: str, history: _History) -> Iterator[str]:
    for bound in WAIT_BUCKETS_S:
        yield f'_bucket{{{labels},le="{bound}"}} {history.waits[bound]}'
    yield f'_bucket{{{labels},le="+Inf"}} {history.count}'
    yield f"_sum{{{labels}}} {history.seconds}"
    yield f"_count{{{labels}}} {history.count}"
