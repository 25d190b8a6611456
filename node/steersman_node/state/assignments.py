"""The objects that the control plane assigned to this node, and the pod actions that follow from them. Pure.

`Assignments` is the node's copy of the objects that the gateway sends: the pods bound to it, the ConfigMaps,
Secrets and volume claims that those name, and all Nodes, Namespaces, Services and EndpointSlices. A session begins with
the current state. When that is complete (`synced`), objects that were not sent are dropped. Until then they are kept, so
a slow or broken first sync stops no pod. An agent that starts while the control plane is unavailable uses the objects
that the previous agent cached (`objectfiles`).

`plan` compares the assigned pods with the pods that run here and returns actions with reasons.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec

from steersman.types import ConfigMap, EndpointSlice, KubeObject, Namespace, Node, Pod, Secret, Service
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman.types.node import RuntimeClass
from steersman.types.proxy import PORTS, ProxyHost, ProxyPorts
from steersman.types.storage import CSIDriver, PersistentVolumeClaim, VolumeAttachment
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_common.kubelet.admission import NodeLabels
from steersman_common.network.serviceselector import selects
from steersman_common.pods.keptlogs import Owner
from steersman_common.pods.references import claim_names, config_map_names, secret_names
from steersman_common.volumes.failover import FailoverSource
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.state.persistentvolumes import PersistentVolume

log = logging.getLogger(__name__)

SaveObject = Callable[[str, str, bytes | None], None]  # kind, key, the document; None: it is gone
_KEY = re.compile(r'(?<=["/])[^"/]{1,253}/[^"/]+(?=")')  # in JSON: "namespace/name" or "Kind/namespace/name"
KINDS: dict[str, type[KubeObject]] = {
    kind.KIND: kind
    for kind in (
        Pod,
        ConfigMap,
        Secret,
        PersistentVolumeClaim,
        PersistentVolume,
        TrashedVolume,
        FailoverSource,
        CSIDriver,
        VolumeAttachment,
        Node,
        NodeLabels,
        Namespace,
        Service,
        EndpointSlice,
        RuntimeClass,
        NetworkPolicy,
        PodPeer,
        ProxyHost,
        ProxyPorts,
    )
}


@dataclass(slots=True)
class Difference:
    """The changes in one message: keys for pods, ConfigMaps, Secrets and claims, and flags for the other kinds."""

    pods: set[str] = field(default_factory=set)
    config_maps: set[str] = field(default_factory=set)
    secrets: set[str] = field(default_factory=set)
    claims: set[str] = field(default_factory=set)
    volumes: bool = False
    network: bool = False
    services: bool = False
    proxy: bool = False

    def note(self, kind: str, key: str) -> None:
        match kind:
            case "Pod":
                self.pods.add(key)
            case "ConfigMap":
                self.config_maps.add(key)
            case "Secret":
                self.secrets.add(key)
            case "PersistentVolumeClaim":
                self.claims.add(key)
            case "PersistentVolume" | "CSIDriver" | "VolumeAttachment" | "FailoverSource":
                self.volumes = True
            case "TrashedVolume":
                pass  # the trash polls for changes
            case "NodeLabels":
                pass  # they are read when a pod is admitted
            case "ProxyHost" | "ProxyPorts":
                self.proxy = True
            case _:
                self.network = True
                self.services = self.services or kind == "Service"


class Assignments:
    """The objects by kind and "namespace/name", and the JSON documents of the pods (for their records)."""

    def __init__(self, keep: SaveObject = lambda _kind, _key, _document: None) -> None:
        self.objects: dict[str, dict[str, Any]] = {kind: {} for kind in KINDS}
        self.documents: dict[str, bytes] = {}
        self.workloads: dict[str, Owner] = {}  # by the pod's UID: the controller of its ReplicaSet or Job
        self.revision = 0
        self.synced = False  # whether the state is complete as of some point in this session or an earlier one
        self._arrived: dict[str, set[str]] | None = None
        self._keep = keep  # saves all objects except pods for the next agent

    @property
    def pods(self) -> dict[str, Pod]:
        return self.objects["Pod"]

    @property
    def config_maps(self) -> dict[str, ConfigMap]:
        return self.objects["ConfigMap"]

    @property
    def secrets(self) -> dict[str, Secret]:
        return self.objects["Secret"]

    @property
    def claims(self) -> dict[str, PersistentVolumeClaim]:
        return self.objects["PersistentVolumeClaim"]

    @property
    def volumes(self) -> dict[str, PersistentVolume]:
        return self.objects["PersistentVolume"]

    @property
    def services(self) -> dict[str, Service]:
        return self.objects["Service"]

    def seed(self, document: bytes) -> Pod:
        """Add a pod from its checkpoint. The pod counts as assigned until a session says otherwise."""
        pod = Pod.decode(document)
        self.pods[pod.key] = pod
        self.documents[pod.key] = document
        return pod

    def restore(self, kind: str, key: str, document: bytes) -> None:
        """Restore an object that a previous agent received. Raises MsgspecError, ValueError."""
        if kind in KINDS:
            self.objects[kind][key] = KINDS[kind].decode(document)

    def begin(self) -> None:
        """Start a session: track the objects that arrive until it is synced."""
        self._arrived = {kind: set() for kind in KINDS}

    def apply(self, changes: node_pb2.Changes) -> Difference:
        """Apply one message."""
        difference = Difference()
        for event in changes.events:
            message = event.object
            kind = KINDS.get(message.kind)
            if kind is None:
                continue  # a newer leader may send kinds that this agent does not know
            key = f"{message.namespace}/{message.name}" if message.namespace else message.name
            stored = self.objects[message.kind]
            if event.kind == pb.WatchEvent.DELETED:
                self._drop(message.kind, key)
                if self._arrived is not None:
                    self._arrived[message.kind].discard(key)
            else:
                if self._arrived is not None:
                    self._arrived[message.kind].add(key)
                old = stored.get(key)
                if message.kind == "Pod":
                    self._note_workload(old, message.uid, changes.workloads.get(key))
                if (
                    old is not None
                    and old.metadata.resource_version == str(message.revision)
                    and old.uid == message.uid
                ):
                    continue
                try:
                    stored[key] = kind.decode(message.json)
                except (msgspec.MsgspecError, ValueError) as error:  # continue with the other objects
                    log.error("cannot decode %s %s, keeping the previous version: %s", message.kind, key, error)  # noqa: TRY400
                    continue
                if message.kind == "Pod":
                    self.documents[key] = message.json
                else:
                    self._keep(message.kind, key, message.json)
            difference.note(message.kind, key)
        self.revision = max(self.revision, changes.revision)
        if changes.synced and self._arrived is not None:
            if PORTS not in self._arrived[ProxyPorts.KIND]:  # the leader does not have the proxies' configuration yet
                del self._arrived[ProxyPorts.KIND], self._arrived[ProxyHost.KIND]
                in_use = self._named_by_proxy()
                for name in (Secret.KIND, ConfigMap.KIND):
                    self._arrived[name] |= in_use
            for name, arrived in self._arrived.items():
                for key in [key for key in self.objects[name] if key not in arrived]:
                    self._drop(name, key)
                    difference.note(name, key)
            self._arrived = None
            self.synced = True
        return difference

    def _note_workload(self, old: Pod | None, uid: str, workload: node_pb2.Workload | None) -> None:
        if old is not None and old.uid != uid:
            self.workloads.pop(old.uid, None)
        if workload is not None:
            self.workloads[uid] = Owner(workload.kind, workload.name, workload.uid)

    def has_held_route(self, pod: Pod) -> bool:
        """Whether a route that holds requests leads to a Service that selects this pod."""
        routes = [route for host in self.objects[ProxyHost.KIND].values() for route in host.routes if route.hold]
        keys = {backend.service for route in routes for backend in route.backends}
        return any(selects(self.services[key], pod) for key in keys & self.services.keys())

    def _named_by_proxy(self) -> set[str]:
        """Return the keys of the objects that the proxy's configuration refers to.

        A new leader sends those Secrets and ConfigMaps only together with that configuration.
        """
        documents = (*self.objects[ProxyPorts.KIND].values(), *self.objects[ProxyHost.KIND].values())
        return {key for document in documents for key in _KEY.findall(document.encode().decode())}

    def _drop(self, kind: str, key: str) -> None:
        old = self.objects[kind].pop(key, None)
        if kind == "Pod":
            self.documents.pop(key, None)
            self.workloads.pop(old.uid if old is not None else "", None)
        else:
            self._keep(kind, key, None)

    def naming(self, difference: Difference) -> list[Pod]:
        """Return the pods that refer to a changed ConfigMap, Secret or claim.

        If any volume or Secret changed, all pods with claims or CSI volumes are included.
        """
        if not (difference.config_maps or difference.secrets or difference.claims or difference.volumes):
            return []
        return [
            pod
            for pod in self.pods.values()
            if any(f"{pod.namespace}/{name}" in difference.config_maps for name in config_map_names(pod))
            or any(f"{pod.namespace}/{name}" in difference.secrets for name in secret_names(pod))
            or any(f"{pod.namespace}/{name}" in difference.claims for name in claim_names(pod))
            or ((difference.volumes or difference.secrets) and _has_claim_or_csi_volume(pod))
        ]


def _has_claim_or_csi_volume(pod: Pod) -> bool:
    return bool(claim_names(pod)) or any(volume.csi is not None for volume in pod.spec.volumes)


# --- pod actions ---


@dataclass(frozen=True, slots=True)
class Start:
    """Run a pod that is not here yet."""

    pod: Pod


@dataclass(frozen=True, slots=True)
class Update:
    """The document of a running pod changed."""

    pod: Pod


@dataclass(frozen=True, slots=True)
class Kill:
    """Stop a pod at once and clean up after it: it is gone from the API."""

    uid: str
    reason: str


@dataclass(frozen=True, slots=True)
class ReportGone:
    """Report to the API that nothing is left here of a pod that is being deleted."""

    pod: Pod


Action = Start | Update | Kill | ReportGone


def plan(
    assigned: Mapping[str, Pod], running: Collection[str], *, synced: bool, changed: Collection[str] | None = None
) -> list[Action]:
    """Return the actions that make exactly the assigned pods run.

    Args:
        assigned: the assigned pods by key.
        running: uids of the pods that are here, running or finished but not cleaned up.
        synced: whether `assigned` is complete; before that, nothing is killed for being absent.
        changed: the keys of the pods that need an Update if they are running; by default all.
    """
    actions: list[Action] = []
    keys_by_uid = {pod.uid: key for key, pod in assigned.items()}
    if synced:
        actions += [
            Kill(uid, "it is no longer assigned to this node: it was deleted, or replaced by a pod with the same name")
            for uid in running
            if uid not in keys_by_uid
        ]
    for uid, key in keys_by_uid.items():
        pod = assigned[key]
        if uid in running:
            if changed is None or key in changed:
                actions.append(Update(pod))
        elif pod.deleting:
            actions.append(ReportGone(pod))
        elif not pod.finished:
            actions.append(Start(pod))
    return actions
