"""Builds Envoy's route tables from parts: the routes that one namespace has on one host.

Envoy accepts or rejects a whole table. `trials` finds the part that it rejects, and that part alone keeps its previous
routes. So a bad route holds back neither other hosts nor other namespaces on the same host.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from node.envoy import routes
from node.envoy.api import core_pb2, route_pb2
from node.envoy.resources import Resource, resource
from steersman._shared import mesh
from steersman.types.proxy import Backend, ProxyHost, Route

FORWARDED: Final = {  # headers sent to backends besides X-Forwarded-For and -Proto, as ingress-nginx does
    "X-Real-IP": "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
    "X-Forwarded-Host": "%REQ(:AUTHORITY)%",
    "X-Forwarded-Port": "%DOWNSTREAM_LOCAL_PORT%",
}


@dataclass(frozen=True, slots=True, eq=False)
class Part:
    """One namespace's routes on a host, their backends, and an encoded table that has only these routes."""

    routes: tuple[Route, ...]
    backends: tuple[Backend, ...]
    body: bytes


def part_key(host: ProxyHost, route: Route) -> str:
    """The name of a route's part, as events print it."""
    return f"{host.key} in namespace {route.name.partition('/')[2].partition('/')[0]}"


def split(host: ProxyHost) -> dict[str, tuple[Route, ...]]:
    """A host's routes by the key of their part."""
    by_part: dict[str, list[Route]] = {}
    for route in host.routes:
        by_part.setdefault(part_key(host, route), []).append(route)
    return {key: tuple(members) for key, members in by_part.items()}


def part(host: ProxyHost, members: tuple[Route, ...]) -> Part:
    backends = dict.fromkeys(backend for route in members for backend in routes.backends_of(route))
    return Part(members, tuple(backends), _encode(host, members))


def merge(host: ProxyHost, parts: Mapping[str, Part]) -> bytes:
    """An encoded table with one host. Without any part the host returns 404, and not the routes of a wildcard."""
    if len(parts) == 1:
        return next(iter(parts.values())).body
    return _encode(host, _in_order(host, parts))


def _in_order(host: ProxyHost, parts: Mapping[str, Part]) -> Iterator[Route]:
    """The parts' routes in the host's order. Outdated routes that have no place in it come last."""
    unplaced = {(key, route.match): route for key, chosen in parts.items() for route in reversed(chosen.routes)}
    for wanted in host.routes:
        if (route := unplaced.pop((part_key(host, wanted), wanted.match), None)) is not None:
            yield route
    yield from reversed(unplaced.values())


def _encode(host: ProxyHost, members: Iterable[Route]) -> bytes:
    virtual_host = routes.virtual_host(replace(host, routes=tuple(members)))
    return route_pb2.RouteConfiguration(virtual_hosts=[virtual_host]).SerializeToString(deterministic=True)


def table(name: str, bodies: Iterable[bytes]) -> Resource:
    """A table of the hosts that `merge` encoded."""
    option = core_pb2.HeaderValueOption
    configuration = route_pb2.RouteConfiguration(name=name, ignore_port_in_host_matching=True)
    for key, value in FORWARDED.items() if not mesh.is_table(name) else ():
        header = core_pb2.HeaderValue(key=key, value=value)
        configuration.request_headers_to_add.add(header=header, append_action=option.OVERWRITE_IF_EXISTS_OR_ADD)
    return resource(configuration, b"".join(bodies))
