"""Builds the Envoy resources for the mesh.

    client ─► `mesh-out`: a chain and routes for each Service's port ─► the endpoint's node, by TLS ─► `mesh-in` ─► endpoint

Connections to endpoints are opened in the client's network namespace, so they have the client's address and
NetworkPolicies apply to them. The client side presents the certificate of the client's service account, which Envoy
fetches on the first connection from that address. The server side presents the endpoint's certificate, selected by the
endpoint's address in the SNI.

A pod's connection to its own address uses no TLS. It never leaves the pod's namespace, so `mesh-in` could not terminate
TLS.

A pod's certificate lasts one day. A pod that keeps failing is ejected, at first for 30 seconds. At most half of a
Service's pods are ejected.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from google.protobuf.wrappers_pb2 import BoolValue, UInt32Value

from steersman.types import EndpointSlice, ObjectMeta, Service
from steersman.types.core import ServicePort
from steersman.types.proxy import Backend, HashBy, ProxyHost, Route
from steersman_common.network import mesh
from steersman_common.network.ipfamilies import IPV4, Family, families_of, family_of
from steersman_net.kernel.mesh import DSCP, INBOUND, OUTBOUND
from steersman_node.envoy import clients, filters, matchers, tracing
from steersman_node.envoy.api import (
    cluster_pb2,
    core_pb2,
    http_connection_manager_pb2,
    listener_pb2,
    tcp_proxy_pb2,
    tls_pb2,
)
from steersman_node.envoy.api.matching_pb2 import Matcher
from steersman_node.envoy.clusters import cluster_name
from steersman_node.envoy.resources import address, duration, extension, from_agent, packed, struct
from steersman_node.envoy.secrets import Pair
from steersman_node.envoy.tracing import Collectors, Tracing

IN, OUT = "mesh-in", "mesh-out"  # listener names; IN is also the name of a cluster
NODE: Final = "node"  # the secret with the node's own identity
SECURED: Final = "mesh"  # the metadata key that marks endpoints that are reached over TLS
PLAIN: Final = "plain"  # the transport socket from a pod to itself
CLIENT: Final = "envoy.tls.certificate_mappers.on_demand_secret"  # the filter state that has the client's address
TOS: Final = DSCP << 2
BASE_EJECTION_S: Final = 30  # grows with each further ejection
MAX_EJECTION_PERCENT: Final = 50  # per cent of a Service's endpoints


class Ranges:
    """A set of CIDR blocks. A membership test costs one lookup per prefix length."""

    def __init__(self, blocks: Iterable[str] = ()) -> None:
        self._blocks: dict[int, set[int]] = {}
        for text in blocks:
            block = ipaddress.ip_network(text)
            shift = block.max_prefixlen - block.prefixlen
            self._blocks.setdefault(shift, set()).add(int(block.network_address) >> shift)

    def __contains__(self, text: object) -> bool:
        try:
            number = int(ipaddress.ip_address(str(text)))
        except ValueError:
            return False
        return any(number >> shift in prefixes for shift, prefixes in self._blocks.items())


@dataclass(frozen=True, slots=True)
class Member:
    """The node's mesh settings.

    Attributes:
        node, zone: the node's name and zone.
        bridge: the address at which its pods reach the proxy.
        namespaces: the directory in which a client's network namespace is found by its address.
        domain: the cluster's domain.
        authority: the cluster's CA, PEM.
        own: the node's own certificate and key.
        modes: the mesh mode (`steersman_common.network.mesh`) of each meshed Service, by key.
        secured: the pod CIDRs of the nodes that are in the mesh.
        identities: the certificates of this host and its pods, by address.
        pod_cidrs: this node's pod ranges.
        second_bridge: as `bridge`, for IPv6 clients in a dual-stack cluster.
        pod_addresses: maps each address of a local pod to all addresses of that pod.
        clients: the addresses of the local pods, by namespace.
    """

    node: str
    bridge: str
    namespaces: Path
    domain: str
    authority: bytes
    own: Pair
    zone: str = ""
    modes: Mapping[str, str] = field(default_factory=dict)
    secured: Ranges = field(default_factory=Ranges)
    identities: Mapping[str, Pair] = field(default_factory=dict)
    pod_cidrs: tuple[str, ...] = ()
    second_bridge: str = ""
    pod_addresses: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    clients: Mapping[str, Sequence[str]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class MeshPort:
    """A Service port and its route table. If `table` is empty, connections are forwarded unchanged.

    With `client`, the table is only for the pod with that address, whose namespace has consumer routes.
    """

    service: str
    addresses: tuple[str, ...]
    number: int
    table: str
    client: str = ""

    @property
    def backend(self) -> Backend:
        return Backend(service=self.service, port=f"{self.number}", protocol="client", near=True)


def ports(member: Member, services: Mapping[str, Service], routed: Mapping[str, Any]) -> tuple[MeshPort, ...]:
    """Return the TCP ports of all meshed Services. `routed` holds the tables that have routes attached."""
    for_all = [
        MeshPort(key, service.spec.cluster_ips or (service.spec.cluster_ip,), port.port, _table(key, port, routed))
        for key in sorted(member.modes)
        if (service := services.get(key)) is not None
        for port in service.spec.ports
        if port.protocol == "TCP"
    ]
    consumers = sorted(member.clients.keys() & set(map(mesh.consumer_of, routed)))
    for_consumers = [
        replace(port, table=table, client=client)
        for namespace in consumers
        for port in for_all
        if (table := mesh.table(port.service, port.number, namespace)) in routed
        for client in member.clients[namespace]
    ]
    return (*for_all, *for_consumers)


def _table(service: str, port: ServicePort, routed: Mapping[str, Any]) -> str:
    name = mesh.table(service, port.port)
    return name if mesh.carries_http(port) or name in routed else ""


def default_routes(port: MeshPort, service: Service) -> ProxyHost:
    """Return the default routes, for requests that have no route attached."""
    sticky = service.spec.session_affinity == "ClientIP"
    route = Route(
        name=f"service/{port.service}",
        backends=(port.backend,),
        hash_by=(HashBy(kind="address"),) if sticky else (),
    )
    return ProxyHost(metadata=ObjectMeta(name="*", namespace=port.table), routes=(route,))


# --- listeners ------------------------------------------------------------------------------------------------------


def outbound(
    member: Member, mesh_ports: Iterable[MeshPort], traces: Collectors, name: str = OUT
) -> listener_pb2.Listener:
    """Return the listener for clients, which believe that they are connected to a Service's address."""
    return listener_pb2.Listener(
        name=name,
        address=address(member.bridge, OUTBOUND),
        listener_filters=[_original_destination()],
        filter_chains=[_chain(port, member, traces.of_service(port.service)) for port in mesh_ports],
    )


def _chain(port: MeshPort, member: Member, traces: Tracing | None) -> listener_pb2.FilterChain:
    chain_match = listener_pb2.FilterChainMatch(destination_port=UInt32Value(value=port.number))
    for cluster_ip in port.addresses:
        chain_match.prefix_ranges.add(
            address_prefix=cluster_ip, prefix_len=UInt32Value(value=family_of(cluster_ip).bits)
        )
    name = f"{port.service}:{port.number}"
    if port.client:  # a chain for each pod, because a changed chain loses its connections
        name += f"/{port.client}"
        chain_match.source_prefix_ranges.add(
            address_prefix=port.client, prefix_len=UInt32Value(value=family_of(port.client).bits)
        )
    chain = listener_pb2.FilterChain(name=name, filter_chain_match=chain_match)
    chain.filters.add(
        name="envoy.filters.network.set_filter_state", typed_config=_client_filter_state(member.namespaces)
    )
    if port.table:
        http = packed(_http(port.table, traces))
        chain.filters.add(name="envoy.filters.network.http_connection_manager", typed_config=http)
    else:
        plain = tcp_proxy_pb2.TcpProxy(stat_prefix=OUT, cluster=cluster_name(port.backend))
        chain.filters.add(name="envoy.filters.network.tcp_proxy", typed_config=packed(plain))
    return chain


def _client_filter_state(namespaces: Path) -> Any:
    """Tie upstream connections to their client: the namespace they are made in, and the identity they present."""
    client_address = "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"
    metadata = {
        "envoy.network.upstream_bind_override.network_namespace": f"{namespaces}/{client_address}",
        CLIENT: client_address,
    }
    values = [
        {
            "object_key": key,
            "factory_key": "envoy.hashable_string",  # so that no two clients share a connection
            "format_string": {"text_format_source": {"inline_string": text}},
            "shared_with_upstream": "ONCE",
        }
        for key, text in metadata.items()
    ]
    return extension("envoy.extensions.filters.network.set_filter_state.v3.Config", {"on_new_connection": values})


def _http(table: str, traces: Tracing | None) -> http_connection_manager_pb2.HttpConnectionManager:
    manager = http_connection_manager_pb2.HttpConnectionManager
    return manager(
        stat_prefix=OUT,
        rds=http_connection_manager_pb2.Rds(config_source=from_agent(), route_config_name=table),
        http_filters=[clients.mesh_header_filter(), *filters.mesh_filters()],
        tracing=tracing.of_requests(traces),
        use_remote_address=BoolValue(value=True),
        upgrade_configs=[manager.UpgradeConfig(upgrade_type="websocket")],
        server_header_transformation=manager.PASS_THROUGH,
        stream_idle_timeout=duration(0),  # long-lived connections between two pods are left alone
    )


def inbound(member: Member, name: str = IN) -> listener_pb2.Listener:
    """Return the listener for other proxies, which connect to a pod's address. It requires a mesh certificate."""
    context = tls_pb2.DownstreamTlsContext(
        common_tls_context=_tls(member, f"spiffe://{member.domain}/", "sni"),
        require_client_certificate=BoolValue(value=True),
        disable_stateless_session_resumption=True,  # each connection has a certificate of its own
        disable_stateful_session_resumption=True,
    )
    tcp_proxy = tcp_proxy_pb2.TcpProxy(stat_prefix=IN, cluster=IN)
    chain = listener_pb2.FilterChain(
        name=IN,
        transport_socket=core_pb2.TransportSocket(name="envoy.transport_sockets.tls", typed_config=packed(context)),
        filters=[listener_pb2.Filter(name="envoy.filters.network.tcp_proxy", typed_config=packed(tcp_proxy))],
    )
    return listener_pb2.Listener(
        name=name,
        address=address(member.bridge, INBOUND),
        listener_filters=[_original_destination()],
        filter_chains=[chain],
    )


def _original_destination() -> listener_pb2.ListenerFilter:
    """The address that a client connected to, before the kernel redirected it here."""
    config = extension("envoy.extensions.filters.listener.original_dst.v3.OriginalDst")
    return listener_pb2.ListenerFilter(name="envoy.filters.listener.original_dst", typed_config=config)


def _tls(member: Member, identity_prefix: str, chosen_by: str) -> tls_pb2.CommonTlsContext:
    """Build a TLS context that requires a peer certificate from the cluster's CA with this identity prefix."""
    trusted = tls_pb2.CertificateValidationContext(trusted_ca=core_pb2.DataSource(inline_bytes=member.authority))
    expected = trusted.match_typed_subject_alt_names.add(san_type=tls_pb2.SubjectAltNameMatcher.URI)
    expected.matcher.prefix = identity_prefix
    newest = tls_pb2.TlsParameters.TLSv1_3  # a client's default maximum is 1.2
    return tls_pb2.CommonTlsContext(
        tls_params=tls_pb2.TlsParameters(tls_minimum_protocol_version=newest, tls_maximum_protocol_version=newest),
        validation_context=trusted,
        custom_tls_certificate_selector=_selector(chosen_by),
    )


def _selector(chosen_by: str) -> core_pb2.TypedExtensionConfig:
    """Build a selector that fetches certificates on demand, by server name ("sni") or client address ("client")."""
    mappers = {
        "sni": ("envoy.tls.certificate_mappers.sni", "sni.v3.SNI"),
        "client": ("envoy.tls.upstream_certificate_mappers.filter_state_override", "filter_state_override.v3.Config"),
    }
    name, message = mappers[chosen_by]
    kind = f"type.googleapis.com/envoy.extensions.transport_sockets.tls.cert_mappers.{message}"
    config = {
        "config_source": {"ads": {}, "resource_api_version": "V3"},
        "certificate_mapper": {"name": name, "typed_config": {"@type": kind, "default_value": NODE}},
    }
    selector = "envoy.extensions.transport_sockets.tls.cert_selectors.on_demand_secret.v3.Config"
    return core_pb2.TypedExtensionConfig(
        name="envoy.tls.certificate_selectors.on_demand_secret", typed_config=extension(selector, config)
    )


# --- clusters -------------------------------------------------------------------------------------------------------


def passing_on() -> cluster_pb2.Cluster:
    """Build the inbound cluster, which forwards each connection to its original destination."""
    return cluster_pb2.Cluster(
        name=IN,
        type=cluster_pb2.Cluster.ORIGINAL_DST,
        lb_policy=cluster_pb2.Cluster.CLUSTER_PROVIDED,
        connect_timeout=duration(5),
    )


def local_endpoints(slices: Iterable[EndpointSlice], member: Member) -> tuple[str, ...]:
    """Return the addresses of a Service's pods on this node, ready or not."""
    pods = Ranges(member.pod_cidrs)
    addresses = {
        address
        for endpoint_slice in slices
        for endpoint in endpoint_slice.endpoints
        for address in endpoint.addresses[:1]
    }
    return tuple(sorted(address for address in addresses if address in pods))


def join(
    cluster: cluster_pb2.Cluster, service: Service, member: Member, local: Sequence[str] = ()
) -> cluster_pb2.Cluster:
    """Add mesh TLS, request limits and outlier detection to a Service's cluster.

    `local` are the endpoints that may also be the client.
    """
    identity_prefix = f"spiffe://{member.domain}/ns/{service.namespace}/"
    context = tls_pb2.UpstreamTlsContext(
        common_tls_context=_tls(member, identity_prefix, "client"),
        auto_host_sni=True,
        max_session_keys=UInt32Value(value=0),  # a resumed session would be another client's
    )
    secure = core_pb2.TransportSocket(name="envoy.transport_sockets.tls", typed_config=packed(context))
    cluster.transport_socket_matches.add(name=SECURED, match=struct({SECURED: True}), transport_socket=secure)
    if local:
        raw = extension("envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer")
        plain = core_pb2.TransportSocket(name="envoy.transport_sockets.raw_buffer", typed_config=raw)
        cluster.transport_socket_matches.add(name=PLAIN, transport_socket=plain)
        cluster.transport_socket_matcher.CopyFrom(_socket_matcher(local, member))
    cluster.upstream_bind_config.CopyFrom(_bind_config(families_of(service)[0]))
    limit = mesh.count(service, mesh.MAX_REQUESTS, 0)
    if limit:
        for thresholds in cluster.circuit_breakers.thresholds:
            thresholds.max_requests.value = thresholds.max_connections.value = thresholds.max_pending_requests.value = (
                limit
            )
    errors = mesh.count(service, mesh.EJECT_AFTER, mesh.USUAL_EJECT_AFTER)
    if errors:
        cluster.outlier_detection.CopyFrom(
            cluster_pb2.OutlierDetection(
                consecutive_5xx=UInt32Value(value=errors),
                base_ejection_time=duration(BASE_EJECTION_S),
                max_ejection_percent=UInt32Value(value=MAX_EJECTION_PERCENT),
                enforcing_success_rate=UInt32Value(value=0),
            )
        )
    return cluster


def _socket_matcher(local: Sequence[str], member: Member) -> Matcher:
    """Build the matcher that selects TLS for secured endpoints, and plain TCP if the endpoint is the client itself.

    Envoy cannot compare two inputs, so the matcher has one case for each local endpoint.
    """

    def typed(message: str, **config: object) -> core_pb2.TypedExtensionConfig:
        return matchers.typed(f"matching.common_inputs.transport_socket.v3.{message}", config)

    def of_endpoint(key: str) -> core_pb2.TypedExtensionConfig:
        return typed("EndpointMetadataInput", filter="envoy.transport_socket_match", path=[{"key": key}])

    plain, secure = (Matcher.OnMatch(action=typed("TransportSocketNameAction", name=name)) for name in (PLAIN, SECURED))
    client = typed("FilterStateInput", key=CLIENT)
    by_client = {
        pod: Matcher.OnMatch(
            matcher=matchers.switch(client, dict.fromkeys(member.pod_addresses.get(pod, (pod,)), plain), secure)
        )
        for pod in local
    }
    by_address = Matcher.OnMatch(matcher=matchers.switch(of_endpoint("address"), by_client, secure))
    return matchers.switch(of_endpoint("socket"), {SECURED: by_address})


def _bind_config(family: Family) -> core_pb2.BindConfig:
    """Bind in the client's network namespace, with the DSCP value by which nodes recognise mesh traffic."""
    level, name = (socket.SOL_IP, socket.IP_TOS) if family is IPV4 else (socket.IPPROTO_IPV6, socket.IPV6_TCLASS)
    option = core_pb2.SocketOption(level=level, name=name, int_value=TOS, state=core_pb2.SocketOption.STATE_PREBIND)
    selector = core_pb2.TypedExtensionConfig(
        name="envoy.upstream.local_address_selector.filter_state_override",
        typed_config=extension("envoy.extensions.local_address_selectors.filter_state_override.v3.Config"),
    )
    anywhere = core_pb2.SocketAddress(address=family.unspecified, port_value=0)
    return core_pb2.BindConfig(source_address=anywhere, socket_options=[option], local_address_selector=selector)


def identities(member: Member) -> Iterator[tuple[str, Pair]]:
    """Yield each certificate with the name under which Envoy requests it."""
    yield NODE, member.own
    yield from member.identities.items()
