"""Builds Envoy's listeners. Filter chains are independent: changing one leaves the connections of the others open."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from google.protobuf.struct_pb2 import Struct
from google.protobuf.wrappers_pb2 import BoolValue, UInt32Value

from steersman.types.proxy import Backend, Chain, Port
from steersman_node.envoy import clients, filters, matchers, secrets, tracing
from steersman_node.envoy.api import (
    access_loggers_pb2,
    accesslog_pb2,
    core_pb2,
    http_connection_manager_pb2,
    listener_pb2,
    tcp_proxy_pb2,
    tls_inspector_pb2,
    tls_pb2,
    udp_proxy_pb2,
)
from steersman_node.envoy.api.matching_pb2 import Matcher
from steersman_node.envoy.clusters import MAX_HEADERS, cluster_name
from steersman_node.envoy.resources import address, duration, from_agent, packed
from steersman_node.envoy.tracing import Tracing

OWN_CERTIFICATE: Final = "own"  # the name of the proxy's self-signed certificate
LOGGED: Final = {  # field of the access log -> Envoy's command
    "time": "%START_TIME%",
    "route": "%ROUTE_NAME%",
    "client": "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
    "method": "%REQ(:METHOD)%",
    "host": "%REQ(:AUTHORITY)%",
    "path": "%REQ(X-ENVOY-ORIGINAL-PATH?:PATH)%",
    "protocol": "%PROTOCOL%",
    "status": "%RESPONSE_CODE%",
    "flags": "%RESPONSE_FLAGS%",
    "received": "%BYTES_RECEIVED%",
    "sent": "%BYTES_SENT%",
    "ms": "%DURATION%",
    "endpoint": "%UPSTREAM_HOST%",
    "id": "%REQ(X-REQUEST-ID)%",
}
FOREVER: Final = duration(0)
MAX_REQUEST_HEADERS_KB: Final = 96
MAX_STREAMS: Final = 100  # of one HTTP/2 connection
STREAM_WINDOW: Final = 1 << 20  # bytes. An upload over HTTP/2 sends at most this much in each round trip.
NO_HOST: Final = "localhost"  # the host of an HTTP/1.0 request that names none
# Envoy's response flags for a refused or broken backend connection, which give 502. No endpoints still gives 503.
BAD_GATEWAY_FLAGS: Final = ("UF", "UC", "UR")


def listener(port: Port, access_log: Path, host: str, traces: Tracing | None = None) -> listener_pb2.Listener:
    udp = port.protocol == "UDP"
    config = listener_pb2.Listener(
        name=f"{port.protocol.lower()}-{port.number}", address=address(host, port.number, udp=udp)
    )
    config.address.socket_address.ipv4_compat = host == "::"
    if udp:
        proxy = _udp(port.chains[0].backends, config.name)
        config.udp_listener_config.SetInParent()
        config.listener_filters.add(name="envoy.filters.udp_listener.udp_proxy", typed_config=packed(proxy))
        return config
    log = _access_log(access_log)
    for chain in port.chains:
        filter_chain = config.filter_chains.add() if chain.server_names else config.default_filter_chain
        filter_chain.CopyFrom(_chain(chain, config.name, log, traces, port))
    config.listener_filters.extend(clients.listener_filters(port.clients))
    if any(chain.tls or chain.server_names for chain in port.chains):
        config.listener_filters.add(
            name="envoy.filters.listener.tls_inspector", typed_config=packed(tls_inspector_pb2.TlsInspector())
        )
    return config


def _access_log(path: Path) -> accesslog_pb2.AccessLog:
    """Build an access log with one JSON line per request."""
    fields = Struct()
    fields.update(LOGGED)
    file = access_loggers_pb2.FileAccessLog(
        path=str(path), log_format=core_pb2.SubstitutionFormatString(json_format=fields)
    )
    return accesslog_pb2.AccessLog(name="envoy.access_loggers.file", typed_config=packed(file))


def _chain(
    chain: Chain, listener_name: str, log: accesslog_pb2.AccessLog, traces: Tracing | None, port: Port
) -> listener_pb2.FilterChain:
    filter_chain = listener_pb2.FilterChain(name=chain.name, filters=clients.network_filters(port.clients))
    if chain.server_names:
        filter_chain.filter_chain_match.server_names.extend(chain.server_names)
    if chain.tls:
        filter_chain.transport_socket.CopyFrom(_tls(chain))
    if chain.table:
        http = packed(_http(chain, listener_name, log, traces, port))
        filter_chain.filters.add(name="envoy.filters.network.http_connection_manager", typed_config=http)
    else:
        filter_chain.filters.add(
            name="envoy.filters.network.tcp_proxy", typed_config=packed(_tcp(chain, listener_name, log))
        )
    return filter_chain


def _tls(chain: Chain) -> core_pb2.TransportSocket:
    names = [f"certificate/{name}" for name in chain.certificates] or [OWN_CERTIFICATE]
    common = tls_pb2.CommonTlsContext(
        tls_params=tls_pb2.TlsParameters(tls_minimum_protocol_version=tls_pb2.TlsParameters.TLSv1_2),
        tls_certificate_sds_secret_configs=[
            tls_pb2.SdsSecretConfig(name=name, sds_config=from_agent()) for name in names
        ],
        alpn_protocols=["h2", "http/1.1"] if chain.table else [],
    )
    context = tls_pb2.DownstreamTlsContext(common_tls_context=common)
    if (validation := chain.client_validation) is not None:
        trusted = context.common_tls_context.validation_context_sds_secret_config
        trusted.name = secrets.client_authorities_name(validation)
        trusted.sds_config.CopyFrom(from_agent())
        context.require_client_certificate.value = not validation.optional
        # A resumed session would outlive the removal of its CA.
        context.disable_stateless_session_resumption = context.disable_stateful_session_resumption = True
    return core_pb2.TransportSocket(name="envoy.transport_sockets.tls", typed_config=packed(context))


def _http(
    chain: Chain, listener_name: str, log: accesslog_pb2.AccessLog, traces: Tracing | None, port: Port
) -> http_connection_manager_pb2.HttpConnectionManager:
    """Build an HTTP connection manager that accepts the same requests as nginx."""
    manager = http_connection_manager_pb2.HttpConnectionManager
    config = manager(
        stat_prefix=listener_name,
        rds=http_connection_manager_pb2.Rds(config_source=from_agent(), route_config_name=chain.table),
        http_filters=[clients.header_filter(port.clients, port.gateway_port), *filters.all_filters()],
        access_log=[log],
        tracing=tracing.of_requests(traces),
        normalize_path=BoolValue(value=True),
        strip_trailing_host_dot=True,
        preserve_external_request_id=True,
        max_request_headers_kb=UInt32Value(value=MAX_REQUEST_HEADERS_KB),
        upgrade_configs=[manager.UpgradeConfig(upgrade_type=clients.ANY_UPGRADE)],
        server_header_transformation=manager.PASS_THROUGH,
        stream_idle_timeout=FOREVER,  # each route has its own idle timeout
        common_http_protocol_options=core_pb2.HttpProtocolOptions(max_headers_count=UInt32Value(value=MAX_HEADERS)),
        http_protocol_options=core_pb2.Http1ProtocolOptions(
            accept_http_10=True, default_host_for_http_10=NO_HOST, allow_custom_methods=True
        ),
        http2_protocol_options=core_pb2.Http2ProtocolOptions(
            max_concurrent_streams=UInt32Value(value=MAX_STREAMS),
            initial_stream_window_size=UInt32Value(value=STREAM_WINDOW),
            # Uploads that wait must not use up the window of the connection's other requests.
            initial_connection_window_size=UInt32Value(value=2 * MAX_STREAMS * STREAM_WINDOW),
        ),
    )
    bad_gateway = config.local_reply_config.mappers.add(status_code=UInt32Value(value=502))
    bad_gateway.filter.response_flag_filter.flags.extend(BAD_GATEWAY_FLAGS)
    config.MergeFrom(clients.detection(port.clients))
    if chain.listener:
        config.early_header_mutation_extensions.append(clients.listener_header(chain.listener))
    return config


def _tcp(chain: Chain, listener_name: str, log: accesslog_pb2.AccessLog) -> tcp_proxy_pb2.TcpProxy:
    proxy = tcp_proxy_pb2.TcpProxy(stat_prefix=listener_name, access_log=[log])
    if len(chain.backends) == 1:
        proxy.cluster = cluster_name(chain.backends[0])
    else:
        proxy.weighted_clusters.clusters.extend(
            tcp_proxy_pb2.TcpProxy.WeightedCluster.ClusterWeight(name=cluster_name(backend), weight=backend.weight)
            for backend in chain.backends
            if backend.weight
        )
    return proxy


def _udp(backends: Sequence[Backend], listener_name: str) -> udp_proxy_pb2.UdpProxyConfig:
    """Build the UDP proxy for a listener's backends.

    Envoy's UDP proxy has no weighted clusters. The client's port selects the backend, so each flow keeps its backend.
    """
    proxy = udp_proxy_pb2.UdpProxyConfig(stat_prefix=listener_name, idle_timeout=duration(60))
    if len(backends) == 1:
        proxy.cluster = cluster_name(backends[0])
        return proxy

    def route_to(backend: Backend) -> Matcher.OnMatch:
        action = matchers.typed("filters.udp.udp_proxy.v3.Route", {"cluster": cluster_name(backend)})
        return Matcher.OnMatch(action=action)

    client_port = matchers.typed("matching.common_inputs.network.v3.SourcePortInput")
    proxy.matcher.CopyFrom(
        matchers.weighted(client_port, [(route_to(backend), backend.weight) for backend in backends])
    )
    return proxy
