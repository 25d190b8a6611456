"""Decides which listeners a route attaches to, and with which host names."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.ingress.gateway.listeners import Labels, ListenerState, admits
from steersman_control.ingress.gateway.references import Problem
from steersman_control.ingress.gateway.views import AnyRoute, ParentReference, TCPRoute, UDPRoute
from steersman_control.ingress.rules import ALL

Owner = tuple[str, str]  # kind and "namespace/name" of a Gateway or ListenerSet


@dataclass(frozen=True, slots=True)
class RouteAttachment:
    """The result of attaching a route to one of its parents.

    Attributes:
        listeners: the listeners that the route attached to, each with the route's domains on that listener.
        problem: why the route could not attach, or None.
    """

    parent: ParentReference
    listeners: tuple[tuple[ListenerState, tuple[str, ...]], ...]
    problem: Problem | None = None


def attach(
    route: AnyRoute, owners: Mapping[Owner, Sequence[ListenerState]], labels: Labels
) -> Iterator[RouteAttachment]:
    """Attach a route to each of its parents that this controller serves, and record it in the listeners' `routes`."""
    for parent in route.spec.parent_refs:
        owner = parent.kind, f"{parent.namespace or route.namespace}/{parent.name}"
        if parent.group != GROUP or owner not in owners:
            continue
        try:
            listeners = tuple(_matching_listeners(route, parent, owners[owner], labels))
        except Problem as problem:
            yield RouteAttachment(parent, (), problem)
            continue
        for entry, _ in listeners:
            entry.routes.add(f"{route.KIND}/{route.key}")
        yield RouteAttachment(parent, listeners)


def _matching_listeners(
    route: AnyRoute, parent: ParentReference, entries: Iterable[ListenerState], labels: Labels
) -> list[tuple[ListenerState, tuple[str, ...]]]:
    """Return the parent's listeners that accept a route, each with its domains. Raises Problem if there are none."""
    selected = [
        entry
        for entry in entries
        if parent.section_name in ("", entry.listener.name) and parent.port in (0, entry.listener.port)
    ]
    if not selected:
        raise Problem(
            "NoMatchingParent",
            f"{parent.kind} {parent.name} has no listener that matches the sectionName and port of the parentRef",
        )
    allowed = [
        entry
        for entry in selected
        if route.KIND in entry.kinds
        and admits(entry.listener.allowed_routes.namespaces, route.namespace, entry.owner.namespace, labels)
    ]
    if not allowed:
        raise Problem("NotAllowedByListeners", f"no listener allows a {route.KIND} from namespace {route.namespace}")
    if isinstance(route, TCPRoute | UDPRoute):
        return [(entry, (ALL,)) for entry in allowed]
    listeners = [(entry, domains(entry.listener.hostname, route.spec.hostnames)) for entry in allowed]
    if not any(names for _, names in listeners):
        raise Problem("NoMatchingListenerHostname", "no listener matches any of the route's hostnames")
    return [(entry, names) for entry, names in listeners if names]


def domains(listener: str, hostnames: Sequence[str]) -> tuple[str, ...]:
    """Intersect a listener's hostname with a route's hostnames. Either may use wildcards.

    >>> domains("*.example", ("a.example", "b.other", "*.c.example"))
    ('a.example', '*.c.example')
    """
    if not listener or not hostnames:
        return tuple(hostnames) or (listener or ALL,)
    intersection = dict.fromkeys(name for host in hostnames if (name := _narrower(listener, host)))
    return tuple(intersection)


def _narrower(a: str, b: str) -> str:
    """Return the more specific of two hostnames, or "" if neither covers the other."""
    if a == b or (a.startswith("*.") and b.removeprefix("*").endswith(a[1:])):
        return b
    return a if b.startswith("*.") and a.removeprefix("*").endswith(b[1:]) else ""
