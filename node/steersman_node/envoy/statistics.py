"""Reads Envoy's Prometheus metrics, without unused series and those of deleted routes.

Envoy deletes a route's `upstream_rq_total` with the route, but keeps its series for status codes and durations until
it exits. That counter therefore shows which routes exist.

The page also has `FAMILIES`, which Envoy does not export.

The agent's own samples read a small part of the page. They have separate counts, because the time between two readings
affects how `RequestCounts` matches answers with requests.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import AsyncIterator, Hashable, Iterable, Mapping
from contextlib import asynccontextmanager
from typing import Final, NamedTuple
from urllib.parse import quote

from steersman.types.proxy import ProxyHost
from steersman_common.network.proxymetrics import REQUESTS_METRIC, CountedObject
from steersman_node.envoy.process import EnvoyProcess
from steersman_node.envoy.requests import OwnRequest, RequestCounts, RouteCounter, counters_in, open_requests_in
from steersman_node.host.isolation import in_thread

ROUTE_SERIES: Final = b"envoy_vhost_route_"
ROUTE_LABELS: Final = (b'envoy_virtual_host="', b'envoy_route="')
UP: Final = "steersman_envoy_up"
ROUTE_ERRORS: Final = "steersman_envoy_route_errors_total"
ROUTE_REQUESTS: Final = "steersman_envoy_route_requests_total"
FAMILIES: Final[Mapping[str, tuple[str, str]]] = {
    UP: ("gauge", "1 if Envoy answers, otherwise 0. Absent while the node needs no Envoy."),
    ROUTE_ERRORS: ("counter", "Server errors that Envoy returned because a route is invalid, by envoy_route."),
    ROUTE_REQUESTS: ("counter", "Requests for an application, without those of `steer why`, by envoy_route."),
    REQUESTS_METRIC: (
        "counter",
        "Requests for an application, also while it has no pod, by namespace and by ingress, httproute or grpcroute.",
    ),
}
# The series of `filters.error_counter`. Only routes have a slash in their name.
ERROR_COUNTER: Final = re.compile(rb'\nenvoy_http_local_rate_limit_enabled\{\w+="([^"/]*/[^"]*)"\} (\d+)')
TRAFFIC_PAGE: Final = "/stats/prometheus?usedonly&filter=" + quote(
    r"^(vhost\..*\.upstream_rq_(total|retry|completed)|cluster\..*\.upstream_rq_(pending_)?active)$", safe=""
)


class Traffic(NamedTuple):
    """The current Envoy, the requests so far by route, and the open requests by Service."""

    envoy: Hashable
    requests: Mapping[str, int]
    open_requests: Mapping[str, int]


class Statistics:
    """The metrics of a node's Envoy."""

    def __init__(self, process: EnvoyProcess) -> None:
        self._process = process
        self._requests = RequestCounts(process.current)
        self._sampled = RequestCounts(process.current)
        self._reading = asyncio.Lock()  # a reading that arrived out of order would look like a restart

    async def read(self, hosts: Iterable[ProxyHost]) -> bytes:
        """Return the page for a scrape, on a node that needs Envoy."""
        routes = {route.name for host in hosts for route in host.routes}
        async with self._reading:
            envoy = self._process.current
            try:
                page = await self._process.ask("/stats/prometheus?usedonly")
                totals = await self._process.ask("/stats/prometheus?filter=vhost.*upstream_rq_total$")
            except OSError:
                return _family(UP, {"": 0})
            requests = self._requests.update(envoy, await asyncio.to_thread(counters_in, page), routes)
        errors = {f'{{envoy_route="{route.decode()}"}}': int(count) for route, count in ERROR_COUNTER.findall(page)}
        own = _family(UP, {"": 1}) + _family(ROUTE_ERRORS, errors) + _family(REQUESTS_METRIC, requests)
        own += _family(ROUTE_REQUESTS, self._requests.by_route())
        return own + await asyncio.to_thread(_without_deleted_routes, page, totals)

    async def traffic(self, objects: Mapping[str, CountedObject]) -> Traffic:
        """Return the requests of these Ingresses and routes, for the leader. Raises OSError."""
        async with self._reading:
            envoy = self._process.current
            page = await self._process.ask(TRAFFIC_PAGE)
            self._sampled.update(envoy, await asyncio.to_thread(counters_in, page), objects)
            requests = self._sampled.by_name()
        by_backend = open_requests_in(page)
        for replaced in await in_thread(self._process.others):  # it serves its WebSockets until they end
            by_backend += open_requests_in(await replaced.ask(TRAFFIC_PAGE))
        backends = {backend for counted in objects.values() for backend in counted.backends}
        by_service: Counter[str] = Counter()
        for service, port in backends.intersection(by_backend):
            by_service[service] += by_backend[service, port]
        return Traffic(envoy, requests, by_service)

    @asynccontextmanager
    async def uncounted(self, route: str) -> AsyncIterator[None]:
        """Leave the one request that the caller sends along a route out of the counts."""
        scraped = OwnRequest(route)
        sampled = OwnRequest(route)
        async with self._reading:
            before = await self._counters_of(route)
            self._requests.leave_out(scraped)
            self._sampled.leave_out(sampled)
        after = None
        try:
            yield
            async with self._reading:
                after = await self._counters_of(route)
        finally:
            scraped.end(before, after)
            sampled.end(before, after)

    async def _counters_of(self, route: str) -> dict[RouteCounter, int] | None:
        pattern = re.escape(route.replace(".", "_")) + r"\.upstream_rq_(total|completed)$"
        try:
            return counters_in(b"\n" + await self._process.ask(f"/stats/prometheus?filter={quote(pattern, safe='')}"))
        except OSError:
            return None


def _family(name: str, values: Mapping[str, int]) -> bytes:
    """Render a family. `values` is keyed by the labels, with their braces."""
    kind, description = FAMILIES[name]
    samples = "".join(f"{name}{labels} {value}\n" for labels, value in values.items())
    return f"# HELP {name} {description}\n# TYPE {name} {kind}\n{samples}".encode()


def _without_deleted_routes(page: bytes, totals: bytes) -> bytes:
    routes = set(map(_route_of, totals.splitlines()))
    lines = page.splitlines(keepends=True)
    return b"".join(line for line in lines if not line.startswith(ROUTE_SERIES) or _route_of(line) in routes)


def _route_of(line: bytes) -> tuple[bytes, ...]:
    return tuple(line.partition(label)[2].partition(b'"')[0] for label in ROUTE_LABELS)
