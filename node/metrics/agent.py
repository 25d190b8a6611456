"""The agent's own Prometheus metrics, and the small HTTP server that exposes metrics on the loopback address."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

from node.metrics.probes import ProbeMetrics

START_BUCKETS = (0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30, 60)


class NodeMetrics:
    """The agent's metrics, in a registry of their own; those of each container's probes in another."""

    def __init__(self) -> None:
        self.of_containers = ProbeMetrics()
        registry = self.registry = CollectorRegistry()
        self.phase = Histogram(
            "steersman_node_pod_start_phase_seconds",
            (
                "Duration in seconds of each phase of pod startup: sandbox, network, volumes, pull, start, total "
                "(from assignment until all containers are running)."
            ),
            ("phase",),
            buckets=START_BUCKETS,
            registry=registry,
        )
        self.pulls = Counter(
            "steersman_node_image_pulls_total", "Image pulls by outcome.", ("outcome",), registry=registry
        )
        self.pods = Gauge(
            "steersman_node_pods", "Number of pods on this node, by state.", ("state",), registry=registry
        )
        self.restarts = Counter(
            "steersman_node_container_restarts_total", "Number of container restarts.", registry=registry
        )
        self.probes = Counter(
            "steersman_node_probes_total", "Probes by kind and outcome.", ("kind", "outcome"), registry=registry
        )
        self.session = Gauge(
            "steersman_node_session_up", "1 while the session with the control plane's leader is up.", registry=registry
        )
        self.sessions = Counter(
            "steersman_node_sessions_total", "Number of sessions established with the control plane.", registry=registry
        )
        self.heartbeat = Histogram(
            "steersman_node_heartbeat_seconds", "Round-trip time of heartbeats in seconds.", registry=registry
        )
        self.reports = Counter(
            "steersman_node_status_reports_total",
            "Number of pod statuses reported to the control plane.",
            registry=registry,
        )
        self.certificate_ends = Gauge(
            "kubelet_certificate_manager_client_expiration_seconds",
            "Expiry time of the node's certificate, in seconds since the Unix epoch.",
            registry=registry,
        )
        self.fenced = Counter(
            "steersman_node_fenced_pods_total",
            "Number of pods stopped because the node's lease expired.",
            registry=registry,
        )


# What a path is answered with: HTTP's status, the content's type, the content; None: there is no such page.
Answer = Callable[[str, str], Awaitable[tuple[int, str, bytes] | None]]


class MetricsServer:
    """Serves the agent's public pages over HTTP/1.1, one answer per connection. `answer` is given path and query."""

    def __init__(self, answer: Answer) -> None:
        self._answer_of = answer
        self._server: asyncio.Server | None = None

    async def start(self, listen: str) -> int:
        """Listen on "host:port"; return the port."""
        host, _, port = listen.rpartition(":")
        self._server = await asyncio.start_server(self._serve, host.strip("[]"), int(port))
        return int(self._server.sockets[0].getsockname()[1])

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
            await self._server.wait_closed()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(10):
                request = (await reader.readline()).split()
                while (await reader.readline()).strip():
                    pass
            path, _, query = (request[1].decode("latin-1") if len(request) > 1 else "").partition("?")
            found = await self._answer_of(path.strip("/"), query)
            status, kind, body = found or (404, "text/plain; charset=utf-8", b"404 page not found\n")
            head = (
                f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nContent-Type: {kind}\r\n"
                f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
            )
            writer.write(head.encode() + body)
            await writer.drain()
        except (OSError, TimeoutError, ValueError):
            pass  # the client is gone or does not speak HTTP
        finally:
            writer.close()
