"""Listener isolation: a request belongs to the listener whose hostname matches best, and gets only that listener's routes.

It applies to Gateways with their own address. The shared tables have the routes of many Gateways and of Ingresses.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from steersman.types.proxy import LISTENER_HEADER, RequestMatch, Route, TextMatch
from steersman_control.ingress.claims import Source
from steersman_control.ingress.gateway.attachment import RouteAttachment
from steersman_control.ingress.gateway.listeners import ListenerState
from steersman_control.ingress.gateway.references import Problem
from steersman_control.ingress.gateway.views import AnyRoute
from steersman_control.ingress.rules import covering


@dataclass(slots=True)
class ListenerDomains:
    """The domains of the listeners on one port."""

    tls: bool
    domains: set[str] = field(default_factory=set)

    def listener_of(self, domain: str) -> str | None:
        """Return the domain of the listener that a domain's requests belong to."""
        return next((name for name in covering(domain) if name in self.domains), None)

    def guard(self, domain: str) -> tuple[Route, ...]:
        """Return a 421 route for requests on another listener's TLS connection. Clients then open a new connection."""
        listener = self.listener_of(domain)
        if not self.tls or listener is None or len(self.domains) == 1:
            return ()
        other_listener = TextMatch(name=LISTENER_HEADER, value=listener, inverted=True)
        return (Route(name="misdirected-request", match=RequestMatch(headers=(other_listener,)), status=421),)


def by_table(listeners: Iterable[ListenerState]) -> dict[str, ListenerDomains]:
    tables: dict[str, ListenerDomains] = {}
    for entry in listeners:
        if entry.own is not None and entry.serves and entry.carries_http:
            tables.setdefault(entry.route_table, ListenerDomains(entry.terminates)).domains.add(entry.domain)
    return tables


def refuse_takeovers(
    listeners: Sequence[ListenerState], held: Collection[str], routes: Iterable[tuple[AnyRoute, RouteAttachment]]
) -> None:
    """Refuse each new listener of a ListenerSet that would take a host from another namespace's route."""
    new: dict[tuple[str, str], ListenerState] = {}
    established = []
    for entry in listeners:
        if entry.owner is entry.gateway or entry.hold_key in held:
            established.append(entry)
        elif entry.own is not None and entry.conflict is None:
            new[entry.route_table, entry.domain] = entry
    tables = by_table(established)
    if not new:
        return
    for route, attachment in routes:
        for entry, domains in attachment.listeners:
            table = tables.get(entry.route_table)
            for domain in (domain for domain in domains if table and table.listener_of(domain) == entry.domain):
                for narrower in takewhile(entry.domain.__ne__, covering(domain)):
                    rival = new.get((entry.route_table, narrower))
                    if rival is not None and not Source(route, entry.source.gateways).trusts(rival.source):
                        message = f"a route in namespace {route.namespace} already uses {domain} on this port"
                        rival.conflict = Problem("HostnameConflict", message)
