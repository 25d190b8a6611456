"""HTTP filters that a route can switch on: access control, rate limits, CORS and external authorization."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Final

from google.protobuf.any_pb2 import Any as Packed
from google.protobuf.wrappers_pb2 import BoolValue, UInt32Value

from steersman.types.proxy import CrossOrigin, HashBy, RateLimit, Route
from steersman_node.envoy import connections, holding, routescript
from steersman_node.envoy.api import (
    core_pb2,
    cors_pb2,
    http_connection_manager_pb2,
    local_ratelimit_pb2,
    matcher_pb2,
    ratelimit_pb2,
    rbac_filter_pb2,
    rbac_pb2,
    route_pb2,
    router_pb2,
    type_pb2,
)
from steersman_node.envoy.resources import PREFIX, duration, extension, packed

CORS: Final = "envoy.filters.http.cors"
ADDRESSES: Final = "envoy.filters.http.rbac"
LIMITS: Final = "envoy.filters.http.local_ratelimit"
CONNECTIONS: Final = "envoy.filters.http.ext_proc"
SCRIPT: Final = "envoy.filters.http.lua"
OWN_CHAIN: Final = "envoy.filters.http.filter_chain"  # runs filters that have no per-route settings
SESSIONS: Final = "envoy.filters.http.stateful_session"
ROUTER: Final = "envoy.filters.http.router"
MAX_TRACKED_CLIENTS: Final = 10_000  # beyond this number, the least recently seen client addresses are forgotten
UNBOUNDED: Final = (1 << 32) - 1


@cache
def all_filters() -> tuple[http_connection_manager_pb2.HttpFilter, ...]:
    """Return all HTTP filters in order. All but the router are disabled unless a route configures them."""
    return tuple(_all_filters())


def _all_filters() -> Iterator[http_connection_manager_pb2.HttpFilter]:
    http_filter = http_connection_manager_pb2.HttpFilter
    yield http_filter(name=CORS, typed_config=packed(cors_pb2.Cors()), disabled=True)
    yield http_filter(name=ADDRESSES, typed_config=packed(rbac_filter_pb2.RBAC()), disabled=True)
    limit = local_ratelimit_pb2.LocalRateLimit(stat_prefix="limits")
    yield http_filter(name=LIMITS, typed_config=packed(limit), disabled=True)
    counted = extension("envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor", connections.COUNTED)
    yield http_filter(name=CONNECTIONS, typed_config=counted, disabled=True)
    yield http_filter(name=SCRIPT, typed_config=routescript.filter_config(), disabled=True)
    chain = extension("envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig")
    yield http_filter(name=OWN_CHAIN, typed_config=chain, disabled=True)
    sessions = extension("envoy.extensions.filters.http.stateful_session.v3.StatefulSession")
    yield http_filter(name=SESSIONS, typed_config=sessions, disabled=True)
    yield http_filter(name=ROUTER, typed_config=packed(router_pb2.Router(suppress_envoy_headers=True)))


def mesh_filters() -> Iterator[http_connection_manager_pb2.HttpFilter]:
    """Yield only the filters that mesh traffic may need, because every Service port has its own copy."""
    yield from (http_filter for http_filter in all_filters() if http_filter.name in (CORS, ROUTER))


def cors(policy: CrossOrigin) -> Packed:
    return packed(
        cors_pb2.CorsPolicy(
            allow_origin_string_match=[_origin(origin) for origin in policy.origins],
            allow_methods=",".join(policy.methods),
            allow_headers=",".join(policy.headers),
            expose_headers=",".join(policy.exposed),
            max_age=str(policy.max_age) if policy.max_age else "",
            allow_credentials=BoolValue(value=policy.credentials),
            forward_not_matching_preflights=BoolValue(value=False),
        )
    )


def _origin(origin: str) -> matcher_pb2.StringMatcher:
    if "*" not in origin:
        return matcher_pb2.StringMatcher(exact=origin)
    pattern = ".*" if origin == "*" else re.escape(origin).replace(r"\*", "[^/]+")
    return matcher_pb2.StringMatcher(safe_regex=matcher_pb2.RegexMatcher(regex=pattern))


def addresses(allowed: Sequence[str], denied: Sequence[str]) -> Packed:
    """Build an IP filter. A client must not be in `denied`, and must be in `allowed` unless that is empty."""
    principal = rbac_pb2.Principal
    rules = [principal(not_id=block) for block in _blocks(denied)]
    if allowed:
        rules.append(principal(or_ids=principal.Set(ids=_blocks(allowed))))
    policy = rbac_pb2.Policy(
        permissions=[rbac_pb2.Permission(any=True)], principals=[principal(and_ids=principal.Set(ids=rules))]
    )
    rbac = rbac_pb2.RBAC(action=rbac_pb2.RBAC.ALLOW, policies={"addresses": policy})
    return packed(rbac_filter_pb2.RBACPerRoute(rbac=rbac_filter_pb2.RBAC(rules=rbac)))


def _blocks(texts: Iterable[str]) -> Iterator[rbac_pb2.Principal]:
    for text in texts:
        block = ipaddress.ip_network(text, strict=False)
        length = UInt32Value(value=block.prefixlen)
        yield rbac_pb2.Principal(
            remote_ip=core_pb2.CidrRange(address_prefix=str(block.network_address), prefix_len=length)
        )


def limits(rate_limits: Sequence[RateLimit]) -> Packed:
    """Build rate limits with one token bucket per client address and limit."""
    action = route_pb2.RateLimit.Action
    entry = ratelimit_pb2.RateLimitDescriptor.Entry
    always = core_pb2.RuntimeFractionalPercent(default_value=type_pb2.FractionalPercent(numerator=100))
    config = local_ratelimit_pb2.LocalRateLimit(
        stat_prefix="limits",
        status=type_pb2.HttpStatus(code=rate_limits[0].status),  # type: ignore[arg-type] # the enum has HTTP's numbers
        filter_enabled=always,
        filter_enforced=always,
        max_dynamic_descriptors=UInt32Value(value=MAX_TRACKED_CLIENTS),
        token_bucket=type_pb2.TokenBucket(
            max_tokens=UNBOUNDED, tokens_per_fill=UInt32Value(value=UNBOUNDED), fill_interval=duration(1)
        ),  # a default is required for clients that no descriptor matches
        always_consume_default_token_bucket=BoolValue(value=False),
    )
    for number, limit in enumerate(rate_limits):
        key = f"limit{number}"
        config.rate_limits.add(
            actions=[
                action(generic_key=action.GenericKey(descriptor_key=key, descriptor_value="each")),
                action(remote_address=action.RemoteAddress()),
            ]
        )
        bucket = type_pb2.TokenBucket(
            max_tokens=min(limit.requests + limit.burst, UNBOUNDED),
            tokens_per_fill=UInt32Value(value=limit.requests),
            fill_interval=duration(limit.seconds),
        )
        config.descriptors.add(entries=[entry(key=key, value="each"), entry(key="remote_address")], token_bucket=bucket)
    return packed(config)


def error_counter(route_name: str, share: float) -> Packed:
    """Count that share of a route's requests as errors that Envoy answers itself.

    Envoy's statistics of a route cover only forwarded requests. A rate limit has counters of its own for each route, so
    this is a limit that is never enforced.
    """
    fraction = type_pb2.FractionalPercent(numerator=round(share * 1e6), denominator=type_pb2.FractionalPercent.MILLION)
    config = local_ratelimit_pb2.LocalRateLimit(
        stat_prefix=route_name,
        filter_enabled=core_pb2.RuntimeFractionalPercent(default_value=fraction),
        token_bucket=type_pb2.TokenBucket(max_tokens=UNBOUNDED, fill_interval=duration(1)),
    )
    return packed(config)


def connection_limit(route: Route) -> Packed:
    """Limit the requests in flight per client address. The agent does the counting."""
    metadata = [
        {"key": key, "value": value} for key, value in connections.route_metadata(route.name, route.max_connections)
    ]
    overrides: dict[str, object] = {"grpc_initial_metadata": metadata}
    if route.hold:  # each waiting request keeps its stream open
        overrides["grpc_service"] = {"envoy_grpc": {"cluster_name": holding.GATE}}
    return extension("envoy.extensions.filters.http.ext_proc.v3.ExtProcPerRoute", {"overrides": overrides})


def own_chain(max_body: int, *others: Mapping[str, object]) -> Packed:
    """Build a route's own filter chain: the limit on the size of a streamed body, if there is one, and then `others`."""
    limit = {
        "@type": f"{PREFIX}envoy.extensions.filters.http.body_size_limit.v3.BodySizeLimit",
        "max_request_bytes": str(max_body),
    }
    chain = [{"name": "envoy.filters.http.body_size_limit", "typed_config": limit}] if max_body else []
    return extension(
        "envoy.extensions.filters.http.filter_chain.v3.FilterChainConfigPerRoute",
        {"filter_chain": {"filters": [*chain, *others]}},
    )


def persistent_session(cookie: HashBy) -> Packed:
    """A cookie that names the endpoint. Envoy follows it only to the endpoints of the route's own backend."""
    state = {
        "@type": f"{PREFIX}envoy.extensions.http.stateful_session.cookie.v3.CookieBasedSessionState",
        "cookie": {
            "name": cookie.name,
            "path": cookie.path,
            "ttl": f"{int(cookie.ttl or 0)}s",
            "attributes": [{"name": name, "value": value} for name, value in cookie.attributes],
        },
    }
    return extension(
        "envoy.extensions.filters.http.stateful_session.v3.StatefulSessionPerRoute",
        {"stateful_session": {"session_state": {"name": "envoy.http.stateful_session.cookie", "typed_config": state}}},
    )
