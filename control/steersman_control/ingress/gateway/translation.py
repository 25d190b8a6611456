"""Translates all Gateway API objects into routing rules and ports, and computes the status of each object."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from steersman.types.proxy import Backend, Chain, Port
from steersman_control.ingress.claims import CERTIFICATE, PASSTHROUGH, ROUTE, Claim, Source
from steersman_control.ingress.gateway import gatewaystatus, isolation, portassignment, routes, services, sharing
from steersman_control.ingress.gateway.addresses import Addressing, OwnAddress, has_own_address
from steersman_control.ingress.gateway.attachment import Owner, RouteAttachment, attach
from steersman_control.ingress.gateway.definitions import CONTROLLER, Schema
from steersman_control.ingress.gateway.isolation import ListenerDomains
from steersman_control.ingress.gateway.listeners import (
    Labels,
    ListenerState,
    admits,
    by_gateway,
    ordered,
    validate_listeners,
)
from steersman_control.ingress.gateway.portassignment import Assignment, Claims
from steersman_control.ingress.gateway.references import INVALID_BACKEND, Lookup, Problem, References, by_service
from steersman_control.ingress.gateway.statuses import Status, changed, class_status, policy_status, route_status
from steersman_control.ingress.gateway.views import (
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
from steersman_control.ingress.rules import ALL, TIE_BREAKERS, Rule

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
        objects: the Gateway API objects, by view class.
        lookup: returns any other object by kind and "namespace/name".
        labels: the labels of each namespace.
        addressing: the addresses at which the proxies are reachable.
        claims: the ports that Ingresses use, and their protocols.
        port_users: `Assignment.users` of the previous translation.
        refusals: each object's claims that conflict with another namespace's, by kind and key.
        held_listeners: `listeners.holds` of the previous translation, or None if that is not known.
        status_schemas: the schema of each kind's status in its installed definition.
    """

    objects: Mapping[type[GatewayObject], Sequence[Any]]
    lookup: Lookup
    labels: Labels = field(default_factory=dict)
    addressing: Addressing = field(default_factory=Addressing)
    claims: Claims = field(default_factory=dict)
    port_users: Mapping[str, str] = field(default_factory=dict)
    refusals: Mapping[tuple[str, str], Refusal] = field(default_factory=dict)
    held_listeners: frozenset[str] | None = None
    status_schemas: Mapping[type[GatewayObject], Schema] = field(default_factory=dict)

    def all(self, kind: type[GatewayObject]) -> Sequence[Any]:
        """Return the objects of a kind, oldest first."""
        return ordered(self.objects.get(kind, ()))


@dataclass(slots=True)
class Outcome:
    """The result of a translation.

    Attributes:
        tables: the rules of each route table.
        statuses: the complete statuses that need to be written.
        claims: the claims for the rules, certificates and passthrough domains.
        assignment: the users of each port.
        gateways: all Gateways whose class exists, including other controllers'. A Gateway keeps its Service while its
            class is missing.
        own: the Gateways that get a Service for an address of their own, by key.
        listener_domains: the domains of those Gateways' listeners, by route table.
        sharing: the Gateways that share routes with others without having opted in, each with a message.
        pending: why a Gateway may not use the shared address, by its key.
        listeners: all listeners, including those that do not serve.
        managed: the objects that this controller acts on.
    """

    tables: dict[str, list[Rule]] = field(default_factory=dict)
    ports: list[Port] = field(default_factory=list)
    statuses: list[Status] = field(default_factory=list)
    claims: list[Claim] = field(default_factory=list)
    assignment: Assignment = field(default_factory=Assignment)
    gateways: Sequence[Gateway] = ()
    own: dict[str, OwnAddress] = field(default_factory=dict)
    listener_domains: dict[str, ListenerDomains] = field(default_factory=dict)
    sharing: list[tuple[Gateway, str]] = field(default_factory=list)
    pending: dict[str, Problem] = field(default_factory=dict)
    listeners: list[ListenerState] = field(default_factory=list)
    managed: list[GatewayObject] = field(default_factory=list)


class Translator:
    """Translates Gateway API objects. Each route's rules are cached until the route or one of its dependencies changes."""

    def __init__(self) -> None:
        self._rules: dict[str, _CachedRules] = {}

    def translate(self, inputs: GatewayInputs, now: str) -> Outcome:
        known_classes = {gateway_class.name for gateway_class in inputs.all(GatewayClass)}
        outcome = Outcome(
            gateways=[gateway for gateway in inputs.all(Gateway) if gateway.spec.gateway_class_name in known_classes]
        )
        classes = {
            gateway_class.name
            for gateway_class in inputs.all(GatewayClass)
            if gateway_class.spec.controller_name == CONTROLLER
        }
        gateways = [gateway for gateway in outcome.gateways if gateway.spec.gateway_class_name in classes]
        grants = tuple(inputs.all(ReferenceGrant))
        references = References(inputs.lookup, grants, by_service(inputs.all(BackendTLSPolicy)))
        owners, sets = _owners(gateways, inputs, references)
        listeners = outcome.listeners = [entry for entries in owners.values() for entry in entries]
        if inputs.held_listeners is not None:
            http_routes = (route for kind in (HTTPRoute, GRPCRoute) for route in inputs.all(kind))
            attachments = ((route, parent) for route in http_routes for parent in attach(route, owners, inputs.labels))
            isolation.refuse_takeovers(listeners, inputs.held_listeners, attachments)
        outcome.pending = sharing.withhold(listeners, inputs.addressing)
        outcome.assignment = portassignment.assign(
            listeners, inputs.claims, inputs.port_users, inputs.addressing.proxy_ports
        )
        outcome.listener_domains = isolation.by_table(listeners)
        outcome.own = {
            entry.gateway.key: entry.own for entry in listeners if entry.own is not None and entry.withheld is None
        }
        gateways_by_service: dict[str, set[str]] = {}
        shared_class_status = class_status(has_pool=inputs.addressing.has_pool)
        statuses: list[Status] = [
            (gateway_class, shared_class_status)
            for gateway_class in inputs.all(GatewayClass)
            if gateway_class.name in classes
        ]
        # Translate the HTTP and gRPC routes, and attach them to listeners and to mesh Services.
        new_cache = {}
        for kind in (HTTPRoute, GRPCRoute):
            for route in inputs.all(kind):
                attached = list(attach(route, owners, inputs.labels))
                key = f"{kind.KIND}/{route.key}"
                cached = self._rules.get(key)
                try:
                    translated = _cached_rules(cached, route, references)
                except Exception:
                    log.exception("cannot translate %s: keeping its previous configuration", key)
                    if cached is None:
                        continue
                    translated = cached
                new_cache[key] = translated
                _add_rules(route, attached, translated.rules, references, outcome)
                for attachment, tables in services.attach(route, inputs.lookup, inputs.labels):
                    attached.append(attachment)
                    for table, port in tables.items():
                        outcome.tables.setdefault(table, []).extend(services.rules_of(route, translated.rules, port))
                _record_backend_gateways(route, attached, gateways_by_service)
                statuses.append((route, _route_status(route, attached, translated.rules, inputs)))
        self._rules = new_cache
        passthrough = _PassthroughRoutes(references, outcome)
        for passthrough_kind in (TLSRoute, TCPRoute, UDPRoute):
            for route in inputs.all(passthrough_kind):
                attached = list(attach(route, owners, inputs.labels))
                rules = passthrough.add(route, attached)
                _record_backend_gateways(route, attached, gateways_by_service)
                statuses.append((route, _route_status(route, attached, rules, inputs)))
        for entry in listeners:
            _open_http(entry, inputs, outcome)
            entry.taken = gatewaystatus.taken_port(entry, inputs.addressing, references)
        statuses += _gateway_statuses(gateways, owners, inputs, references, outcome)
        statuses += [
            (listener_set, gatewaystatus.set_status(owners.get(("ListenerSet", listener_set.key)), problem))
            for listener_set, problem in sets
        ]
        statuses += [
            (policy, policy_status(policy, references, gateways_by_service)) for policy in inputs.all(BackendTLSPolicy)
        ]
        outcome.statuses = list(changed(statuses, now, inputs.status_schemas))
        outcome.managed = [obj for obj, status in statuses if any(status.values()) or _has_no_target(obj)]
        return outcome


def _has_no_target(obj: GatewayObject) -> bool:
    """Return whether an object is a BackendTLSPolicy of version 1.0, which names its target in another field."""
    return isinstance(obj, BackendTLSPolicy) and not obj.spec.target_refs


# --- routes ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _CachedRules:
    """A route's translated rules, and the objects that they depend on."""

    route: HTTPRoute | GRPCRoute
    context: tuple[Any, ...]
    dependencies: dict[tuple[str, str], Any]
    rules: routes.Rules


def _cached_rules(cached: _CachedRules | None, route: HTTPRoute | GRPCRoute, references: References) -> _CachedRules:
    context = references.grants, references.policies
    fresh = cached is not None and cached.route is route and cached.context == context
    if (
        cached is not None
        and fresh
        and all(references.lookup(*key) is value for key, value in cached.dependencies.items())
    ):
        return cached
    dependencies: dict[tuple[str, str], Any] = {}

    def lookup(kind: str, key: str) -> Any:
        obj = dependencies[kind, key] = references.lookup(kind, key)
        return obj

    rules = routes.translate(route, References(lookup, *context, consumed=services.consumed(route)))
    return _CachedRules(route, context, dependencies, rules)


def _add_rules(
    route: HTTPRoute | GRPCRoute,
    attached: Iterable[RouteAttachment],
    rules: routes.Rules,
    references: References,
    outcome: Outcome,
) -> None:
    """Add a route's rules to the tables of its listeners, once for each table and domain."""
    listener_by_host = {
        (entry.route_table, domain): entry
        for attachment in attached
        for entry, domains in attachment.listeners
        if entry.serves
        for domain in domains
        if entry.own is None or outcome.listener_domains[entry.route_table].listener_of(domain) == entry.domain
    }
    for (table, domain), entry in listener_by_host.items():
        source = Source(route, entry.source.gateways)
        certificate = references.client_certificate(entry.gateway)
        table_rules = outcome.tables.setdefault(table, [])
        for index, translated in enumerate(rules.routes):
            served = routes.at_port(translated, entry.scheme, entry.listener.port, same_host_too=entry.own is not None)
            if certificate and isinstance(certificate, str):
                served = replace(served, backends=routes.with_client_certificate(served.backends, certificate))
            rule_rank = rules.rank(index, route)
            claim = Claim(
                source,
                ROUTE,
                (table,),
                domain,
                match=served.match,
                precedence=rule_rank[:TIE_BREAKERS],
                listener_table=entry.table,
            )
            table_rules.append(Rule(domain, served, rule_rank, route, claim))
            outcome.claims.append(claim)


def _route_status(
    route: AnyRoute, attached: Iterable[RouteAttachment], rules: routes.Rules, inputs: GatewayInputs
) -> dict[str, Any]:
    if (refusal := inputs.refusals.get((route.KIND, route.key))) is None:
        return route_status(attached, rules)
    problem = Problem("HostnameConflict", next(iter(refusal.messages.values())))
    return route_status(
        attached, routes.Rules(rules.routes, rules.unresolved, [problem, *rules.refused]), refusal.whole
    )


def _record_backend_gateways(
    route: AnyRoute, attached: Iterable[RouteAttachment], gateways_by_service: dict[str, set[str]]
) -> None:
    """Record the route's Gateways for each backend Service. They are the ancestors in a BackendTLSPolicy's status."""
    gateways = {entry.gateway.key for attachment in attached for entry, _ in attachment.listeners}
    for ref in (ref for rule in route.spec.rules for ref in rule.backend_refs):
        if gateways:
            gateways_by_service.setdefault(f"{ref.namespace or route.namespace}/{ref.name}", set()).update(gateways)


class _PassthroughRoutes:
    """Adds the ports for TLS, TCP and UDP routes. If several routes have the same hostname, the first wins."""

    def __init__(self, references: References, outcome: Outcome) -> None:
        self._references = references
        self._outcome = outcome

    def add(self, route: TLSRoute | TCPRoute | UDPRoute, attached: Iterable[RouteAttachment]) -> routes.Rules:
        result = routes.Rules(passthrough=True)
        if len(route.spec.rules) > 1:
            message = f"only the first rule of a {route.KIND} is used: move all backendRefs into that rule"
            result.refused.append(Problem("UnsupportedValue", message))
        backends = []
        for ref in (ref for rule in route.spec.rules[:1] for ref in rule.backend_refs):
            try:
                backends.append(self._references.backend(ref, route.KIND, route.namespace))
            except Problem as problem:
                result.unresolved.append(problem)
                # Connections that are assigned to this backend are closed.
                backends.append(replace(INVALID_BACKEND, weight=ref.weight))
        served = tuple(backend for backend in backends if backend.weight) or (INVALID_BACKEND,)
        for attachment in attached:
            for entry, domains in attachment.listeners:
                if entry.serves:
                    self._open(route, entry, domains, served)
        return result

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


def _open_http(entry: ListenerState, inputs: GatewayInputs, outcome: Outcome) -> None:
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
        refusal = inputs.refusals.get((entry.owner.KIND, entry.owner.key))
        if refusal is not None and (message := refusal.messages.get(f"{entry.table}/{entry.domain}")):
            entry.conflict = Problem("HostnameConflict", message)


# --- Gateways and ListenerSets --------------------------------------------------------------------------------------


def _gateway_statuses(
    gateways: Sequence[Gateway],
    owners: Mapping[Owner, Sequence[ListenerState]],
    inputs: GatewayInputs,
    references: References,
    outcome: Outcome,
) -> Iterator[Status]:
    """Yield each Gateway's status, and add to `outcome.sharing`."""
    conditions = gatewaystatus.sharing_conditions(
        gateways, outcome.listeners, inputs.claims, has_pool=inputs.addressing.has_pool
    )
    serving_sets = {
        (entry.gateway.key, entry.owner.key)
        for entry in outcome.listeners
        if entry.owner is not entry.gateway and entry.serves
    }
    attached_sets = Counter(key for key, _ in serving_sets)
    for gateway in gateways:
        sharing_condition = conditions[gateway.key]
        is_intended = sharing.has_chosen_sharing(gateway)
        if sharing_condition["reason"] == gatewaystatus.ROUTES_SHARED and not is_intended:
            outcome.sharing.append((gateway, sharing_condition["message"]))
        entries, sets = owners["Gateway", gateway.key], attached_sets[gateway.key]
        pending = outcome.pending.get(gateway.key)
        status = gatewaystatus.gateway_status(
            gateway, entries, sets, inputs.addressing, references, sharing_condition, pending
        )
        yield gateway, status


def _owners(
    gateways: Iterable[Gateway], inputs: GatewayInputs, references: References
) -> tuple[dict[Owner, list[ListenerState]], list[tuple[ListenerSet, Problem | None]]]:
    """Return the listeners by owner, and each of the Gateways' ListenerSets with the reason if it is not allowed."""
    owners: dict[Owner, list[ListenerState]] = {}
    listener_sets: list[tuple[ListenerSet, Problem | None]] = []
    by_parent: dict[str, list[ListenerSet]] = {}
    for key, listener_set in by_gateway(inputs.all(ListenerSet)):
        by_parent.setdefault(key, []).append(listener_set)
    for gateway in gateways:
        allowed = []
        for listener_set in by_parent.get(gateway.key, ()):
            admitted = admits(
                gateway.spec.allowed_listeners.namespaces, listener_set.namespace, gateway.namespace, inputs.labels
            )
            message = "the parent Gateway's allowedListeners do not allow ListenerSets from this namespace"
            listener_sets.append((listener_set, None if admitted else Problem("NotAllowed", message)))
            if admitted:
                allowed.append(listener_set)
        owners["Gateway", gateway.key] = []
        for listener_set in allowed:
            owners["ListenerSet", listener_set.key] = []
        own_address = OwnAddress(gateway) if has_own_address(gateway, inputs.addressing) else None
        for entry in validate_listeners(gateway, allowed, references, own_address, inputs.held_listeners or ()):
            owners[entry.owner.KIND, entry.owner.key].append(entry)
    return owners, listener_sets
