"""Translates a host's routes into an Envoy virtual host.

Features other than matching and forwarding use HTTP filters. These are disabled by default, and each route enables the
filters that it needs (`typed_per_filter_config`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from http import HTTPStatus
from typing import Final

from google.protobuf.any_pb2 import Any
from google.protobuf.wrappers_pb2 import UInt32Value
from msgspec.structs import replace

from steersman.types.proxy import (
    ASLEEP,
    Backend,
    HashBy,
    HeaderChanges,
    PathMatch,
    ProxyHost,
    Redirect,
    Rewrite,
    Route,
    TextMatch,
)
from steersman_node.envoy import crossorigin, filters, holding, lookalikes, routescript
from steersman_node.envoy.api import core_pb2, matcher_pb2, route_pb2, type_pb2
from steersman_node.envoy.clusters import NOWHERE, cluster_name
from steersman_node.envoy.holding import NO_PHASES, Phase, Phases
from steersman_node.envoy.matches import request_match, with_merged_slashes
from steersman_node.envoy.resources import duration

CODES: Final = {
    301: route_pb2.RedirectAction.MOVED_PERMANENTLY,
    302: route_pb2.RedirectAction.FOUND,
    303: route_pb2.RedirectAction.SEE_OTHER,
    307: route_pb2.RedirectAction.TEMPORARY_REDIRECT,
    308: route_pb2.RedirectAction.PERMANENT_REDIRECT,
}
# Failures that are safe to retry for any request: its backend has not seen it.
SAFE_RETRY_CONDITIONS: Final = "connect-failure,refused-stream,reset-before-request"
TRIES: Final = 3
NOT_IDEMPOTENT: Final = TextMatch(name=":method", value="POST|PATCH|LOCK", kind="regex")
MAX_INT64: Final = (1 << 63) - 1


def virtual_host(host: ProxyHost, phases: Phases = NO_PHASES) -> route_pb2.VirtualHost:
    routes = [
        envoy_route for route in host.routes for envoy_route in _variants(_with_default_port(route, host.name), phases)
    ]
    return route_pb2.VirtualHost(name=host.name.replace(".", "_"), domains=[host.name], routes=routes)


def _with_default_port(route: Route, domain: str) -> Route:
    """Make a redirect that sets a scheme drop the request's port, by giving the redirect an explicit host.

    Envoy keeps the port if a redirect has no host. A wildcard domain cannot be a host, so `routescript` removes the
    port in that case.
    """
    redirect = route.redirect
    if redirect is None or not redirect.scheme or redirect.host or domain.startswith("*"):
        return route
    return replace(route, redirect=replace(redirect, host=domain))


def backends_of(route: Route) -> Iterator[Backend]:
    """Yield all backends of a route, including mirrors and the external authorization server."""
    yield from holding.backends_of(route)
    yield from (mirror.backend for mirror in route.mirrors)
    if route.external_auth is not None:
        yield route.external_auth.backend


def _variants(route: Route, phases: Phases) -> Iterator[route_pb2.Route]:
    """Yield the Envoy routes for a route's uptime monitors, which have no statistics, and then those for its visitors."""
    route = replace(route, backends=holding.backends_of(route))
    if route.monitor_paths:
        monitored = holding.monitor_route(route)
        if route.workload == ASLEEP:
            monitored = replace(monitored, status=HTTPStatus.OK, body=ASLEEP)
        for envoy_route in _routes(monitored):
            envoy_route.ClearField("stat_prefix")
            yield _with_holding(envoy_route, route, phases, is_monitor=True)
    for envoy_route in _routes(route):
        yield _with_holding(envoy_route, route, phases, is_monitor=False)


def _with_holding(envoy_route: route_pb2.Route, route: Route, phases: Phases, *, is_monitor: bool) -> route_pb2.Route:
    """Add what the phase of each backend calls for. Requests for the other backends of a split do not pass the gate."""
    if not route.hold or not envoy_route.HasField("route"):
        return envoy_route
    action = envoy_route.route
    targets: list[tuple[str, route_pb2.Route | route_pb2.WeightedCluster.ClusterWeight]] = [
        (action.cluster, envoy_route),
        *((weighted.name, weighted) for weighted in action.weighted_clusters.clusters),
    ]
    for cluster, target in targets:
        if cluster in phases:  # in every phase, because a request that is retried keeps the route with which it began
            target.response_headers_to_add.append(holding.retry_after())
        if phases.get(cluster) is Phase.HOLDING:
            gate = holding.gate_filter(route, cluster, is_monitor=is_monitor)
            chain = filters.own_chain(route.max_body, holding.flood_filter(route), gate)
            target.typed_per_filter_config[filters.OWN_CHAIN].CopyFrom(chain)
            action.idle_timeout.CopyFrom(duration(holding.idle_timeout(route)))
    may_wait = any(phases.get(cluster) in (Phase.FORWARDING, Phase.HOLDING) for cluster, _ in targets)
    if may_wait and route.retries is None:  # Envoy has one count of attempts for all conditions
        holding.retry_until_limit(action.retry_policy, route)
        envoy_route.request_body_buffer_limit.value = holding.MAX_RETRIED_BODY
    return envoy_route


def _routes(route: Route) -> Iterator[route_pb2.Route]:
    """Yield the Envoy routes for a route: special cases first, then the general case."""
    cors = route.cors
    if cors is None or not cors.every_response:
        yield from _by_request(route)
        return
    without_cors = replace(route, cors=None)
    allowed = (
        without_cors if cors.origins == ("*",) else _with_header_match(without_cors, crossorigin.allowed_origin(cors))
    )
    preflight = Route(name=route.name, match=replace(allowed.match, method="OPTIONS"), status=204, merge_slashes=True)
    for envoy_route in (_route(preflight), *_by_request(allowed)):
        envoy_route.response_headers_to_add.extend(crossorigin.headers(cors))
        yield envoy_route
    if allowed is not without_cors:
        yield from _by_request(without_cors)


def _by_request(route: Route) -> Iterator[route_pb2.Route]:
    """Yield the route, preceded by variants that reject large bodies and limit retries of non-idempotent methods."""
    if route.max_body:
        too_large = _route(Route(name=route.name, match=route.match, status=413, merge_slashes=route.merge_slashes))
        length = type_pb2.Int64Range(start=route.max_body + 1, end=MAX_INT64)
        too_large.match.headers.add(name="content-length", range_match=length)
        yield too_large
    if (retries := route.retries) is not None and retries.codes and retries.idempotent_only:
        yield _route(_with_header_match(replace(route, retries=replace(retries, codes=())), NOT_IDEMPOTENT))
    yield _route(route)


def _with_header_match(route: Route, header: TextMatch) -> Route:
    return replace(route, match=replace(route.match, headers=(*route.match.headers, header)))


def _route(route: Route) -> route_pb2.Route:
    match = request_match(route)
    envoy_route = route_pb2.Route(name=route.name, match=match, typed_per_filter_config=_filters(route))
    change_headers(envoy_route, route.request_headers, route.response_headers)
    if route.redirect is not None:
        envoy_route.redirect.CopyFrom(_redirect(route.redirect, route))
    elif route.status:
        envoy_route.direct_response.CopyFrom(_direct_response(route.status))
        if route.body:
            envoy_route.direct_response.body.inline_bytes = route.body.encode()
    elif not any(backend.weight for backend in route.backends):
        envoy_route.direct_response.CopyFrom(_direct_response(500))
    else:
        envoy_route.route.CopyFrom(_action(route))
        # Only forwarding routes get statistics, which are half of a route's cost.
        envoy_route.stat_prefix = _statistics_name(route)
    return envoy_route


def _statistics_name(route: Route) -> str:
    return route.name.replace(".", "_")


def _error_share(route: Route) -> float:
    """Return the share of a route's requests that Envoy answers with a server error, instead of forwarding them."""
    if route.redirect is not None:
        return 0.0
    if route.status:
        return 1.0 if route.status >= HTTPStatus.INTERNAL_SERVER_ERROR else 0.0
    total = sum(backend.weight for backend in route.backends)
    invalid = sum(backend.weight for backend in route.backends if cluster_name(backend) == NOWHERE)
    return invalid / total if total else 1.0


def _direct_response(status: int) -> route_pb2.DirectResponseAction:
    return route_pb2.DirectResponseAction(status=status)


# --- headers, redirects and rewrites --------------------------------------------------------------------------------


def change_headers(
    target: route_pb2.Route | route_pb2.WeightedCluster.ClusterWeight,
    request: HeaderChanges | None,
    response: HeaderChanges | None,
) -> None:
    if request is not None:
        target.request_headers_to_add.extend(_headers(request))
        target.request_headers_to_remove.extend(request.remove)
    if response is not None:
        target.response_headers_to_add.extend(_headers(response))
        target.response_headers_to_remove.extend(response.remove)


def _headers(changes: HeaderChanges) -> Iterator[core_pb2.HeaderValueOption]:
    """Yield header changes. "%" is escaped, because it starts one of Envoy's command operators."""
    option = core_pb2.HeaderValueOption
    for pairs, action in (
        (changes.set, option.OVERWRITE_IF_EXISTS_OR_ADD),
        (changes.add, option.APPEND_IF_EXISTS_OR_ADD),
    ):
        for name, value in pairs:
            header = core_pb2.HeaderValue(key=name, value=value.replace("%", "%%"))
            yield option(header=header, append_action=action)


def replaced_prefix(path: PathMatch, prefix: str) -> matcher_pb2.RegexMatchAndSubstitute:
    """Replace the matched prefix: /old/a becomes /new/a, or /a if `prefix` is empty."""
    matched, replacement = re.escape(path.value.rstrip("/")), prefix.rstrip("/").replace("\\", r"\\")
    pattern, substitution = (
        (f"^{matched}(/.*)?$", rf"{replacement}\1") if replacement else (f"^{matched}/*(.*)$", r"/\1")
    )
    return matcher_pb2.RegexMatchAndSubstitute(
        pattern=matcher_pb2.RegexMatcher(regex=pattern), substitution=substitution
    )


def _redirect(redirect: Redirect, route: Route) -> route_pb2.RedirectAction:
    action = route_pb2.RedirectAction(
        host_redirect=redirect.host, port_redirect=redirect.port, response_code=CODES.get(redirect.code, CODES[302])
    )
    if redirect.scheme:
        action.scheme_redirect = redirect.scheme
    if redirect.pattern:
        action.regex_rewrite.CopyFrom(_substitution(redirect.pattern, redirect.path, route))
    elif redirect.path:
        action.path_redirect = redirect.path
    elif redirect.prefix is not None:
        action.regex_rewrite.CopyFrom(replaced_prefix(route.match.path, redirect.prefix))
    return action


def _rewrite(action: route_pb2.RouteAction, rewrite: Rewrite, route: Route) -> None:
    if rewrite.host:
        action.host_rewrite_literal = rewrite.host
    elif rewrite.host_header:
        action.host_rewrite_header = rewrite.host_header
    if rewrite.path:
        action.regex_rewrite.CopyFrom(_substitution(rewrite.pattern or "^.*$", rewrite.path, route))
    elif rewrite.prefix is not None:
        action.regex_rewrite.CopyFrom(replaced_prefix(route.match.path, rewrite.prefix))


def _substitution(pattern: str, path: str, route: Route) -> matcher_pb2.RegexMatchAndSubstitute:
    if route.merge_slashes:
        pattern = with_merged_slashes(pattern)
    if routescript.adds_query(route):
        pattern, path = routescript.with_moved_query(pattern, path)
    return matcher_pb2.RegexMatchAndSubstitute(pattern=matcher_pb2.RegexMatcher(regex=pattern), substitution=path)


# --- forwarding -----------------------------------------------------------------------------------------------------


def _action(route: Route) -> route_pb2.RouteAction:
    action = route_pb2.RouteAction(
        timeout=duration(route.timeout),
        idle_timeout=duration(route.idle_timeout),
        retry_policy=_retries(route),
        hash_policy=[_hash(key) for key in route.hash_by if not key.persistent],
        request_mirror_policies=[
            route_pb2.RouteAction.RequestMirrorPolicy(
                cluster=cluster_name(mirror.backend),
                runtime_fraction=core_pb2.RuntimeFractionalPercent(
                    default_value=type_pb2.FractionalPercent(
                        numerator=mirror.per_million, denominator=type_pb2.FractionalPercent.MILLION
                    )
                ),
            )
            for mirror in route.mirrors
        ],
    )
    if route.rewrite is not None:
        _rewrite(action, route.rewrite, route)
    if any(cluster_name(backend) == NOWHERE for backend in route.backends):
        action.cluster_not_found_response_code = route_pb2.RouteAction.INTERNAL_SERVER_ERROR
    first = route.backends[0]
    if len(route.backends) == 1 and first.request_headers is None and first.response_headers is None:
        action.cluster = cluster_name(first)
    else:
        action.weighted_clusters.clusters.extend(_weighted(route.backends))
    return action


def _weighted(backends: Iterable[Backend]) -> Iterator[route_pb2.WeightedCluster.ClusterWeight]:
    for backend in backends:
        weight = UInt32Value(value=backend.weight)
        cluster = route_pb2.WeightedCluster.ClusterWeight(name=cluster_name(backend), weight=weight)
        change_headers(cluster, backend.request_headers, backend.response_headers)
        yield cluster


def _retries(route: Route) -> route_pb2.RetryPolicy:
    retries = route.retries
    skip_tried_hosts = route_pb2.RetryPolicy.RetryHostPredicate(
        name="envoy.retry_host_predicates.previous_hosts", typed_config=packed_previous_hosts()
    )
    policy = route_pb2.RetryPolicy(
        retry_on=SAFE_RETRY_CONDITIONS,
        num_retries=UInt32Value(value=TRIES if retries is None else retries.attempts),
        retry_host_predicate=[skip_tried_hosts],
        host_selection_retry_max_attempts=TRIES,
    )
    if route.try_timeout:
        policy.per_try_timeout.CopyFrom(duration(route.try_timeout))
    if retries is not None and retries.codes:
        policy.retry_on += ",retriable-status-codes"
        policy.retriable_status_codes.extend(retries.codes)
    if retries is not None and retries.after_reset:
        policy.retry_on += ",reset"
    if retries is not None and retries.backoff:
        policy.retry_back_off.base_interval.CopyFrom(duration(retries.backoff))
    return policy


def packed_previous_hosts() -> Any:
    """Return Envoy's PreviousHostsPredicate. It has no fields, so it needs no generated stub."""
    return Any(type_url="type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate")


def _hash(hash_by: HashBy) -> route_pb2.RouteAction.HashPolicy:
    policy = route_pb2.RouteAction.HashPolicy
    match hash_by.kind:
        case "header":
            return policy(header=policy.Header(header_name=hash_by.name))
        case "query":
            return policy(query_parameter=policy.QueryParameter(name=hash_by.name))
        case "cookie":
            cookie = policy.Cookie(
                name=hash_by.name,
                path=hash_by.path,
                attributes=[policy.CookieAttribute(name=name, value=value) for name, value in hash_by.attributes],
            )
            if hash_by.ttl is not None:
                cookie.ttl.CopyFrom(duration(hash_by.ttl))
            return policy(cookie=cookie)
    return policy(connection_properties=policy.ConnectionProperties(source_ip=True))


def _filters(route: Route) -> Mapping[str, Any]:
    """Return the configuration of the filters that this route switches on."""
    configs = {
        lookalikes.FILTER: lookalikes.filter_settings(lookalikes.set_by(route)),
        filters.CORS: filters.cors(route.cors) if route.cors is not None else None,
        filters.ADDRESSES: filters.addresses(route.allowed, route.denied) if route.allowed or route.denied else None,
        filters.LIMITS: filters.limits(route.limits) if route.limits else None,
        filters.CONNECTIONS: filters.connection_limit(route) if route.max_connections else None,
        filters.SCRIPT: routescript.for_route(route),
        filters.OWN_CHAIN: filters.own_chain(route.max_body) if route.max_body else None,
        filters.SESSIONS: next((filters.persistent_session(key) for key in route.hash_by if key.persistent), None),
    }
    if not route.limits and (share := _error_share(route)):
        configs[filters.LIMITS] = filters.error_counter(_statistics_name(route), share)
    return {name: config for name, config in configs.items() if config is not None}
