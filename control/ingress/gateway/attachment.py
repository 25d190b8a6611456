"""Decides which listeners a route attaches to, and with which host names."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from control.ingress.gateway.listeners import Labels, ListenerState, admits
from control.ingress.gateway.references import Problem
from control.ingress.gateway.views import GROUP, AnyRoute, ParentReference, TCPRoute, UDPRoute
from control.ingress.rules import ALL

Owner = tuple[str, str]  # kind and "namespace/name" of a Gateway or ListenerSet


@dataclass(frozen=True, slots=True)
class RouteAttachment:
    """A route at one of its parents.

    Attributes:
        listeners: those that it reaches, with the domains that it is for there.
        problem: why it reaches none.
    """

    parent: ParentReference
    listeners: tuple[tuple[ListenerState, tuple[str, ...]], ...]
    problem: Problem | None = None


def attach(
    route: AnyRoute, owners: Mapping[Owner, Sequence[ListenerState]], labels: Labels
) -> Iterator[RouteAttachment]:
    """The route at each parent that is ours; the listeners count it."""
    for parent in route.spec.parent_refs:
        owner = parent.kind, f"{parent.namespace or route.namespace}/{parent.name}"
        if parent.group != GROUP or owner not in owners:
            continue
        try:
            found = tuple(_reached(route, parent, owners[owner], labels))
        except Problem as problem:
            yield RouteAttachment(parent, (), problem)
            continue
        for entry, _ in found:
            entry.routes.add(f"{route.KIND}/{route.key}")
        yield RouteAttachment(parent, found)


def _reached(
    route: AnyRoute, parent: ParentReference, entries: Iterable[ListenerState], labels: Labels
) -> list[tuple[ListenerState, tuple[str, ...]]]:
    """Raises Problem."""
    named = [
        entry
        for entry in entries
        if parent.section_name in ("", entry.listener.name) and parent.port in (0, entry.listener.port)
    ]
    if not named:
        raise Problem(
            "NoMatchingParent",
            f"{parent.kind} {parent.name} has no listener that matches the sectionName and port of the parentRef",
        )
    allowed = [
        entry
        for entry in named
        if route.KIND in entry.kinds
        and admits(entry.listener.allowed_routes.namespaces, route.namespace, entry.owner.namespace, labels)
    ]
    if not allowed:
        raise Problem("NotAllowedByListeners", f"no listener allows a {route.KIND} from namespace {route.namespace}")
    if isinstance(route, TCPRoute | UDPRoute):
        return [(entry, (ALL,)) for entry in allowed]
    found = [(entry, domains(entry.listener.hostname, route.spec.hostnames)) for entry in allowed]
    if not any(names for _, names in found):
        raise Problem("NoMatchingListenerHostname", "no listener matches any of the route's hostnames")
    return [(entry, names) for entry, names in found if names]


def domains(listener: str, hostnames: Sequence[str]) -> tuple[str, ...]:
    """What both a listener and a route are for; of a name and a wildcard that covers it, the name.

    >>> domains("*.example", ("a.example", "b.other", "*.c.example"))
    ('a.example', '*.c.example')
    """
    if not listener or not hostnames:
        return tuple(hostnames) or (listener or ALL,)
    found = dict.fromkeys(name for host in hostnames if (name := _narrower(listener, host)))
    return tuple(found)


def _narrower(a: str, b: str) -> str:
    """The one of two host names that the other covers; "": neither does."""
    if a == b or (a.startswith("*.") and b.removeprefix("*").endswith(a[1:])):
        return b
    return a if b.startswith("*.") and a.removeprefix("*").endswith(b[1:]) else ""
