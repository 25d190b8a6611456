"""Counts the requests of each Ingress, HTTPRoute and GRPCRoute, for autoscalers. No I/O.

No counter of Envoy will do alone. A route's `total` misses the requests that find no pod, and those must wake an
application. Its `completed` misses the requests whose clients give up, as they do under overload. Both exist for each
host, so their sum falls when a host is removed, and Prometheus takes that for a restart.

So the agent adds up how these counters grow between two readings. A request counts when Envoy first forwards it, or
when Envoy answers it without having forwarded it. The counters do not say which answer belongs to which request. An
answer is therefore matched with a request that was forwarded in the same interval or in the one before. A longer memory
would let abandoned requests hide new ones. The price is that a slower request counts twice if no other one begins
while it ends.

The requests of `steer why` are taken off. They carry no mark that a visitor could copy: the agent sends them itself,
and takes off at most one request for each, from the route that it went to.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from steersman_common.network.proxymetrics import COUNTED_KINDS

SAMPLE: Final = re.compile(
    rb'\nenvoy_vhost_route_upstream_rq_(total|retry|completed)\{envoy_virtual_host="([^"]*)",envoy_route="([^"]*)"\} (\d+)'
)
# The gauges of the clusters of a Service's port. `clusters.cluster_name` may add a suffix, and Envoy replaces the colon.
OPEN: Final = re.compile(
    rb'\nenvoy_cluster_upstream_rq_(?:pending_)?active\{envoy_cluster_name="([^"_]*)_([^"]*)"\} ([1-9]\d*)'
)
MAX_OWN_REQUESTS: Final = 1000  # remembered between two readings; without a Prometheus, there may be no reading


class RouteCounter(NamedTuple):
    """One of Envoy's counters. `route` is the name in `steersman.types.proxy.Route`."""

    kind: str
    host: str
    route: str


def counters_in(page: bytes) -> dict[RouteCounter, int]:
    """Return the routes' counters on a page of Envoy's Prometheus metrics."""
    counters = {}
    for kind, host, route, value in SAMPLE.findall(page):
        name = route.decode().replace("_", ".")  # undoes `routes._statistics_name`; no object's name has an underscore
        counters[RouteCounter(kind.decode(), host.decode(), name)] = int(value)
    return counters


def open_requests_in(page: bytes) -> Counter[tuple[str, str]]:
    """Return the requests that a pod is serving or that wait for a connection, by Service and port.

    A WebSocket or a stream is one request for as long as it lasts. An idle connection is none.
    """
    by_backend: Counter[tuple[str, str]] = Counter()
    for service, port, value in OPEN.findall(page):
        by_backend[service.decode(), port.decode().partition("#")[0]] += int(value)
    return by_backend


@dataclass(eq=False, slots=True)
class OwnRequest:
    """A request that the agent sends. `share` is what it may still add to each kind of its route's counters."""

    route: str
    share: dict[str, int] = field(default_factory=lambda: {"total": 1, "completed": 1})
    has_ended: bool = False

    def end(self, before: dict[RouteCounter, int] | None, after: dict[RouteCounter, int] | None) -> None:
        """Take the readings around the request, if Envoy gave them. One that the proxy refused has changed no counter."""
        self.has_ended = True
        if before is None or after is None:
            return
        grown = {key.kind for key, value in after.items() if key.route == self.route and value != before.get(key, 0)}
        self.share = {kind: count for kind, count in self.share.items() if kind in grown}


class RequestCounts:
    """The requests by route since the agent started.

    Args:
        adopted: identifies the Envoy that ran before the agent started. Its first reading is only a starting point.
    """

    def __init__(self, adopted: Hashable) -> None:
        self._envoy = adopted
        self._previous: dict[RouteCounter, int] | None = None
        self._unanswered: Counter[str] = Counter()  # of the requests that were forwarded in the last interval
        self._requests: Counter[str] = Counter()
        self._own: list[OwnRequest] = []

    def leave_out(self, request: OwnRequest) -> None:
        """Do not count a request that is about to be sent."""
        self._own = [*self._own[1 - MAX_OWN_REQUESTS :], request]

    def update(self, envoy: Hashable, counters: dict[RouteCounter, int], routes: Iterable[str]) -> dict[str, int]:
        """Take a reading. Return the counts of those `routes` that belong to an object, by their labels."""
        growth = self._growth(envoy, counters)
        self._take_off_own(growth)
        unanswered: Counter[str] = Counter()
        requests: Counter[str] = Counter()
        for route in sorted(set(routes)):
            if route.partition("/")[0] not in COUNTED_KINDS:
                continue
            forwarded = max(0, growth["total", route] - growth["retry", route])
            answered = max(0, growth["completed", route] - self._unanswered[route])
            unanswered[route] = max(0, forwarded - answered)
            requests[route] = self._requests[route] + max(forwarded, answered)
        self._unanswered = unanswered
        self._requests = requests
        return {_labels(route): count for route, count in requests.items()}

    def by_name(self) -> dict[str, int]:
        """Return the same counts, by the route's name."""
        return dict(self._requests)

    def by_route(self) -> dict[str, int]:
        """Return the same counts, by the label of Envoy's own series."""
        return {f'{{envoy_route="{route.replace(".", "_")}"}}': count for route, count in self._requests.items()}

    def _take_off_own(self, growth: Counter[tuple[str, str]]) -> None:
        for request in self._own:
            for kind, count in request.share.items():
                taken = min(count, growth[kind, request.route])
                growth[kind, request.route] -= taken
                request.share[kind] -= taken
        self._own = [request for request in self._own if not request.has_ended]

    def _growth(self, envoy: Hashable, counters: dict[RouteCounter, int]) -> Counter[tuple[str, str]]:
        """Return how much the counters have grown, by their kind and route."""
        if envoy != self._envoy:
            self._previous = {}
        previous = counters if self._previous is None else self._previous
        growth: Counter[tuple[str, str]] = Counter()
        for counter, value in counters.items():
            before = previous.get(counter, 0)
            was_recreated = value < before
            growth[counter.kind, counter.route] += value if was_recreated else value - before
        self._envoy = envoy
        self._previous = counters
        return growth


def _labels(route: str) -> str:
    kind, namespace, name = route.split("/")[:3]
    return f'{{namespace="{namespace}",{kind}="{name}"}}'
