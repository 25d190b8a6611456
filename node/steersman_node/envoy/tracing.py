"""Configures OpenTelemetry tracing of requests. Traces go to the Service that is labelled as the collector.

A listener has one collector for all of its hosts, so only a collector that may see all namespaces gets the traces of
Ingresses and Gateways. In the mesh, each Service has a filter chain and thus a collector of its own.

A collector for all namespaces replaces the namespaces' own. A collector cannot be an ExternalName Service.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from steersman.types import Namespace, Service
from steersman.types.proxy import Backend
from steersman_common.network.tracing import LABEL, is_collector, may_collect_all
from steersman_node.envoy.api import http_connection_manager_pb2, http_tracer_pb2, type_pb2
from steersman_node.envoy.clusters import cluster_name
from steersman_node.envoy.resources import extension

PORT: Final = 4317  # OTLP by gRPC
NAME: Final = "steersman"  # the service name in the proxies' spans


@dataclass(frozen=True, slots=True)
class Tracing:
    """The collector, and the percentage of untraced requests to sample."""

    collector: Backend
    share: float


@dataclass(frozen=True, slots=True)
class Collectors:
    """The trace collectors: either one for the whole cluster, or one per namespace for that namespace's mesh requests."""

    cluster: Tracing | None = None
    namespaces: tuple[tuple[str, Tracing], ...] = ()

    def of_service(self, key: str) -> Tracing | None:
        """Return the collector for mesh requests to a Service ("namespace/name")."""
        return self.cluster or dict(self.namespaces).get(key.partition("/")[0])

    def backends(self) -> list[Backend]:
        return [tracing.collector for tracing in (self.cluster, *dict(self.namespaces).values()) if tracing is not None]


def collectors(services: Iterable[Service], namespaces: Mapping[str, Namespace]) -> Collectors:
    """Find the trace collectors. If several Services collect the same traces, the first by name wins."""
    labelled = (service for service in services if is_collector(service.metadata.labels) and service.spec.ports)
    by_namespace: dict[str, Tracing] = {}
    for service in sorted(labelled, key=lambda service: service.key):
        namespace = namespaces.get(service.namespace)
        if may_collect_all(service.namespace, namespace.metadata.labels if namespace is not None else {}):
            return Collectors(cluster=_tracing(service))
        if service.spec.type != "ExternalName":  # no route names it, so its egress policies would not be checked
            by_namespace.setdefault(service.namespace, _tracing(service))
    return Collectors(namespaces=tuple(by_namespace.items()))


def _tracing(service: Service) -> Tracing:
    text = service.metadata.labels[LABEL]
    otlp_ports = (
        port for port in service.spec.ports if port.port == PORT or port.name in ("otlp", "otlp-grpc", "grpc")
    )
    port = next(otlp_ports, service.spec.ports[0])
    share = float(text) if text.isascii() and text.isdigit() else 100.0
    return Tracing(Backend(service=service.key, port=f"{port.port}", protocol="http2"), min(share, 100.0))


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
