"""Translates the rules of HTTPRoutes and GRPCRoutes into proxy routes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from control.ingress.expressions import Expressions
from control.ingress.gateway.references import INVALID_BACKEND, Problem, References
from control.ingress.gateway.views import (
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
from control.ingress.nginx.annotations import IDLE_S
from control.ingress.nginx.values import CONTROL_CHARACTER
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
from steersman_common.durations import parse_duration
from steersman_common.inspections import DEFAULT_PORTS

PATHS: Final = {"PathPrefix": "prefix", "Exact": "exact", "RegularExpression": "regex"}
MATCH_TYPES: Final = {"Exact": "exact", "RegularExpression": "regex"}
PARTS_PER_MILLION: Final = 1_000_000


@dataclass(slots=True)
class Rules:
    """The routes of an object, and what is wrong with it.

    Attributes:
        unresolved: references that lead nowhere; requests for them are answered by 500.
        refused: values that are not served.
    """

    routes: list[Route] = field(default_factory=list)
    unresolved: list[Problem] = field(default_factory=list)
    refused: list[Problem] = field(default_factory=list)


def seconds(text: str) -> float:
    """The seconds of a duration such as "1h30m" or "500ms" (GEP-2257); "" is 0, which is no limit."""
    return parse_duration(text or "0")


def translate(route: HTTPRoute | GRPCRoute, references: References) -> Rules:
    """The routes of all rules, in their order."""
    found = Rules()
    kind, expressions = route.KIND, Expressions()
    for rule in route.spec.rules:
        made = Route(uid=route.uid, name=f"{kind.lower()}/{route.key}", idle_timeout=IDLE_S)
        backends = tuple(_backends(rule.backend_refs, kind, route.namespace, references, found))
        if isinstance(route, GRPCRoute):
            backends = tuple(replace(one, protocol="http2") if one.service else one for one in backends)
        made = replace(made, backends=backends)
        if isinstance(rule, HTTPRouteRule):
            made = _timed(made, rule)
        for one in rule.filters:
            made = _filtered(made, one, kind, route.namespace, references, found)
        try:
            made = _with_host_rewrite(made)
        except Problem as problem:
            found.refused.append(problem)
            made = Route(name=made.name, status=500)
        if not backends and made.redirect is None:
            made = replace(made, status=500)
        if text := next(filter(CONTROL_CHARACTER.search, _header_texts(made)), ""):
            found.refused.append(Problem("UnsupportedValue", f"{text!r}: a header cannot contain control characters"))
            made = Route(name=made.name, status=500)
        for match in _matches(rule.matches):
            if why := _unreadable(match, expressions):
                found.refused.append(Problem("UnsupportedValue", why))
            else:
                found.routes.append(replace(made, match=match))
    return found


def _with_host_rewrite(route: Route) -> Route:
    """Envoy does not let header changes touch Host, so setting it becomes a rewrite. Raises Problem for other changes."""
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
    """The author's texts that the proxy writes into headers."""
    if route.cors is not None:
        yield from (*route.cors.methods, *route.cors.headers, *route.cors.exposed)
    if route.redirect is not None:
        yield from (route.redirect.host, route.redirect.path, route.redirect.prefix or "")
    if route.rewrite is not None:
        yield from (route.rewrite.host, route.rewrite.path, route.rewrite.prefix or "")
    for changes in _header_changes(route):
        yield from (text for header in (*changes.set, *changes.add) for text in header)


def _timed(route: Route, rule: HTTPRouteRule) -> Route:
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
    refs: Iterable[BackendRef], kind: str, namespace: str, references: References, found: Rules
) -> Iterator[Backend]:
    for ref in refs:
        try:
            backend = references.backend(ref, kind, namespace)
        except Problem as problem:
            found.unresolved.append(problem)
            yield replace(INVALID_BACKEND, weight=ref.weight)
            continue
        request, response = None, None
        for one in ref.filters:
            request = _changes(one.request_header_modifier) if one.request_header_modifier else request
            response = _changes(one.response_header_modifier) if one.response_header_modifier else response
            if one.type not in ("RequestHeaderModifier", "ResponseHeaderModifier"):
                found.refused.append(
                    Problem(
                        "UnsupportedValue", f"filters of type {one.type} are supported on rules, but not on backendRefs"
                    )
                )
        yield replace(backend, request_headers=request, response_headers=response)


# --- matching -------------------------------------------------------------------------------------------------------


def _matches(matches: Iterable[HTTPRouteMatch | GRPCRouteMatch]) -> Iterator[RequestMatch]:
    """The matches of a rule; one without matches is for all requests."""
    found = False
    for match in matches:
        found = True
        headers = tuple(_text(one, lower=True) for one in match.headers)
        if isinstance(match, GRPCRouteMatch):
            yield RequestMatch(path=_method(match), headers=headers)
            continue
        path = PathMatch(value=match.path.value, kind=PATHS[match.path.type])
        if path.kind == "prefix":
            path = PathMatch(value=path.value.rstrip("/") or "/")
        query = tuple(_text(one) for one in match.query_params)
        yield RequestMatch(path=path, method=match.method, headers=headers, query=query)
    if not found:
        yield RequestMatch()


def _text(match: ValueMatch, *, lower: bool = False) -> TextMatch:
    return TextMatch(name=match.name.lower() if lower else match.name, value=match.value, kind=MATCH_TYPES[match.type])


def _method(match: GRPCRouteMatch) -> PathMatch:
    """GRPC's path is /SERVICE/METHOD."""
    wanted = match.method
    if wanted is None:
        return PathMatch()
    if wanted.type == "RegularExpression" or not wanted.service:
        service, method = wanted.service or "[^/]+", wanted.method or "[^/]+"
        return PathMatch(value=f"/{service}/{method}", kind="regex")
    if wanted.method:
        return PathMatch(value=f"/{wanted.service}/{wanted.method}", kind="exact")
    return PathMatch(value=f"/{wanted.service}")


def _unreadable(match: RequestMatch, expressions: Expressions) -> str:
    """Why an expression cannot be read."""
    texts = [match.path.value] if match.path.kind == "regex" else []
    texts += [one.value for one in (*match.headers, *match.query) if one.kind == "regex"]
    return next((f"{text!r}: {why}" for text in texts if (why := expressions.problem(text))), "")


# --- filters --------------------------------------------------------------------------------------------------------


def _filtered(route: Route, one: Filter, kind: str, namespace: str, references: References, found: Rules) -> Route:
    if one.request_header_modifier is not None:
        return replace(route, request_headers=_changes(one.request_header_modifier))
    if one.response_header_modifier is not None:
        return replace(route, response_headers=_changes(one.response_header_modifier))
    if one.request_redirect is not None:
        return replace(route, redirect=_redirect(one.request_redirect))
    if one.url_rewrite is not None:
        return replace(route, rewrite=_rewrite(one.url_rewrite))
    if one.cors is not None:
        return replace(route, cors=_cors(one.cors))
    if one.request_mirror is not None:
        try:
            strict = References(references.lookup, references.grants, references.policies)  # copies come from the proxy
            mirror = _mirror(one.request_mirror, strict.backend(one.request_mirror.backend_ref, kind, namespace))
        except Problem as problem:
            found.unresolved.append(problem)
            return route
        return replace(route, mirrors=(*route.mirrors, mirror))
    found.refused.append(Problem("UnsupportedValue", f"filters of type {one.type} are not supported"))
    return replace(route, status=500)  # whatever it was to do is not done, so the request must not pass


def _changes(header_filter: HeaderFilter) -> HeaderChanges:
    return HeaderChanges(
        set=tuple((one.name, one.value) for one in header_filter.set),
        add=tuple((one.name, one.value) for one in header_filter.add),
        remove=header_filter.remove,
    )


def _path(modifier: PathModifier | None) -> tuple[str, str | None]:
    """The whole path, or what takes the place of the prefix."""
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
    """A redirect to another host goes to the listener's port, unless it names a port or scheme.

    Without `same_host_too`, a redirect within the host keeps the port in the request's Host header.
    """
    redirect = route.redirect
    if redirect is None or redirect.scheme:
        return route
    target = redirect.port or port
    if target == DEFAULT_PORTS[scheme]:  # URLs omit it, but only a new host makes Envoy drop the request's port
        return replace(route, redirect=replace(redirect, port=0)) if redirect.host else route
    return replace(route, redirect=replace(redirect, port=target)) if redirect.host or same_host_too else route


def with_client_certificate(backends: Iterable[Backend], secret: str) -> tuple[Backend, ...]:
    """The backends, of which those that are reached by TLS are shown a certificate."""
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
