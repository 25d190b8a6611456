"""Routes that are attached to Services. They apply to requests between pods in the mesh.

Source: the Gateway API's GAMMA initiative (GEP-1294). Routes count for all clients of a Service, so they must be of its
namespace.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from control.ingress.gateway.attachment import RouteAttachment
from control.ingress.gateway.listeners import Labels
from control.ingress.gateway.references import Lookup, Problem
from control.ingress.gateway.views import GRPCRoute, HTTPRoute, ParentReference
from control.ingress.rules import ALL, Rule, rank
from steersman._shared import mesh
from steersman.types import Service
from steersman.types.proxy import Backend, Route


def attach(
    route: HTTPRoute | GRPCRoute, lookup: Lookup, labels: Labels
) -> Iterator[tuple[RouteAttachment, tuple[str, ...]]]:
    """The route at each Service that it names, and the tables that it belongs to there."""
    for parent in route.spec.parent_refs:
        if (parent.group, parent.kind) != ("", "Service"):
            continue
        try:
            yield RouteAttachment(parent, ()), tuple(_tables(route, parent, lookup, labels))
        except Problem as problem:
            yield RouteAttachment(parent, (), problem), ()


def _tables(route: HTTPRoute | GRPCRoute, parent: ParentReference, lookup: Lookup, labels: Labels) -> list[str]:
    """Raises Problem."""
    key = f"{parent.namespace or route.namespace}/{parent.name}"
    service: Service | None = lookup("Service", key)
    if service is None:
        raise Problem("NoMatchingParent", f"Service {key} not found")
    if service.namespace != route.namespace:
        raise Problem("NotAllowedByListeners", "a route must be in the same namespace as its parent Service")
    if not mesh.mode(service, labels.get(service.namespace, {})):
        raise Problem(
            "NotInMesh", f"the Service is not in the mesh: label it or its namespace {mesh.LABEL}={mesh.ENABLED}"
        )
    ports = [one.port for one in service.spec.ports if one.protocol == "TCP" and parent.port in (0, one.port)]
    if not ports:
        raise Problem("NoMatchingParent", f"Service {key} has no TCP port {parent.port}")
    return [mesh.table(key, port) for port in ports]


def rules_of(route: HTTPRoute | GRPCRoute, routes: list[Route]) -> Iterator[Rule]:
    """Its rules, for whatever name a client has for the Service."""
    for index, one in enumerate(routes):
        made = replace(one, backends=tuple(map(_as_the_client_speaks, one.backends)))
        yield Rule(ALL, made, rank(made.match, route.metadata.creation_timestamp, route.key, index), route)


def _as_the_client_speaks(backend: Backend) -> Backend:
    return replace(backend, protocol=backend.protocol or "client", near=True) if backend.service else backend
