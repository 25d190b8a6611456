"""The dependencies of a pod's worker: everything that has side effects or reads the time, in one injected bundle."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from steersman.clock import Clock
from steersman.types.core import ContainerPort
from steersman_common.kubelet.allocations import Allocations
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.hostports import HostPorts
from steersman_common.kubelet.rejections import Rejections
from steersman_common.kubelet.state import Waiting
from steersman_net.dns.resolvconf import ResolvConf
from steersman_node.devices.allocator import DeviceAllocator
from steersman_node.host.isolation import InThread, in_thread
from steersman_node.host.stalls import Stalls
from steersman_node.metrics import NodeMetrics
from steersman_node.pods.arrivals import Arrivals
from steersman_node.pods.checkpoint import Checkpoint
from steersman_node.pods.credentialproviders import CredentialProvider
from steersman_node.pods.exits import ExitWatch
from steersman_node.pods.owners import Owners
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.runtime.interface import Runtime
from steersman_node.runtime.oci import apparmor, selinux
from steersman_node.state.assignments import Assignments
from steersman_node.state.tokens import ServiceAccountTokens
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.copying.pauses import Pauses
from steersman_node.volumes.pods.volumes import Volumes


class Network(Protocol):
    """The part of `steersman_net.network.PodNetwork` that pods need."""

    async def attach(
        self, pod_uid: str, netns_path: str, ip: str, ports: Iterable[ContainerPort], second_ip: str
    ) -> None: ...
    async def detach(self, pod_uid: str) -> None: ...
    async def wait_until_synced(self) -> None: ...


class Addresses(Protocol):
    """The addresses of this node's range."""

    def allocate(self, uid: str) -> tuple[str, str]:
        """Return the pod's address, and its second address or "". Raises NoAddressError."""
        ...

    def release(self, uid: str) -> None: ...
    def is_outside(self, address: str) -> bool: ...


class NoAddressError(Exception):
    """The node's range is used up, or not known yet."""


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """The node's properties that are fixed while the agent runs."""

    name: str
    ip: str
    memory_bytes: int
    allocatable: Mapping[str, str]
    logs_root: Path
    resolv_conf: ResolvConf = field(default_factory=ResolvConf)
    hostname: str = field(default_factory=socket.gethostname)  # the host's kernel hostname
    docker_configs: tuple[Path, ...] = ()  # files with credentials for registries
    credential_providers: tuple[CredentialProvider, ...] = ()
    apparmor_problem: Callable[[], str] = apparmor.host_problem  # not cached, because the tools may be installed later
    selinux: bool = field(default_factory=selinux.is_enabled)
    allowed_unsafe_sysctls: tuple[str, ...] = ()


@dataclass(slots=True)
class ClusterFacts:
    """The cluster's settings, sent at the start of each session and saved across restarts."""

    dns_ip: str = ""
    cluster_domain: str = "cluster.local"
    confine_by_default: bool = False  # pods that name no seccomp or AppArmor profile get the default one
    second_host_ip: str = ""  # the node's IPv6 address, in a dual-stack cluster


@dataclass(slots=True)
class PodHost:
    """The node as one pod sees it.

    `report(uid, urgent)` signals that a pod's state changed. A change is urgent if a client may be waiting for it.
    `starts` limits concurrent sandbox and container starts, and `pulls` limits concurrent image pulls.
    `set_ups` limits the sandboxes in the queue for `starts`. In a burst, the first pods then run before the last pods
    have created their mounts, all of which runc copies and reads at each start. Disk access goes through `in_thread`,
    so that a hanging disk blocks only one pod.
    """

    node: NodeFacts
    cluster: ClusterFacts
    runtime: Runtime
    network: Network
    addresses: Addresses
    volumes: Volumes
    checkpoint: Checkpoint
    assignments: Assignments
    exits: ExitWatch
    events: EventRecorder
    metrics: NodeMetrics
    clock: Clock
    stalls: Stalls
    wait_for_disk: Callable[[], Awaitable[None]]
    report: Callable[[str, bool], None]
    starts: AbstractAsyncContextManager[Any]
    set_ups: AbstractAsyncContextManager[Any]
    pulls: AbstractAsyncContextManager[Any]
    sleep: Callable[[float], Awaitable[None]] = field(default=asyncio.sleep)
    tokens: ServiceAccountTokens | None = None  # None disables service account tokens
    devices: DeviceAllocator | None = None  # None disables device allocation
    in_thread: InThread = field(default=in_thread)
    pauses: Pauses = freezing.PAUSES
    allocations: Allocations = field(default_factory=Allocations)
    ports: HostPorts = field(default_factory=HostPorts)
    owners: Owners = field(default_factory=Owners)
    arrivals: Arrivals = field(default_factory=Arrivals)
    rejections: Rejections = field(default_factory=Rejections)
    pressure: set[str] = field(default_factory=set)  # the pressure conditions that the node has now
    suspected_pressure: set[str] = field(default_factory=set)  # conditions that are reported, but reject no pod
    held_volumes: Mapping[str, Waiting] = field(default_factory=dict)  # by name: what their containers show
    shutting_down: bool = False

    def surroundings(self, ip: str, uid: str = "", second_ip: str = "") -> Surroundings:
        """Return the objects and values that a pod's spec may refer to. With `uid`, include the pod's tokens."""
        return Surroundings(
            config_maps=self.assignments.config_maps,
            secrets=self.assignments.secrets,
            claims=self.assignments.claims,
            persistent_volumes=self.assignments.volumes,
            services=dict(self.assignments.services),  # copied, because a thread iterates over it
            allocatable=self.node.allocatable,
            pod_ip=ip,
            host_ip=self.node.ip,
            second_pod_ip=second_ip,
            second_host_ip=self.cluster.second_host_ip,
            tokens=self.tokens.of(uid) if self.tokens is not None and uid else {},
            csi_drivers=self.assignments.objects["CSIDriver"],
            attachments=self.assignments.objects["VolumeAttachment"],
            node=self.node.name,
        )
