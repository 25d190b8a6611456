"""The node's data plane: the pod network, the Envoy proxy and the mesh, and how each reacts to the others.

The pod network opens the host's firewall for Envoy's ports, and redirects the mesh's clients to Envoy. Envoy takes its
mesh configuration from `Mesh`. None of the three needs the container runtime.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from steersman.clock import Clock
from steersman_common import corefile
from steersman_common.kubelet.admission import ports_of
from steersman_common.kubelet.events import EventRecorder
from steersman_common.network import externaladdresses
from steersman_common.network.externaladdresses import ExternalPorts
from steersman_common.network.nodebalancer import port_name
from steersman_common.settings import is_enabled
from steersman_node.controlplane.leadercalls import LeaderCalls
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.host.isolation import Sleep
from steersman_node.network import hostipv6
from steersman_node.network.addresses import AddressBook
from steersman_node.network.apipath import ApiPath
from steersman_node.network.balancers import NodeBalancers
from steersman_node.network.mesh import Mesh, NamespaceLinks
from steersman_node.network.networking import MakeNetwork, Networking
from steersman_node.network.proxyhealth import ProxyHealthCheck
from steersman_node.pods.checkpoint import Checkpoint
from steersman_node.pods.host import ClusterFacts
from steersman_node.settings.agent import AgentConfig
from steersman_node.state.assignments import Assignments, Difference

if TYPE_CHECKING:  # it loads cryptography
    from steersman_node.envoy.mesh import Member

log = logging.getLogger(__name__)


class DataPlane:
    """Keeps the pod network, Envoy and the mesh up to date with the assignments and with each other."""

    def __init__(
        self,
        config: AgentConfig,
        make_network: MakeNetwork,
        assignments: Assignments,
        checkpoint: Checkpoint,
        leader: LeaderCalls,
        events: EventRecorder,
        status_changed: Callable[[], None],
        clock: Clock,
        sleep: Sleep,
    ) -> None:
        self._config = config
        self._ipv6: str | None = None  # the node's IPv6 address, or None before the first lookup
        self._assignments = assignments
        self._status_changed = status_changed
        self._published_ports: ExternalPorts | None = None
        self._knows_cluster = False  # whether all nodes and Services are known, even if out of date
        self._mesh_toggled = asyncio.Event()
        self.cluster = ClusterFacts(confine_by_default=checkpoint.load_confinement())
        self.addresses = AddressBook()
        self.envoy = EnvoyManager(
            config.envoy_dir,
            config.name,
            assignments,
            clock,
            partial(events.node, warning=True),
            sleep,
            config.sandboxes_dir,
            partial(events.about, warning=True),
            config.envoy_path,
            member=self._mesh_member,
            on_mesh=self._envoy_toggled_mesh,
            on_ports=self._ports_changed,
        )
        own_addresses = config.address, config.registration.external_ip
        self.balancers = NodeBalancers(own_addresses, assignments, self._ports_changed, clock, sleep)
        self.proxy_health = ProxyHealthCheck(config.name, assignments, events, self._sync_rules, sleep)
        self.api_path = ApiPath(lambda: assignments.objects["EndpointSlice"], self._sync_rules, clock, sleep)
        self.network = Networking(
            make_network,
            self.cluster,
            self.addresses,
            assignments,
            checkpoint,
            status_changed,
            sleep,
            NamespaceLinks(config.envoy_dir / "namespaces"),
            proxy_ports=lambda: self.envoy.open_ports,
            attached=self._pod_attached,
            balancers=self.balancers,
            proxy_mode=config.proxy_mode,
            proxy_health=self.proxy_health.state,
            endpoint_slices=self.api_path.slices,
            reaches_members=lambda: self.api_path.reaches_members,
        )
        self.mesh = Mesh(
            config.envoy_dir,
            (config.name, config.address),
            assignments,
            self.addresses,
            facts=lambda: self.network.facts,
            listens=lambda: self.envoy.serves_mesh,
            ask=leader.mesh_certificate,
            clock=clock,
            changed=self.envoy.outdated,
        )

    async def restore(self, *, knows_cluster: bool) -> None:
        """Restore the previous agent's network. `knows_cluster` means that nodes and Services were found on disk."""
        self._knows_cluster = knows_cluster
        await self.network.restore()
        self._sync_rules()

    def changed(self, difference: Difference, *, synced: bool) -> None:
        """React to new assignments. `synced` means that they complete the session's initial state."""
        self._knows_cluster |= synced
        affects_policies = difference.pods and self._assignments.objects["NetworkPolicy"]
        if synced or difference.network or affects_policies or corefile.KEY in difference.config_maps:
            self._sync_rules()
        self.envoy.changed(difference)
        if difference.pods or difference.network:
            self.mesh.wake()
        if (ports := self.external_ports()) != self._published_ports:
            self._published_ports = ports
            self._status_changed()

    def external_ports(self) -> ExternalPorts | None:
        """Return the ports that other nodes send here when their clients use this node's external address."""
        system = self._assignments.objects["Namespace"].get("kube-system")
        if not self._config.registration.external_ip or not is_enabled(system, externaladdresses.ENABLED):
            return None
        host_ports = {
            (number, protocol)
            for pod in self._assignments.pods.values()
            if not pod.finished
            for protocol, number, address in ports_of(pod)
            if not address
        }
        proxy_ports = {(port.number, port.protocol) for port in self.envoy.open_ports}
        ports = [*sorted(proxy_ports), *sorted(host_ports - proxy_ports)][: externaladdresses.MAX_PORTS]
        return ExternalPorts(tuple(port_name(*port) for port in ports)) if ports else None

    def set_revoked(self, *, revoked: bool) -> None:
        """Tell load balancers that the node was deleted from the cluster, or has joined it again."""
        if revoked != self.proxy_health.is_revoked:
            self.proxy_health.is_revoked = revoked
            self._sync_rules()

    def refresh_ipv6(self) -> str:
        """Look up and return the node's additional IPv6 address, or "". The address changes with the provider's prefix."""
        registration, facts = self._config.registration, self.network.facts
        is_dual = facts is not None and facts.dual_stack is not None
        address = registration.ipv6 or (hostipv6.AUTO if is_dual else "")
        if not address:
            return ""
        if address == hostipv6.AUTO:
            underlay = self.network.underlay
            address = hostipv6.detect(underlay.name if underlay else "", self._ipv6 or "")
        self.cluster.second_host_ip = address if is_dual else ""
        if address != self._ipv6:
            if not address:
                log.warning("this node has no stable IPv6 address: configure one, or name it with --node-ipv6")
            self._ipv6 = address
            self.balancers.addresses = frozenset(
                filter(None, (self._config.address, registration.external_ip, address))
            )
        return address

    async def run_network(self) -> None:
        """Keep routes and Service rules up to date, until cancelled."""
        await self.network.run(self.mesh.view)

    async def report_mesh(self) -> None:
        """Report in the Node's status whether Envoy serves the mesh, after this node's redirect rules are updated."""
        while True:
            await self._mesh_toggled.wait()
            self._mesh_toggled.clear()
            await self.network.wait_until_synced()
            self._status_changed()

    def _sync_rules(self) -> None:
        if self._knows_cluster:  # rules made from a partial list would cut off the missing nodes and Services
            self.network.outdated()

    def _ports_changed(self) -> None:
        self._sync_rules()
        self._status_changed()

    def _pod_attached(self) -> None:
        if self.mesh.modes():  # Envoy finds a client's certificate by its address, which is known only now
            self.envoy.outdated()

    def _mesh_member(self) -> Member | None:
        return self.mesh.member()

    def _envoy_toggled_mesh(self) -> None:
        self.network.outdated()
        self.envoy.outdated()
        self._mesh_toggled.set()
