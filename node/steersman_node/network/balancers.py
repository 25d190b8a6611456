"""Decides which ports of LoadBalancer Services this node serves at its own addresses.

The leader assigns the ports (`steersman_common.network.nodebalancer`). The host's own programs and the pods' host ports take
precedence. Their ports are checked before a rule is written, and every few seconds after that.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Final

from steersman.clock import Clock
from steersman.types import Service
from steersman.types.core import LoadBalancerIngress
from steersman_common.kubelet.admission import ports_of
from steersman_common.network.ingressproxy import USER as ENVOY_USER
from steersman_common.network.nodebalancer import condition_of, format_ports, port_name
from steersman_common.network.publishedports import is_published_ports
from steersman_net.view import NodeEndpoint
from steersman_node.checks import ports as sockets
from steersman_node.host.isolation import Sleep, in_thread
from steersman_node.host.listeners import Listener
from steersman_node.state.assignments import Assignments

log = logging.getLogger(__name__)

LOCALHOST: Final = "127.0.0.1"
CHECK_EVERY_S: Final = 2.0
RESTART_GRACE_S: Final = 10.0  # a port stays with a program that was seen this recently, because it may be restarting


class NodeBalancers:
    """Tracks the LoadBalancer ports that this node can serve. It calls `changed` when `ports_in_use` changes.

    Attributes:
        ports_in_use: the ports that Services ask for and that the host uses, such as "80/TCP".
    """

    def __init__(
        self,
        addresses: Iterable[str],
        assignments: Assignments,
        changed: Callable[[], None],
        clock: Clock,
        sleep: Sleep,
    ) -> None:
        self.ports_in_use: frozenset[str] = frozenset()
        self.addresses = frozenset(filter(None, addresses))
        self._assignments = assignments
        self._changed = changed
        self._clock = clock
        self._sleep = sleep
        self._checked: frozenset[tuple[int, str]] = frozenset()
        self._last_seen: dict[str, float] = {}
        self._used_on_localhost: frozenset[str] = frozenset()  # by any program that listens there
        self._last_seen_on_localhost: dict[str, float] = {}
        self._checking = asyncio.Lock()

    async def endpoints(self) -> dict[str, frozenset[NodeEndpoint]]:
        """Where this node serves each Service, by the Service's key."""
        while not self._requested_ports() <= self._checked:
            await self._check()
        return {service.key: served for service in self._services() if (served := self._endpoints_of(service))}

    async def run(self) -> None:
        """Notice programs that start or stop listening, until cancelled."""
        while True:
            await self._sleep(CHECK_EVERY_S)
            await self._check()

    def _services(self) -> list[Service]:
        services: Iterable[Service] = self._assignments.objects["Service"].values()
        return [service for service in services if service.spec.type == "LoadBalancer" and condition_of(service)]

    def _requested_ports(self) -> frozenset[tuple[int, str]]:
        return frozenset((port.port, port.protocol) for service in self._services() for port in service.spec.ports)

    def _endpoints_of(self, service: Service) -> frozenset[NodeEndpoint]:
        entries = service.status.load_balancer.ingress
        own_ports = self._free_ports(entry for entry in entries if entry.ip in self.addresses)
        endpoints = {NodeEndpoint(address, *port) for port in own_ports for address in self.addresses}
        is_local = service.spec.external_traffic_policy == "Local"
        if not (is_published_ports(service) and is_local) or service.spec.load_balancer_source_ranges:
            return frozenset(endpoints)
        # As with Docker, the host reaches a published port at localhost, and a container at its own host's address.
        for protocol, number in own_ports:
            if port_name(number, protocol) not in self._used_on_localhost:
                endpoints.add(NodeEndpoint(LOCALHOST, protocol, number, inside_only=True))
        for port in self._free_ports(entries) - own_ports:
            endpoints.update(NodeEndpoint(address, *port, inside_only=True) for address in self.addresses)
        return frozenset(endpoints)

    def _free_ports(self, entries: Iterable[LoadBalancerIngress]) -> set[tuple[str, int]]:
        """Return the protocol and number of each port in these entries that the host does not use."""
        ports = (port for entry in entries for port in entry.ports)
        return {
            (port.protocol, port.port) for port in ports if port_name(port.port, port.protocol) not in self.ports_in_use
        }

    async def _check(self) -> None:
        async with self._checking:
            requested = self._requested_ports()
            numbers = {number for number, _ in requested}
            listeners = await in_thread(lambda: sockets.read(numbers, owners=False)) if requested else []
            on_localhost = {(each.port, each.protocol.upper()) for each in listeners if each.covers(LOCALHOST)}
            before = self.ports_in_use, self._used_on_localhost
            self.ports_in_use = self._recently_used(self._last_seen, requested & self._used(listeners))
            self._used_on_localhost = self._recently_used(self._last_seen_on_localhost, requested & on_localhost)
            self._checked = requested
        if added := self.ports_in_use - before[0]:
            log.warning("not serving load balancer ports that are in use on this host: %s", format_ports(added))
        if (self.ports_in_use, self._used_on_localhost) != before:
            self._changed()

    def _recently_used(self, last_seen: dict[str, float], used: Iterable[tuple[int, str]]) -> frozenset[str]:
        """Record the ports that are `used` now, and return them with those whose program may be restarting."""
        now = self._clock.monotonic()
        last_seen |= {port_name(*port): now for port in used}
        for name in [name for name, seen in last_seen.items() if now - seen >= RESTART_GRACE_S]:
            del last_seen[name]
        return frozenset(last_seen)

    def _used(self, listeners: Iterable[Listener]) -> set[tuple[int, str]]:
        """Return the ports that host programs and pods' host ports use.

        Envoy's ports are excluded, because the leader resolves conflicts between the proxies and Services.
        """
        return {
            (listener.port, listener.protocol.upper())
            for listener in listeners
            if listener.uid != ENVOY_USER and any(map(listener.covers, self.addresses))
        } | {
            (number, protocol)
            for pod in self._assignments.pods.values()
            if not pod.finished
            for protocol, number, address in ports_of(pod)
            if not address or address in self.addresses
        }
