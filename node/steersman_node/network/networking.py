"""Drives the pod network: sets it up from the saved address ranges, and syncs it with the assigned objects."""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Protocol

import msgspec

from steersman.types import EndpointSlice
from steersman.types.core import ContainerPort
from steersman.v1 import node_pb2
from steersman_common import corefile
from steersman_common.network.ipfamilies import pod_cidrs
from steersman_common.network.proxyhealth import ProxyHealth
from steersman_net.diagnosis import IPV6_UNAVAILABLE, Problem
from steersman_net.encryption.keeper import EncryptionStatus
from steersman_net.ipam import gateway
from steersman_net.paths import Paths
from steersman_net.plan import Underlay, mtu_obstacle
from steersman_net.view import DualStack, MeshView, NetworkView, NodeEndpoint, OpenPort, PolicyView, Protection
from steersman_node.host.isolation import Sleep
from steersman_node.network import hostipv6
from steersman_node.network.addresses import AddressBook
from steersman_node.network.balancers import NodeBalancers
from steersman_node.network.mesh import NamespaceLinks
from steersman_node.pods.checkpoint import Checkpoint, NetworkRecord
from steersman_node.pods.host import ClusterFacts, NoAddressError
from steersman_node.state.assignments import Assignments

log = logging.getLogger(__name__)

RETRY_S = 1.0
ROTATION_STEP_S = 5.0  # the interval of WireGuard handshake checks; well below `keeper.SETTLE_S`
SYNC_TIMEOUT_S = 10.0  # allows for a slow sync on a busy host; pods do not wait for a broken network


class PodNetworking(Protocol):
    """`steersman_net.network.PodNetwork`, as it is used here."""

    @property
    def underlay(self) -> Underlay | None: ...
    async def start(self, pod_cidr: str) -> None: ...
    async def set_ranges(self, added_cidrs: tuple[str, ...], dual_stack: DualStack | None) -> None: ...
    async def attach(
        self, pod_uid: str, netns_path: str, ip: str, ports: Iterable[ContainerPort], second_ip: str = ""
    ) -> None: ...
    async def detach(self, pod_uid: str) -> None: ...
    async def retain(self, pod_uids: list[str]) -> tuple[str, ...]: ...
    async def sync(self, view: NetworkView) -> None: ...
    async def apply_policies(self, policies: PolicyView) -> None: ...
    async def protect(self, protection: Protection) -> EncryptionStatus | None: ...
    async def self_test(self, paths: Paths) -> Problem | None: ...
    async def test_large_packets(self, nodes: Collection[str]) -> dict[str, Problem | None]: ...
    async def stop(self) -> None: ...


MakeNetwork = Callable[[NetworkRecord], PodNetworking]


def network_record(welcome: node_pb2.Welcome, previous: NetworkRecord | None) -> NetworkRecord:
    """Return the network settings in a Welcome."""
    record = NetworkRecord(
        welcome.pod_cidr, welcome.cluster_cidr, welcome.service_cidr, welcome.dns_ip, welcome.cluster_domain
    )
    sent = welcome.protection
    protection = Protection(tuple(sent.allowed_sources), sent.encrypt, sent.key_rotation_seconds)
    added_cidrs = tuple(welcome.cluster_cidrs[1:])
    dual_stack = previous.dual_stack if previous and previous.pod_cidr == record.pod_cidr else None
    if welcome.ipv6_pod_cidr:
        dual_stack = DualStack(welcome.ipv6_pod_cidr, welcome.ipv6_cluster_cidr, welcome.ipv6_service_cidr)
    return msgspec.structs.replace(record, protection=protection, added_cidrs=added_cidrs, dual_stack=dual_stack)


class Networking:
    """Sets up the pod network, attaches pods to it, and keeps its rules up to date.

    Attributes:
        facts: the last network settings received, or None before the first session.
        problem: why pods cannot be attached; "" when they can.
        encryption: the status for the Node's condition; None while the cluster does not encrypt pod traffic.
    """

    def __init__(
        self,
        make: MakeNetwork,
        cluster: ClusterFacts,
        addresses: AddressBook,
        assignments: Assignments,
        checkpoint: Checkpoint,
        changed: Callable[[], None],
        sleep: Sleep,
        namespaces: NamespaceLinks | None = None,
        proxy_ports: Callable[[], frozenset[OpenPort]] = frozenset,
        attached: Callable[[], None] = lambda: None,
        balancers: NodeBalancers | None = None,
        proxy_mode: str = "nftables",
        proxy_health: Callable[[int], ProxyHealth | None] = lambda _failed_syncs: None,
        endpoint_slices: Callable[[], Mapping[str, EndpointSlice]] | None = None,
        reaches_members: Callable[[], bool] = lambda: True,
    ) -> None:
        self._proxy_health = proxy_health
        self._failed_syncs = 0  # in a row
        self._proxy_mode = proxy_mode
        self._ipv6_problem: Problem | None = None
        self._balancers = balancers
        self._attached = attached  # called when a pod has been connected to the network
        self._proxy_ports = proxy_ports
        self._reaches_members = reaches_members
        self._endpoint_slices = endpoint_slices or (lambda: dict(assignments.objects["EndpointSlice"]))
        self._namespaces = namespaces
        self.adopted_namespaces: dict[str, str] = {}  # the paths in an earlier agent's records, by the pod's UID
        self.facts: NetworkRecord | None = None
        self.problem = "the pod network is not set up yet"
        self.encryption: EncryptionStatus | None = None
        self._encrypting = asyncio.Event()
        self._make = make
        self._cluster = cluster
        self._addresses = addresses
        self._assignments = assignments
        self._checkpoint = checkpoint
        self._changed = changed  # called when `problem` may have changed
        self._sleep = sleep
        self._network: PodNetworking | None = None
        self._started_cidr = ""  # the network stays on an earlier pod CIDR until its pods have left
        self._outdated = asyncio.Event()
        self._view_numbers = itertools.count(1)
        self._changes = self._applied = 0  # the numbers of requested and applied changes
        self._progress = asyncio.Condition()
        self._broken = asyncio.Event()

    async def restore(self) -> None:
        """Set the network up as the previous agent had it."""
        facts = self._checkpoint.load_network()
        if facts is not None:
            await self._start(facts)

    async def set_ranges(self, facts: NetworkRecord) -> None:
        """Save and apply the network settings from the control plane."""
        if facts != self.facts or self.problem:
            self._checkpoint.save_network(facts)
            await self._start(facts)

    @property
    def underlay(self) -> Underlay | None:
        return self._network.underlay if self._network is not None else None

    def ipv6_obstacle(self) -> str:
        """Return why this node cannot give pods IPv6 addresses, and the fix; "" if it can."""
        encrypted = self.facts is not None and self.facts.protection.encrypt
        return hostipv6.obstacle(self._proxy_mode) or (
            mtu_obstacle(self.underlay, encrypted=encrypted) if self.underlay else ""
        )

    async def _start(self, facts: NetworkRecord) -> None:
        self.facts = facts
        if facts.dual_stack:
            cause, _, fix = self.ipv6_obstacle().partition("; ")
            self._ipv6_problem = Problem(IPV6_UNAVAILABLE, f"pods have only IPv4: {cause}", fix) if cause else None
            if cause:
                self.facts = facts = msgspec.structs.replace(facts, dual_stack=None)
        try:
            if self._network is None:
                self._network = self._make(facts)
            if self._ipv6_problem:  # disable IPv6 before encryption lowers the MTU
                await self._network.set_ranges(facts.added_cidrs, None)
            await self._network.protect(facts.protection)  # first, so that no packet is sent unprotected
            await self._network.set_ranges(facts.added_cidrs, facts.dual_stack)
            self._addresses.serve(*facts.pod_cidrs)  # first, so that the pods of an earlier range leave it
            await self._network.start(facts.pod_cidr)
            self._started_cidr = facts.pod_cidr
            self.encryption = await self._network.protect(facts.protection)
            if facts.protection.encrypt:
                self._encrypting.set()
            for cidr in facts.pod_cidrs:  # the proxy uses its own namespace for the host's clients
                self._link(gateway(cidr), "/proc/self/ns/net")
        except Exception as error:
            problem = str(error) or repr(error)
            if problem != self.problem:
                log.exception("cannot set up the pod network, will retry")
            self.problem = problem
            self._broken.set()
        else:
            self.problem = ""
            self._cluster.dns_ip, self._cluster.cluster_domain = facts.dns_ip, facts.cluster_domain
        self._changed()

    async def retry_setup(self) -> None:
        """Retry setting up the network whenever that failed."""
        while True:
            await self._broken.wait()
            self._broken.clear()
            await self._sleep(RETRY_S)
            if self.facts is not None and self.problem:
                await self._start(self.facts)

    async def keep_protected(self) -> None:
        """Rotate the WireGuard keys while the cluster encrypts pod traffic, and publish the public keys."""
        while True:
            await self._encrypting.wait()
            await self._sleep(ROTATION_STEP_S)
            if self._network is None or self.facts is None or not self.facts.protection.encrypt:
                self._encrypting.clear()
            elif not self.problem and (status := await self._network.protect(self.facts.protection)) != self.encryption:
                self.encryption = status
                self._changed()

    async def self_test(self, paths: Paths) -> Problem | None:
        """Test the pod network once, and return its fault."""
        if self._network is None or self.problem:
            return None
        problem = await self._network.self_test(paths)
        return problem if problem and problem.is_own else self._ipv6_problem or problem

    async def test_large_packets(self, nodes: Collection[str]) -> dict[str, Problem | None]:
        """Measure the paths to some nodes now. Nodes that cannot be measured are left out."""
        if self._network is None or self.problem:
            return {}
        return await self._network.test_large_packets(nodes)

    async def stop(self) -> None:
        if self._network is not None:
            await self._network.stop()

    # --- for pods ---

    async def attach(
        self, pod_uid: str, netns_path: str, ip: str, ports: Iterable[ContainerPort], second_ip: str = ""
    ) -> None:
        if self._network is None:
            raise RuntimeError("the pod network is not set up yet")
        if self.facts is not None and self._started_cidr != self.facts.pod_cidr:
            raise NoAddressError(f"the pod network does not use the pod CIDR {self.facts.pod_cidr} yet")
        # Apply NetworkPolicies first, so that they cover the pod's first packet.
        await self._network.apply_policies(self._policies())
        await self._network.attach(pod_uid, netns_path, ip, ports, second_ip)
        for address in filter(None, (ip, second_ip)):
            self._link(address, netns_path)
        await self._checkpoint.flush()
        self._attached()

    def _link(self, address: str, namespace: str) -> None:
        """Let the mesh's proxy find a client's network namespace. The link is written in the background."""
        self._checkpoint.writer.submit(address, partial(self._write_link, address, namespace))

    def _write_link(self, address: str, namespace: str) -> None:
        try:
            if self._namespaces is not None:
                self._namespaces.put(address, namespace)
        except OSError as error:
            log.warning(
                "cannot link the network namespace of %s, so it cannot connect to Services in the mesh: %s",
                address,
                error,
            )

    async def detach(self, pod_uid: str) -> None:
        if self._network is not None:
            await self._network.detach(pod_uid)

    async def retain(self, pod_uids: list[str]) -> None:
        if self._network is not None:
            await self._network.retain(pod_uids)

    # --- Services, routes, DNS ---

    def outdated(self) -> None:
        """Request a sync, after a change to Nodes, Services, EndpointSlices, Namespaces or NetworkPolicies' inputs."""
        self._changes += 1
        self._outdated.set()

    async def wait_until_synced(self) -> None:
        """Wait until all changes so far are applied, but not for ever: a broken network must not hold up pods."""
        changes = self._changes
        if self._applied >= changes or self._network is None:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(SYNC_TIMEOUT_S), self._progress:
                await self._progress.wait_for(lambda: self._applied >= changes)

    async def _mark_applied(self, changes: int) -> None:
        """Wake those waiting for these changes."""
        async with self._progress:
            self._applied = changes
            self._progress.notify_all()

    def _view(self, mesh: MeshView, node_endpoints: Mapping[str, frozenset[NodeEndpoint]]) -> NetworkView:
        objects = self._assignments.objects
        custom_dns = objects["ConfigMap"].get(corefile.KEY)
        return NetworkView(
            nodes=dict(objects["Node"]),
            services=dict(objects["Service"]),
            endpoint_slices=self._endpoint_slices(),
            namespaces=list(objects["Namespace"]),
            policies=self._policies(),
            mesh=mesh,
            proxy_ports=self._proxy_ports(),
            node_endpoints=node_endpoints,
            custom_dns=custom_dns.data if custom_dns is not None else {},
            pod_addresses={
                pod.uid: addresses
                for pod in objects["Pod"].values()
                if not pod.finished and (addresses := self._addresses.get(pod.uid))
            },
            pod_namespaces=self.adopted_namespaces,
            proxy_health=self._proxy_health(self._failed_syncs),
            reaches_members=self._reaches_members(),
        )

    def _policies(self) -> PolicyView:
        objects = self._assignments.objects
        return PolicyView(
            policies=dict(objects["NetworkPolicy"]),
            pods=dict(objects["Pod"]),
            peers=dict(objects["PodPeer"]),
            namespaces=dict(objects["Namespace"]),
            pod_cidrs=frozenset(cidr for node in objects["Node"].values() for cidr in pod_cidrs(node)),
            number=next(self._view_numbers),
        )

    async def run(self, mesh: Callable[[], MeshView] = MeshView) -> None:
        """Update routes and Service rules after every change. Changes that arrive meanwhile cause one more round."""
        while True:
            await self._outdated.wait()
            self._outdated.clear()
            changes = self._changes
            try:
                if self._network is not None:
                    node_endpoints = await self._balancers.endpoints() if self._balancers else {}
                    await self._network.sync(self._view(mesh(), node_endpoints))
                    if self._failed_syncs:  # the health check has to recover too
                        self._failed_syncs = 0
                        self._outdated.set()
                    await self._mark_applied(changes)
                    continue
            except Exception:
                log.exception("cannot sync the pod network, will retry")
                self._failed_syncs += 1
                await self._mark_applied(changes)
            await self._sleep(RETRY_S)
            self._outdated.set()
