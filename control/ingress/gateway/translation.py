"""Translates all Gateway API objects into routing rules and ports, and computes the status of each object."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from control.ingress.claims import CERTIFICATE, PASSTHROUGH, ROUTE, Claim, Source
from control.ingress.gateway import gatewaystatus, isolation, portassignment, routes, services
from control.ingress.gateway.addresses import SHARED_ADDRESS, Addressing, OwnAddress, has_own_address
from control.ingress.gateway.attachment import Owner, RouteAttachment, attach
from control.ingress.gateway.isolation import ListenerDomains
from control.ingress.gateway.listeners import Labels, ListenerState, admits, by_gateway, examine, ordered
from control.ingress.gateway.portassignment import Assignment, Claims
from control.ingress.gateway.references import INVALID_BACKEND, Lookup, Problem, References, by_service
from control.ingress.gateway.statuses import CONTROLLER, Status, changed, class_status, policy_status, route_status
from control.ingress.gateway.views import (
    AnyRoute,
    BackendTLSPolicy,
    Gateway,
    GatewayClass,
    GatewayObject,
    GRPCRoute,
    HTTPRoute,
    ListenerSet,
    ReferenceGrant,
    TCPRoute,
    TLSRoute,
    UDPRoute,
)
from control.ingress.rules import ALL, TIE_BREAKERS, Rule, rank
from steersman.types.proxy import Backend, Chain, Port

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why an object's claims were refused, by "table/domain". `whole`: none of its claims was granted."""

    messages: Mapping[str, str]
    whole: bool


@dataclass(frozen=True, slots=True)
class GatewayInputs:
    """The input of a translation.

    Attributes:
        objects: those of the Gateway API, by their views.
        lookup: any other object by kind and "namespace/name".
        labels: of the namespaces.
        addressing: where the proxies are reached.
        claims: ports that Ingresses have, and what they carry.
        port_users: `Assignment.users` of the previous translation.
        refusals: what is not served of each object, by kind and key, because of another namespace's claims.
    """

    objects: Mapping[type[GatewayObject], Sequence[Any]]
    lookup: Lookup
    labels: Labels = field(default_factory=dict)
    addressing: Addressing = field(default_factory=Addressing)
    claims: Claims = field(default_factory=dict)
    port_users: Mapping[str, str] = field(default_factory=dict)
    refusals: Mapping[tuple[str, str], Refusal] = field(default_factory=dict)

    def all(self, kind: type[GatewayObject]) -> Sequence[Any]:
        """The objects of a kind, the older first."""
        return ordered(self.objects.get(kind, ()))


@dataclass(slots=True)
class Outcome:
    """The result of a translation.

    Attributes:
        tables: rules by the table that they belong to.
        statuses: those that are to be written, whole.
        claims: for the rules, and for the ports that have certificates or pass connections through.
        assignment: who has which port.
        gateways: those whose class exists, ours or not. A Gateway keeps its Service while its class is missing.
        own: the Gateways that get a Service for an address of their own, by key.
        isolated: the listeners of those Gateways, by table.
        sharing: Gateways whose routes also answer for others unasked, each with a message.
        listeners: all of them, also those that do not serve.
    """

    tables: dict[str, list[Rule]] = field(default_factory=dict)
    ports: list[Port] = field(default_factory=list)
    statuses: list[Status] = field(default_factory=list)
    claims: list[Claim] = field(default_factory=list)
    assignment: Assignment = field(default_factory=Assignment)
    gateways: Sequence[Gateway] = ()
    own: dict[str, OwnAddress] = field(default_factory=dict)
    isolated: dict[str, ListenerDomains] = field(default_factory=dict)
    sharing: list[tuple[Gateway, str]] = field(default_factory=list)
    listeners: list[ListenerState] = field(default_factory=list)


class Translator:
    """Remembers the rules of each route for as long as nothing changes that they were made from."""

    def __init__(self) -> None:
        self._rules: dict[str, _CachedRules] = {}

    def translate(self, world: GatewayInputs, now: str) -> Outcome:
        """Everything as it is now."""
        known_classes = {gateway_class.name for gateway_class in world.all(GatewayClass)}
        outcome = Outcome(gateways=[one for one in world.all(Gateway) if one.spec.gateway_class_name in known_classes])
        classes = {one.name for one in world.all(GatewayClass) if one.spec.controller_name == CONTROLLER}
        gateways = [one for one in outcome.gateways if one.spec.gateway_class_name in classes]
        grants = tuple(world.all(ReferenceGrant))
        references = References(world.lookup, grants, by_service(world.all(BackendTLSPolicy)))
        owners, sets = _owners(gateways, world, references)
        listeners = outcome.listeners = [entry for entries in owners.values() for entry in entries]
        outcome.assignment = portassignment.assign(
            listeners, world.claims, world.port_users, world.addressing.proxy_ports
        )
        outcome.isolated = isolation.by_table(listeners)
        outcome.own = {
            entry.gateway.key: entry.own
            for entry in listeners
            if entry.own is not None and gatewaystatus.refusal(entry.gateway) is None
        }
        users: dict[str, set[str]] = {}  # Service -> Gateways whose routes lead there
        of_classes = class_status(has_pool=world.addressing.has_pool)
        statuses: list[Status] = [(one, of_classes) for one in world.all(GatewayClass) if one.name in classes]
        kept = {}
        for kind in (HTTPRoute, GRPCRoute):
            for route in world.all(kind):
                attached = list(attach(route, owners, world.labels))
                key = f"{kind.KIND}/{route.key}"
                held = self._rules.get(key)
                try:
                    made = _cached_rules(held, route, references)
                except Exception:
                    log.exception("cannot translate %s: keeping its previous configuration", key)
                    if held is None:
                        continue
                    made = held
                kept[key] = made
                _place(route, attached, made.rules, references, outcome)
                for one, tables in services.attach(route, world.lookup, world.labels):
                    attached.append(one)
                    for table, port in tables.items():
                        outcome.tables.setdefault(table, []).extend(services.rules_of(route, made.rules.routes, port))
                _note_users(route, attached, users)
                statuses.append((route, _route_status(route, attached, made.rules, world)))
        self._rules = kept
        plain = _PassthroughRoutes(references, outcome)
        for plain_kind in (TLSRoute, TCPRoute, UDPRoute):
            for route in world.all(plain_kind):
                attached = list(attach(route, owners, world.labels))
                rules = plain.place(route, attached)
                _note_users(route, attached, users)
                statuses.append((route, _route_status(route, attached, rules, world)))
        for entry in listeners:
            _open_http(entry, world, outcome)
        statuses += _gateway_statuses(gateways, owners, world, references, outcome)
        statuses += [
            (one, gatewaystatus.set_status(owners.get(("ListenerSet", one.key)), problem)) for one, problem in sets
        ]
        statuses += [(one, policy_status(one, references, users)) for one in world.all(BackendTLSPolicy)]
        outcome.statuses = list(changed(statuses, now))
        return outcome


# --- routes ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _CachedRules:
    """A route's translated rules, and the objects that they depend on."""

    route: HTTPRoute | GRPCRoute
    context: tuple[Any, ...]
    seen: dict[tuple[str, str], Any]
    rules: routes.Rules


def _cached_rules(held: _CachedRules | None, route: HTTPRoute | GRPCRoute, references: References) -> _CachedRules:
    context = references.grants, references.policies
    fresh = held is not None and held.route is route and held.context == context
    if held is not None and fresh and all(references.lookup(*key) is value for key, value in held.seen.items()):
        return held
    seen: dict[tuple[str, str], Any] = {}

    def lookup(kind: str, key: str) -> Any:
        found = seen[kind, key] = references.lookup(kind, key)
        return found

    rules = routes.translate(route, References(lookup, *context, consumed=services.consumed(route)))
    return _CachedRules(route, context, seen, rules)


def _place(
    route: HTTPRoute | GRPCRoute,
    attached: Iterable[RouteAttachment],
    rules: routes.Rules,
    references: References,
    outcome: Outcome,
) -> None:
    """Put a route's rules into the tables of the listeners that it reaches, once in each."""
    places = {
        (entry.route_table, domain): entry
        for attachment in attached
        for entry, domains in attachment.listeners
        if entry.serves
        for domain in domains
        if entry.own is None or outcome.isolated[entry.route_table].listener_of(domain) == entry.domain
    }
    for (table, domain), entry in places.items():
        source = Source(route, entry.source.gateways)
        certificate = references.client_certificate(entry.gateway)
        members = outcome.tables.setdefault(table, [])
        for index, translated in enumerate(rules.routes):
            served = routes.at_port(translated, entry.scheme, entry.listener.port, same_host_too=entry.own is not None)
            if certificate and isinstance(certificate, str):
                served = replace(served, backends=routes.with_client_certificate(served.backends, certificate))
            place = rank(served.match, route.metadata.creation_timestamp, route.key, index)
            claim = Claim(source, ROUTE, (table,), domain, match=served.match, precedence=place[:TIE_BREAKERS])
            members.append(Rule(domain, served, place, route, claim))
            outcome.claims.append(claim)


def _route_status(
    route: AnyRoute, attached: Iterable[RouteAttachment], rules: routes.Rules, world: GatewayInputs
) -> dict[str, Any]:
    if (refusal := world.refusals.get((route.KIND, route.key))) is None:
        return route_status(attached, rules)
    problem = Problem("HostnameConflict", next(iter(refusal.messages.values())))
    return route_status(
        attached, routes.Rules(rules.routes, rules.unresolved, [problem, *rules.refused]), refusal.whole
    )


def _note_users(route: AnyRoute, attached: Iterable[RouteAttachment], users: dict[str, set[str]]) -> None:
    """Whose routes lead to which Services: the ancestors of policies about them."""
    gateways = {entry.gateway.key for one in attached for entry, _ in one.listeners}
    for ref in (ref for rule in route.spec.rules for ref in rule.backend_refs):
        if gateways:
            users.setdefault(f"{ref.namespace or route.namespace}/{ref.name}", set()).update(gateways)


class _PassthroughRoutes:
    """Routes for connections that are passed through: of several for one host name, the first is used."""

    def __init__(self, references: References, outcome: Outcome) -> None:
        self._references = references
        self._outcome = outcome

    def place(self, route: TLSRoute | TCPRoute | UDPRoute, attached: Iterable[RouteAttachment]) -> routes.Rules:
        found = routes.Rules()
        backends = []
        for ref in (ref for rule in route.spec.rules[:1] for ref in rule.backend_refs):
            try:
                backends.append(self._references.backend(ref, route.KIND, route.namespace))
            except Problem as problem:
                found.unresolved.append(problem)
                backends.append(replace(INVALID_BACKEND, weight=ref.weight))  # its share of the connections is closed
        weighted = [backend for backend in backends if backend.weight] or [INVALID_BACKEND]
        served = tuple(sorted(weighted, key=lambda backend: not backend.service))  # older agents use the first for UDP
        for one in attached:
            for entry, domains in one.listeners:
                if entry.serves:
                    self._open(route, entry, domains, served)
        return found

    def _open(
        self, route: AnyRoute, entry: ListenerState, domains: Iterable[str], backends: tuple[Backend, ...]
    ) -> None:
        certificate = self._references.client_certificate(entry.gateway)
        if certificate and isinstance(certificate, str):
            backends = routes.with_client_certificate(backends, certificate)
        for domain in domains:
            chain = Chain(
                name=f"{entry.owner.key}/{entry.listener.name}/{domain}",
                server_names=() if domain == ALL else (domain,),
                tls=entry.terminates,
                certificates=entry.certificates,
                backends=backends,
            )
            port = entry.port(chain)
            self._outcome.ports.append(port)
            self._outcome.claims.append(
                Claim(Source(route, entry.source.gateways), PASSTHROUGH, (entry.table,), domain, port)
            )


def _open_http(entry: ListenerState, world: GatewayInputs, outcome: Outcome) -> None:
    """Add the port of an HTTP or HTTPS listener. If its certificate was refused, its status says so."""
    listener = entry.listener
    if not entry.serves or not entry.carries_http:
        return
    names = (listener.hostname,) if listener.hostname and entry.terminates else ()
    chain = Chain(
        name=(listener.hostname or "unnamed") if entry.terminates else "plain",
        server_names=names,
        tls=entry.terminates,
        certificates=entry.certificates,
        table=entry.route_table,
        listener=entry.domain if entry.terminates and entry.own is not None else "",
        client_validation=entry.client_validation,
    )
    port = entry.port(chain)
    outcome.ports.append(port)
    if entry.terminates:
        outcome.claims.append(Claim(entry.source, CERTIFICATE, (entry.table,), entry.domain, port))
        refusal = world.refusals.get((entry.owner.KIND, entry.owner.key))
        if refusal is not None and (message := refusal.messages.get(f"{entry.table}/{entry.domain}")):
            entry.conflict = Problem("HostnameConflict", message)


# --- Gateways and ListenerSets --------------------------------------------------------------------------------------


def _gateway_statuses(
    gateways: Sequence[Gateway],
    owners: Mapping[Owner, Sequence[ListenerState]],
    world: GatewayInputs,
    references: References,
    outcome: Outcome,
) -> Iterator[Status]:
    """Also adds to `outcome.sharing`."""
    sharing = gatewaystatus.sharing_conditions(
        gateways, outcome.listeners, world.claims, has_pool=world.addressing.has_pool
    )
    serving_sets = {
        (entry.gateway.key, entry.owner.key)
        for entry in outcome.listeners
        if entry.owner is not entry.gateway and entry.serves
    }
    attached_sets = Counter(key for key, _ in serving_sets)
    for gateway in gateways:
        shares = sharing[gateway.key]
        is_intended = gateway.metadata.annotations.get(SHARED_ADDRESS) == "true"
        if shares["reason"] == gatewaystatus.ROUTES_SHARED and not is_intended:
            outcome.sharing.append((gateway, shares["message"]))
        entries, sets = owners["Gateway", gateway.key], attached_sets[gateway.key]
        yield gateway, gatewaystatus.gateway_status(gateway, entries, sets, world.addressing, references, shares)


def _owners(
    gateways: Iterable[Gateway], world: GatewayInputs, references: References
) -> tuple[dict[Owner, list[ListenerState]], list[tuple[ListenerSet, Problem | None]]]:
    """The listeners by owner, and the ListenerSets of our Gateways with why one may not have any."""
    owners: dict[Owner, list[ListenerState]] = {}
    found: list[tuple[ListenerSet, Problem | None]] = []
    by_parent: dict[str, list[ListenerSet]] = {}
    for key, one in by_gateway(world.all(ListenerSet)):
        by_parent.setdefault(key, []).append(one)
    for gateway in gateways:
        allowed = []
        for one in by_parent.get(gateway.key, ()):
            admitted = admits(gateway.spec.allowed_listeners.namespaces, one.namespace, gateway.namespace, world.labels)
            why = "the parent Gateway's allowedListeners do not allow ListenerSets from this namespace"
            found.append((one, None if admitted else Problem("NotAllowed", why)))
            if admitted:
                allowed.append(one)
        owners["Gateway", gateway.key] = []
        for one in allowed:
            owners["ListenerSet", one.key] = []
        own = OwnAddress(gateway) if has_own_address(gateway, world.addressing) else None
        for entry in examine(gateway, allowed, references, own):
            owners[entry.owner.KIND, entry.owner.key].append(entry)
    return owners, found
