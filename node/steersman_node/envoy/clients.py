"""Finds out who the client of a request is, and tells the backend in the headers that ingress-nginx sends.

Unless the port trusts a load balancer, the client is the peer of the connection, and its own forwarding headers are
replaced. There are three steps: early mutations see the request as it arrived, Envoy then determines the client's address
and protocol, and the first HTTP filter sets the headers.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from google.protobuf.wrappers_pb2 import BoolValue

from steersman.types.proxy import LISTENER_HEADER, ClientSettings
from steersman_node.envoy import lookalikes
from steersman_node.envoy.api import core_pb2, http_connection_manager_pb2, listener_pb2
from steersman_node.envoy.resources import extension

ADDRESS: Final = "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"
LOOPBACK: Final = ("127.0.0.0/8", "::1/128")  # for an `auth-url` with $host, the proxy connects to itself
# Envoy accepts only the upgrade protocols in its configuration. So every Upgrade header is changed to this value, and
# its real value is restored after Envoy has accepted the request.
ANY_UPGRADE: Final = "websocket"
REAL_UPGRADE: Final = "x-steersman-upgrade"
EARLY_MUTATION: Final = "envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation"
# The headers that the proxy sets or checks on every route, for the backend or for an authentication server.
OWN_HEADERS: Final = (
    "content-length",
    "transfer-encoding",
    "x-auth-request-redirect",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-proto",
    "x-forwarded-scheme",
    "x-original-forwarded-for",
    "x-original-forwarded-host",
    "x-original-method",
    "x-original-uri",
    "x-original-url",
    "x-real-ip",
    "x-request-id",
    "x-scheme",
    "x-sent-from",
)

Mutation = dict[str, object]


def listener_filters(settings: ClientSettings) -> Iterator[listener_pb2.ListenerFilter]:
    if settings.proxy_protocol:
        config = extension(
            "envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol",
            {"allow_requests_without_proxy_protocol": True},
        )
        yield listener_pb2.ListenerFilter(name="envoy.filters.listener.proxy_protocol", typed_config=config)


@lru_cache(4)
def network_filters(settings: ClientSettings) -> tuple[listener_pb2.Filter, ...]:
    """Build the filter that rejects untrusted peers, because Envoy trusts every PROXY protocol header."""
    if not settings.proxy_protocol:
        return ()
    peers = [{"direct_remote_ip": cidr} for cidr in _cidrs((*settings.trusted, *LOOPBACK))]
    rules = {"policies": {"load-balancers": {"permissions": [{"any": True}], "principals": peers}}}
    config = extension("envoy.extensions.filters.network.rbac.v3.RBAC", {"stat_prefix": "peers", "rules": rules})
    return (listener_pb2.Filter(name="envoy.filters.network.rbac", typed_config=config),)


@lru_cache(4)
def detection(settings: ClientSettings) -> http_connection_manager_pb2.HttpConnectionManager:
    """The fields of a connection manager that determine the client."""
    early = extension(EARLY_MUTATION, {"mutations": list(_early_mutations(settings))})
    manager = http_connection_manager_pb2.HttpConnectionManager(
        use_remote_address=BoolValue(value=not settings.address_header),
        early_header_mutation_extensions=[core_pb2.TypedExtensionConfig(name="received", typed_config=early)],
    )
    if settings.address_header:
        config = extension(
            "envoy.extensions.http.original_ip_detection.xff.v3.XffConfig",
            {"xff_trusted_cidrs": {"cidrs": _cidrs(settings.trusted)}, "skip_xff_append": False},
        )
        manager.original_ip_detection_extensions.add(name="envoy.http.original_ip_detection.xff", typed_config=config)
    if settings.proxy_protocol:
        manager.forward_proto_config.https_destination_ports.append(443)
    if settings.drop_underscores:
        manager.common_http_protocol_options.headers_with_underscores_action = core_pb2.HttpProtocolOptions.DROP_HEADER
    return manager


def listener_header(listener: str) -> core_pb2.TypedExtensionConfig:
    """The early mutation that tells the routes which of a Gateway's listeners accepted the connection."""
    early = extension(EARLY_MUTATION, {"mutations": [_set(LISTENER_HEADER, listener)]})
    return core_pb2.TypedExtensionConfig(name="listener", typed_config=early)


@lru_cache(64)
def header_filter(settings: ClientSettings, gateway_port: int = 0) -> http_connection_manager_pb2.HttpFilter:
    """The filter that sets the headers. It comes first, so the other filters can rely on them."""
    forwarded = "ADD_IF_ABSENT" if settings.forwarded_headers else "OVERWRITE_IF_EXISTS_OR_ADD"
    mutations: list[Mutation] = [
        *lookalikes.removals((*OWN_HEADERS, settings.address_header)),
        _set("x-real-ip", ADDRESS),
        _set(
            "x-forwarded-for", ADDRESS, "ADD_IF_ABSENT" if settings.full_forwarded_for else "OVERWRITE_IF_EXISTS_OR_ADD"
        ),
        _set("x-forwarded-host", "%REQ(:AUTHORITY)%", forwarded),
        _set("x-forwarded-port", str(gateway_port or "%DOWNSTREAM_LOCAL_PORT%"), forwarded),
        _set("x-forwarded-scheme", "%REQ(X-FORWARDED-PROTO)%"),
        _set("x-scheme", "%REQ(X-FORWARDED-PROTO)%"),
        _set("upgrade", f"%REQ({REAL_UPGRADE})%", "OVERWRITE_IF_EXISTS"),
        {"remove": REAL_UPGRADE},
        {"remove": "x-envoy-external-address"},
        {"remove": "proxy"},  # CGI programs would take it for HTTP_PROXY
    ]
    if gateway_port:
        mutations.append({"remove": LISTENER_HEADER})
    return _mutation_filter(mutations)


@lru_cache(1)
def mesh_header_filter() -> http_connection_manager_pb2.HttpFilter:
    return _mutation_filter(lookalikes.removals(("x-forwarded-for", "x-forwarded-proto")))


def _mutation_filter(mutations: list[Mutation]) -> http_connection_manager_pb2.HttpFilter:
    config = extension(
        "envoy.extensions.filters.http.header_mutation.v3.HeaderMutation",
        {"mutations": {"request_mutations": mutations}},
    )
    return http_connection_manager_pb2.HttpFilter(name=lookalikes.FILTER, typed_config=config)


def _early_mutations(settings: ClientSettings) -> Iterator[Mutation]:
    if settings.address_header not in ("", "x-forwarded-for"):
        yield from _copy(settings.address_header, "x-forwarded-for")
    yield from _copy("x-forwarded-for", "x-original-forwarded-for")
    yield from _copy("x-forwarded-host", "x-original-forwarded-host")
    yield from _copy("upgrade", REAL_UPGRADE)
    yield _set("upgrade", ANY_UPGRADE, "OVERWRITE_IF_EXISTS")
    if settings.address_header and not settings.forwarded_headers:
        yield {"remove": "x-forwarded-proto"}


def _copy(source: str, target: str) -> Iterator[Mutation]:
    yield {"remove": target}
    yield _set(target, f"%REQ({source})%")


def _set(name: str, value: str, action: str = "OVERWRITE_IF_EXISTS_OR_ADD") -> Mutation:
    """Build a mutation that sets a header. Envoy skips it if the value is empty."""
    return {"append": {"header": {"key": name, "value": value}, "append_action": action}}


def _cidrs(texts: Iterable[str]) -> list[dict[str, object]]:
    networks = (ipaddress.ip_network(text, strict=False) for text in texts)
    return [{"address_prefix": str(network.network_address), "prefix_len": network.prefixlen} for network in networks]
