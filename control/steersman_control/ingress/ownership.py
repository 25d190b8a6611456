"""Resolves conflicts between namespaces that claim the same hosts. Pure.

A claim is an object's request for a route, certificate or TLS passthrough (see `claims`). It is refused if it would
change how an earlier claim of another namespace is served, unless that claim's object trusts it. An administrator's
reservation comes before all claims.

"Earlier" is the order in which claims were first served, which `Seniority` numbers. Creation times cannot be used,
because an old object can be edited to name somebody else's host. They decide only if that order is unknown: without a
ledger, or between claims that a stored ledger gives the same number.

A domain's tenants are the namespaces with routes on it. A namespace's tenure is the number of its first claim there.

A visitor takes http://HOST and https://HOST for the same site. So a path that a namespace serves on only one of them is
closed to other namespaces on the other, and their TCP listeners cannot take that port.

A wildcard rule keeps its paths on all hosts that it covers. A rule without a host owns no host, and gives way when a
namespace names one. A Gateway with its own address conflicts with no other, but reservations apply to it. A Gateway's
namespace does not conflict with the routes that the Gateway admits.

A refused claim is served as soon as the conflict ends. An alert fires only if a whole Ingress is refused.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from steersman.types import KubeObject
from steersman_common.network.holders import holders_first
from steersman_control.ingress.claims import (
    CANARY,
    CERTIFICATE,
    PASSTHROUGH,
    ROUTE,
    SHARE_WITH,
    Claim,
    ClaimSet,
    digest,
    includes,
    listed,
    overlap,
)
from steersman_control.ingress.rules import ALL, LAST, covering

RESERVED_HOSTS: Final = "steersman.io/reserved-hosts"  # an annotation of a Namespace: hosts and wildcards
DOMAIN: Final = re.compile(r"\*|(\*\.)?[-a-z0-9]+(\.[-a-z0-9]+)*")

Seniority = Mapping[str, int]  # by the key of a claim, or of a namespace's first claim on a domain; smaller is earlier
Reservations = Mapping[str, frozenset[str]]  # the namespaces that a domain is reserved for
Index = dict[tuple[str, str], dict[str, ClaimSet]]  # served claims by table and domain, then by namespace


def reservations(namespaces: Iterable[KubeObject]) -> Reservations:
    reserved: dict[str, frozenset[str]] = {}
    for namespace in namespaces:
        for domain in filter(DOMAIN.fullmatch, listed(namespace.metadata.annotations.get(RESERVED_HOSTS, ""))):
            reserved[domain] = reserved.get(domain, frozenset()) | {namespace.name}
    return reserved


@dataclass(frozen=True, slots=True)
class Conflict:
    """A claim that collides with an `earlier` one or, if that is None, with a reservation.

    Attributes:
        whole_host: the earlier namespace owns all paths of the host.
    """

    claim: Claim
    earlier: Claim | None
    whole_host: bool = False

    def for_claimant(self) -> str:
        if self.earlier is None:
            return (
                f"{self.claim} is not served: it affects a host that is reserved for another namespace. An "
                f"administrator can list the host in this namespace's annotation {RESERVED_HOSTS}"
            )
        other = f"{self.earlier} in namespace {self.earlier.namespace}"
        remedy = f"ask that namespace to annotate its {self.earlier.source.obj.KIND} with {SHARE_WITH}={self.claim.namespace}"
        alternative = "host" if self.whole_host else "host or path"
        return f"{self.claim} is not served: it conflicts with {other}. Use another {alternative}, or {remedy}"

    def for_earlier(self) -> str:
        return (
            f"{self.claim} in namespace {self.claim.namespace} conflicts with {self.earlier}. It is refused. To allow it, "
            f"add that namespace to this object's annotation {SHARE_WITH}"
        )


class Ownership:
    """Grants or refuses each claim. The constructor makes all decisions.

    Args:
        previous: the seniority of the last decision. None: it is unknown, so older objects come first.
        exclusive: a namespace's first claim on a host takes all of its paths, not only those that the claim matches.

    Attributes:
        seniority: the order of the granted claims, to pass as `previous` to the next decision.
    """

    def __init__(
        self, claims: Sequence[Claim], reserved: Reservations, previous: Seniority | None, *, exclusive: bool = False
    ) -> None:
        self._exclusive = exclusive
        self.conflicts: list[Conflict] = []
        self.seniority: dict[str, int] = {}
        self._reserved = reserved
        self._previous = previous
        self._routes: Index = {}
        self._default_backends: dict[tuple[str, str], list[Claim]] = {}
        self._chains: Index = {}  # certificates and passthroughs
        self._unserved: Index = {}  # routes and passthroughs of one protocol, under the table of the other
        self._refused: set[int] = set()  # the ids of claims and of their subjects
        self._contested = _contested(claims)
        self._contested_keys: set[str] = set()
        number = max((previous or {}).values(), default=0)
        for claim in self._decision_order(claims):
            since = (previous or {}).get(claim.key, self.seniority.get(claim.key))
            if since is None:
                since = number = number + 1
            self._decide(claim, since)

    def serves(self, subject: object) -> bool:
        """Whether a claim was granted. Also accepts the certificate or port that is a claim's subject."""
        return id(subject) not in self._refused

    def contested_seniority(self) -> dict[str, int]:
        """Return the part of `seniority` that the next leader needs to make the same decisions, earliest first."""
        return {
            key: self.seniority[key] for key in sorted(self._contested_keys, key=lambda key: (self.seniority[key], key))
        }

    def unserved_domains(self, table: str) -> list[str]:
        """Return the domains that have claims for the other protocol. They must not fall through to every wildcard."""
        return [domain for name, domain in self._unserved if name == table]

    def inherits(self, table: str, domain: str, wider: Claim) -> bool:
        """Whether a domain's unmatched requests fall through to a wildcard claim, or to a claim without a host."""
        if not self._may_use(wider, domain):
            return False
        tenants = self._tenants(table, domain)
        if not tenants:
            return True
        since = self.seniority.get(wider.key, 0)
        first_tenant = min(tenants, key=lambda namespace: self.seniority[digest(namespace, domain)])
        tenure = self.seniority[digest(first_tenant, domain)]
        for claim in self._default_backends.get((table, domain), ()):
            if self.seniority[claim.key] < since and not self._trusts(claim, wider):
                return False  # the inherited route would take precedence over this older default backend
        return (wider.domain != ALL and since < tenure) or any(
            self._trusts(claim, wider) for claim in tenants[first_tenant].by_source.values()
        )

    def certificate_conflict(self, claim: Claim, by_domain: Mapping[str, Sequence[Claim]]) -> Conflict | None:
        """Return the conflict, if any, that forbids ordering a claim's certificate. `by_domain` has all claims.

        A certificate is valid on every port, so the earlier claims of all tables count, including plain HTTP.
        """
        if not self._may_use(claim, claim.domain):
            return Conflict(claim, None)
        tenure = self.seniority.get(digest(claim.namespace, claim.domain), math.inf)
        for domain in covering(claim.domain):
            if domain == ALL:
                continue
            for other in by_domain.get(domain, ()):
                covers = domain == claim.domain or (other.kind != CERTIFICATE and other.matches_domain(claim.domain))
                earlier = self.serves(other) and self.seniority[other.key] <= tenure
                if covers and earlier and not self._trusts(other, claim):
                    return Conflict(claim, other)
        return None

    # --- deciding ---

    def _decision_order(self, claims: Iterable[Claim]) -> list[Claim]:
        """Served claims come first, then new claims of the namespaces that are on the host already. Canaries are last."""
        known = self._previous or {}

        def seniority(claim: Claim) -> int | None:
            return known.get(claim.key)

        def arrival(claim: Claim) -> tuple[float, int, str, int]:
            metadata = claim.source.obj.metadata
            revision = int(metadata.resource_version or 0)
            if seniority(claim) is not None:
                return 0, 0, metadata.creation_timestamp, 0
            if self._previous is None:
                return 0, 0, metadata.creation_timestamp, revision
            tenure = known.get(digest(claim.namespace, claim.domain), math.inf)
            return tenure, revision, metadata.creation_timestamp, 0

        return sorted(holders_first(sorted(claims, key=arrival), seniority), key=lambda claim: claim.kind == CANARY)

    def _decide(self, claim: Claim, since: int) -> None:
        """Refuse a claim, or grant it with the seniority `since`."""
        contested = claim.domain in self._contested
        if self._reserved and self._violates_reservation(claim):
            self._refuse(Conflict(claim, None))
            return
        if contested and (conflict := self._conflict(claim)):
            self._refuse(conflict)
            return
        tenure_key = digest(claim.namespace, claim.domain)
        self.seniority[claim.key] = since
        self.seniority.setdefault(tenure_key, (self._previous or {}).get(tenure_key, since))
        if contested:
            self._contested_keys |= {claim.key, tenure_key}
        index = self._routes if claim.kind == ROUTE else self._chains
        if claim.kind == CANARY:
            return
        for table in claim.tables:
            index.setdefault((table, claim.domain), {}).setdefault(claim.namespace, ClaimSet()).add(claim)
            if claim.kind == ROUTE and claim.precedence[0] == LAST:
                self._default_backends.setdefault((table, claim.domain), []).append(claim)
        if contested and claim.kind != CERTIFICATE and claim.domain != ALL and (other := claim.other_protocol()):
            self._unserved.setdefault((other, claim.domain), {}).setdefault(claim.namespace, ClaimSet()).add(claim)

    def _conflict(self, claim: Claim) -> Conflict | None:
        """Return the conflict, if any, with a granted claim for the same protocol, or for only the other."""
        for earlier in self._affected(claim):
            if not self._trusts(earlier, claim):
                return Conflict(claim, earlier, whole_host=self._exclusive and claim.domain != ALL)
        for table, earlier in self._affected_across_protocols(claim):
            if not self._trusts(earlier, claim) and not self._also_serves(table, earlier):
                return Conflict(claim, earlier, whole_host=self._exclusive)
        return None

    def _tenants(self, table: str, domain: str) -> dict[str, ClaimSet]:
        return self._unserved.get((table, domain), {}) | self._routes.get((table, domain), {})

    def _refuse(self, conflict: Conflict) -> None:
        self.conflicts.append(conflict)
        self._refused.add(id(conflict.claim))
        if conflict.claim.subject is not None:
            self._refused.add(id(conflict.claim.subject))

    def _trusts(self, earlier: Claim, claim: Claim) -> bool:
        return earlier.source.trusts(claim.source) or {earlier.namespace, claim.namespace} <= self._holders(
            claim.domain
        )

    # --- reservations ---

    def _holders(self, domain: str) -> frozenset[str]:
        """Return the namespaces of the most specific reservation that covers a domain."""
        names = covering(domain) if self._reserved else ()
        return next((self._reserved[name] for name in names if name in self._reserved), frozenset())

    def _may_use(self, claim: Claim, domain: str) -> bool:
        holders = self._holders(domain)
        return not holders or claim.namespace in holders or not holders.isdisjoint(claim.source.gateways)

    def _violates_reservation(self, claim: Claim) -> bool:
        if not claim.tables[0].startswith("http"):  # TCP and UDP have no hosts
            return False
        # A wildcard passthrough cannot exclude individual hosts.
        if claim.kind == PASSTHROUGH and claim.domain.startswith("*"):
            covered = (domain for domain in self._reserved if claim.domain in covering(domain))
            if not all(self._may_use(claim, domain) for domain in covered):
                return True
        return not self._may_use(claim, claim.domain)

    # --- what a claim would change ---

    def _affected(self, claim: Claim) -> Iterator[Claim]:
        """Yield other namespaces' granted claims whose requests this claim would change."""
        for table in claim.tables:
            if self._exclusive and claim.domain != ALL and table.startswith("http"):
                yield from self._host_owners(self._routes.get((table, claim.domain), {}), claim)
            same_domain = _foreign(self._routes, table, claim.domain, claim)
            if claim.kind == CANARY:
                yield from (route for route in same_domain if route.match == claim.match)
            elif claim.kind == ROUTE:
                outranked = [route for route in same_domain if claim.precedence <= route.precedence]
                for route in self._inherited(self._routes, table, claim):
                    if claim.precedence[0] != LAST or route.precedence[0] == LAST:
                        outranked.append(route)
                overlapping = (route for route in outranked if overlap(claim.match, route.match))
                yield from (route for route in overlapping if not self._already_ahead(table, claim, route, claim))
            else:
                yield from _foreign(self._chains, table, claim.domain, claim)
                yield from (chain for chain in self._inherited(self._chains, table, claim) if chain.kind == PASSTHROUGH)
                inherited = self._inherited(self._routes, table, claim)
                yield from (route for route in inherited if not self._already_ahead(table, claim, route, route))
                yield from self._under_chain(table, claim)

    def _affected_across_protocols(self, claim: Claim) -> Iterator[tuple[str, Claim]]:
        """Yield other namespaces' claims for the other protocol whose paths this claim would serve, with its table."""
        if claim.domain == ALL or claim.kind == CANARY:
            return
        for table in claim.tables:
            near = [
                *_foreign(self._unserved, table, claim.domain, claim),
                *self._inherited(self._unserved, table, claim),
            ]
            affected = [earlier for earlier in near if overlap(claim.match, earlier.match)]
            if self._exclusive:
                affected += self._host_owners(self._tenants(table, claim.domain), claim)
            if claim.kind == PASSTHROUGH and (other := claim.other_protocol()):
                affected += self._under_chain(other, claim)
            yield from ((table, earlier) for earlier in affected)

    def _also_serves(self, table: str, claim: Claim) -> bool:
        """Whether a route's namespace has a route for the same requests in this table."""
        served = self._routes.get((table, claim.domain), {}).get(claim.namespace)
        return served is not None and any(
            route.match == claim.match or includes(route.match, claim.match) for route in served.near(claim.match)
        )

    def _host_owners(self, tenants: Mapping[str, ClaimSet], claim: Claim) -> Iterator[Claim]:
        """The claims of the namespace that was first on a claim's host, unless that namespace shares the host."""
        if tenants:
            owner = min(tenants, key=lambda namespace: self.seniority[digest(namespace, claim.domain)])
            owned = tenants[owner].by_source.values()
            if owner != claim.namespace and not any(self._trusts(earlier, claim) for earlier in owned):
                yield from owned

    def _already_ahead(self, table: str, claim: Claim, other: Claim, requests: Claim) -> bool:
        """Return whether a route in the claim's namespace already covers `requests`, and takes precedence over `other`."""
        served = self._routes.get((table, claim.domain), {}).get(claim.namespace)
        return served is not None and any(
            includes(route.match, requests.match)
            and (route.precedence < other.precedence if other.domain == claim.domain else route.precedence[0] != LAST)
            for route in served.near(requests.match)
        )

    def _inherited(self, index: Index, table: str, claim: Claim) -> Iterator[Claim]:
        """Yield other namespaces' wildcard or hostless claims that currently serve the claim's domain.

        A claim without a host does not block the first route that names a host. Otherwise it would own every host.
        """
        has_routes = (table, claim.domain) in self._routes
        # A namespace that replaces all of its routes on a host keeps the host.
        tenure = None if has_routes else (self._previous or {}).get(digest(claim.namespace, claim.domain))
        for domain in covering(claim.domain):
            if domain != claim.domain and (domain != ALL or (has_routes and claim.kind == ROUTE)):
                for wider in _foreign(index, table, domain, claim):
                    if tenure is not None and tenure <= self.seniority[wider.key]:
                        continue
                    if wider.matches_domain(claim.domain) and self.inherits(table, claim.domain, wider):
                        yield wider

    def _under_chain(self, table: str, claim: Claim) -> Iterator[Claim]:
        """The routes whose TLS connections a new certificate or passthrough would take.

        A wildcard or default certificate may replace the proxy's self-signed one, if that redirects no request.
        """
        if not claim.domain.startswith("*"):
            yield from _foreign(self._routes, table, claim.domain, claim)
            return
        replaces_certificate = any((table, domain) in self._chains for domain in covering(claim.domain))
        for domain in [domain for name, domain in self._routes if name == table]:
            wider = list(covering(domain))
            if claim.domain not in wider or any(
                (table, name) in self._chains for name in wider[: wider.index(claim.domain)]
            ):
                continue
            redirects = claim.of_ingress and claim.domain in (domain, f"*.{domain.partition('.')[2]}")
            if claim.kind != CERTIFICATE or redirects or replaces_certificate:
                yield from _foreign(self._routes, table, domain, claim)


def _foreign(index: Index, table: str, domain: str, claim: Claim) -> Iterator[Claim]:
    """Other namespaces' claims that may overlap a claim. A certificate or passthrough counts as the path /."""
    for namespace, claims in index.get((table, domain), {}).items():
        if namespace != claim.namespace:
            yield from claims.near(claim.match)


def _contested(claims: Iterable[Claim]) -> set[str]:
    """Return the domains that several namespaces claim, directly or by wildcards, together with those wildcards."""
    namespaces: dict[str, set[str]] = {}
    for claim in claims:
        namespaces.setdefault(claim.domain, set()).add(claim.namespace)
    wildcards = any(domain.startswith("*") for domain in namespaces)
    contested: set[str] = set()
    for domain in namespaces:
        claimed = [name for name in covering(domain) if name in namespaces] if wildcards else [domain]
        if len(set().union(*(namespaces[name] for name in claimed))) > 1:
            contested.update(claimed)
    return contested
