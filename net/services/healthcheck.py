"""Tells external load balancers whether this node has endpoints of a Service (`spec.healthCheckNodePort`).

With externalTrafficPolicy Local, a load balancer must use only nodes that have endpoints. Such a node returns 200, and
any other returns 503. The responses match kube-proxy's service health server.

The DNS process serves these checks, so that a node keeps its clients while its agent restarts.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial

from steersman.types import EndpointSlice, Service
from steersman_common import httpserver

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A Service's health check: its port, and how many endpoints this node has."""

    port: int
    endpoints: int


def check_of(service: Service | None, slices: Collection[EndpointSlice], node_name: str) -> HealthCheck | None:
    """A Service's health check, or None. Terminating endpoints still accept clients, but do not attract more."""
    if service is None or not service.spec.health_check_node_port:
        return None
    endpoints = (endpoint for piece in slices for endpoint in piece.endpoints if endpoint.node_name == node_name)
    ready = {endpoint.addresses for endpoint in endpoints if endpoint.conditions.ready is not False}
    return HealthCheck(service.spec.health_check_node_port, len(ready))


class HealthChecks:
    """Serves the health check port of each Service."""

    def __init__(self) -> None:
        self._checks: Mapping[str, HealthCheck] = {}
        self._servers: dict[str, tuple[int, asyncio.Task[None]]] = {}

    async def follow(self, checks: Mapping[str, HealthCheck]) -> None:
        """Listen on exactly the requested ports. A port that is taken is logged."""
        self._checks = checks
        for key in [key for key, (port, _) in self._servers.items() if key not in checks or checks[key].port != port]:
            self._servers.pop(key)[1].cancel()
        for key, check in checks.items():
            if key not in self._servers:
                try:
                    self._servers[key] = check.port, self._listen(key, check.port)
                except OSError as error:
                    log.warning("cannot serve the health check of %s on port %d: %s", key, check.port, error.strerror)

    def _listen(self, key: str, port: int) -> asyncio.Task[None]:
        listener = httpserver.listen("0.0.0.0", port, reuse_port=True)  # the next process starts before this one exits
        server = asyncio.create_task(httpserver.serve(listener, partial(self._respond, key)))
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
        body = {
            "service": {"namespace": namespace, "name": name},
            "localEndpoints": endpoints,
            "serviceProxyHealthy": True,
        }
        encoded, weight = json.dumps(body, indent="\t").encode(), f"X-Load-Balancing-Endpoint-Weight: {endpoints}"
        return httpserver.Response(200 if endpoints else 503, "application/json", encoded, [weight])
