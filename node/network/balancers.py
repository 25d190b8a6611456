"""Decides which ports of LoadBalancer Services this node serves at its own addresses.

The leader assigns the ports (`steersman_common.network.nodebalancer`). The host's own programs and the pods' host ports take
precedence. Their ports are checked before a rule is written, and every few seconds after that.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from typing import Final

from net.view import NodeEndpoint
from node.checks import ports as sockets
from node.host.isolation import Sleep, in_thread
from node.state.assignments import Assignments
from steersman.clock import Clock
from steersman.types import Service
from steersman_common.kubelet.admission import ports_of
from steersman_common.network.ingressproxy import USER as ENVOY_USER
from steersman_common.network.nodebalancer import condition_of, format_ports, port_name
from steersman_common.network.publishedports import is_published_ports

log = logging.getLogger(__name__)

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
        own_entries = [entry for entry in entries if entry.ip in self.addresses]
        # As with Docker, a container reaches every published port at its own host's address, such as `host-gateway`.
        inside_only = not own_entries and is_published_ports(service) and not service.spec.load_balancer_source_ranges
        return frozenset(
            NodeEndpoint(address, port.protocol, port.port, inside_only)
            for entry in (entries if inside_only else own_entries)
            for port in entry.ports
            if port_name(port.port, port.protocol) not in self.ports_in_use
            for address in self.addresses
        )

    async def _check(self) -> None:
        async with self._checking:
            requested = self._requested_ports()
            used = requested & await self._used({number for number, _ in requested}) if requested else frozenset()
            now = self._clock.monotonic()
            self._last_seen = {name: seen for name, seen in self._last_seen.items() if now - seen < RESTART_GRACE_S}
            self._last_seen |= {port_name(*port): now for port in used}
            before, self.ports_in_use, self._checked = self.ports_in_use, frozenset(self._last_seen), requested
        if added := self.ports_in_use - before:
            log.warning("not serving load balancer ports that are in use on this host: %s", format_ports(added))
        if self.ports_in_use != before:
            self._changed()

    async def _used(self, numbers: Collection[int]) -> set[tuple[int, str]]:
        """Return the ports that host programs and pods' host ports use.

        Envoy's ports are excluded, because the leader resolves conflicts between the proxies and Services.
        """
        listeners = await in_thread(lambda: sockets.read(numbers, owners=False))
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
