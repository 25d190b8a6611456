"""Builds Envoy's clusters: one for each Service port and protocol."""

from __future__ import annotations

import hashlib
from collections.abc import Container
from pathlib import Path
from typing import Final

from google.protobuf.wrappers_pb2 import UInt32Value

from node.envoy.api import cluster_pb2, core_pb2, endpoint_pb2, matcher_pb2, tls_pb2, upstream_http_pb2
from node.envoy.resources import address, duration, from_agent, packed
from steersman.types import Service
from steersman.types.core import ServicePort
from steersman.types.proxy import Backend, BackendTLS

NOWHERE: Final = "nowhere"  # no cluster has this name
PASSWORDS: Final = "passwords"  # the agent's server that checks them
# Servers close idle connections, some after 5 s. A request sent just then is lost, so close them earlier.
IDLE_S: Final = 4.0
CIRCUIT_BREAKER_LIMIT: Final = (
    1 << 30
)  # Envoy's own bounds of 1,024 connections and requests would refuse what a node can carry
MAX_HEADERS: Final = 1000  # of a request or response; nginx limits only their size
HTTP2: Final = frozenset(("kubernetes.io/h2c", "h2c", "grpc", "http2"))
TLS: Final = frozenset(("https", "kubernetes.io/wss", "grpcs", "tls"))


def cluster_name(backend: Backend) -> str:
    """ "namespace/service:port", and a suffix that distinguishes clusters for the same port."""
    if not backend.service and not backend.address:
        return NOWHERE
    plain = plain_of(backend)
    where = f"{backend.service}:{backend.port}" if backend.service else backend.address
    if plain == Backend(service=backend.service, port=backend.port, address=backend.address):
        return where
    return f"{where}#{hashlib.blake2b(plain.encode(), digest_size=4).hexdigest()}"


def plain_of(backend: Backend) -> Backend:
    """A backend without its route-specific settings."""
    return Backend(
        service=backend.service,
        port=backend.port,
        address=backend.address,
        protocol=backend.protocol,
        tls=backend.tls,
        connect_timeout=backend.connect_timeout,
        sticky=backend.sticky,
        near=backend.near,
        origin=backend.origin,
        egress=backend.egress,
        hostname=backend.hostname,
    )


def port_of(service: Service | None, port: str) -> ServicePort | None:
    """A Service's port by number or name."""
    ports = service.spec.ports if service is not None else ()
    return next((one for one in ports if port in (str(one.port), one.name)), None)


def endpoints_name(backend: Backend) -> str:
    """The name of the resource that lists a cluster's endpoints."""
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
    """The host and port of an address or an ExternalName. None: the backend has the endpoints of a Service."""
    if backend.address:
        host, _, number = backend.address.rpartition(":")
        return host.strip("[]"), int(number)
    if service is None or service.spec.type != "ExternalName":
        return None
    if (port := port_of(service, backend.port)) is not None:
        return service.spec.external_name, port.port
    return (service.spec.external_name, int(backend.port)) if backend.port.isdigit() else None


def cluster(backend: Backend, service: Service | None) -> cluster_pb2.Cluster:
    """How a backend is reached. A Service that is not there has no endpoints."""
    port = port_of(service, backend.port)
    spoken = (port.app_protocol if port is not None else None) or ""
    tls = backend.tls or (BackendTLS() if spoken in TLS else None)
    two = backend.protocol == "http2" or (backend.protocol in ("", "client") and spoken in HTTP2)
    made = cluster_pb2.Cluster(
        name=cluster_name(backend),
        connect_timeout=duration(backend.connect_timeout),
        lb_policy=cluster_pb2.Cluster.RING_HASH if backend.sticky else cluster_pb2.Cluster.ROUND_ROBIN,
        circuit_breakers=_unbounded(),
        typed_extension_protocol_options={
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": packed(
                _http(two=two, as_client=backend.protocol == "client" and spoken not in HTTP2)
            )
        },
        transport_socket=_tls(tls, backend, two=two) if tls is not None else None,
    )
    made.type = cluster_pb2.Cluster.EDS
    made.eds_cluster_config.eds_config.CopyFrom(from_agent())
    made.eds_cluster_config.service_name = endpoints_name(backend)
    return made


def passwords(socket: Path) -> cluster_pb2.Cluster:
    """The cluster for the agent's password checks."""
    pipe = core_pb2.Address(pipe=core_pb2.Pipe(path=str(socket)))
    endpoint = endpoint_pb2.LbEndpoint(endpoint=endpoint_pb2.Endpoint(address=pipe))
    localities = [endpoint_pb2.LocalityLbEndpoints(lb_endpoints=[endpoint])]
    assigned = endpoint_pb2.ClusterLoadAssignment(cluster_name=PASSWORDS, endpoints=localities)
    return cluster_pb2.Cluster(
        name=PASSWORDS,
        type=cluster_pb2.Cluster.STATIC,
        connect_timeout=duration(1),
        load_assignment=assigned,
        circuit_breakers=_unbounded(),
    )


def assignment(
    name: str, addresses: list[tuple[str, int]], secured: Container[str] = ()
) -> endpoint_pb2.ClusterLoadAssignment:
    """`secured`: the addresses that the mesh reaches by TLS."""
    endpoints = [
        endpoint_pb2.LbEndpoint(endpoint=endpoint_pb2.Endpoint(address=address(host, port))) for host, port in addresses
    ]
    for one, (host, _) in zip(endpoints, addresses, strict=True):
        if host in secured:
            one.endpoint.hostname = host
            one.metadata.filter_metadata["envoy.transport_socket_match"].update(
                {"mesh": True, "socket": "mesh", "address": host}
            )
    localities = [endpoint_pb2.LocalityLbEndpoints(lb_endpoints=endpoints)] if endpoints else []
    return endpoint_pb2.ClusterLoadAssignment(cluster_name=name, endpoints=localities)


def _unbounded() -> cluster_pb2.CircuitBreakers:
    many = UInt32Value(value=CIRCUIT_BREAKER_LIMIT)
    bounds = cluster_pb2.CircuitBreakers.Thresholds(
        max_connections=many, max_pending_requests=many, max_requests=many, max_retries=many
    )
    return cluster_pb2.CircuitBreakers(thresholds=[bounds])


def _http(*, two: bool, as_client: bool) -> upstream_http_pb2.HttpProtocolOptions:
    common = core_pb2.HttpProtocolOptions(
        idle_timeout=duration(IDLE_S), max_headers_count=UInt32Value(value=MAX_HEADERS)
    )
    if as_client:
        both = upstream_http_pb2.HttpProtocolOptions.UseDownstreamHttpConfig(
            http_protocol_options=core_pb2.Http1ProtocolOptions(),
            http2_protocol_options=core_pb2.Http2ProtocolOptions(),
        )
        return upstream_http_pb2.HttpProtocolOptions(
            common_http_protocol_options=common, use_downstream_protocol_config=both
        )
    explicit = upstream_http_pb2.HttpProtocolOptions.ExplicitHttpConfig
    return upstream_http_pb2.HttpProtocolOptions(
        common_http_protocol_options=common,
        explicit_http_config=explicit(http2_protocol_options=core_pb2.Http2ProtocolOptions())
        if two
        else explicit(http_protocol_options=core_pb2.Http1ProtocolOptions()),
    )


def _tls(tls: BackendTLS, backend: Backend, *, two: bool) -> core_pb2.TransportSocket:
    common = tls_pb2.CommonTlsContext(alpn_protocols=["h2"] if two else ["http/1.1"])
    if tls.certificate:
        common.tls_certificate_sds_secret_configs.add(name=f"certificate/{tls.certificate}", sds_config=from_agent())
    if tls.verified:
        common.validation_context_sds_secret_config.name = authorities_name(tls)
        common.validation_context_sds_secret_config.sds_config.CopyFrom(from_agent())
    context = tls_pb2.UpstreamTlsContext(common_tls_context=common, sni=tls.hostname or _name_of(backend))
    return core_pb2.TransportSocket(name="envoy.transport_sockets.tls", typed_config=packed(context))


def _name_of(backend: Backend) -> str:
    """The server name to ask for when none is configured."""
    if backend.address:
        return backend.address.rpartition(":")[0]
    namespace, _, name = backend.service.partition("/")
    return f"{name}.{namespace}.svc"


def authorities_name(tls: BackendTLS) -> str:
    """The name of the secret with the CAs that a backend's certificate must come from."""
    backend_tls = BackendTLS(hostname=tls.hostname, authorities=tls.authorities, names=tls.names)
    return f"authorities/{hashlib.blake2b(backend_tls.encode(), digest_size=8).hexdigest()}"


def expected_names(tls: BackendTLS) -> list[tls_pb2.SubjectAltNameMatcher]:
    """The names that a backend's certificate may have."""
    kinds = {"DNS": tls_pb2.SubjectAltNameMatcher.DNS, "URI": tls_pb2.SubjectAltNameMatcher.URI}
    return [
        tls_pb2.SubjectAltNameMatcher(san_type=kinds[kind], matcher=matcher_pb2.StringMatcher(exact=value))
        for kind, _, value in (
            name.partition(":") for name in tls.names or ((f"DNS:{tls.hostname}",) if tls.hostname else ())
        )
    ]
