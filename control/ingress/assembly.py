"""Joins the translations of all Ingresses and Gateway API objects, without the claims that were refused. Pure.

A claim is an object's request for a route, certificate or TLS passthrough on a shared host (see `claims`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from msgspec.structs import replace as changed

from control.ingress import ingresses, rules
from control.ingress.gateway.isolation import ListenerDomains
from control.ingress.gateway.translation import Outcome
from control.ingress.ingresses import TranslatedIngress
from control.ingress.ownership import Ownership
from control.ingress.ports import merged
from steersman.types.proxy import ClientSettings, Port, Route
from steersman_common.network import mesh

Tables = dict[str, list[rules.Rule]]


def join(
    translated: Sequence[TranslatedIngress],
    gateways: Outcome,
    ownership: Ownership,
    default_certificate: str = "",
) -> tuple[Tables, tuple[Port, ...]]:
    """Return the rules of each table, and the ports. `translated` must be sorted oldest first."""
    if ownership.conflicts:
        translated = [_keep_granted(ingress, ownership) for ingress in translated]
    tables, ingress_ports = ingresses.join(translated, default_certificate)
    for name, table_rules in gateways.tables.items():
        tables.setdefault(name, []).extend(rule for rule in table_rules if ownership.serves(rule.claim))
    tables |= {name: [] for name in gateways.isolated if name not in tables}
    taken = ports_taken_from_ingresses(gateways)
    ports = [port for port in ingress_ports if port.number not in taken]
    return tables, merged([*ports, *filter(ownership.serves, gateways.ports)])


def with_client_settings(ports: Iterable[Port], clients: ClientSettings) -> tuple[Port, ...]:
    """Apply the global client settings to ports 80 and 443, whether Ingresses or Gateways use them."""
    return tuple(
        changed(port, clients=clients) if port.public_number in ingresses.PORTS and port.protocol == "TCP" else port
        for port in ports
    )


def ports_taken_from_ingresses(gateways: Outcome) -> list[int]:
    """Return the Ingress ports (80 and 443) that a Gateway uses for another protocol."""
    return [
        number
        for number, protocol in ingresses.PORTS.items()
        if gateways.assignment.users.get(f"TCP/{number}", protocol) != protocol
    ]


def hosts(
    tables: Mapping[str, list[rules.Rule]],
    ownership: Ownership,
    reserved: Iterable[str],
    isolated: Mapping[str, ListenerDomains],
) -> dict[str, tuple[Route, ...]]:
    """Return each host's routes, by "table/domain".

    Reserved hosts, listeners' hosts and contested hosts of the other protocol are included even without rules.
    """

    def inherits(table: str, domain: str, rule: rules.Rule) -> bool:
        listeners = isolated.get(table)
        if listeners is not None and listeners.listener_of(domain) != listeners.listener_of(rule.domain):
            return False
        return rule.claim is None or ownership.inherits(table, domain, rule.claim)

    by_key = {}
    for name, table_rules in tables.items():
        listeners = isolated.get(name)
        required_domains = [] if mesh.is_table(name) else [*reserved, *ownership.unserved_domains(name)]
        if listeners is not None:
            required_domains += listeners.domains
        for domain, routes in rules.table(table_rules, partial(inherits, name), required_domains).items():
            by_key[f"{name}/{domain}"] = routes if listeners is None else (*listeners.guard(domain), *routes)
    return by_key


def _keep_granted(ingress: TranslatedIngress, ownership: Ownership) -> TranslatedIngress:
    return replace(
        ingress,
        routes=tuple(route for route in ingress.routes if ownership.serves(route.rule.claim)),
        certificates=tuple(filter(ownership.serves, ingress.certificates)),
        passed=tuple(filter(ownership.serves, ingress.passed)),
    )
