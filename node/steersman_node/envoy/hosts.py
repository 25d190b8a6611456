"""Builds Envoy's route tables from parts: the routes of one rule of one object.

Envoy accepts or rejects a whole table. `trials` finds the part that it rejects, and that part alone keeps its previous
routes, unless it has a new restriction. So a bad rule does not block other rules, even on the same host.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from msgspec.structs import replace

from steersman.types import ObjectMeta
from steersman.types.proxy import Backend, PathMatch, ProxyHost, RequestMatch, Route
from steersman_node.envoy import lookalikes, routes
from steersman_node.envoy.api import route_pb2
from steersman_node.envoy.holding import NO_PHASES, Phases
from steersman_node.envoy.resources import Resource, resource

STAND_IN: Final = " (stand-in)"  # the key suffix of a part that replaces a rejected part
# Envoy does not resolve a dot segment beside an encoded slash or with a parameter, but a backend may: /open/..%2Fadmin
# and /open/..;/admin are /admin there.
HIDDEN_DOT_SEGMENT: Final = Route(
    name="hidden-dot-segment",
    match=RequestMatch(path=PathMatch(value=r"(?i).*(%2f\.\.?(/.*)?|(/|%2f)\.\.?(%2f|;).*)", kind="regex")),
    status=400,
)


@dataclass(frozen=True, eq=False)
class Part:
    """The routes of one rule, and their backends. `encoded` has each route as its own serialized virtual host."""

    domain: str
    routes: tuple[Route, ...]
    backends: tuple[Backend, ...]
    encoded: tuple[bytes, ...]
    phases: Phases

    @cached_property
    def restricts_access(self) -> bool:
        return any(route.restricts_access for route in self.routes)

    def may_stand_for(self, newer: Part) -> bool:
        """Whether this version of a rule may stay while Envoy has not accepted a newer one."""
        own = {route.restrictions for route in self.routes}
        return all(route.restrictions in own for route in newer.routes if route.restricts_access)

    @cached_property
    def stand_in(self) -> Part:
        """A replacement that returns 503 for this part's requests.

        Otherwise they would match a wider rule, which may be unprotected.
        """
        return part(self.domain, tuple(route.closed() for route in self.routes))


def part_key(host: ProxyHost, route: Route) -> str:
    """Return the name of a route's part, as events print it."""
    return f"path {route.match.path.value} of {route.name} on {host.key}"


def split(host: ProxyHost) -> dict[str, tuple[Route, ...]]:
    """Return a host's routes by the key of their part."""
    by_part: dict[str, list[Route]] = {}
    for route in host.routes:
        by_part.setdefault(part_key(host, route), []).append(route)
    return {key: tuple(members) for key, members in by_part.items()}


def part(domain: str, members: tuple[Route, ...], phases: Phases = NO_PHASES) -> Part:
    backends = dict.fromkeys(backend for route in members for backend in routes.backends_of(route))
    return Part(domain, members, tuple(backends), tuple(_encode(domain, route, phases) for route in members), phases)


def _encode(domain: str, route: Route, phases: Phases) -> bytes:
    virtual_host = routes.virtual_host(ProxyHost(metadata=ObjectMeta(name=domain), routes=(route,)), phases)
    return route_pb2.VirtualHost(routes=virtual_host.routes).SerializeToString(deterministic=True)


def merge(host: ProxyHost, parts: Mapping[str, Part]) -> bytes:
    """Return an encoded table with one host. Without any part the host returns 404, and not the routes of a wildcard."""
    guarded = len(parts) > 1 and any(chosen.restricts_access for chosen in parts.values())
    virtual_host = routes.virtual_host(replace(host, routes=(HIDDEN_DOT_SEGMENT,) if guarded else ()))
    if settings := lookalikes.filter_settings(lookalikes.checked_by(host.routes)):
        virtual_host.typed_per_filter_config[lookalikes.FILTER].CopyFrom(settings)
    virtual_host.MergeFromString(b"".join(_in_order(host, parts)))
    return route_pb2.RouteConfiguration(virtual_hosts=[virtual_host]).SerializeToString(deterministic=True)


def _in_order(host: ProxyHost, parts: Mapping[str, Part]) -> Iterator[bytes]:
    """The parts' routes in the host's order. Outdated routes that have no place in it come last."""
    unplaced = {
        (key, route.match): encoded
        for key, chosen in parts.items()
        for route, encoded in zip(reversed(chosen.routes), reversed(chosen.encoded), strict=True)
    }
    for host_route in host.routes:
        yield unplaced.pop((part_key(host, host_route), host_route.match), b"")
    yield from reversed(unplaced.values())


def table(name: str, bodies: Iterable[bytes]) -> Resource:
    """Return a table of the hosts that `merge` encoded."""
    return resource(route_pb2.RouteConfiguration(name=name, ignore_port_in_host_matching=True), b"".join(bodies))
