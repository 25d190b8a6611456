"""Computes the packet rules of one IP family: Services, host ports, NetworkPolicies and allowed sources."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from steersman.types import Pod, Service
from steersman.types.core import ContainerPort
from steersman_common.network.virtualaddresses import compose_service
from steersman_common.pods.containeroptions import valid_options_of
from steersman_net import strictmesh
from steersman_net.clusterstate import ClusterState
from steersman_net.dns.entries import Client
from steersman_net.ipam import gateway
from steersman_net.kernel import dockerresolver, mesh, sources
from steersman_net.kernel.fixedrules import family_table
from steersman_net.kernel.ruleset import NO_RULES, Element, Rules, RuleTable, Table
from steersman_net.networkpolicies import NetworkPolicies
from steersman_net.services import virtual
from steersman_net.services.modes import ServiceProxy
from steersman_net.services.rules import host_port_rules
from steersman_net.view import HostNetwork


class FamilyRules:
    """Holds the rules of one IP family.

    The `for_*` methods return changed rules by owner (such as a Service or a pod). The caller applies them to `table`.
    """

    def __init__(self, host: HostNetwork, cluster: ClusterState) -> None:
        self.family = host.family
        self.pod_cidr = ""
        self.table = RuleTable(family=host.family)
        self.proxy = ServiceProxy(host)
        self.policies = NetworkPolicies(host.family)
        self.compose_clients: dict[str, Client] = {}  # this node's Compose pods, by address
        self._cluster = cluster
        self._virtual: dict[str, Service] = {}  # as of the last view
        self._compose_changes: int | None = 0  # the policies' count that the rules reflect; None: they are outdated
        self._has_adopted = False
        self._sources: tuple[frozenset[str], tuple[str, ...]] | None = None  # nodes and ranges, as in the rules

    def whole(self) -> Table:
        """Return the desired content of the kernel's table."""
        return family_table(self.proxy.host, self.pod_cidr, self.table)

    async def for_view(self, changed: Collection[str]) -> dict[str, Rules]:
        """Return the rules of the `changed` Services, the mesh and the view's NetworkPolicies."""
        cluster = self._cluster
        self.proxy.mesh, self.proxy.node_endpoints = cluster.mesh, cluster.node_endpoints
        self.proxy.pod_addresses = {
            address: self.family.first(addresses)
            for addresses in (cluster.pod_addresses.values() if cluster.mesh else ())
            for address in addresses
        }
        rules = self.proxy.external_rules(cluster.externals)
        rules |= await self.proxy.rules(changed, cluster.slices, cluster.zone)
        for key in changed:
            if service := cluster.virtual.get(key):
                rules[virtual.owner(key)] = virtual.destination_rules(
                    service, cluster.slices.slices(key), self.pod_cidr
                )
            elif virtual.owner(key) in self.table:
                rules[virtual.owner(key)] = NO_RULES
        if self._virtual != cluster.virtual:
            self._virtual, self._compose_changes = dict(cluster.virtual), None
        takes_arrivals = bool(cluster.mesh) and cluster.view.mesh.listens
        if takes_arrivals != (mesh.OWNER in self.table):
            rules[mesh.OWNER] = mesh.arrivals(gateway(self.pod_cidr)) if takes_arrivals else NO_RULES
        if cluster.informed and not self._has_adopted:  # a restarted agent attaches its pods only later
            self._has_adopted = True
            for uid, addresses in cluster.pod_addresses.items():
                rules |= self.for_pod(uid, addresses)
        rules |= self.policies.update(cluster.view.policies)
        return rules | self.for_strict_mesh() | self.for_compose_sources()

    def for_compose_sources(self) -> dict[str, Rules]:
        """If Compose pods or addresses have changed, update `compose_clients` and return the rules for their sources."""
        if self._compose_changes == self.policies.compose_changes:
            return {}
        self._compose_changes = self.policies.compose_changes
        pods = self.policies.compose_pods.values()
        local = {pod.pod for pod in pods if self.policies.is_local(pod)}
        addresses = {pod.pod: pod.address for pod in pods if pod.pod in local}
        self.compose_clients = {
            addresses[pod.key]: self._dns_client(pod, addresses[pod.key])
            for pod in self.policies.local_pods()
            if pod.key in addresses
        }
        return {virtual.SOURCES_OWNER: virtual.source_rules(self._virtual, pods, local, self.family)}

    def _dns_client(self, pod: Pod, address: str) -> Client:
        own_addresses = (dockerresolver.ADDRESS, self.proxy.host.dns_ip)  # forwarding to these would loop
        nameservers = tuple(server for server in valid_options_of(pod).dns if server not in own_addresses)
        netns = self._cluster.pod_namespaces.get(pod.uid) if nameservers else None
        return Client(address, pod.namespace, compose_service(pod.namespace, pod.metadata.labels), nameservers, netns)

    def for_strict_mesh(self) -> dict[str, Rules]:
        """Return the rules that close the local pods of strict Services, if they may have changed."""
        strict, addresses = self._cluster.strict, self._cluster.pod_addresses
        elements: dict[Element, str] = {}
        for pod in self.policies.local_pods():
            if pod.namespace in strict and (address := self.family.first(addresses.get(pod.uid, ()))):
                elements |= strictmesh.closed_ports(pod, address, strict[pod.namespace])
        if not elements and strictmesh.OWNER not in self.table:
            return {}
        return {strictmesh.OWNER: Rules(elements=elements) if elements else NO_RULES}

    def for_sources(self, allowed: tuple[str, ...]) -> dict[str, Rules]:
        """Return the rules for the nodes and the allowed sources, if they have changed since the last call."""
        before, self._sources = self._sources, (self._cluster.node_addresses(), allowed)
        return {} if self._sources == before else {sources.OWNER: sources.rules(self.family, *self._sources)}

    def for_pod(self, uid: str, addresses: Sequence[str]) -> dict[str, Rules]:
        """Return the policy rules of a local pod. A pod without an address of this family has none."""
        address = self.family.first(addresses)
        return self.policies.attach(uid, address) if address else self.policies.detach(uid)

    def for_host_ports(self, uid: str, addresses: Sequence[str], ports: Iterable[ContainerPort]) -> dict[str, Rules]:
        address = self.family.first(addresses)
        return {host_ports_owner(uid): host_port_rules(uid, address, ports) if address else NO_RULES}


def host_ports_owner(pod_uid: str) -> str:
    return f"host ports of {pod_uid}"
