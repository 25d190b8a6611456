"""Translates Ingresses into proxy ports and route tables.

Each Ingress is translated separately (`translate`), so a change does not retranslate the others. `joining` combines
the results. `steersman_control.ingress.nginx.paths` describes path matching. A wildcard host matches exactly one label.

As in ingress-nginx, HTTP requests for a host with a certificate are redirected to HTTPS, except for ACME challenges.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from msgspec.structs import replace as changed

from steersman.types.ingress import HTTPIngressPath, Ingress
from steersman.types.proxy import (
    Backend,
    HeaderChanges,
    PathMatch,
    Redirect,
    RequestMatch,
    Rewrite,
    Route,
    TextMatch,
)
from steersman_common.foreign import Finding
from steersman_common.text.prefixes import common_prefix
from steersman_control.ingress import holding, traefik
from steersman_control.ingress.claims import CANARY, CERTIFICATE, HTTP, HTTPS, PASSTHROUGH, ROUTE, Claim, Source
from steersman_control.ingress.expressions import TOO_LARGE, TOO_MANY, Expressions
from steersman_control.ingress.nginx import paths, rewrites, variables
from steersman_control.ingress.nginx.annotations import Settings, settings_of
from steersman_control.ingress.nginx.canaries import Canary
from steersman_control.ingress.nginx.globalsettings import DEFAULT_SETTINGS, GlobalSettings
from steersman_control.ingress.nginx.values import REFUSED
from steersman_control.ingress.restrictions import REJECTED, fixed_prefix
from steersman_control.ingress.rules import ALL, FIRST, LAST, NORMAL, TIE_BREAKERS, Rule, covering, rank, with_header

HTTP_PORT, HTTPS_PORT = 80, 443
PORTS: Final = {HTTP_PORT: "http", HTTPS_PORT: "tls"}  # the protocol of each port
ROUTE_LIMIT: Final = 20_000  # per Ingress
NO_HOSTS: Final = frozenset[str]()
MAX_CANDIDATES: Final = 16  # certificates for one host; Envoy loads each one again for every host
Certificates = tuple[tuple[str, tuple[str, ...]], ...]
NEVER, WITH_CERTIFICATE, ALWAYS = range(3)  # when plain requests are redirected to HTTPS
FORWARDED_AS_PLAIN: Final = TextMatch(name="x-forwarded-proto", value="http")
# Filter chain names. PLAIN has no TLS. UNNAMED serves clients that send no SNI name, or a name without a certificate.
PLAIN, UNNAMED = "plain", "unnamed"


@dataclass(frozen=True)
class IngressRoute:
    """A rule of an Ingress, with its variants for the HTTP and HTTPS ports.

    Attributes:
        upgrade: when HTTP requests are redirected to HTTPS.
        hsts: the value of Strict-Transport-Security.
        tables: the tables that it belongs to.
    """

    rule: Rule
    upgrade: int
    hsts: str
    cluster: GlobalSettings
    tables: tuple[str, ...]

    @cached_property
    def secure(self) -> Rule:
        """The rule on the HTTPS port."""
        route = self.rule.route
        if self.hsts:
            headers = route.response_headers or HeaderChanges()
            headers = changed(headers, set=(*headers.set, ("Strict-Transport-Security", self.hsts)))
            route = changed(route, response_headers=headers)
        if route.hash_by and (cookie := route.hash_by[0]).ttl is not None:
            attributes = tuple(dict.fromkeys((*cookie.attributes, ("Secure", ""))))
            route = changed(route, hash_by=(changed(cookie, attributes=attributes),))
        return self.rule if route is self.rule.route else replace(self.rule, route=route)

    @cached_property
    def upgraded(self) -> tuple[Rule, ...]:
        """The HTTP port's rules when it redirects to HTTPS. Requests whose TLS a load balancer terminated are exempt."""
        route, clients = self.rule.route, self.cluster.clients
        location = "https://${best_host}${request_uri}" if clients.forwarded_headers else ""
        redirect = Redirect(scheme="https", code=self.cluster.redirect_code, location=location)
        redirecting = route.redirected(redirect)
        if clients.forwarded_headers or clients.proxy_protocol:
            return with_header(self.rule, redirecting, FORWARDED_AS_PLAIN, 1), self.rule
        return (replace(self.rule, route=redirecting),)


@dataclass(frozen=True, slots=True)
class TranslatedIngress:
    """The translation of one Ingress.

    Attributes:
        certificates: each domain with its Secrets ("namespace/name"). Without any, it gets the default certificate.
        passthroughs: the TLS passthrough domains and their backends.
        problems: a message for each part that is not served.
        claims: the claims for its routes, certificates and passthrough domains.
        regex_hosts: the hosts on which it has regular expressions.
        plain_hosts: its other hosts.
        foreign: its settings for Traefik and other projects that do not work here.
        ignored: a message for each annotation for holding requests that has no effect. The Ingress is still served.
        closed_paths: each restricted path that cannot be served, with the prefix that is closed in its place.
    """

    routes: tuple[IngressRoute, ...]
    certificates: Certificates
    passthroughs: tuple[tuple[str, Backend], ...]
    canary: Canary | None
    problems: tuple[str, ...]
    claims: tuple[Claim, ...] = ()
    regex_hosts: frozenset[str] = NO_HOSTS
    plain_hosts: frozenset[str] = NO_HOSTS
    foreign: tuple[Finding, ...] = ()
    ignored: tuple[str, ...] = ()
    closed_paths: tuple[tuple[str, PathMatch], ...] = ()


def translate(
    ingress: Ingress, cluster: GlobalSettings = DEFAULT_SETTINGS, regex_hosts: Collection[str] = ()
) -> TranslatedIngress:
    """Translate an Ingress. Invalid input is reported in `problems`, and never raises.

    `regex_hosts` are the hosts on which its namespace uses regular expressions. Its paths there are treated as regular
    expressions too.
    """
    router, settings = traefik.read(ingress, settings_of(ingress, cluster), cluster)
    builder = _RouteBuilder(ingress, settings, cluster, router)
    if problem := _too_many_routes(ingress):
        closed = tuple(builder.closed_hosts())
        consequence = f", and {REJECTED} for its paths" if closed else ""
        closed_claims = tuple(route.rule.claim for route in closed if route.rule.claim is not None)
        problem = f"the Ingress is ignored{consequence}: {problem}"
        return TranslatedIngress(closed, (), (), settings.canary, (problem,), closed_claims)
    routes = tuple(builder.routes(regex_hosts))
    certificates = certificates_of(ingress, builder.problems)
    passthroughs: tuple[tuple[str, Backend], ...] = ()
    if settings.ssl_passthrough:
        first_backends = {route.rule.domain: route.rule.route.backends for route in reversed(routes)}
        passthroughs = tuple(
            (domain, changed(backends[0], tls=None))  # the stream is TLS already
            for domain, backends in first_backends.items()
            if domain != ALL and backends
        )
    source = Source(ingress)
    claims = (
        *(route.rule.claim for route in routes if route.rule.claim is not None),
        *(Claim(source, CERTIFICATE, (HTTPS,), entry[0], entry) for entry in certificates),
        *(Claim(source, PASSTHROUGH, (HTTPS,), entry[0], entry) for entry in passthroughs),
    )
    problems = tuple(dict.fromkeys(builder.problems))
    own_regex_hosts, plain = builder.regex_hosts, frozenset(_hosts(ingress)) - builder.regex_hosts
    return TranslatedIngress(
        routes,
        certificates,
        passthroughs,
        settings.canary,
        problems,
        claims,
        own_regex_hosts,
        plain,
        router.findings,
        tuple(builder.ignored),
        tuple(builder.closed_paths.items()),
    )


def _hosts(ingress: Ingress) -> tuple[str, ...]:
    return tuple(rule.host or ALL for rule in ingress.spec.rules) or (ALL,)


def certificates_of(ingress: Ingress, problems: list[str]) -> Certificates:
    """Give each host the Secret of the tls entry that lists it.

    If an entry lists no hosts, the other hosts get all Secrets, and Envoy presents the one that has the requested name.
    """
    by_host: dict[str, tuple[str, ...]] = {}
    candidates: dict[str, None] = {}
    for entry in sorted(ingress.spec.tls, key=lambda entry: bool(entry.hosts)):
        secrets: tuple[str, ...] = (f"{ingress.namespace}/{entry.secret_name}",) if entry.secret_name else ()
        candidates |= dict.fromkeys(secrets)
        for host in entry.hosts:
            by_host.setdefault(host, secrets)
    hostless = [entry for entry in ingress.spec.tls if not entry.hosts]
    if hostless and (unlisted := [host for host in _hosts(ingress) if host not in by_host]):
        secrets = tuple(candidates) if any(entry.secret_name for entry in hostless) else ()
        if len(secrets) > MAX_CANDIDATES:
            problems.append(
                f"only {MAX_CANDIDATES} certificates are tried for {unlisted[0]}: list it in spec.tls[].hosts"
            )
        by_host |= dict.fromkeys(unlisted, secrets[:MAX_CANDIDATES])
    return tuple(by_host.items())


def regex_hosts(translated: Iterable[tuple[Ingress, TranslatedIngress]]) -> dict[str, set[str]]:
    """Return the hosts on which each namespace has regular expressions. Another namespace's paths are not affected."""
    by_namespace: dict[str, set[str]] = {}
    for ingress, translation in translated:
        if translation.regex_hosts:
            by_namespace.setdefault(ingress.namespace, set()).update(translation.regex_hosts)
    return by_namespace


def translate_all(served: Sequence[Ingress], cluster: GlobalSettings = DEFAULT_SETTINGS) -> list[TranslatedIngress]:
    """Translate Ingresses that are served together. The controller caches these results in `translations`."""
    hosts = regex_hosts((ingress, translate(ingress, cluster)) for ingress in served)
    return [translate(ingress, cluster, hosts.get(ingress.namespace, ())) for ingress in served]


def size_problem(ingress: Ingress, settings: Settings) -> str:
    """Return why an Ingress is too large to be served in full, or ""."""
    expressions = Expressions()
    if settings.regex or settings.rewrite_target:
        for rule in ingress.spec.rules:
            if rule.http is None:
                continue
            for path in rule.http.paths:
                if (problem := expressions.problem(path.path)) in (TOO_LARGE, TOO_MANY):
                    return f"path {path.path[:100]!r}: {problem}"
    return _too_many_routes(ingress)


def _too_many_routes(ingress: Ingress) -> str:
    counts = Counter[str]()
    for rule in ingress.spec.rules:
        counts[rule.host or ALL] += len(rule.http.paths) if rule.http is not None else 0
    routes = sum(counts[name] for domain in counts for name in covering(domain))
    if routes <= ROUTE_LIMIT:
        return ""
    return (
        f"it expands to {routes} routes, and the limit is {ROUTE_LIMIT} (a path without a host, or with a wildcard "
        "host, counts once for every host that it covers)"
    )


class _RouteBuilder:
    """Builds the routes of one Ingress, and ranks them within their domains."""

    def __init__(self, ingress: Ingress, settings: Settings, cluster: GlobalSettings, router: traefik.Router) -> None:
        self.problems = list(settings.problems)
        self.regex_hosts = frozenset(
            rule.host or ALL
            for rule in ingress.spec.rules
            if rule.http is not None and any(_is_regex(path, settings) for path in rule.http.paths)
        )
        self._ingress, self._settings, self._cluster = ingress, settings, cluster
        self._source, self._expressions = Source(ingress), Expressions()
        self._hsts = cluster.hsts_for(ingress)
        self._router = router
        self._tables = tuple(table for table, is_used in ((HTTP, router.http), (HTTPS, router.https)) if is_used)
        self._count = 0
        self.closed_paths: dict[str, PathMatch] = {}
        self._holding = holding.read(ingress.metadata.annotations)
        self.ignored = list(self._holding.problems)
        if settings.canary is not None:
            reason = "on a canary, which has the settings of the main Ingress: set it there"
            self.ignored += holding.without_effect(ingress.metadata.annotations, reason)
        elif settings.ssl_passthrough and not settings.route.restricts_access:
            reason = "with ssl-passthrough, except on plain HTTP: let the proxy terminate TLS"
            self.ignored += holding.without_effect(ingress.metadata.annotations, reason)

    def routes(self, regex_hosts: Collection[str]) -> Iterator[IngressRoute]:
        spec, settings, name = self._ingress.spec, self._settings, self._settings.route.name
        for rule in spec.rules:
            domain = rule.host or ALL
            if rule.http is not None:
                for path in rule.http.paths:
                    yield from self._path_routes(domain, path, domain in regex_hosts or domain in self.regex_hosts)
            if settings.app_root is not None:
                home = RequestMatch(path=PathMatch(value="/", kind="exact"))
                yield self._ranked_route(domain, Route(name=name, match=home, redirect=settings.app_root), "/", FIRST)
            if alias := _www_alias(rule.host) if settings.from_to_www_redirect else "":
                redirect = Redirect(host=rule.host, code=self._cluster.redirect_code)
                yield self._ranked_route(alias, Route(name=name, redirect=redirect), "/", LAST)
        if spec.default_backend is not None:
            route = self._route(RequestMatch(), HTTPIngressPath(path="/", backend=spec.default_backend))
            for domain in dict.fromkeys([rule.host or ALL for rule in spec.rules] or [ALL]):
                yield self._ranked_route(domain, route, "/", LAST)

    def closed_hosts(self) -> Iterator[IngressRoute]:
        """Yield one route for each rule of a restricted Ingress that is too large. It closes all the rule's paths."""
        if not self._settings.route.restricts_access:
            return
        for rule in self._ingress.spec.rules:
            if rule.http is not None:
                texts = [path.path or "/" for path in rule.http.paths]
                common = common_prefix([fixed_prefix(text).value for text in texts])
                yield self._closed_route(rule.host or ALL, fixed_prefix(re.escape(common)), max(texts, key=len))

    def _path_routes(self, domain: str, path: HTTPIngressPath, host_has_regex: bool) -> Iterator[IngressRoute]:
        """Yield a path's routes. A literal path on a host with regular expressions gets both kinds of route.

        The broader regex route may be refused because it conflicts with another namespace. The literal route then
        continues to serve.
        """
        text, is_regex = path.path or "/", _is_regex(path, self._settings)
        matcher = self._router.matcher if path.path_type == "ImplementationSpecific" else ""
        if matcher == "Path":
            path = changed(path, path_type="Exact")
        is_regex |= matcher == "PathRegexp"
        if not is_regex:
            literal = self._literal(text, path.path_type)
            can_match = not re.search(r"[?#]", text) or path.path_type == "Exact"
            if can_match:
                yield self._ranked_route(domain, self._route(literal, path), text)
            is_pattern = ".*" in text or bool(paths.PATTERN_SYNTAX.search(literal.path.value))
            if not host_has_regex:
                if not can_match:
                    yield from self._unusable(domain, text, text, "a prefix cannot contain ? or #")
                elif is_pattern and self._settings.route.restricts_access:
                    yield from self._unusable(domain, text, text, paths.NOT_A_PATTERN)
                return
            if text == "/" and path.path_type != "Exact":
                return
        pattern = f".*(?:{text})" if matcher == "PathRegexp" else text
        try:
            match = paths.regex(pattern, self._expressions)
        except paths.UnusablePathError as error:
            if is_regex or (is_pattern and self._settings.route.restricts_access):
                yield from self._unusable(domain, text, pattern, str(error))
            return
        if matcher == "PathRegexp":
            match = changed(match, path=changed(match.path, ignore_case=False))
        yield self._ranked_route(domain, self._route(match, path), text, length=len(text))

    def _unusable(self, domain: str, text: str, pattern: str, reason: str) -> Iterator[IngressRoute]:
        """Report a path that cannot be served. If it is restricted, close its fixed prefix."""
        if not self._settings.route.restricts_access:
            self.problems.append(f"path {text!r} is ignored: {reason}")
            return
        prefix = self.closed_paths[text] = fixed_prefix(pattern)
        self.problems.append(
            f"path {text!r} is ignored: {reason}. The Ingress restricts access, so {REJECTED} for the paths that "
            f"begin with {prefix.value}"
        )
        yield self._closed_route(domain, prefix, text)

    def _closed_route(self, domain: str, prefix: PathMatch, text: str) -> IngressRoute:
        """Return a route that rejects a prefix, with the precedence of the path `text`."""
        route = changed(self._settings.route.closed(), match=RequestMatch(path=prefix))
        return self._ranked_route(domain, route, text, length=len(text))

    def _literal(self, text: str, path_type: str) -> RequestMatch:
        if self._router.string_prefixes and path_type != "Exact" and text != "/":
            return RequestMatch(path=PathMatch(value=text, kind="string"))
        return paths.literal(text, path_type)

    def _route(self, match: RequestMatch, path: HTTPIngressPath) -> Route:
        settings, text = self._settings, path.path or "/"
        route = changed(settings.route, match=match)
        if route.status:
            return route
        if settings.rewrite_target not in ("", text) and route.redirect is None and match.path.kind == "regex":
            route = rewrites.rewritten(route, settings.rewrite_target)
        if route.redirect is not None:
            return route.redirected(route.redirect)
        service = path.backend.service
        if service is None:
            self.problems.append("resource backends are not supported: set `service` in the backend")
            return changed(route, status=REFUSED)
        if text.startswith(self._cluster.no_auth_paths):
            route = changed(route, external_auth=None, basic_auth=None)
        if route.hash_by and (cookie := route.hash_by[0]).ttl is not None and not cookie.path:
            route = changed(route, hash_by=(changed(cookie, path=paths.cookie_path(text, match)),))
        if settings.upstream_vhost:
            names = {"service_name": service.name, "service_port": str(service.port)}
            host = variables.expand(settings.upstream_vhost, names)
            route = changed(route, rewrite=changed(route.rewrite or Rewrite(), host=host))
        elif self._cluster.clients.forwarded_headers:
            route = changed(route, rewrite=changed(route.rewrite or Rewrite(), host_header="x-forwarded-host"))
        target = changed(settings.backend, service=f"{self._ingress.namespace}/{service.name}", port=str(service.port))
        return self._holding.applied_to(changed(route, backends=(target,)))

    def _ranked_route(
        self, domain: str, route: Route, path: str, tier: int = NORMAL, *, length: int | None = None
    ) -> IngressRoute:
        settings, ingress = self._settings, self._ingress
        rule_rank = rank(route.match, ingress.metadata.creation_timestamp, ingress.key, self._count, tier, length)
        self._count += 1
        kind = ROUTE if settings.canary is None else CANARY
        claim = Claim(self._source, kind, self._tables, domain, match=route.match, precedence=rule_rank[:TIE_BREAKERS])
        if domain.startswith("*."):  # Envoy's wildcard matches any number of labels, but an Ingress wildcard only one
            label = TextMatch(name=":authority", value=rf"(?i)[^.]+{re.escape(domain[1:])}(:\d+)?", kind="regex")
            route = changed(route, match=changed(route.match, headers=(*route.match.headers, label)))
        route = changed(route, uid=ingress.uid)
        if route.redirect is not None or path.startswith(self._cluster.no_tls_redirect_paths):
            upgrade = NEVER
        else:
            upgrade = ALWAYS if settings.force_ssl_redirect else WITH_CERTIFICATE if settings.ssl_redirect else NEVER
        return IngressRoute(
            Rule(domain, route, rule_rank, ingress, claim), upgrade, self._hsts, self._cluster, self._tables
        )


def _is_regex(path: HTTPIngressPath, settings: Settings) -> bool:
    return settings.regex or settings.rewrite_target not in ("", path.path or "/")


def _www_alias(host: str) -> str:
    """Add or remove a host's "www." prefix. Return "" for an empty or wildcard host."""
    if not host or host.startswith("*"):
        return ""
    return host.removeprefix("www.") if host.startswith("www.") else f"www.{host}"
