"""Translates the rules of HTTPRoutes and GRPCRoutes into proxy routes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from steersman.types.proxy import (
    Backend,
    CrossOrigin,
    HeaderChanges,
    Mirror,
    PathMatch,
    Redirect,
    RequestMatch,
    Retries,
    Rewrite,
    Route,
    TextMatch,
)
from steersman_common.nodes.inspections import DEFAULT_PORTS
from steersman_common.text.durations import parse_duration
from steersman_control.ingress import holding
from steersman_control.ingress.expressions import Expressions
from steersman_control.ingress.gateway.references import INVALID_BACKEND, Problem, References
from steersman_control.ingress.gateway.views import (
    BackendRef,
    CORSFilter,
    Filter,
    GRPCRoute,
    GRPCRouteMatch,
    HeaderFilter,
    HTTPRoute,
    HTTPRouteMatch,
    HTTPRouteRule,
    MirrorFilter,
    PathModifier,
    RedirectFilter,
    RewriteFilter,
    ValueMatch,
)
from steersman_control.ingress.nginx.annotations import IDLE_S
from steersman_control.ingress.nginx.values import CONTROL_CHARACTER
from steersman_control.ingress.restrictions import REJECTED, fixed_prefix
from steersman_control.ingress.rules import Rank, rank

PATHS: Final = {"PathPrefix": "prefix", "Exact": "exact", "RegularExpression": "regex"}
MATCH_TYPES: Final = {"Exact": "exact", "RegularExpression": "regex"}
PARTS_PER_MILLION: Final = 1_000_000
FAILED: Final = 500  # the specification's status for a rule that cannot be served
HEADER_FILTERS: Final = ("RequestHeaderModifier", "ResponseHeaderModifier")
OPTIONAL_FILTERS: Final = ("CORS", "RequestMirror")  # without these, a backend serves nobody else and nothing else


@dataclass(slots=True)
class Rules:
    """The proxy routes and the problems that result from translating one route object.

    Attributes:
        unresolved: references that cannot be resolved. Requests to such a backend return 500.
        refused: unsupported values.
        passthrough: whether the object forwards connections, and so is served without any `routes`.
        closures: by the index of each route that stands in for an unusable match, that match. It decides the precedence.
    """

    routes: list[Route] = field(default_factory=list)
    unresolved: list[Problem] = field(default_factory=list)
    refused: list[Problem] = field(default_factory=list)
    passthrough: bool = False
    closures: dict[int, RequestMatch] = field(default_factory=dict)

    def rank(self, index: int, route: HTTPRoute | GRPCRoute) -> Rank:
        match = self.closures.get(index, self.routes[index].match)
        return rank(match, route.metadata.creation_timestamp, route.key, index)


def seconds(text: str) -> float:
    """Parse a duration such as "1h30m" or "500ms" (GEP-2257). An empty string gives 0, which means no limit."""
    return parse_duration(text or "0")


def translate(route: HTTPRoute | GRPCRoute, references: References) -> Rules:
    """Translate a route object's rules, in order."""
    result = Rules()
    kind, expressions = route.KIND, Expressions()
    held = holding.read(route.metadata.annotations)
    for rule in route.spec.rules:
        proxy_route = Route(uid=route.uid, name=f"{kind.lower()}/{route.key}", idle_timeout=IDLE_S)
        backends = tuple(_backends(rule.backend_refs, kind, route.namespace, references, result))
        if isinstance(route, GRPCRoute):
            backends = tuple(replace(backend, protocol="http2") if backend.service else backend for backend in backends)
        proxy_route = replace(proxy_route, backends=backends)
        if isinstance(rule, HTTPRouteRule):
            proxy_route = _with_timeouts(proxy_route, rule)
        for route_filter in rule.filters:
            proxy_route = _apply_filter(proxy_route, route_filter, kind, route.namespace, references, result)
        try:
            proxy_route = _with_host_rewrite(proxy_route)
        except Problem as problem:
            result.refused.append(problem)
            proxy_route = proxy_route.closed(FAILED)
        for ref in rule.backend_refs:
            for kind_of_filter in skipped_filters(ref):
                message = f"filters of type {kind_of_filter} are not supported on backendRefs, so {REJECTED}"
                result.refused.append(Problem("UnsupportedValue", message))
                proxy_route = proxy_route.closed(FAILED)
        if proxy_route.status or (not backends and proxy_route.redirect is None):
            proxy_route = proxy_route.closed(FAILED)
        if text := next(filter(CONTROL_CHARACTER.search, _header_texts(proxy_route)), ""):
            result.refused.append(Problem("UnsupportedValue", f"{text!r}: a header cannot contain control characters"))
            proxy_route = proxy_route.closed(FAILED)
        for match in _matches(rule.matches):
            if not (message := _regex_problem(match, expressions)):
                result.routes.append(held.applied_to(replace(proxy_route, match=match)))
                continue
            if proxy_route.restricts_access:
                wider = _without_expressions(match)
                result.closures[len(result.routes)] = match
                result.routes.append(replace(proxy_route, match=wider))
                message += f". The rule admits nobody, so {REJECTED} for the paths that begin with {wider.path.value}"
            result.refused.append(Problem("UnsupportedValue", message))
    return result


def skipped_filters(ref: BackendRef) -> list[str]:
    """Return the types of a backend's filters that cannot run there, and without which it must get no request."""
    return [entry.type for entry in ref.filters if entry.type not in (*HEADER_FILTERS, *OPTIONAL_FILTERS)]


def _without_expressions(match: RequestMatch) -> RequestMatch:
    """Return a match for every request that a match with an unusable regular expression could mean."""
    return replace(
        match,
        path=fixed_prefix(match.path.value) if match.path.kind == "regex" else match.path,
        headers=tuple(header for header in match.headers if header.kind != "regex"),
        query=tuple(parameter for parameter in match.query if parameter.kind != "regex"),
    )


def _with_host_rewrite(route: Route) -> Route:
    """Turn a filter that sets the Host header into a host rewrite, because Envoy's header changes cannot modify Host.

    Raises Problem for any other change to that header.
    """
    if (changes := route.request_headers) is not None:
        for host in [value for name, value in changes.set if name.lower() == "host"]:
            others = replace(changes, set=tuple(header for header in changes.set if header[0].lower() != "host"))
            route = replace(route, request_headers=others, rewrite=replace(route.rewrite or Rewrite(), host=host))
    for changes in _header_changes(route):
        if "host" in map(str.lower, (*(name for name, _ in (*changes.set, *changes.add)), *changes.remove)):
            raise Problem(
                "UnsupportedValue", "the header Host can only be set, in the request, by a filter of the rule"
            )
    return route


def _header_changes(route: Route) -> Iterator[HeaderChanges]:
    holders: tuple[Route | Backend, ...] = (route, *route.backends)
    for holder in holders:
        yield from filter(None, (holder.request_headers, holder.response_headers))


def _header_texts(route: Route) -> Iterator[str]:
    """Yield the user-supplied strings that the proxy writes into headers."""
    if route.cors is not None:
        yield from (*route.cors.methods, *route.cors.headers, *route.cors.exposed)
    if route.redirect is not None:
        yield from (route.redirect.host, route.redirect.path, route.redirect.prefix or "")
    if route.rewrite is not None:
        yield from (route.rewrite.host, route.rewrite.path, route.rewrite.prefix or "")
    for changes in _header_changes(route):
        yield from (text for header in (*changes.set, *changes.add) for text in header)


def _with_timeouts(route: Route, rule: HTTPRouteRule) -> Route:
    retry = rule.retry
    retries = None
    if retry is not None:
        retries = Retries(attempts=retry.attempts, codes=retry.codes, backoff=seconds(retry.backoff), after_reset=True)
    return replace(
        route,
        timeout=seconds(rule.timeouts.request),
        try_timeout=seconds(rule.timeouts.backend_request),
        retries=retries,
    )


def _backends(
    refs: Iterable[BackendRef], kind: str, namespace: str, references: References, result: Rules
) -> Iterator[Backend]:
    for ref in refs:
        try:
            backend = references.backend(ref, kind, namespace)
        except Problem as problem:
            result.unresolved.append(problem)
            yield replace(INVALID_BACKEND, weight=ref.weight)
            continue
        request, response = None, None
        for route_filter in ref.filters:
            request = (
                _changes(route_filter.request_header_modifier) if route_filter.request_header_modifier else request
            )
            response = (
                _changes(route_filter.response_header_modifier) if route_filter.response_header_modifier else response
            )
            if route_filter.type in OPTIONAL_FILTERS:
                result.refused.append(
                    Problem(
                        "UnsupportedValue",
                        f"filters of type {route_filter.type} are supported on rules, but not on backendRefs: "
                        f"only the filter is dropped, and requests reach {ref.name} without it",
                    )
                )
        yield replace(backend, request_headers=request, response_headers=response)


# --- matching -------------------------------------------------------------------------------------------------------


def _matches(matches: Iterable[HTTPRouteMatch | GRPCRouteMatch]) -> Iterator[RequestMatch]:
    """Translate a rule's matches. A rule without matches gets one that matches every request."""
    has_matches = False
    for match in matches:
        has_matches = True
        headers = tuple(_text_match(header, lower=True) for header in match.headers)
        if isinstance(match, GRPCRouteMatch):
            yield RequestMatch(path=_grpc_path_match(match), headers=headers)
            continue
        path = PathMatch(value=match.path.value, kind=PATHS[match.path.type])
        if path.kind == "prefix":
            path = PathMatch(value=path.value.rstrip("/") or "/")
        query = tuple(_text_match(parameter) for parameter in match.query_params)
        yield RequestMatch(path=path, method=match.method, headers=headers, query=query)
    if not has_matches:
        yield RequestMatch()


def _text_match(match: ValueMatch, *, lower: bool = False) -> TextMatch:
    return TextMatch(name=match.name.lower() if lower else match.name, value=match.value, kind=MATCH_TYPES[match.type])


def _grpc_path_match(match: GRPCRouteMatch) -> PathMatch:
    """Translate a gRPC method match into a match on the path /SERVICE/METHOD."""
    method_match = match.method
    if method_match is None:
        return PathMatch()
    if method_match.type == "RegularExpression" or not method_match.service:
        service, method = method_match.service or "[^/]+", method_match.method or "[^/]+"
        return PathMatch(value=f"/{service}/{method}", kind="regex")
    if method_match.method:
        return PathMatch(value=f"/{method_match.service}/{method_match.method}", kind="exact")
    return PathMatch(value=f"/{method_match.service}")


def _regex_problem(match: RequestMatch, expressions: Expressions) -> str:
    """Return why one of a match's regular expressions is unusable, or ""."""
    texts = [match.path.value] if match.path.kind == "regex" else []
    texts += [text_match.value for text_match in (*match.headers, *match.query) if text_match.kind == "regex"]
    return next((f"{text!r}: {message}" for text in texts if (message := expressions.problem(text))), "")


# --- filters --------------------------------------------------------------------------------------------------------


def _apply_filter(
    route: Route, route_filter: Filter, kind: str, namespace: str, references: References, result: Rules
) -> Route:
    if route_filter.request_header_modifier is not None:
        return replace(route, request_headers=_changes(route_filter.request_header_modifier))
    if route_filter.response_header_modifier is not None:
        return replace(route, response_headers=_changes(route_filter.response_header_modifier))
    if route_filter.request_redirect is not None:
        return replace(route, redirect=_redirect(route_filter.request_redirect))
    if route_filter.url_rewrite is not None:
        return replace(route, rewrite=_rewrite(route_filter.url_rewrite))
    if route_filter.cors is not None:
        return replace(route, cors=_cors(route_filter.cors))
    if route_filter.request_mirror is not None:
        try:
            # The proxy itself sends mirrored requests, so consumer routes need a grant too.
            strict = References(references.lookup, references.grants, references.policies)
            mirror = _mirror(
                route_filter.request_mirror, strict.backend(route_filter.request_mirror.backend_ref, kind, namespace)
            )
        except Problem as problem:
            result.unresolved.append(problem)
            return route
        return replace(route, mirrors=(*route.mirrors, mirror))
    message = f"filters of type {route_filter.type} are not supported, so {REJECTED}"
    result.refused.append(Problem("UnsupportedValue", message))
    return route.closed(FAILED)


def _changes(header_filter: HeaderFilter) -> HeaderChanges:
    return HeaderChanges(
        set=tuple((header.name, header.value) for header in header_filter.set),
        add=tuple((header.name, header.value) for header in header_filter.add),
        remove=header_filter.remove,
    )


def _path(modifier: PathModifier | None) -> tuple[str, str | None]:
    """Return the replacement for the full path and the replacement for the prefix. At most one is set."""
    if modifier is None:
        return "", None
    return (
        (modifier.replace_full_path or "/", None)
        if modifier.type == "ReplaceFullPath"
        else ("", modifier.replace_prefix_match)
    )


def _redirect(spec: RedirectFilter) -> Redirect:
    path, prefix = _path(spec.path)
    port = 0 if spec.port == DEFAULT_PORTS.get(spec.scheme) else spec.port
    return Redirect(scheme=spec.scheme, host=spec.hostname, port=port, path=path, prefix=prefix, code=spec.status_code)


def at_port(route: Route, scheme: str, port: int, *, same_host_too: bool = False) -> Route:
    """Make a redirect to another host use the listener's port, unless it sets its own port or scheme.

    Without `same_host_too`, a redirect within the host keeps the port in the request's Host header.
    """
    redirect = route.redirect
    if redirect is None or redirect.scheme:
        return route
    target = redirect.port or port
    # URLs omit the default port, but Envoy drops the request's port only if the redirect sets a host.
    if target == DEFAULT_PORTS[scheme]:
        return replace(route, redirect=replace(redirect, port=0)) if redirect.host else route
    return replace(route, redirect=replace(redirect, port=target)) if redirect.host or same_host_too else route


def with_client_certificate(backends: Iterable[Backend], secret: str) -> tuple[Backend, ...]:
    """Return the backends, with the client certificate set on those that use TLS."""
    return tuple(
        backend if backend.tls is None else replace(backend, tls=replace(backend.tls, certificate=secret))
        for backend in backends
    )


def _rewrite(spec: RewriteFilter) -> Rewrite:
    path, prefix = _path(spec.path)
    return Rewrite(host=spec.hostname, path=path.replace("\\", r"\\"), prefix=prefix)


def _cors(spec: CORSFilter) -> CrossOrigin:
    return CrossOrigin(
        origins=spec.allow_origins,
        methods=spec.allow_methods,
        headers=spec.allow_headers,
        exposed=spec.expose_headers,
        max_age=spec.max_age,
        credentials=spec.allow_credentials,
    )


def _mirror(spec: MirrorFilter, backend: Backend) -> Mirror:
    if spec.fraction is not None:
        return Mirror(
            backend=backend, per_million=PARTS_PER_MILLION * spec.fraction.numerator // spec.fraction.denominator
        )
    return Mirror(
        backend=backend,
        per_million=PARTS_PER_MILLION if spec.percent is None else PARTS_PER_MILLION // 100 * spec.percent,
    )
