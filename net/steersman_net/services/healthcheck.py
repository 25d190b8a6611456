"""Tells external load balancers whether to send traffic to this node. The responses match kube-proxy's.

With externalTrafficPolicy Local, a load balancer must use only nodes that have endpoints. Such a node returns 200 on the
Service's `healthCheckNodePort`, and any other returns 503. For other Services, a load balancer asks port 10256 whether the
node's Service rules are up to date (`/livez`), and whether the node is also going to stay (`/healthz`).

The DNS process serves these checks, so that a node keeps its clients while its agent restarts.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from steersman.clock import Clock, rfc3339
from steersman_common.network.ipfamilies import IPV4, IPV6, families_of
from steersman_common.network.proxyhealth import ProxyHealth
from steersman_common.transport import httpserver

if TYPE_CHECKING:  # the DNS server's process does not need the API's types
    from steersman.types import EndpointSlice, Service

log = logging.getLogger(__name__)

PROXY: Final = "the Service proxy"  # its key among the Services' keys


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A Service's health check: its port, and how many endpoints this node has."""

    port: int
    endpoints: int
    host: str = IPV4.unspecified  # the listen address; "" for both families


def check_of(service: Service | None, slices: Collection[EndpointSlice], node_name: str) -> HealthCheck | None:
    """A Service's health check, or None. Terminating endpoints still accept clients, but are not counted."""
    if service is None or not service.spec.health_check_node_port:
        return None
    families = families_of(service)
    slices = [piece for piece in slices if piece.address_type == families[0].name]  # count each pod once
    endpoints = (endpoint for piece in slices for endpoint in piece.endpoints if endpoint.node_name == node_name)
    ready = {endpoint.addresses for endpoint in endpoints if endpoint.conditions.ready is not False}
    return HealthCheck(service.spec.health_check_node_port, len(ready), "" if IPV6 in families else IPV4.unspecified)


class HealthChecks:
    """Serves the health check ports of the Services and of the proxy."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._proxy: ProxyHealth | None = None
        self._last_healthy = clock.now()
        self._checks: Mapping[str, HealthCheck] = {}
        self._servers: dict[str, tuple[tuple[str, int], asyncio.Task[None]]] = {}

    async def follow(self, checks: Mapping[str, HealthCheck], proxy: ProxyHealth | None = None) -> None:
        """Listen on exactly the requested ports. A port that is taken is logged."""
        if self._proxy is not None and self._proxy.healthy:
            self._last_healthy = self._clock.now()
        self._checks, self._proxy = checks, proxy
        addresses = {key: (check.host, check.port) for key, check in checks.items()}
        if proxy is not None:
            addresses[PROXY] = ("", proxy.port)
        for key in [key for key, (address, _) in self._servers.items() if addresses.get(key) != address]:
            self._servers.pop(key)[1].cancel()
        for key, (host, port) in addresses.items():
            if key not in self._servers:
                try:
                    self._servers[key] = (host, port), self._listen(key, host, port)
                except OSError as error:
                    log.warning("cannot serve the health check of %s on port %d: %s", key, port, error.strerror)

    def _listen(self, key: str, host: str, port: int) -> asyncio.Task[None]:
        listener = httpserver.listen(host, port, reuse_port=True)  # the next process starts before this one exits
        respond = self._respond_for_proxy if key == PROXY else partial(self._respond, key)
        server = asyncio.create_task(httpserver.serve(listener, respond))
        server.add_done_callback(lambda _: listener.close())
        return server

    def close(self) -> None:
        """Stop listening."""
        for _, server in self._servers.values():
            server.cancel()
        self._servers.clear()

    async def _respond(self, key: str, _request: httpserver.Request) -> httpserver.Response:
        namespace, _, name = key.partition("/")
        endpoints = self._checks[key].endpoints if key in self._checks else 0
        is_healthy = self._proxy is None or self._proxy.healthy
        body = {
            "service": {"namespace": namespace, "name": name},
            "localEndpoints": endpoints,
            "serviceProxyHealthy": is_healthy,
        }
        encoded, weight = json.dumps(body, indent="\t").encode(), f"X-Load-Balancing-Endpoint-Weight: {endpoints}"
        return httpserver.Response(200 if endpoints and is_healthy else 503, "application/json", encoded, [weight])

    async def _respond_for_proxy(self, request: httpserver.Request) -> httpserver.Response:
        proxy, now = self._proxy, self._clock.now()
        if proxy is None or request.path not in ("healthz", "livez"):
            return httpserver.NOT_FOUND
        body: dict[str, Any] = {
            "lastUpdated": rfc3339(now if proxy.healthy else self._last_healthy),
            "currentTime": rfc3339(now),
            "healthy": proxy.healthy,
        }
        passes = proxy.healthy
        if request.path == "healthz":
            body["nodeEligible"] = proxy.node_eligible
            passes = passes and proxy.node_eligible
        return httpserver.Response(200 if passes else 503, "application/json", json.dumps(body).encode())
