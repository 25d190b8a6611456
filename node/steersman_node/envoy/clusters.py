"""Builds Envoy's clusters: one for each Service port and protocol."""

from __future__ import annotations

import hashlib
from collections.abc import Container
from pathlib import Path
from typing import Final

from google.protobuf.wrappers_pb2 import UInt32Value
from msgspec.structs import replace

from steersman.types import Service
from steersman.types.core import ServicePort
from steersman.types.proxy import Backend, BackendTLS
from steersman_common.wellknown import H2C_PROTOCOL
from steersman_node.envoy.api import cluster_pb2, core_pb2, endpoint_pb2, matcher_pb2, tls_pb2, upstream_http_pb2
from steersman_node.envoy.resources import address, duration, from_agent, packed

NOWHERE: Final = "nowhere"  # the cluster name for a backend without a target; no such cluster exists
PASSWORDS: Final = "passwords"  # the agent's password check server
# The idle timeout of backend connections. Some servers close them after 5 s, and a request sent just then is lost.
IDLE_S: Final = 4.0
# A busy connection to another node's Envoy is renewed between two requests after this time. That Envoy only forwards
# its bytes, so it cannot ask for that when it is replaced. This must be well below `replacement.LINGER_S`.
MESH_CONNECTION_S: Final = 600.0
# Envoy's default of 1,024 connections and requests is far below a node's capacity.
CIRCUIT_BREAKER_LIMIT: Final = 1 << 30
MAX_HEADERS: Final = 1000  # the most headers in a request or response; nginx limits only their size
HTTP_OPTIONS: Final = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions"
HTTP2: Final = frozenset((H2C_PROTOCOL, "h2c", "grpc", "http2"))
TLS: Final = frozenset(("https", "kubernetes.io/wss", "grpcs", "tls"))


class HeldBackend(Backend, frozen=True):
    """A Service of a route that holds requests. It has a cluster and an endpoint list of its own."""

    route: str = ""
    own_retries: bool = False


def cluster_name(backend: Backend) -> str:
    """Return "namespace/service:port", with a suffix if the backend has settings that need a separate cluster."""
    if not backend.service and not backend.address:
        return NOWHERE
    plain = plain_of(backend)
    base_name = f"{backend.service}:{backend.port}" if backend.service else backend.address
    if plain == Backend(service=backend.service, port=backend.port, address=backend.address):
        return base_name
    return f"{base_name}#{hashlib.blake2b(plain.encode(), digest_size=4).hexdigest()}"


def service_of(name: str) -> str:
    """Return the Service ("namespace/name") in the `cluster_name` of one of its ports."""
    return name.partition(":")[0]


def plain_of(backend: Backend) -> Backend:
    """Return a backend without its route-specific settings."""
    return replace(backend, weight=1, request_headers=None, response_headers=None)


def port_of(service: Service | None, port: str) -> ServicePort | None:
    """Return a Service's port by number or name."""
    ports = service.spec.ports if service is not None else ()
    return next((candidate for candidate in ports if port in (str(candidate.port), candidate.name)), None)


def endpoints_name(backend: Backend) -> str:
    """Return the name of the resource that lists a cluster's endpoints."""
    if isinstance(backend, HeldBackend):
        return cluster_name(backend)
    target = Backend(
        service=backend.service,
        port=backend.port,
        address=backend.address,
        origin=backend.origin,
        egress=backend.egress,
        hostname=backend.hostname,
    )
    return cluster_name(target) + ("/near" if backend.near else "")


def external_target(backend: Backend, service: Service | None) -> tuple[str, int] | None:
    """Return the host and port of a literal address or an ExternalName Service. Return None for other backends."""
    if backend.address:
        host, _, number = backend.address.rpartition(":")
        return host.strip("[]"), int(number)
    if service is None or service.spec.type != "ExternalName":
        return None
    if (port := port_of(service, backend.port)) is not None:
        return service.spec.external_name, port.port
    return (service.spec.external_name, int(backend.port)) if backend.port.isdigit() else None


def cluster(backend: Backend, service: Service | None, *, in_mesh: bool = False) -> cluster_pb2.Cluster:
    """Build the cluster for a backend. A missing Service gives a cluster without endpoints."""
    port = port_of(service, backend.port)
    app_protocol = (port.app_protocol if port is not None else None) or ""
    tls = backend.tls or (BackendTLS() if app_protocol in TLS else None)
    http2 = backend.protocol == "http2" or (backend.protocol in ("", "client") and app_protocol in HTTP2)
    config = cluster_pb2.Cluster(
        name=cluster_name(backend),
        connect_timeout=duration(backend.connect_timeout),
        lb_policy=cluster_pb2.Cluster.RING_HASH if backend.sticky else cluster_pb2.Cluster.ROUND_ROBIN,
        circuit_breakers=_unlimited_circuit_breakers(),
        typed_extension_protocol_options={
            HTTP_OPTIONS: packed(
                _http(
                    http2=http2, as_client=backend.protocol == "client" and app_protocol not in HTTP2, in_mesh=in_mesh
                )
            )
        },
        transport_socket=_tls(tls, backend, http2=http2) if tls is not None else None,
    )
    config.type = cluster_pb2.Cluster.EDS
    config.eds_cluster_config.eds_config.CopyFrom(from_agent())
    config.eds_cluster_config.service_name = endpoints_name(backend)
    return config


def passwords(socket: Path) -> cluster_pb2.Cluster:
    """Return the cluster for the agent's password checks."""
    return local(PASSWORDS, socket)


def local(name: str, socket: Path, *, http2: bool = False) -> cluster_pb2.Cluster:
    """Return a cluster for one of the agent's servers."""
    config = cluster_pb2.Cluster(
        name=name,
        type=cluster_pb2.Cluster.STATIC,
        connect_timeout=duration(1),
        load_assignment=pipe_assignment(name, socket),
        circuit_breakers=_unlimited_circuit_breakers(),
    )
    if http2:
        options = packed(_http(http2=True, as_client=False, in_mesh=False))
        config.typed_extension_protocol_options[HTTP_OPTIONS].CopyFrom(options)
    return config


def pipe_assignment(name: str, socket: Path) -> endpoint_pb2.ClusterLoadAssignment:
    """Build an endpoint list with one Unix socket."""
    pipe = core_pb2.Address(pipe=core_pb2.Pipe(path=str(socket)))
    endpoint = endpoint_pb2.LbEndpoint(endpoint=endpoint_pb2.Endpoint(address=pipe))
    localities = [endpoint_pb2.LocalityLbEndpoints(lb_endpoints=[endpoint])]
    return endpoint_pb2.ClusterLoadAssignment(cluster_name=name, endpoints=localities)


def assignment(
    name: str, addresses: list[tuple[str, int]], secured: Container[str] = ()
) -> endpoint_pb2.ClusterLoadAssignment:
    """Build a cluster's endpoint list. The mesh reaches the addresses in `secured` over TLS."""
    endpoints = [
        endpoint_pb2.LbEndpoint(endpoint=endpoint_pb2.Endpoint(address=address(host, port))) for host, port in addresses
    ]
    for lb_endpoint, (host, _) in zip(endpoints, addresses, strict=True):
        if host in secured:
            lb_endpoint.endpoint.hostname = host
            lb_endpoint.metadata.filter_metadata["envoy.transport_socket_match"].update(
                {"mesh": True, "socket": "mesh", "address": host}
            )
    localities = [endpoint_pb2.LocalityLbEndpoints(lb_endpoints=endpoints)] if endpoints else []
    return endpoint_pb2.ClusterLoadAssignment(cluster_name=name, endpoints=localities)


def _unlimited_circuit_breakers() -> cluster_pb2.CircuitBreakers:
    limit = UInt32Value(value=CIRCUIT_BREAKER_LIMIT)
    thresholds = cluster_pb2.CircuitBreakers.Thresholds(
        max_connections=limit, max_pending_requests=limit, max_requests=limit, max_retries=limit
    )
    return cluster_pb2.CircuitBreakers(thresholds=[thresholds])


def _http(*, http2: bool, as_client: bool, in_mesh: bool) -> upstream_http_pb2.HttpProtocolOptions:
    common = core_pb2.HttpProtocolOptions(
        idle_timeout=duration(IDLE_S), max_headers_count=UInt32Value(value=MAX_HEADERS)
    )
    if in_mesh:
        common.max_connection_duration.CopyFrom(duration(MESH_CONNECTION_S))
    if as_client:
        downstream_protocol = upstream_http_pb2.HttpProtocolOptions.UseDownstreamHttpConfig(
            http_protocol_options=core_pb2.Http1ProtocolOptions(),
            http2_protocol_options=core_pb2.Http2ProtocolOptions(),
        )
        return upstream_http_pb2.HttpProtocolOptions(
            common_http_protocol_options=common, use_downstream_protocol_config=downstream_protocol
        )
    explicit = upstream_http_pb2.HttpProtocolOptions.ExplicitHttpConfig
    return upstream_http_pb2.HttpProtocolOptions(
        common_http_protocol_options=common,
        explicit_http_config=explicit(http2_protocol_options=core_pb2.Http2ProtocolOptions())
        if http2
        else explicit(http_protocol_options=core_pb2.Http1ProtocolOptions()),
    )


def _tls(tls: BackendTLS, backend: Backend, *, http2: bool) -> core_pb2.TransportSocket:
    common = tls_pb2.CommonTlsContext(alpn_protocols=["h2"] if http2 else ["http/1.1"])
    if tls.certificate:
        common.tls_certificate_sds_secret_configs.add(name=f"certificate/{tls.certificate}", sds_config=from_agent())
    if tls.verified:
        common.validation_context_sds_secret_config.name = authorities_name(tls)
        common.validation_context_sds_secret_config.sds_config.CopyFrom(from_agent())
    context = tls_pb2.UpstreamTlsContext(common_tls_context=common, sni=tls.hostname or _default_server_name(backend))
    return core_pb2.TransportSocket(name="envoy.transport_sockets.tls", typed_config=packed(context))


def _default_server_name(backend: Backend) -> str:
    """Return the server name to ask for when none is configured."""
    if backend.address:
        return backend.address.rpartition(":")[0]
    namespace, _, name = backend.service.partition("/")
    return f"{name}.{namespace}.svc"


def authorities_name(tls: BackendTLS) -> str:
    """Return the name of the secret with the CAs that a backend's certificate must come from."""
    backend_tls = BackendTLS(hostname=tls.hostname, authorities=tls.authorities, names=tls.names)
    return f"authorities/{hashlib.blake2b(backend_tls.encode(), digest_size=8).hexdigest()}"


def expected_names(tls: BackendTLS) -> list[tls_pb2.SubjectAltNameMatcher]:
    """Return the names that a backend's certificate may have."""
    kinds = {"DNS": tls_pb2.SubjectAltNameMatcher.DNS, "URI": tls_pb2.SubjectAltNameMatcher.URI}
    return [
        tls_pb2.SubjectAltNameMatcher(san_type=kinds[kind], matcher=matcher_pb2.StringMatcher(exact=value))
        for kind, _, value in (
            name.partition(":") for name in tls.names or ((f"DNS:{tls.hostname}",) if tls.hostname else ())
        )
    ]
