"""Tracks which Services use each load balancer address, and which of them holds each port.

The status of a Service that shares its address lists the ports that it holds, and nodes serve no others. So a Service
that is edited to use another's port never receives that port's traffic.

Such a Service keeps its other ports, and gets an `AllocationFailed` event. If it has no other port, it loses the
address.

One node announces all the addresses that dual-stack Services connect. So Services with externalTrafficPolicy Local must
select the same pods even if only a chain of other Services connects their addresses.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product

from steersman.types import Service
from steersman.types.core import PortStatus
from steersman_common.network.holders import holders_first
from steersman_common.network.ipfamilies import canonical, family_of
from steersman_common.network.nodebalancer import port_name, reserved_web_ports


class Allocations:
    """The users of addresses and ports. `external` are the Services with `externalIPs`, whose ports are not free."""

    def __init__(self, load_balancers: Iterable[Service], external: Iterable[Service] = ()) -> None:
        self.by_address: dict[str, dict[str, Service]] = {}
        self._addresses: dict[str, set[str]] = {}  # by Service
        self._holders: dict[tuple[str, PortStatus], str] = {}
        seniority: dict[tuple[str, PortStatus, str], int | None] = {}
        # Without a list, a Service is served on all its ports, and nodes prefer the first Service by name.
        for service in sorted(load_balancers, key=lambda service: service.key):
            for entry in service.status.load_balancer.ingress:
                self.by_address.setdefault(entry.ip, {})[service.key] = service
                self._addresses.setdefault(service.key, set()).add(entry.ip)
                listed = set(entry.ports)
                for port in _ports(service):
                    seniority[entry.ip, port, service.key] = 0 if port in listed else None if listed else 1
        for address, port, key in holders_first(seniority, seniority.get):
            self._holders.setdefault((address, port), key)
        self._external: dict[str, list[Service]] = {}
        for service in external:
            for address in set(map(canonical, service.spec.external_ips)):
                self._external.setdefault(address, []).append(service)

    def add(self, address: str, service: Service) -> None:
        self.by_address.setdefault(address, {})[service.key] = service
        self._addresses.setdefault(service.key, set()).add(address)
        for port in _ports(service):
            self._holders.setdefault((address, port), service.key)

    def granted(self, address: str, service: Service) -> tuple[PortStatus, ...]:
        return tuple(port for port in _ports(service) if self._holders.get((address, port)) == service.key)

    def port_conflict(self, address: str, service: Service) -> str:
        """Name a port of the Service that another Service holds, or return ""."""
        for port in _ports(service):
            if (holder := self._holders.get((address, port), service.key)) != service.key:
                return f"{holder} already uses port {port.port}/{port.protocol} on {address}"
        return ""

    def conflict(self, address: str, service: Service) -> str:
        """Return why a Service cannot join an address's current users, or "" if it can."""
        if conflict := self.port_conflict(address, service):
            return conflict
        needed = _port_names(service).union(reserved_web_ports(service))
        for other in self._external.get(address, ()):
            if other.key != service.key and needed & _port_names(other):
                return f"{other.key} already uses the same port on {address}, through externalIPs"
        for key, other in self.by_address.get(address, {}).items():
            if key == service.key:
                continue
            if not _can_share(other, service):
                return (
                    f"{key} already uses {address}: with externalTrafficPolicy Local, Services can share an address "
                    "only if they select the same pods"
                )
        return self._indirect_conflict(address, service)

    def _indirect_conflict(self, address: str, service: Service) -> str:
        """Name two Local Services with different pods that one node would have to announce, or return ""."""
        joined = self._connected_local_services([address], service)
        if not joined:
            return ""
        # The address replaces any other of its family.
        kept = [other for other in self._addresses.get(service.key, ()) if family_of(other) is not family_of(address)]
        own = self._connected_local_services(kept, service)
        if service.spec.external_traffic_policy == "Local":
            own.append(service)
        for first, second in product(own, joined):
            if not _can_share(first, second):
                return (
                    f"with {address}, one node would announce both {first.key} and {second.key}, which have "
                    "externalTrafficPolicy Local and select different pods: use another address"
                )
        return ""

    def _connected_local_services(self, addresses: Iterable[str], excluded: Service) -> list[Service]:
        """Return the Local Services that are announced together with these addresses, if `excluded` did not exist."""
        found = set(addresses)
        unvisited = sorted(found)
        services: dict[str, Service] = {}
        while unvisited:
            for key, service in self.by_address.get(unvisited.pop(), {}).items():
                if key != excluded.key:
                    services[key] = service
                    unvisited += sorted(self._addresses[key] - found)
                    found |= self._addresses[key]
        return [service for service in services.values() if service.spec.external_traffic_policy == "Local"]


def _ports(service: Service) -> list[PortStatus]:
    return [PortStatus(port=port.port, protocol=port.protocol) for port in service.spec.ports]


def _port_names(service: Service) -> set[str]:
    return {port_name(port.port, port.protocol) for port in service.spec.ports}


def _can_share(service: Service, other: Service) -> bool:
    """Return whether one node can serve both Services. With the Local policy, they must select the same pods."""
    return "Local" not in (service.spec.external_traffic_policy, other.spec.external_traffic_policy) or (
        service.namespace == other.namespace and service.spec.selector == other.spec.selector
    )
