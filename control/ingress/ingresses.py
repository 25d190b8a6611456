"""Translates Ingresses into proxy ports and route tables.

Each Ingress is translated by itself (`translate`), which needs nothing but the Ingress, so that a change costs one
translation however many there are; `join` puts them together. The three types of paths are as the specification says:
Exact is the whole path; Prefix goes by elements and ignores a slash at its end; ImplementationSpecific is a Prefix
here, and a regular expression with the annotation `use-regex`. A wildcard host stands for one label.

Where a host has a certificate, its plain requests are sent on to HTTPS (except for those of ACME's challenges), as
ingress-nginx does.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from msgspec.structs import replace as changed

from control.ingress.annotations import Canary, Settings, settings_of
from control.ingress.claims import CANARY, CERTIFICATE, PASSTHROUGH, ROUTE, Claim, Source
from control.ingress.expressions import TOO_LARGE, TOO_MANY, Expressions
from control.ingress.rules import (
    ALL,
    EVERYTHING,
    FIRST,
    HEADERS,
    LAST,
    TIE_BREAKERS,
    USUAL,
    Rule,
    covering,
    rank,
)
from steersman.types.ingress import Ingress, IngressBackend
from steersman.types.proxy import (
    Backend,
    Chain,
    PathMatch,
    Port,
    Redirect,
    RequestMatch,
    Rewrite,
    Route,
    TextMatch,
)

HTTP, HTTPS = "http-80", "https-443"  # the tables of the two ports
HTTP_PORT, HTTPS_PORT = 80, 443
PORTS: Final = {HTTP_PORT: "http", HTTPS_PORT: "tls"}  # what they carry
ROUTE_LIMIT: Final = 20_000  # of one Ingress
CHALLENGES: Final = "/.well-known/acme-challenge"  # a certificate's issuer asks here, before there is one
PLAIN, UNNAMED = "plain", "unnamed"  # chains: without TLS; of clients that name no server, or one without a certificate


@dataclass(frozen=True, slots=True)
class IngressRoute:
    """A rule of an Ingress; `upgraded` is what becomes of plain requests where its host has a certificate, `forced`
    makes it so anywhere.
    """

    rule: Rule
    upgraded: Route
    forced: bool = False


@dataclass(frozen=True, slots=True)
class TranslatedIngress:
    """What one Ingress asks for.

    Attributes:
        certificates: domain and Secret ("namespace/name", or "" for the proxy's own certificate).
        passed: domains whose TLS connections go to the backend as they are.
        problems: what of it is not served, and why.
        claims: for all of its routes, certificates and passed domains.
    """

    routes: tuple[IngressRoute, ...]
    certificates: tuple[tuple[str, str], ...]
    passed: tuple[tuple[str, Backend], ...]
    canary: Canary | None
    problems: tuple[str, ...]
    claims: tuple[Claim, ...] = ()


def translate(ingress: Ingress) -> TranslatedIngress:
    """What an Ingress asks for. Never raises for what a user wrote: that is reported as a problem."""
    settings = settings_of(ingress)
    if problem := _too_many_routes(ingress):
        return TranslatedIngress((), (), (), None, (f"the Ingress is ignored: {problem}",))
    problems = list(settings.problems)
    routes = tuple(_routes(ingress, settings, problems))
    hosts = tuple(rule.host or ALL for rule in ingress.spec.rules) or (ALL,)
    for_all = next((entry for entry in ingress.spec.tls if not entry.hosts), None)  # later ones would never apply
    certificates = tuple(
        (host, f"{ingress.namespace}/{entry.secret_name}" if entry.secret_name else "")
        for entry in ingress.spec.tls
        if entry.hosts or entry is for_all
        for host in entry.hosts or hosts
    )
    passed: tuple[tuple[str, Backend], ...] = ()
    if settings.ssl_passthrough:
        first = {one.rule.domain: one.rule.route.backends for one in reversed(routes)}
        passed = tuple((domain, backends[0]) for domain, backends in first.items() if domain != ALL and backends)
    source = Source(ingress)
    claims = (
        *(route.rule.claim for route in routes if route.rule.claim is not None),
        *(Claim(source, CERTIFICATE, (HTTPS,), entry[0], entry) for entry in certificates),
        *(Claim(source, PASSTHROUGH, (HTTPS,), entry[0], entry) for entry in passed),
    )
    return TranslatedIngress(routes, certificates, passed, settings.canary, tuple(dict.fromkeys(problems)), claims)


def size_problem(ingress: Ingress, settings: Settings) -> str:
    """Why an Ingress is too large to be served in full; "": it is not."""
    expressions = Expressions()
    for rule in ingress.spec.rules if settings.regex else ():
        for path in rule.http.paths if rule.http is not None else ():
            if (problem := expressions.problem(path.path)) in (TOO_LARGE, TOO_MANY):
                return f"path {path.path[:100]!r}: {problem}"
    return _too_many_routes(ingress)


def _too_many_routes(ingress: Ingress) -> str:
    paths = Counter[str]()
    for rule in ingress.spec.rules:
        paths[rule.host or ALL] += len(rule.http.paths) if rule.http is not None else 0
    routes = sum(paths[name] for domain in paths for name in covering(domain))
    if routes <= ROUTE_LIMIT:
        return ""
    return (
        f"it expands to {routes} routes, and the limit is {ROUTE_LIMIT} (a path without a host, or with a wildcard "
        "host, counts once for every host that it covers)"
    )


def _routes(ingress: Ingress, settings: Settings, problems: list[str]) -> Iterator[IngressRoute]:
    placed, expressions = _RouteTables(ingress, settings), Expressions()
    for rule in ingress.spec.rules:
        domain = rule.host or ALL
        for path in rule.http.paths if rule.http is not None else ():
            if settings.regex and (why := expressions.problem(path.path)):
                problems.append(f"path {path.path!r} is ignored: {why}")
                continue
            match = RequestMatch(path=_path(path.path, path.path_type, settings))
            if match.path.kind == "prefix" and re.search(r"[?#]", path.path):
                problems.append(f"path {path.path!r} is ignored: a prefix cannot contain ? or #")
                continue
            route = _route(ingress, match, path.backend, settings, problems)
            yield placed(domain, route, length=len(path.path) if settings.regex else None)
        if settings.app_root:
            home = RequestMatch(path=PathMatch(value="/", kind="exact"))
            redirect = Redirect(path=settings.app_root, code=302)
            yield placed(domain, Route(name=settings.route.name, match=home, redirect=redirect), FIRST)
        if other := _other_name(rule.host) if settings.from_to_www_redirect else "":
            yield placed(other, Route(name=settings.route.name, redirect=Redirect(host=rule.host, code=308)), LAST)
    if ingress.spec.default_backend is not None:
        route = _route(ingress, EVERYTHING, ingress.spec.default_backend, settings, problems)
        for domain in dict.fromkeys([rule.host or ALL for rule in ingress.spec.rules] or [ALL]):
            yield placed(domain, route, LAST)


class _RouteTables:
    """Puts an Ingress' routes into their domains, in the order in which they come."""

    def __init__(self, ingress: Ingress, settings: Settings) -> None:
        self._created, self._key = ingress.metadata.creation_timestamp, ingress.key
        self._settings = settings
        self._source = Source(ingress)
        self._count = 0

    def __call__(self, domain: str, route: Route, tier: int = USUAL, *, length: int | None = None) -> IngressRoute:
        place = rank(route.match, self._created, self._key, self._count, tier, length)
        self._count += 1
        kind = ROUTE if self._settings.canary is None else CANARY
        claim = Claim(self._source, kind, (HTTP, HTTPS), domain, match=route.match, precedence=place[:TIE_BREAKERS])
        if domain.startswith("*."):  # Envoy's wildcards stand for any number of labels, an Ingress' for one
            label = TextMatch(name=":authority", value=rf"[^.]+{re.escape(domain[1:])}(:\d+)?", kind="regex")
            route = changed(route, match=changed(route.match, headers=(*route.match.headers, label)))
        plain = not self._settings.ssl_redirect or route.match.path.value.startswith(CHALLENGES)
        secure = Redirect(scheme="https", code=308)
        upgraded = route if plain else Route(name=route.name, match=route.match, redirect=secure)
        return IngressRoute(
            Rule(domain, route, place, self._source.obj, claim), upgraded, self._settings.force_ssl_redirect
        )


def _other_name(host: str) -> str:
    """With www. where it had none, and without where it had."""
    if not host or host.startswith("*"):
        return ""
    return host.removeprefix("www.") if host.startswith("www.") else f"www.{host}"


def _path(path: str, kind: str, settings: Settings) -> PathMatch:
    path = path or "/"
    if settings.regex:  # as nginx reads it: from the start to anywhere, in any case
        return PathMatch(value=f"(?:{path}).*", kind="regex", ignore_case=True)
    if kind == "Exact":
        return PathMatch(value=path, kind="exact")
    if kind == "ImplementationSpecific":
        path = path.removesuffix("*")  # as others write a prefix
    return PathMatch(value=path.rstrip("/") or "/")


def _route(
    ingress: Ingress, match: RequestMatch, backend: IngressBackend, settings: Settings, problems: list[str]
) -> Route:
    route = changed(settings.route, match=match)
    if route.redirect is not None or route.status:
        return route
    if settings.rewrite_target:
        host = route.rewrite.host if route.rewrite is not None else ""
        pattern = f"^(?i){match.path.value}$" if match.path.kind == "regex" else "^.*$"
        route = changed(route, rewrite=Rewrite(host=host, path=_substitution(settings.rewrite_target), pattern=pattern))
    service = backend.service
    if service is None:
        problems.append("resource backends are not supported: set `service` in the backend")
        return changed(route, status=503)
    target = changed(settings.backend, service=f"{ingress.namespace}/{service.name}", port=str(service.port))
    return changed(route, backends=(target,))


def _substitution(target: str) -> str:
    r"""Nginx names groups $1, RE2 \1."""
    return re.sub(r"\$(\d)", r"\\\1", target.replace("\\", r"\\"))


# --- all of them ----------------------------------------------------------------------------------------------------


def join(everything: Sequence[TranslatedIngress]) -> tuple[dict[str, list[Rule]], tuple[Port, ...]]:
    """The rules of both tables, and the two ports; nothing without any Ingress. The older Ingresses come first."""
    if not everything:
        return {}, ()
    certificates: dict[str, str] = {}
    passed: dict[str, Backend] = {}
    for one in everything:
        for domain, secret in one.certificates:
            certificates.setdefault(domain, secret)
        for domain, backend in one.passed:
            passed.setdefault(domain, backend)
    secure = certificates.keys() | passed.keys()
    routes = _with_canaries(everything)
    plain = [replace(one.rule, route=one.upgraded) if _is_upgraded(one, secure) else one.rule for one in routes]
    tables = {HTTP: plain, HTTPS: [one.rule for one in routes]}
    ports = (
        Port(number=HTTP_PORT, chains=(Chain(name=PLAIN, table=HTTP),)),
        Port(number=HTTPS_PORT, chains=tuple(_chains(certificates, passed))),
    )
    return tables, ports


def _is_upgraded(one: IngressRoute, secure: Collection[str]) -> bool:
    domain = one.rule.domain
    return one.forced or domain in secure or f"*.{domain.partition('.')[2]}" in secure


def _chains(certificates: Mapping[str, str], passed: Mapping[str, Backend]) -> Iterator[Chain]:
    """A chain for each name, so that one that comes or goes leaves the connections of the others alone."""
    for domain, secret in certificates.items():
        if domain not in passed and domain != ALL:
            yield Chain(
                name=domain, server_names=(domain,), tls=True, certificates=(secret,) if secret else (), table=HTTPS
            )
    for domain, backend in passed.items():
        yield Chain(name=domain, server_names=(domain,), backends=(backend,))
    usual = certificates.get(ALL)
    yield Chain(name=UNNAMED, tls=True, certificates=(usual,) if usual else (), table=HTTPS)


# --- canaries -------------------------------------------------------------------------------------------------------


def _with_canaries(everything: Sequence[TranslatedIngress]) -> list[IngressRoute]:
    """The routes of all Ingresses, where those of canaries take their part of others' requests."""
    routes = [route for one in everything if one.canary is None for route in one.routes]
    canaries = {
        (route.rule.domain, route.rule.route.match): (one.canary, route.rule.route)
        for one in reversed(everything)
        if one.canary is not None
        for route in one.routes
    }
    if not canaries:
        return routes
    return [
        part
        for route in routes
        for part in _shared(route, *canaries.get((route.rule.domain, route.rule.route.match), (None, None)))
    ]


def _shared(one: IngressRoute, canary: Canary | None, other: Route | None) -> Iterator[IngressRoute]:
    """A route and what its canary takes: by header, then by cookie, then a share of the rest."""
    if canary is None or other is None:
        yield one
        return
    route = one.rule.route
    taken = changed(route, name=other.name, backends=other.backends)
    if canary.header:
        value, kind = (canary.pattern, "regex") if canary.pattern else (canary.value, "exact")
        yield _with_header(one, taken, TextMatch(name=canary.header, value=value or "always", kind=kind), 3)
        if not value:
            yield _with_header(one, route, TextMatch(name=canary.header, value="never"), 3)
    if canary.cookie:
        for answer, target in (("always", taken), ("never", route)):
            pattern = rf"(.*;\s*)?{re.escape(canary.cookie)}={answer}(;.*)?"
            yield _with_header(one, target, TextMatch(name="cookie", value=pattern, kind="regex"), 2)
    weight = min(canary.weight, canary.total)
    if weight and route.backends and other.backends:
        mine, theirs = route.backends[0], other.backends[0]
        shares = (changed(mine, weight=canary.total - weight), changed(theirs, weight=weight))
        yield replace(one, rule=replace(one.rule, route=changed(route, backends=shares)))
    else:
        yield one


def _with_header(one: IngressRoute, route: Route, header: TextMatch, urgency: int) -> IngressRoute:
    """A route for the requests with a header, before those of lower precedence."""
    match = changed(route.match, headers=(*route.match.headers, header))
    place = (*one.rule.rank[:HEADERS], int(one.rule.rank[HEADERS]) - urgency, *one.rule.rank[HEADERS + 1 :])
    rule = replace(one.rule, route=changed(route, match=match), rank=place)
    upgraded = rule.route if one.upgraded is one.rule.route else changed(one.upgraded, match=match)
    return IngressRoute(rule, upgraded, one.forced)
