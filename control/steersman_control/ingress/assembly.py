"""Combines the translated Ingresses and Gateway API objects into the proxies' configuration. Pure.

The configuration has ports and route tables. A route table belongs to one HTTP or HTTPS port, as in "https-443", and
lists the routes of each domain that is served there. Building it takes two steps:

1. `combine` collects the routing rules and ports of all objects. If namespaces compete for a host, `Ownership` has
   decided between them, and the losers' routes, certificates and TLS passthroughs are left out.
2. `routes_by_host` sorts each domain's rules, and adds those of the wildcards that cover the domain.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

import msgspec

from steersman.types.proxy import ClientSettings, Port, Route
from steersman_common.network import mesh
from steersman_control.ingress import ingresses, joining, restrictions, rules
from steersman_control.ingress.gateway.isolation import ListenerDomains
from steersman_control.ingress.gateway.translation import Outcome
from steersman_control.ingress.ingresses import TranslatedIngress
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.ports import merged


class Combined(NamedTuple):
    """The routing rules of each route table, by the table's name, and the ports that the proxies open."""

    route_tables: dict[str, list[rules.Rule]]
    ports: tuple[Port, ...]


def combine(
    translated: Sequence[TranslatedIngress],
    gateways: Outcome,
    ownership: Ownership,
    default_certificate: str = "",
    awaited_secrets: Collection[str] = (),
) -> Combined:
    """Combine everything that `ownership` allows. `translated` must be sorted oldest first."""
    route_tables, ingress_ports = joining.join(granted(translated, ownership), default_certificate, awaited_secrets)

    for table_name, gateway_rules in gateways.tables.items():
        allowed_rules = [rule for rule in gateway_rules if ownership.serves(rule.claim)]
        route_tables.setdefault(table_name, []).extend(allowed_rules)
    if ownership.conflicts:
        of_ingresses = [route for ingress in translated if ingress.canary is None for route in ingress.routes]
        for table_name, table_rules in route_tables.items():
            requested = [route.rule for route in of_ingresses if table_name in route.tables]
            requested += gateways.tables.get(table_name, ())
            refused = [rule for rule in requested if not ownership.serves(rule.claim)]
            table_rules.extend(list(restrictions.guards(refused, table_rules)))
    for table_name in gateways.listener_domains:
        route_tables.setdefault(table_name, [])  # a listener without routes must still answer, with 404

    taken = ports_taken_from_ingresses(gateways)
    ports = [port for port in ingress_ports if port.number not in taken]
    ports += [port for port in gateways.ports if ownership.serves(port)]
    return Combined(route_tables, merged(ports))


def granted(translated: Sequence[TranslatedIngress], ownership: Ownership) -> Sequence[TranslatedIngress]:
    """Return the translations without the parts that another namespace has."""
    return [_without_refused_parts(ingress, ownership) for ingress in translated] if ownership.conflicts else translated


def _without_refused_parts(ingress: TranslatedIngress, ownership: Ownership) -> TranslatedIngress:
    return dataclasses.replace(
        ingress,
        routes=tuple(route for route in ingress.routes if ownership.serves(route.rule.claim)),
        certificates=tuple(filter(ownership.serves, ingress.certificates)),
        passthroughs=tuple(filter(ownership.serves, ingress.passthroughs)),
    )


def ports_taken_from_ingresses(gateways: Outcome) -> list[int]:
    """Return the Ingress ports (80 and 443) that a Gateway uses for another protocol."""
    taken = []
    for number, ingress_protocol in ingresses.PORTS.items():
        gateway_protocol = gateways.assignment.users.get(f"TCP/{number}")
        if gateway_protocol not in (None, ingress_protocol):
            taken.append(number)
    return taken


def with_client_settings(ports: Iterable[Port], clients: ClientSettings) -> tuple[Port, ...]:
    """Apply the global client settings to ports 80 and 443, whether Ingresses or Gateways use them."""
    result = []
    for port in ports:
        is_web_port = port.public_number in ingresses.PORTS and port.protocol == "TCP"
        result.append(msgspec.structs.replace(port, clients=clients) if is_web_port else port)
    return tuple(result)


def routes_by_host(
    route_tables: Mapping[str, list[rules.Rule]],
    ownership: Ownership,
    reserved_domains: Iterable[str],
    listener_domains: Mapping[str, ListenerDomains],
) -> dict[str, tuple[Route, ...]]:
    """Return each host's routes in matching order, by a key such as "https-443/shop.example".

    A domain without an entry would be served by any wildcard. So these domains get an entry even without rules: those
    that an administrator has reserved, those that are served only with the other of HTTP and HTTPS, and listeners'.

    Args:
        route_tables: the result of `combine`.
        ownership: decides which wildcards may serve a domain.
        reserved_domains: the domains that an administrator has reserved for namespaces.
        listener_domains: the listeners' domains, for the route tables of Gateways with their own address.
    """
    hosts = {}
    for table_name, table_rules in route_tables.items():
        listeners = listener_domains.get(table_name)
        required_domains = []
        if not mesh.is_table(table_name):
            required_domains += [*reserved_domains, *ownership.unserved_domains(table_name)]
        if listeners is not None:
            required_domains += listeners.domains
        may_fall_back = partial(_may_fall_back, ownership, table_name, listeners)
        for domain, routes in rules.table(table_rules, may_fall_back, required_domains).items():
            misdirected = listeners.guard(domain) if listeners is not None else ()
            hosts[f"{table_name}/{domain}"] = misdirected + routes
    return hosts


def _may_fall_back(
    ownership: Ownership, table_name: str, listeners: ListenerDomains | None, domain: str, wildcard_rule: rules.Rule
) -> bool:
    """Return whether a wildcard's rule serves the requests that none of a domain's own rules match."""
    if listeners is not None and listeners.listener_of(domain) != listeners.listener_of(wildcard_rule.domain):
        return False
    return wildcard_rule.claim is None or ownership.inherits(table_name, domain, wildcard_rule.claim)
