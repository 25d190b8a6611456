"""Orders routing rules by precedence, for requests that several objects match.

A domain's routes are tried in order: those that are for the domain itself, then those of wildcards that cover it, then
those for all domains. Among the rules of one domain the more exact one comes first, as the Gateway API has it (and
Ingress, which asks for less):
an exact path, then the longest; then one that asks for a method, for more headers, for more parameters; then the older object's.
Whatever comes after a route that matches everything is left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from msgspec.structs import replace as changed

from control.ingress.claims import Claim
from steersman.types import KubeObject
from steersman.types.proxy import Backend, RequestMatch, Route, TextMatch

ALL: Final = "*"
EVERYTHING: Final = RequestMatch()
FIRST, USUAL, LAST = 0, 1, 2  # tiers: what must come first, ordinary rules, default backends
HEADERS: Final = 4  # where a rank has the number of headers
TIE_BREAKERS: Final = 6  # where a rank has the object's age and name, and the rule's place in the object

Rank = tuple[int | str, ...]


@dataclass(frozen=True, slots=True)
class Rule:
    """A route for a domain ("a.example", "*.example", "*"), and its place among the domain's others.

    Attributes:
        owner: the object that it comes from.
        claim: what it asks of a host that namespaces share. A rule of the mesh has no claim.
    """

    domain: str
    route: Route
    rank: Rank
    owner: KubeObject | None = field(default=None, compare=False)
    claim: Claim | None = field(default=None, compare=False)


Inherits = Callable[[str, Rule], bool]  # whether a domain's requests go on to a rule of a domain that covers it


def rank(match: RequestMatch, created: str, key: str, index: int, tier: int = USUAL, length: int | None = None) -> Rank:
    """Smaller comes first. `created`, `key` and `index` are the object's and the rule's place in it; `length` is the
    path's, if not its own.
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
    """A rule that sends those of a rule's requests that have a header to `route`. Higher `urgency` is tried first."""
    match = changed(rule.route.match, headers=(*rule.route.match.headers, header))
    place = (*rule.rank[:HEADERS], int(rule.rank[HEADERS]) - urgency, *rule.rank[HEADERS + 1 :])
    return replace(rule, route=changed(route, match=match), rank=place)


def covering(domain: str) -> Iterator[str]:
    """The domain and all wildcards that cover it, the nearest first.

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
    """The routes of each domain, and of the `reserved` ones, in the order in which they are tried."""
    own: dict[str, list[Rule]] = {domain: [] for domain in reserved}
    for rule in rules:
        own.setdefault(rule.domain, []).append(rule)
    for held in own.values():
        if len(held) > 1:
            held.sort(key=lambda rule: rule.rank)
    wildcards = any(domain.startswith("*") for domain in own)
    return {  # most hosts have one rule and nothing to inherit, and this runs for all hosts at every change
        domain: (held[0].route,) if len(held) == 1 and not wildcards else tuple(_routes_in_order(domain, own, inherits))
        for domain, held in own.items()
    }


def _routes_in_order(domain: str, own: Mapping[str, list[Rule]], inherits: Inherits) -> Iterator[Route]:
    """A domain's routes: default backends after the rules of all that cover it."""
    last: list[Rule] = []
    for name in covering(domain):
        for rule in own.get(name, ()):
            if name != domain and not inherits(domain, rule):
                continue
            if rule.rank[0] == LAST:
                last.append(rule)
                continue
            yield rule.route
            if rule.route.match == EVERYTHING:
                return
    for rule in last[:1]:
        yield rule.route


def named_by_route(route: Route) -> Iterator[tuple[str, str]]:
    """The Secrets and ConfigMaps that a proxy needs for a route, by kind and "namespace/name"."""
    if route.basic_auth is not None:
        yield "Secret", route.basic_auth.secret
    if route.external_auth is not None:
        yield from named_by(route.external_auth.backend)
    for backend in route.backends:
        yield from named_by(backend)
    for mirror in route.mirrors:
        yield from named_by(mirror.backend)


def named_by(backend: Backend) -> Iterator[tuple[str, str]]:
    """Those that it needs to speak to a backend."""
    if backend.tls is None:
        return
    if backend.tls.certificate:
        yield "Secret", backend.tls.certificate
    yield from named_authorities(backend.tls.authorities)


def named_authorities(authorities: Iterable[str]) -> Iterator[tuple[str, str]]:
    """The kinds and keys of the objects that hold CA certificates."""
    for authority in authorities:
        kind, _, key = authority.partition("/")
        yield kind, key
