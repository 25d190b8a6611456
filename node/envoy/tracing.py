"""Configures OpenTelemetry tracing of requests. Traces go to the Service that is labelled as the collector."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from node.envoy.api import http_connection_manager_pb2, http_tracer_pb2, type_pb2
from node.envoy.clusters import cluster_name
from node.envoy.resources import extension
from steersman.types import Service
from steersman.types.proxy import Backend

LABEL: Final = "steersman.io/collects-traces"  # of a Service: "true", or the percentage of requests
PORT: Final = 4317  # OTLP by gRPC
NAME: Final = "steersman"  # of the service that the proxies' spans are of


@dataclass(frozen=True, slots=True)
class Tracing:
    """The collector, and the percentage of untraced requests to sample."""

    collector: Backend
    share: float


def collector(services: Iterable[Service]) -> Tracing | None:
    """The first Service that collects traces."""
    for service in services:
        text = service.metadata.labels.get(LABEL, "")
        if not text or text == "false" or not service.spec.ports:
            continue
        known = (one for one in service.spec.ports if one.port == PORT or one.name in ("otlp", "otlp-grpc", "grpc"))
        port = next(known, service.spec.ports[0])
        share = float(text) if text.isascii() and text.isdigit() else 100.0
        return Tracing(Backend(service=service.key, port=f"{port.port}", protocol="http2"), min(share, 100.0))
    return None


def of_requests(tracing: Tracing | None) -> http_connection_manager_pb2.HttpConnectionManager.Tracing | None:
    if tracing is None:
        return None
    config = {"grpc_service": {"envoy_grpc": {"cluster_name": cluster_name(tracing.collector)}}, "service_name": NAME}
    provider = http_tracer_pb2.Tracing.Http(
        name="envoy.tracers.opentelemetry", typed_config=extension("envoy.config.trace.v3.OpenTelemetryConfig", config)
    )
    return http_connection_manager_pb2.HttpConnectionManager.Tracing(
        random_sampling=type_pb2.Percent(value=tracing.share), provider=provider
    )
