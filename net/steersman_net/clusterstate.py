"""The pod network's index of the cluster's nodes and Services. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from steersman.types import Node, Service
from steersman_common import settings
from steersman_common.annotations import ANNOUNCED_BY, DNS_GROUP
from steersman_common.network import externaladdresses
from steersman_common.network.mesh import API, STRICT
from steersman_common.network.nodebalancer import condition_of
from steersman_common.network.serviceaddresses import balancer_addresses
from steersman_common.network.virtualaddresses import is_virtual
from steersman_common.wellknown import ZONE_LABEL
from steersman_net.dns.control import Names
from steersman_net.dns.entries import Client, entry_of
from steersman_net.plan import (
    Peer,
    peer_of,
)
from steersman_net.services import external
from steersman_net.services.endpointslicecache import EndpointSliceCache
from steersman_net.services.healthcheck import HealthCheck, check_of
from steersman_net.view import NetworkView, NodeEndpoint


class ClusterState:
    """Derives peers, health checks, announced addresses and DNS entries from `view`, the agent's cached objects.

    `view` may be replaced at any time. The derived state changes only in `refresh`.
    """

    def __init__(self, node_name: str) -> None:
        self.view = NetworkView()
        self.informed = False  # whether a view has ever been received
        self.peers: dict[str, Peer] = {}
        self.pod_addresses: dict[str, tuple[str, ...]] = {}  # of this node's pods, by UID; `PodNetwork` writes it
        self.pod_namespaces: dict[str, str] = {}  # likewise, the paths of their network namespaces
        self.internal_addresses: frozenset[str] | None = None  # see `Names.internal_clients`; `PodNetwork` writes it
        self.compose_clients: Mapping[str, Client] | None = None  # likewise; None until the first view is applied
        self.slices = EndpointSliceCache()
        self.virtual: dict[str, Service] = {}  # the Services of Compose services' virtual addresses, by key
        self.zone = ""  # this node's topology zone
        self.mesh: Mapping[str, str] = {}  # mesh mode by Service
        self.strict: Mapping[str, list[Service]] = {}  # the strict Services by namespace
        self.node_endpoints: Mapping[str, frozenset[NodeEndpoint]] = {}
        self.health_checks: dict[str, HealthCheck] = {}  # by Service
        self.balancers: dict[str, list[str]] = {}  # addresses that this host announces, by Service
        self.externals: Mapping[str, external.ExternalAddress] = {}  # replaced when it changes
        self._external_nodes: dict[str, external.ExternalNode] = {}
        self._external_settings = (False, False)  # whether they are translated, and `NetworkView.reaches_members`
        self._dns_settings: Names | None = None  # as of the last `dns_update`
        self._node_name = node_name
        self._nodes: dict[str, Node] = {}

    def refresh(self) -> set[str]:
        """Update the derived state from `view`. Return the keys of the Services that changed."""
        view = self.view
        nodes_changed = self._nodes.keys() != view.nodes.keys()
        for name, node in view.nodes.items():
            if self._nodes.get(name) is not node:
                self._nodes[name] = node
                nodes_changed = True
                self._external_nodes.pop(name, None)
                if peer := peer_of(node):
                    self.peers[name] = peer
                    if external_node := external.node_of(node, peer):
                        self._external_nodes[name] = external_node
                else:
                    self.peers.pop(name, None)
        for name in [name for name in self._nodes if name not in view.nodes]:
            del self._nodes[name]
            self.peers.pop(name, None)
            self._external_nodes.pop(name, None)
        changed = self.slices.update(view)
        changed |= self._refresh_externals(is_outdated=nodes_changed or API in changed)
        own_node = view.nodes.get(self._node_name)
        zone = own_node.metadata.labels.get(ZONE_LABEL, "") if own_node is not None else self.zone
        if zone != self.zone:
            self.zone, changed = zone, changed | self.slices.services.keys()
        old_mesh, self.mesh = self.mesh, view.mesh.modes
        changed |= {key for key, _ in old_mesh.items() ^ self.mesh.items()}
        if any(STRICT in (old_mesh.get(key), self.mesh.get(key)) for key in changed):
            self._index_strict_services()
        old_endpoints, self.node_endpoints = self.node_endpoints, view.node_endpoints
        changed |= {key for key, _ in old_endpoints.items() ^ view.node_endpoints.items()}
        for key in changed:
            service = self.slices.services.get(key)
            if service is not None and is_virtual(service):
                self.virtual[key] = service
            else:
                self.virtual.pop(key, None)
            if check := check_of(service, self.slices.slices(key), self._node_name):
                self.health_checks[key] = check
            else:
                self.health_checks.pop(key, None)
            if service is not None and service.metadata.annotations.get(ANNOUNCED_BY) == self._node_name:
                self.balancers[key] = balancer_addresses(service)
            else:
                self.balancers.pop(key, None)
        return changed

    def _refresh_externals(self, *, is_outdated: bool) -> set[str]:
        """Update `externals`. Return the keys of the Services whose rules depend on the change."""
        is_enabled = settings.is_enabled(self.view.policies.namespaces.get("kube-system"), externaladdresses.ENABLED)
        previous_settings, self._external_settings = self._external_settings, (is_enabled, self.view.reaches_members)
        if not is_outdated and previous_settings == self._external_settings:
            return set()
        before, self.externals = self.externals, {}
        if is_enabled and self._external_nodes:
            self.externals = external.addresses_of(
                self._external_nodes,
                self._node_name,
                self.node_addresses(),
                external.api_ports_of(self.slices.slices(API)),
                reaches_members=self.view.reaches_members,
            )
        old, new = ({(ip, each.local) for ip, each in state.items()} for state in (before, self.externals))
        return set() if old == new else {key for key, service in self.slices.services.items() if condition_of(service)}

    def _index_strict_services(self) -> None:
        strict: dict[str, list[Service]] = {}
        for key, mode in self.mesh.items():
            if mode == STRICT and (service := self.slices.services.get(key)) is not None:
                strict.setdefault(service.namespace, []).append(service)
        self.strict = strict

    def node_addresses(self) -> frozenset[str]:
        """Return the addresses of all nodes, of both families."""
        return frozenset(address for peer in self.peers.values() for address in (peer.address, peer.second_address)) - {
            ""
        }

    def ready(self, peers: Mapping[str, Peer]) -> dict[str, Peer]:
        """Return the peers whose nodes are Ready."""
        return {name: peer for name, peer in peers.items() if name in self._nodes and self._nodes[name].ready}

    def all_dns_names(self) -> Names | None:
        """Return the DNS entries of all Services, or None before its clients are known."""
        return self.dns_names(self.slices.services, whole=True) if self.compose_clients is not None else None

    def dns_update(self, changed: Collection[str]) -> Names | None:
        """Return the DNS server's update after a `refresh`, or None if it needs none."""
        names = self.dns_names(changed)
        previous, self._dns_settings = self._dns_settings, replace(names, services={})
        if names == previous:
            return None
        return replace(names, custom=None) if previous and previous.custom == names.custom else names

    def dns_names(self, keys: Collection[str], *, whole: bool = False) -> Names:
        """Return the DNS server's update for these Services."""
        services = self.slices.services
        entries = {key: entry_of(services[key], self.slices.slices(key)) if key in services else None for key in keys}
        groups: dict[str, tuple[str, ...]] = {}
        for name, namespace in self.view.policies.namespaces.items():
            for label, value in namespace.metadata.labels.items():
                if label.startswith(DNS_GROUP) and value == "true":
                    groups[name] = (*groups.get(name, ()), label.removeprefix(DNS_GROUP).lower())
        return Names(
            entries,
            tuple(self.view.namespaces),
            self.health_checks,
            whole,
            self.view.custom_dns,
            groups,
            self.view.proxy_health,
            self.internal_addresses,
            self.compose_clients or {},
        )
