"""Routes Service traffic to endpoints, in one of these proxy modes:

    nftables     the kernel chooses an endpoint, using the rules in our nftables table
    iptables     the kernel chooses an endpoint, using iptables' table `nat` (`iptables.py`)
    ipvs         the kernel's load balancer chooses an endpoint (`ipvs.py`)
    userspace    the agent relays the connections (`userspace.py`)

In every mode, our nftables table holds the other rules for Services: masquerading, refusals, host ports.
Only the mode nftables supports IPv6.

With nftables, the cost of a connection does not grow with the number of Services, whereas iptables evaluates its rules
in sequence. With iptables, the host's firewall must also admit the clients of `hostNetwork` pods' Services. ipvs needs
the module `ip_vs` and the program `ipvsadm`, and falls back to nftables without them. userspace is slower, ends
connections when the agent restarts, and ignores `Local` traffic policies and topology hints.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Final

from steersman.types import Service
from steersman_common.network.ipfamilies import IPV4
from steersman_common.network.mesh import STRICT
from steersman_common.network.serviceaddresses import is_proxied
from steersman_net.ipam import gateway
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.ruleset import NO_RULES, Rules
from steersman_net.kernel.servicesyntax import IPTABLES, NFTABLES
from steersman_net.services import external, iptables, ipvs
from steersman_net.services.endpointslicecache import EndpointSliceCache
from steersman_net.services.iptables import Iptables
from steersman_net.services.ipvs import Ipvs
from steersman_net.services.rules import cluster_addresses, rules_of, strict_ports
from steersman_net.services.userspace import Userspace
from steersman_net.view import HostNetwork, NodeEndpoint

log = logging.getLogger(__name__)

MODES: Final = ("nftables", "iptables", "ipvs", "userspace")


def usable(mode: str) -> str:
    """Return `mode`, or nftables if `mode` is ipvs and this host lacks IPVS."""
    if mode == "ipvs" and not ipvs.is_available():
        log.warning(
            "IPVS is not available on this host (it needs the kernel module ip_vs and ipvsadm): falling back to "
            "the proxy mode nftables"
        )
        return MODES[0]
    return mode


class ServiceProxy:
    """The proxy of one host, for one IP family. `start` it with a thread in the host's network namespace."""

    def __init__(self, host: HostNetwork) -> None:
        self.host = host
        self._service_range = ip_network(host.service_cidr)
        self._iptables = Iptables() if host.proxy_mode == "iptables" else None
        self._ipvs = Ipvs(host.service_cidr) if host.proxy_mode == "ipvs" else None
        self._userspace: Userspace | None = None
        self._pending: list[str] = []  # iptables-restore lines that wait for `commit`
        self.mesh: Mapping[str, str] = {}  # mesh mode by Service key
        self.pod_addresses: Mapping[str, str] = {}  # see `strict_ports`
        self.node_endpoints: Mapping[str, frozenset[NodeEndpoint]] = {}
        self._externals: Mapping[str, external.ExternalAddress] = {}
        self._pod_cidr = ""

    async def start(self, thread: NamespaceThread, pod_cidr: str) -> None:
        """Start, and remove what another mode left behind."""
        self._pod_cidr = pod_cidr
        if self.host.family is not IPV4:
            return
        if self.host.proxy_mode == "userspace":
            self._userspace = Userspace(thread, gateway(pod_cidr))
        if self._iptables is None:
            await thread.run(iptables.remove)
        else:
            self._iptables.invalidate()
        if self._ipvs is None:
            await thread.run(ipvs.remove, self.host.service_cidr)

    def stop(self) -> None:
        """Close the userspace relays. Rules in the kernel keep working."""
        if self._userspace is not None:
            self._userspace.close()

    def external_rules(self, addresses: Mapping[str, external.ExternalAddress]) -> dict[str, Rules]:
        """Return the nftables rules of the external addresses that have changed. Call this before `rules`."""
        before, self._externals = self._externals, addresses
        if before is addresses:
            return {}
        family = self.host.family
        changed = [ip for ip in family.select(before.keys() | addresses.keys()) if before.get(ip) != addresses.get(ip)]
        if self._iptables is not None:
            self._pending += self._iptables.apply(
                {external.owner(ip): iptables.external_rules(ip) if ip in addresses else NO_RULES for ip in changed}
            )
        return {external.owner(ip): external.rules(ip, addresses.get(ip), family) for ip in changed}

    async def rules(self, keys: Iterable[str], services: EndpointSliceCache, zone: str) -> dict[str, Rules]:
        """Return the nftables rules of these Services. Changes to iptables and IPVS wait for `commit`."""
        by_service = {}
        for key in keys:
            service, slices = services.services.get(key), services.slices(key)
            build_rules = partial(
                rules_of,
                service,
                slices,
                node_name=self.host.node_name,
                pod_cidr=self._pod_cidr,
                cluster_cidrs=self.host.cluster_cidrs,
                dns_ip=self.host.dns_ip,
                zone=zone,
                syntax=NFTABLES[self.host.family] if self._iptables is None else IPTABLES,
                meshed=self.mesh.get(key, ""),
                node_endpoints=self.node_endpoints.get(key, ()),
                external_addresses=self._externals,
            )
            if self._userspace is not None:
                await self._userspace.prepare(key, service, slices)
                by_service[key] = build_rules(through=partial(self._userspace.instead, key))
            else:
                by_service[key] = build_rules()
            # IPVS only gets the packets for the main range, so nftables translates the addresses of further ServiceCIDRs.
            extra_addresses = self._further_addresses(service)
            elements = {("clusterips", address): "" for address in extra_addresses}
            if self.mesh.get(key) == STRICT and service is not None and is_proxied(service):
                elements |= strict_ports(slices, self.pod_addresses)
            if elements:
                by_service[key] = replace(by_service[key], elements={**by_service[key].elements, **elements})
            if self._ipvs is not None:
                location = {"node_name": self.host.node_name, "zone": zone, "dns_ip": self.host.dns_ip}
                servers = (
                    ipvs.servers_of(service, slices, **location) if key not in self.mesh and not extra_addresses else {}
                )
                self._ipvs.apply(key, servers)
                by_service[key] = ipvs.split_rules(by_service[key], servers.keys())
        if self._iptables is not None:
            parts = {key: iptables.split_rules(rules) for key, rules in by_service.items()}
            self._pending += self._iptables.apply({key: for_iptables for key, (for_iptables, _) in parts.items()})
            return {key: for_nftables for key, (_, for_nftables) in parts.items()}
        return by_service

    def _further_addresses(self, service: Service | None) -> list[str]:
        """Return a Service's cluster IPs that come from a ServiceCIDR other than the main range."""
        addresses = cluster_addresses(service, self.host.dns_ip, self.host.family) if service is not None else ()
        return [address for address in addresses if ip_address(address) not in self._service_range]

    async def commit(self, thread: NamespaceThread) -> None:
        """Apply the pending changes.

        Raises NetworkError when iptables or ipvsadm refuses; the next commit writes all.
        """
        if self._ipvs is not None:
            await thread.run(self._ipvs.commit)
        elif self._iptables is not None:
            lines, self._pending = self._pending, []
            await thread.run(self._iptables.commit, lines)

    async def repair(self, thread: NamespaceThread) -> bool:
        """Undo external changes to iptables or IPVS. Return whether there were any."""
        table = self._iptables or self._ipvs
        return table is not None and await thread.run(table.repair)
