"""Defines claims and tests them for overlap. Pure.

A claim is a route, certificate or TLS passthrough that an Ingress or Gateway API object requests on the shared proxies.

`steersman_control.ingress.ownership` decides between the claims of different namespaces.
"""

from __future__ import annotations

import bisect
import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from steersman.types import KubeObject
from steersman.types.proxy import PathMatch, RequestMatch
from steersman_control.ingress.expressions import literal_prefix

SHARE_WITH: Final = "steersman.io/share-hosts-with"  # an annotation: namespaces, or "*"
ROUTE, CANARY, CERTIFICATE, PASSTHROUGH = "route", "canary", "certificate", "passthrough"  # kinds of claims
HTTP, HTTPS = "http-80", "https-443"  # the tables of the two ports that a URL need not name
# How ingress-nginx's documentation writes a prefix for `rewrite-target`: /shop(/|$)(.*)
PREFIX_IDIOM: Final = re.compile(r"\(\?:\^?([-/\w]+)\(/\|\$\)(?:\(\.\*\))?\)\.\*")


@dataclass(frozen=True, slots=True)
class Source:
    """The object that makes a claim.

    Attributes:
        gateways: the namespaces of the Gateways and ListenerSets that it is attached to.
    """

    obj: KubeObject
    gateways: frozenset[str] = frozenset()

    @property
    def namespace(self) -> str:
        return self.obj.namespace

    def trusts(self, other: Source) -> bool:
        """Whether another object may change how this object's requests are served.

        A Gateway's namespace and the routes that it admits trust each other. Two such routes do not.
        """
        if self.namespace == other.namespace or other.namespace in self.gateways:
            return True
        if self.gateways and self.namespace in other.gateways:
            return True
        shared_with = listed(self.obj.metadata.annotations.get(SHARE_WITH, ""))
        return "*" in shared_with or other.namespace in shared_with


@dataclass(slots=True, eq=False)
class Claim:
    """A route, a canary, a certificate or the TLS passthrough of one domain.

    Attributes:
        tables: the route tables of the claim. A port's TLS connections count as the table "https-PORT".
        subject: the translated certificate or port to drop if the claim is refused. Route rules do not need this,
            because each rule holds a reference to its claim.
        precedence: a route's rank, without the parts that only break ties.
        listener_table: the table of the claim's port, if its routes are kept in a private table instead.
        key: identifies the claim across changes of its object, and across objects of one namespace.
    """

    source: Source
    kind: str
    tables: tuple[str, ...]
    domain: str
    subject: object = None
    match: RequestMatch = field(default_factory=RequestMatch)
    precedence: tuple[int | str, ...] = ()
    listener_table: str = ""
    key: str = field(init=False)

    def __post_init__(self) -> None:
        self.key = digest(self.namespace, self.kind, self.tables, self.domain, self.match, self.precedence)

    @property
    def namespace(self) -> str:
        return self.source.namespace

    @property
    def of_ingress(self) -> bool:
        return self.source.obj.KIND == "Ingress"

    def other_protocol(self) -> str:
        """Return the table for HTTPS if this claim is only for HTTP, or the reverse. Otherwise return ""."""
        shared, dot, gateway = (self.listener_table or self.tables[0]).partition(".")
        if len(self.tables) > 1 or shared not in (HTTP, HTTPS):
            return ""
        return f"{HTTPS if shared == HTTP else HTTP}{dot}{gateway}"

    def matches_domain(self, domain: str) -> bool:
        """Whether this claim applies to a domain under its wildcard. An Ingress's wildcard matches only one label."""
        one_label = self.of_ingress and self.domain.startswith("*.")
        return not one_label or domain.partition(".")[2] == self.domain[2:]

    def __str__(self) -> str:
        host = "all hosts" if self.domain == "*" else f"host {self.domain}"
        if self.kind in (ROUTE, CANARY):
            return f"the {self.kind} for path {self.match.path.value[:100]!r} of {host}"
        return f"the {self.kind} for {host}"


class ClaimSet:
    """One namespace's claims on one domain. They are indexed by literal path prefix (stem), to avoid comparing all pairs.

    Attributes:
        by_source: one claim of each object.
    """

    def __init__(self) -> None:
        self.by_source: dict[int, Claim] = {}
        self._by_stem: dict[str, list[Claim]] = {}
        self._stems: list[str] = []  # sorted

    def add(self, claim: Claim) -> None:
        self.by_source.setdefault(id(claim.source), claim)
        prefix = stem(claim.match.path).lower()
        if prefix not in self._by_stem:
            bisect.insort(self._stems, prefix)
        self._by_stem.setdefault(prefix, []).append(claim)

    def near(self, match: RequestMatch) -> Iterator[Claim]:
        """Yield the claims that may overlap a match. The result can include claims that do not."""
        prefix = stem(match.path).lower()
        for length in range(len(prefix)):
            yield from self._by_stem.get(prefix[:length], ())
        for position in range(bisect.bisect_left(self._stems, prefix), len(self._stems)):
            if not self._stems[position].startswith(prefix):
                break
            yield from self._by_stem[self._stems[position]]


def listed(annotation: str) -> list[str]:
    """Split an annotation that lists namespaces, hosts or CIDRs."""
    return annotation.replace(",", " ").lower().split()


@lru_cache(1 << 15)
def digest(*parts: object) -> str:
    """Return a short hash that is the same on every member."""
    return hashlib.blake2b(msgspec.json.encode(parts), digest_size=10).hexdigest()


class _Paths(NamedTuple):
    """A set of paths: `stem` itself, and all paths that begin with `below`, unless that is None."""

    stem: str
    below: str | None
    ignore_case: bool = False


def overlap(first: RequestMatch, second: RequestMatch) -> bool:
    """Whether a request may match both. A regular expression is assumed to match every path with its literal prefix."""
    a, b = _paths(first.path), _paths(second.path)
    if a.ignore_case or b.ignore_case:
        a, b = (_Paths(paths.stem.lower(), paths.below and paths.below.lower()) for paths in (a, b))
    if a.stem != b.stem and not _contains(a, b.stem) and not _contains(b, a.stem):
        return False
    if first.method and second.method and first.method != second.method:
        return False
    return not any(
        left.name == right.name and left.kind == right.kind == "exact" and left.value != right.value
        for first_matches, second_matches in ((first.headers, second.headers), (first.query, second.query))
        for left in first_matches
        for right in second_matches
    )


def includes(outer: RequestMatch, inner: RequestMatch) -> bool:
    """Whether it is certain that every request that matches `inner` also matches `outer`."""
    if outer.path.kind not in ("prefix", "string") or outer.method or outer.headers or outer.query:
        return False
    wide, narrow = _paths(outer.path), _paths(inner.path)
    if outer.path.value == "/":
        return True
    return not narrow.ignore_case and _contains(wide, narrow.below or f"{narrow.stem}/")


def stem(match: PathMatch) -> str:
    """Return the text that every matching path begins with."""
    return _paths(match).stem


def _contains(paths: _Paths, path: str) -> bool:
    return paths.below is not None and path.startswith(paths.below)


@lru_cache(1 << 15)
def _paths(match: PathMatch) -> _Paths:
    if match.kind == "exact":
        return _Paths(match.value, None, match.ignore_case)
    if match.kind == "prefix":
        return _Paths(match.value, f"{match.value.rstrip('/')}/", match.ignore_case)
    if match.kind == "string":
        return _Paths(match.value, match.value, match.ignore_case)
    if idiom := PREFIX_IDIOM.fullmatch(match.value):
        return _Paths(idiom[1], f"{idiom[1]}/", match.ignore_case)
    prefix = literal_prefix(match.value)
    return _Paths(prefix, prefix, match.ignore_case)
