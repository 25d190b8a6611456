"""Routes that are attached to Services. They apply to requests between pods in the mesh.

Source: the Gateway API's GAMMA initiative (GEP-1294). A route in the Service's namespace applies to all clients. A consumer
route, in another namespace, replaces those routes for the clients in its own namespace.

Only HTTPRoutes and GRPCRoutes can be attached to a Service. A consumer route whose only parent is that Service needs no
ReferenceGrant to use it as a backend.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from steersman.types import Service
from steersman.types.proxy import Backend, Route
from steersman_common.network import mesh
from steersman_common.nodes.inspections import DEFAULT_PORTS
from steersman_control.ingress.gateway.attachment import RouteAttachment
from steersman_control.ingress.gateway.listeners import Labels
from steersman_control.ingress.gateway.references import Lookup, Problem
from steersman_control.ingress.gateway.routes import Rules, at_port
from steersman_control.ingress.gateway.views import GRPCRoute, HTTPRoute, ParentReference
from steersman_control.ingress.rules import ALL, Rule


def attach(
    route: HTTPRoute | GRPCRoute, lookup: Lookup, labels: Labels
) -> Iterator[tuple[RouteAttachment, dict[str, int]]]:
    """Yield the route's attachment to each parent Service, with the mesh tables that it belongs to and their ports."""
    for parent in route.spec.parent_refs:
        if (parent.group, parent.kind) != ("", "Service"):
            continue
        try:
            yield RouteAttachment(parent, ()), _tables(route, parent, lookup, labels)
        except Problem as problem:
            yield RouteAttachment(parent, (), problem), {}


def _tables(route: HTTPRoute | GRPCRoute, parent: ParentReference, lookup: Lookup, labels: Labels) -> dict[str, int]:
    """Return the parent Service's matching ports by mesh table. Raises Problem."""
    key = f"{parent.namespace or route.namespace}/{parent.name}"
    service: Service | None = lookup("Service", key)
    if service is None:
        raise Problem("NoMatchingParent", f"Service {key} not found")
    if not mesh.mode(service, labels.get(service.namespace, {})):
        raise Problem(
            "NotInMesh", f"the Service is not in the mesh: label it or its namespace {mesh.LABEL}={mesh.ENABLED}"
        )
    ports = [port.port for port in service.spec.ports if port.protocol == "TCP" and parent.port in (0, port.port)]
    if not ports:
        raise Problem("NoMatchingParent", f"Service {key} has no TCP port {parent.port}")
    consumer = route.namespace if service.namespace != route.namespace else ""
    return {mesh.table(key, port, consumer): port for port in ports}


def consumed(route: HTTPRoute | GRPCRoute) -> frozenset[str]:
    """Return the Service that a route may use as a backend without a ReferenceGrant: its parent, if it has only one."""
    parents = {
        (parent.group, parent.kind, f"{parent.namespace or route.namespace}/{parent.name}")
        for parent in route.spec.parent_refs
    }
    return frozenset(key for group, kind, key in parents if len(parents) == 1 and (group, kind) == ("", "Service"))


def rules_of(route: HTTPRoute | GRPCRoute, rules: Rules, port: int) -> Iterator[Rule]:
    """Yield a route's mesh rules. They match every host, because clients may use any name for the Service."""
    for index, translated in enumerate(rules.routes):
        mesh_route = replace(
            _with_redirect_port(translated, port),
            backends=tuple(map(_mesh_backend, translated.backends)),
            hold=0.0,  # the mesh has no gate
            monitor_paths=(),
        )
        yield Rule(ALL, mesh_route, rules.rank(index, route), route)


def _with_redirect_port(route: Route, port: int) -> Route:
    """Give a redirect that sets a scheme, but no host or port, the scheme's default port.

    The redirect would otherwise keep the Service's port. The mesh does not run the Lua script that could remove it.
    """
    redirect = route.redirect
    if (
        redirect is not None
        and redirect.scheme
        and not (redirect.host or redirect.port or port == DEFAULT_PORTS["http"])
    ):
        return replace(route, redirect=replace(redirect, port=DEFAULT_PORTS[redirect.scheme]))
    return at_port(route, "http", port)


def _mesh_backend(backend: Backend) -> Backend:
    return replace(backend, protocol=backend.protocol or "client", near=True) if backend.service else backend
