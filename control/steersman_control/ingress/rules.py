"""Orders routing rules by precedence, for requests that several objects match.

A domain's own routes are tried first, then those of wildcards that cover it, then those for all domains. Within a
domain, precedence follows the Gateway API, which also satisfies the Ingress specification: an exact path, the longest
path, a method match, more header matches, more query matches, and finally the older object. Routes after one that
matches every request are dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from msgspec.structs import replace as changed

from steersman.types import KubeObject
from steersman.types.proxy import Backend, RequestMatch, Route, TextMatch
from steersman_control.ingress.claims import Claim

ALL: Final = "*"
EVERYTHING: Final = RequestMatch()
FIRST, NORMAL, LAST = 0, 1, 2  # tiers: overriding rules, ordinary rules, default backends
HEADERS: Final = 4  # the index of the header count in a Rank
TIE_BREAKERS: Final = 6  # the index at which a Rank's tie-breakers start: creation time, object key, rule index

Rank = tuple[int | str, ...]


@dataclass(frozen=True, slots=True)
class Rule:
    """A route for a domain ("a.example", "*.example", "*"), and its precedence within that domain.

    Attributes:
        owner: the object that it comes from.
        claim: its claim on a host that namespaces share. Mesh rules have no claim.
    """

    domain: str
    route: Route
    rank: Rank
    owner: KubeObject | None = field(default=None, compare=False)
    claim: Claim | None = field(default=None, compare=False)


Inherits = Callable[[str, Rule], bool]  # whether a domain inherits a rule from a wildcard that covers it


def rank(
    match: RequestMatch, created: str, key: str, index: int, tier: int = NORMAL, length: int | None = None
) -> Rank:
    """Return a rule's sort key. Lower ranks are tried first.

    `created` and `key` belong to the rule's object, and `index` is the rule's position in it. `length` overrides the
    path's length.
    """
    path = match.path
    if length is None:
        length = len(path.value if path.kind == "exact" else path.value.rstrip("/"))
    return (
        tier,
        path.kind != "exact",
        -length,
        not match.method,
        -len(match.headers),
        -len(match.query),
        created,
        key,
        index,
    )


def with_header(rule: Rule, route: Route, header: TextMatch, urgency: int) -> Rule:
    """Derive a rule that also requires `header`, and uses `route`. A higher `urgency` is tried first."""
    match = changed(rule.route.match, headers=(*rule.route.match.headers, header))
    new_rank = (*rule.rank[:HEADERS], int(rule.rank[HEADERS]) - urgency, *rule.rank[HEADERS + 1 :])
    return replace(rule, route=changed(route, match=match), rank=new_rank)


def covering(domain: str) -> Iterator[str]:
    """Yield the domain and all wildcards that cover it, most specific first.

    >>> list(covering("a.b.example"))
    ['a.b.example', '*.b.example', '*.example', '*']
    """
    yield domain
    rest = domain.removeprefix("*.")
    while "." in rest:
        rest = rest.partition(".")[2]
        yield f"*.{rest}"
    if domain != ALL:
        yield ALL


def table(
    rules: Iterable[Rule], inherits: Inherits = lambda _domain, _rule: True, reserved: Iterable[str] = ()
) -> dict[str, tuple[Route, ...]]:
    """Return each domain's routes in matching order. The `reserved` domains get an entry even without rules."""
    by_domain: dict[str, list[Rule]] = {domain: [] for domain in reserved}
    for rule in rules:
        by_domain.setdefault(rule.domain, []).append(rule)
    for domain_rules in by_domain.values():
        if len(domain_rules) > 1:
            domain_rules.sort(key=lambda rule: rule.rank)
    has_wildcards = any(domain.startswith("*") for domain in by_domain)
    return {  # most hosts have one rule and nothing to inherit, and this runs for all hosts at every change
        domain: (domain_rules[0].route,)
        if len(domain_rules) == 1 and not has_wildcards
        else tuple(_routes_in_order(domain, by_domain, inherits))
        for domain, domain_rules in by_domain.items()
    }


def _routes_in_order(domain: str, by_domain: Mapping[str, list[Rule]], inherits: Inherits) -> Iterator[Route]:
    """Yield a domain's own and inherited routes, followed by at most one default backend."""
    default_backends: list[Rule] = []
    for name in covering(domain):
        for rule in by_domain.get(name, ()):
            if name != domain and not inherits(domain, rule):
                continue
            if rule.rank[0] == LAST:
                default_backends.append(rule)
                continue
            yield rule.route
            if rule.route.match == EVERYTHING:
                return
    for rule in default_backends[:1]:
        yield rule.route


def named_by_route(route: Route) -> Iterator[tuple[str, str]]:
    """Yield the kind and "namespace/name" of each Secret and ConfigMap that a proxy needs for a route."""
    if route.basic_auth is not None:
        yield "Secret", route.basic_auth.secret
    if route.external_auth is not None:
        yield from named_by(route.external_auth.backend)
    for backend in route.backends:
        yield from named_by(backend)
    for mirror in route.mirrors:
        yield from named_by(mirror.backend)


def named_by(backend: Backend) -> Iterator[tuple[str, str]]:
    """Yield the kind and "namespace/name" of each Secret and ConfigMap that TLS to a backend needs."""
    if backend.tls is None:
        return
    if backend.tls.certificate:
        yield "Secret", backend.tls.certificate
    yield from named_authorities(backend.tls.authorities)


def named_authorities(authorities: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the kind and key of each object that holds a CA certificate."""
    for authority in authorities:
        kind, _, key = authority.partition("/")
        yield kind, key
