"""Sends the API's traffic to the addresses through which this node joined, if it cannot reach the members' own.

The endpoints of the Service `default/kubernetes` are the members' own addresses. Behind 1:1 NAT or a port forward, those
mean nothing to a node elsewhere. Its pods and its image pulls then use the agent's other `--server` addresses instead.

That needs two measurements: no member answers at its own address, and one answers at the other address. Only a server with
a member's certificate counts, because the node's own network may use the same private addresses.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from steersman.clock import Clock
from steersman.types import EndpointSlice
from steersman.types.apps import Endpoint
from steersman_common.network.ipfamilies import canonical, family_of, host_of
from steersman_common.network.mesh import API
from steersman_net.services.endpointslicecache import service_of
from steersman_node.host.isolation import Sleep
from steersman_node.runtime.images.clusterimages import SERVED_NAME

log = logging.getLogger(__name__)

POLL_S: Final = 1.0
PROBE_PERIOD_S: Final = 30.0
PROBE_TIMEOUT_S: Final = 4.0  # includes two retransmissions

Target = tuple[str, int]
Probe = Callable[[Target], Awaitable[str]]  # returns the IP address at which a member has answered, or ""


class ApiPath:
    """Chooses the endpoints of `default/kubernetes` for this node. `changed` is called when they change."""

    def __init__(
        self, stored: Callable[[], Mapping[str, EndpointSlice]], changed: Callable[[], None], clock: Clock, sleep: Sleep
    ) -> None:
        self._stored = stored
        self._changed = changed
        self._clock = clock
        self._sleep = sleep
        self._detours: frozenset[Target] = frozenset()
        self.reaches_members = False  # until then, the node must not translate the addresses that are probed

    def slices(self) -> dict[str, EndpointSlice]:
        """Return all EndpointSlices as this node should use them."""
        slices = dict(self._stored())
        if self._detours:
            slices |= {key: self._with_detours(one) for key, one in slices.items() if service_of(one) == API}
        return slices

    def _with_detours(self, own: EndpointSlice) -> EndpointSlice:
        ports = {port.port for port in own.ports}
        addresses = sorted(ip for ip, port in self._detours if port in ports and family_of(ip).name == own.address_type)
        return replace(own, endpoints=tuple(Endpoint((address,)) for address in addresses))

    async def run(self, servers: Sequence[str], is_direct: Callable[[], bool], probe: Probe) -> None:
        """Follow the network until cancelled. `is_direct` says whether the session uses a member's own address."""
        hosts = {host for host in map(host_of, servers) if not _is_loopback(host)}
        due = 0.0
        while True:
            reaches_members = is_direct() or not hosts - {address for address, _ in self._own_targets()}
            if reaches_members != self.reaches_members:
                self.reaches_members = reaches_members
                self._changed()
            if is_direct():
                self._use(frozenset())
            elif self._clock.monotonic() >= due and (own := self._own_targets()):
                await self._choose(own, hosts - {address for address, _ in own}, probe)
                due = self._clock.monotonic() + PROBE_PERIOD_S
            await self._sleep(POLL_S)

    def _own_targets(self) -> set[Target]:
        return {
            (address, port.port)
            for one in self._stored().values()
            if service_of(one) == API
            for port in one.ports
            if port.port
            for endpoint in one.endpoints
            for address in endpoint.addresses
        }

    async def _choose(self, own: set[Target], other_hosts: set[str], probe: Probe) -> None:
        """If nothing answers, the control plane is down, and the last choice stays."""
        if not other_hosts:
            return
        others = {(host, port) for host in other_hosts for _, port in own}
        direct, detours = await asyncio.gather(_answering(own, probe), _answering(others, probe))
        if direct:
            self._use(frozenset())
        elif detours:
            self._use(detours)

    def _use(self, detours: frozenset[Target]) -> None:
        if detours != self._detours:
            where = ", ".join(sorted(address for address, _ in detours)) or "the members' own addresses"
            log.info("pods and image pulls now reach the API at %s", where)
            self._detours = detours
            self._changed()


async def _answering(targets: Iterable[Target], probe: Probe) -> frozenset[Target]:
    ordered = list(targets)
    addresses = await asyncio.gather(*map(probe, ordered))
    return frozenset((address, port) for address, (_, port) in zip(addresses, ordered, strict=True) if address)


async def member_at(tls: Callable[[], ssl.SSLContext], target: Target) -> str:
    """Return the IP address at which a member completes a TLS handshake, or ""."""
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(*target, ssl=tls(), server_hostname=SERVED_NAME)
    except OSError:  # includes a timeout and a foreign certificate
        return ""
    address = str(writer.get_extra_info("peername")[0])
    writer.close()
    return "" if _is_loopback(address) else address


def _is_loopback(host: str) -> bool:
    return bool(canonical(host)) and ipaddress.ip_address(host).is_loopback
