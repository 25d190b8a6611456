"""Tells load balancers outside whether this node has endpoints of a Service (`spec.healthCheckNodePort`).

With externalTrafficPolicy Local a balancer must send only to nodes that have some. It asks each: 200 means yes, 503 no.
Source: kube-proxy's service health server, whose responses these match. The DNS server's process serves them, because a
node must not lose its clients while its agent restarts.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus

from steersman.types import EndpointSlice, Service

log = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 10.0  # for a request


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
    ready = {one.addresses for one in endpoints if one.conditions.ready is not False}
    return HealthCheck(service.spec.health_check_node_port, len(ready))


class HealthChecks:
    """The ports that are listened on, by Service."""

    def __init__(self) -> None:
        self._checks: Mapping[str, HealthCheck] = {}
        self._servers: dict[str, tuple[int, asyncio.Server]] = {}

    async def follow(self, checks: Mapping[str, HealthCheck]) -> None:
        """Listen on exactly the requested ports. A port that is taken is logged."""
        self._checks = checks
        for key in [key for key, (port, _) in self._servers.items() if key not in checks or checks[key].port != port]:
            self._servers.pop(key)[1].close()
        for key, check in checks.items():
            if key not in self._servers:
                try:
                    # `reuse_port`: a process that takes this one's place begins before this one ends.
                    server = await asyncio.start_server(
                        partial(self._serve, key), "0.0.0.0", check.port, reuse_port=True
                    )
                except OSError as error:
                    log.warning("cannot serve the health check of %s on port %d: %s", key, check.port, error.strerror)
                    continue
                self._servers[key] = check.port, server

    def close(self) -> None:
        """Stop listening."""
        for _, server in self._servers.values():
            server.close()
        self._servers.clear()

    def answer(self, key: str) -> tuple[int, bytes]:
        """The number of a Service's endpoints on this node, and the response body."""
        namespace, _, name = key.partition("/")
        endpoints = self._checks[key].endpoints
        body = {
            "service": {"namespace": namespace, "name": name},
            "localEndpoints": endpoints,
            "serviceProxyHealthy": True,
        }
        return endpoints, json.dumps(body, indent="\t").encode()

    async def _serve(self, key: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                while (await reader.readline()).strip():
                    pass
            endpoints, body = self.answer(key)
            status = HTTPStatus.OK if endpoints else HTTPStatus.SERVICE_UNAVAILABLE
            head = (
                f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Type: application/json\r\n"
                f"X-Content-Type-Options: nosniff\r\nX-Load-Balancing-Endpoint-Weight: {endpoints}\r\n"
                f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
            )
            writer.write(head.encode() + body)
            await writer.drain()
        except (OSError, TimeoutError, ValueError, KeyError):
            pass  # the client is gone or does not speak HTTP, or the Service is gone
        finally:
            writer.close()
