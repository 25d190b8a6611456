"""The pod network's input: the host it serves, and the cluster as the agent sees it.

Both are data. `NetworkView` holds the agent's own mappings, not copies; a reader compares the objects in it by
identity, because a watch cache replaces an object when it changes and never edits it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from steersman.types import EndpointSlice, Namespace, Node, Pod, Service
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman_common.network.ipfamilies import Family, family_of
from steersman_common.network.proxyhealth import ProxyHealth


@dataclass(frozen=True, slots=True)
class DualStack:
    """The IPv6 ranges of a dual-stack cluster: of this node's pods, of all pods, and of the Services."""

    pod_cidr: str
    cluster_cidr: str
    service_cidr: str


@dataclass(frozen=True, slots=True)
class HostNetwork:
    """The settings of a host. Only `added_cidrs` and `dual_stack` change while an agent runs.

    Attributes:
        node_name: this node's name; its Node object is left out of the routes.
        host_ip: the address that other hosts reach this one at; the tunnel's local end.
        host_interface: the link that carries it; "" finds the link that has `host_ip`.
        cluster_cidr: the cluster's first range of pods.
        service_cidr: all ClusterIPs.
        dns_ip: the ClusterIP that the DNS server answers on; "" runs none.
        cluster_domain: the zone of the cluster's names.
        resolv_conf: the file that lists the nameservers for names outside the cluster; with "" such names are refused.
        netns: path of the host's network namespace; "" is the one the process is in (what agents use).
        state_dir: the directory where the next agent finds the DNS server's process and the WireGuard keys.
        proxy_mode: how Services' packets reach their endpoints; see `steersman_net.services.modes`.
        manage_firewall: whether to add rules for the cluster's traffic to the host's firewall; see `steersman_net.firewall`.
        private_ports: whether those rules open the cluster's own ports only on the interface of `host_ip`.
        kubelet_port: the port of the kubelet API, which the firewall opens to pods and nodes; 0 for none.
        added_cidrs: the other ranges of pods.
        loopback_balancer_cidr: a lab's load balancer addresses in 127.0.0.0/8, which pods route to their node.
        dual_stack: the ranges of the second family. All other attributes belong to the first family.
    """

    node_name: str
    host_ip: str
    host_interface: str = ""
    cluster_cidr: str = "10.244.0.0/16"
    service_cidr: str = "10.96.0.0/16"
    dns_ip: str = "10.96.0.10"
    cluster_domain: str = "cluster.local"
    resolv_conf: str = ""
    netns: str = ""
    state_dir: str = "/run"
    proxy_mode: str = "nftables"
    manage_firewall: bool = True
    kubelet_port: int = 0
    added_cidrs: tuple[str, ...] = ()
    loopback_balancer_cidr: str = ""
    dual_stack: DualStack | None = None
    private_ports: bool = False

    @property
    def family(self) -> Family:
        return family_of(self.cluster_cidr)

    @property
    def carries_tunnel(self) -> bool:
        """Whether the tunnel's outer packets are of `family`."""
        return family_of(self.host_ip) is self.family

    def stacks(self, pod_cidr: str) -> list[tuple[HostNetwork, str]]:
        """Return the settings and the node's pod CIDR for each family, so that rules can be written for one family.

        The tunnel, DNS and the kubelet API use only the first family.
        """
        if (ranges := self.dual_stack) is None:
            return [(self, pod_cidr)]
        second = replace(
            self,
            cluster_cidr=ranges.cluster_cidr,
            service_cidr=ranges.service_cidr,
            added_cidrs=(),
            dns_ip="",
            kubelet_port=0,
            dual_stack=None,
        )
        return [(self, pod_cidr), (second, ranges.pod_cidr)]

    @property
    def cluster_cidrs(self) -> tuple[str, ...]:
        """The ranges of all pods of the cluster."""
        return self.cluster_cidr, *self.added_cidrs


@dataclass(frozen=True, slots=True)
class Protection:
    """The cluster's settings that protect the pod network. They may change while an agent runs.

    Attributes:
        allowed_sources: the CIDRs that may send into the pod network besides the nodes.
        encrypt: whether pod traffic between nodes goes through WireGuard.
        key_rotation_s: the age at which a WireGuard key is replaced.
    """

    allowed_sources: tuple[str, ...] = ()
    encrypt: bool = False
    key_rotation_s: float = 86400.0


class OpenPort(NamedTuple):
    """A port of the host on which the cluster serves clients. `protocol` is TCP or UDP."""

    protocol: str
    number: int


class NodeEndpoint(NamedTuple):
    """An address of this node, and a port on which it serves a LoadBalancer Service.

    With `inside_only`, it serves only the pods and this host.
    """

    address: str
    protocol: str
    port: int
    inside_only: bool = False


@dataclass(frozen=True, slots=True)
class PolicyView:
    """The NetworkPolicies for this node's pods, those pods, and the peers that the policies select.

    `number` orders views: an older one has no effect after a newer one.
    """

    policies: Mapping[str, NetworkPolicy] = field(default_factory=dict)
    pods: Mapping[str, Pod] = field(default_factory=dict)
    peers: Mapping[str, PodPeer] = field(default_factory=dict)
    namespaces: Mapping[str, Namespace] = field(default_factory=dict)
    pod_cidrs: frozenset[str] = frozenset()  # all nodes' pod CIDRs, which give their Ingress proxies' addresses
    number: int = 0


@dataclass(frozen=True, slots=True)
class MeshView:
    """The mesh, as this node enforces it.

    Attributes:
        modes: the mode (`steersman_common.network.mesh`) of each Service whose clients are redirected to this node's proxy.
        listens: whether the proxy serves the mesh. Otherwise other proxies connect to this node's pods directly.
    """

    modes: Mapping[str, str] = field(default_factory=dict)
    listens: bool = True


@dataclass(frozen=True, slots=True)
class NetworkView:
    """The cluster's nodes, Services and EndpointSlices, by key ("name" or "namespace/name").

    Attributes:
        namespaces: names, so that DNS can tell an empty namespace from a missing one. A namespace with a Service
            always exists.
        proxy_ports: the ports on which the proxy listens for Ingresses and Gateways.
        node_endpoints: the Services that are served at this node's own addresses.
        custom_dns: the data of the ConfigMap `coredns-custom`.
        pod_addresses: the addresses of this node's pods by UID, as in the agent's records.
        pod_namespaces: likewise, the paths of the network namespaces of the pods that an earlier agent has attached.
        proxy_health: the answer to load balancers' health checks of the node, or None if they are not served.
        reaches_members: whether this node uses the members' own addresses, and needs no way around NAT.
    """

    nodes: Mapping[str, Node] = field(default_factory=dict)
    services: Mapping[str, Service] = field(default_factory=dict)
    endpoint_slices: Mapping[str, EndpointSlice] = field(default_factory=dict)
    namespaces: Collection[str] = ()
    policies: PolicyView = field(default_factory=PolicyView)
    mesh: MeshView = field(default_factory=MeshView)
    proxy_ports: frozenset[OpenPort] = frozenset()
    node_endpoints: Mapping[str, frozenset[NodeEndpoint]] = field(default_factory=dict)
    custom_dns: Mapping[str, str] = field(default_factory=dict)
    pod_addresses: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    pod_namespaces: Mapping[str, str] = field(default_factory=dict)
    proxy_health: ProxyHealth | None = None
    reaches_members: bool = True
