"""Finds the ports of Ingresses and Gateways whose visitors go to a Service instead of the proxies. Pure.

A Service's packet rules come before any socket, so the proxies still listen on such a port, but get no visitors. A port
is judged at the addresses in the object's status, because those are published. A Service at other addresses does no harm.

An Ingress lists the port with an error in its status, and a listener is not `Programmed`. Both end with the conflict,
and their readers need no access to the Service. Neither names the Service. An event does, but only within its namespace.

A Service whose `externalIPs` name the nodes takes a port too. A `hostPort` or a program on a node causes no event, and
only `steer why` finds those.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from steersman.types import Service
from steersman.types.core import NodeAddress
from steersman.types.ingress import Ingress
from steersman_common.foreign.values import entry_points
from steersman_common.network.nodebalancer import PROXY_SERVICE, port_name
from steersman_common.network.serviceaddresses import Destination, external_destinations, node_aliases, with_aliases
from steersman_control.ingress.ingresses import HTTP_PORT, HTTPS_PORT
from steersman_control.ingress.nginx.values import PREFIX

PORT_TAKEN: Final = "PortTaken"  # the reason of the event, and of a listener's condition
STATUS_ERROR: Final = "steersman.io/PortTaken"  # the error of a port in an Ingress's status


class TakenPort(NamedTuple):
    """A port of the proxies that Services use.

    Attributes:
        services: the key of the Service at each address where the port is taken.
        is_partial: visitors of the other addresses still reach the proxies.
    """

    protocol: str
    number: int
    services: Mapping[str, str]
    is_partial: bool

    def status_message(self) -> str:
        where = "some of the addresses" if self.is_partial else "all addresses"
        return f"port {port_name(self.number, self.protocol)} is used by a Service, which gets the requests to {where}"

    def event_message(self, namespace: str) -> str:
        """Describe the conflict to the users of a namespace. Addresses are left out, so that new nodes cause no events."""
        user = "a Service in another namespace"
        remedy = "Ask an administrator, for whom steer why names that Service"
        for key in sorted(self.services.values()):
            if key.startswith(f"{namespace}/"):
                user = f"Service {key.partition('/')[2]}"
                remedy = "Give that Service another port, or stop exposing it"
                break
        return f"port {port_name(self.number, self.protocol)} is used by {user}, which gets the requests. {remedy}"


class PortUsers:
    """An index of the Services that clients outside the cluster can reach."""

    def __init__(self) -> None:
        self._by_service: dict[str, frozenset[Destination]] = {}
        self._by_destination: dict[Destination, set[str]] = {}
        self._aliases: Mapping[str, set[str]] = {}
        self._looked_up: set[Destination] = set()

    def update(self, key: str, service: Service | None) -> bool:
        """Note that a Service was written or deleted. Return whether that changes a result of this round."""
        old = self._by_service.pop(key, frozenset())
        new = frozenset(external_destinations(service) if service is not None and key != PROXY_SERVICE else ())
        if new:
            self._by_service[key] = new
        for destination in old - new:
            self._by_destination[destination].remove(key)
            if not self._by_destination[destination]:
                del self._by_destination[destination]
        for destination in new - old:
            self._by_destination.setdefault(destination, set()).add(key)
        return not self._looked_up.isdisjoint(old ^ new)

    def begin_round(self, nodes: Iterable[Sequence[NodeAddress]]) -> None:
        self._aliases = node_aliases(nodes)
        self._looked_up.clear()

    def taken(self, protocol: str, number: int, addresses: Sequence[str], own_service: str = "") -> TakenPort | None:
        """Return who uses a port at these addresses, or None if it is free. `own_service` leads to the proxies."""
        services = {}
        for address in addresses:
            destinations = with_aliases(Destination(address, protocol, number), self._aliases)
            self._looked_up.update(destinations)
            keys = {key for destination in destinations for key in self._by_destination.get(destination, ())}
            if others := keys - {own_service}:
                services[address] = min(others)
        return TakenPort(protocol, number, services, len(services) < len(addresses)) if services else None


def ports_used_by(ingress: Ingress) -> list[int]:
    """Return the ports that an Ingress's visitors need. With TLS, port 80 has the redirect and the ACME challenges."""
    annotations = ingress.metadata.annotations
    entries = entry_points(annotations)
    has_tls = bool(ingress.spec.tls) or annotations.get(f"{PREFIX}ssl-passthrough", "").lower() == "true"
    ports = []
    if entries.http:
        ports.append(HTTP_PORT)
    if entries.https and (has_tls or not entries.http):
        ports.append(HTTPS_PORT)
    return ports
