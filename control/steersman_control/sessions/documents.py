"""The cached form of each object that is sent to nodes: its JSON, and the fields that decide which nodes need it.

These are views for `steersman.cache.Cache`. Each keeps the document's bytes, so sending it needs no encoding, and
extracts its fields once per change. `digest` is a hash of the fields that agents act on. A change that does not affect
the hash is not sent, such as a status that the agent itself reported, or another node's image list.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any, Self, TypeVar

import msgspec
from msgspec import field

from steersman.types import ConfigMap, EndpointSlice, KubeObject, Namespace, Node, Pod, Secret, Service
from steersman.types.core import NodeAddress
from steersman.types.meta import Condition, ObjectMeta
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman.types.node import RuntimeClass
from steersman.types.storage import CSIDriver, PersistentVolume, PersistentVolumeClaim, VolumeAttachment
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.kubelet.admission import NodeLabels, needs_node_labels
from steersman_common.network import podencryption, proxyhealth
from steersman_common.network.externaladdresses import ExternalPorts
from steersman_common.network.ipfamilies import Family, family_of, host_port, pod_cidrs
from steersman_common.network.networkpolicies import NOBODY, ParsedNetworkPolicy, read
from steersman_common.nodes import conditionfields
from steersman_common.pods.containeroptions import HEALTHY
from steersman_common.pods.failover import is_marked_unknown
from steersman_common.pods.handover import STARTING
from steersman_common.pods.references import Reference, pod_references
from steersman_common.pods.stopping import STOPPED_CONDITION
from steersman_common.volumes import failover
from steersman_common.volumes.failover import FailoverSource, SourceSpec
from steersman_common.volumes.listing import hostname_of
from steersman_common.volumes.local import JOURNAL, is_local, node_of
from steersman_common.volumes.trash import TrashedVolume
from steersman_common.wellknown import ZONE_LABEL

ANY_HOST = "*"

AGENT_CONDITIONS = frozenset(
    {
        "PodReadyToStartContainers",
        "Initialized",
        "Ready",
        "ContainersReady",
        "PodResizePending",
        "PodResizeInProgress",
        "AllContainersRestarting",
        HEALTHY,
        STARTING,
        STOPPED_CONDITION,
    }
)


class RawObject(KubeObject, frozen=True):
    """The metadata and the raw JSON of an object of any kind."""

    raw: bytes = b""
    digest: int = 0

    @property
    def for_nodes(self) -> bytes:
        """The JSON that is sent to nodes."""
        return self.raw

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        return cls(metadata=_metadata.decode(raw).metadata, raw=raw, digest=hash(raw))


D = TypeVar("D", bound=type[RawObject])


def of_kind(view: type[KubeObject]) -> Callable[[D], D]:
    """Give a document class the kind and the scope of a view."""

    def decorate(cls: D) -> D:
        cls.API_VERSION, cls.KIND, cls.PLURAL, cls.NAMESPACED = (
            view.API_VERSION,
            view.KIND,
            view.PLURAL,
            view.NAMESPACED,
        )
        return cls

    return decorate


_metadata = msgspec.json.Decoder(KubeObject)
_pod = msgspec.json.Decoder(Pod)
_node = msgspec.json.Decoder(Node)
_claim = msgspec.json.Decoder(PersistentVolumeClaim)
_volume = msgspec.json.Decoder(PersistentVolume)
_policy = msgspec.json.Decoder(NetworkPolicy)
_attachment = msgspec.json.Decoder(VolumeAttachment)


@of_kind(ConfigMap)
class ConfigMapDocument(RawObject, frozen=True):
    """A ConfigMap."""


@of_kind(Secret)
class SecretDocument(RawObject, frozen=True):
    """A Secret."""


@of_kind(Namespace)
class NamespaceDocument(RawObject, frozen=True):
    """A Namespace."""


@of_kind(RuntimeClass)
class RuntimeClassDocument(RawObject, frozen=True):
    """A RuntimeClass."""


@of_kind(Service)
class ServiceDocument(RawObject, frozen=True):
    """A Service."""


@of_kind(EndpointSlice)
class EndpointSliceDocument(RawObject, frozen=True):
    """An EndpointSlice."""


@of_kind(NetworkPolicy)
class NetworkPolicyDocument(RawObject, frozen=True):
    """A NetworkPolicy; `policy` is its parsed form."""

    policy: ParsedNetworkPolicy = field(default_factory=lambda: ParsedNetworkPolicy("", NOBODY))

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        policy = _policy.decode(raw)
        parsed = read(policy)
        digest = hash((policy.uid, policy.spec.encode(), parsed.is_internal))
        return cls(metadata=policy.metadata, raw=raw, digest=digest, policy=parsed)


@of_kind(CSIDriver)
class CSIDriverDocument(RawObject, frozen=True):
    """A CSIDriver."""


@of_kind(VolumeAttachment)
class VolumeAttachmentDocument(RawObject, frozen=True):
    """A VolumeAttachment and its node."""

    node_name: str = ""

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        attachment = _attachment.decode(raw)
        return cls(metadata=attachment.metadata, raw=raw, digest=hash(raw), node_name=attachment.spec.node_name)


@of_kind(TrashedVolume)
class TrashedVolumeDocument(RawObject, frozen=True):
    """A TrashedVolume and the node that will erase it."""

    node_name: str = ""

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        trashed = TrashedVolume.decode(raw)
        return cls(metadata=trashed.metadata, raw=raw, digest=hash(raw), node_name=trashed.spec.node)


@of_kind(PersistentVolumeClaim)
class ClaimDocument(RawObject, frozen=True):
    """A PersistentVolumeClaim and the volume that it names."""

    volume_name: str = ""

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        claim = _claim.decode(raw)
        return cls(metadata=claim.metadata, raw=raw, digest=hash(raw), volume_name=claim.spec.volume_name)


@of_kind(PersistentVolume)
class VolumeDocument(RawObject, frozen=True):
    """A PersistentVolume.

    Attributes:
        claim: the bound claim, as "namespace/name".
        node_name: the node, if the volume was provisioned as a local directory.
        failover_node: the node that keeps its failover copy.
        secrets: the Secrets that the CSI driver needs on a node.
        hand_made_on: if a user has chosen a host path, the host name that the volume is tied to, or else ANY_HOST.
    """

    claim: str = ""
    node_name: str = ""
    secrets: tuple[str, ...] = ()
    hand_made_on: str = ""
    failover_node: str = ""

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        volume = _volume.decode(raw)
        claim_ref = volume.spec.claim_ref
        return cls(
            metadata=volume.metadata,
            raw=raw,
            digest=hash(raw),
            claim=f"{claim_ref.namespace}/{claim_ref.name}" if claim_ref is not None else "",
            node_name=node_of(volume),
            secrets=_secrets(volume),
            failover_node=failover.node_of(volume),
            hand_made_on=_hand_made_on(volume, raw),
        )


def _hand_made_on(volume: PersistentVolume, raw: bytes) -> str:
    if is_local(volume) or (volume.spec.local is None and volume.spec.host_path is None):
        return ""
    if JOURNAL in volume.metadata.annotations:
        return ""
    return hostname_of(msgspec.json.decode(raw)) or ANY_HOST


def _secrets(volume: PersistentVolume) -> tuple[str, ...]:
    source = volume.spec.csi
    if source is None:
        return ()
    refs = (source.node_stage_secret_ref, source.node_publish_secret_ref, source.node_expand_secret_ref)
    return tuple(dict.fromkeys(f"{ref.namespace}/{ref.name}" for ref in refs if ref is not None))


@of_kind(Node)
class NodeDocument(RawObject, frozen=True):
    """A Node. `short` is the reduced form for other nodes, and `lost` means that its Ready condition is Unknown."""

    pod_cidrs: tuple[str, ...] = ()
    addresses: tuple[NodeAddress, ...] = ()
    lost: bool = False
    lost_since: str = ""
    short: bytes = b""
    provider_id: str = ""

    @property
    def for_nodes(self) -> bytes:
        """Only the name, zone, pod range, addresses and their ports, readiness, WireGuard keys, mesh status and pending deletion.

        Every node receives every other Node, and most of a full Node is its image list.
        """
        return self.short

    def address(self, *kinds: str, family: Family | None = None) -> str:
        """Return the node's address, trying the address types in the given order."""
        by_type = {
            entry.type: entry.address
            for entry in reversed(self.addresses)
            if family in (None, family_of(entry.address))
        }
        return next((by_type[kind] for kind in kinds if by_type.get(kind)), "")

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        node = _node.decode(raw)
        zone = {key: value for key, value in node.metadata.labels.items() if key == ZONE_LABEL}
        metadata: dict[str, Any] = {
            "name": node.name,
            "uid": node.uid,
            "resourceVersion": node.metadata.resource_version,
        }
        if observed := node.metadata.annotations.get(OBSERVED_ADDRESS):
            metadata["annotations"] = {OBSERVED_ADDRESS: observed}
        meshed = [
            {"type": "MeshReady", "status": "True"}
            for condition in node.status.conditions
            if condition.type == "MeshReady"
        ]
        # The network self-test reports no path to a node that is not Ready, or that has a fault of its own.
        ready = [{"type": "Ready", "status": "True"}] if node.ready else []
        lost_since = [
            condition.last_transition_time
            for condition in node.status.conditions
            if condition.type == "Ready" and condition.status == "Unknown"
        ]
        broken = conditionfields.PodNetworkProblem.for_other_nodes(node)
        keys = podencryption.published_keys(node)
        encrypting = [{"type": podencryption.CONDITION, "status": "True", "message": str(keys)}] if keys else []
        messages: dict[conditionfields.ConditionFields, str] = {}
        if keys:
            messages[podencryption.PodTrafficEncrypted(keys.generation, keys.keys)] = str(keys)
        ports = ExternalPorts.of(node)
        serving = [{"type": ports.TYPE, "status": "True", "message": ports.message}] if ports else []
        if ports:
            messages[ports] = ports.message
        conditionfields.store(metadata, conditionfields.annotation(messages))
        spec: dict[str, Any] = {"podCIDR": node.spec.pod_cidr, "podCIDRs": node.spec.pod_cidrs}
        is_eligible = proxyhealth.is_eligible(node)
        if not is_eligible:  # the taint also stands for a deletion
            spec["taints"] = [{"key": proxyhealth.TO_BE_DELETED, "effect": "NoSchedule"}]
        short = {
            "apiVersion": cls.API_VERSION,
            "kind": cls.KIND,
            "metadata": {**metadata, "labels": zone},
            "spec": spec,
            "status": {
                "addresses": node.status.addresses,
                "conditions": [*ready, *broken, *meshed, *encrypting, *serving],
            },
        }
        return cls(
            metadata=node.metadata,
            raw=raw,
            short=msgspec.json.encode(short),
            provider_id=node.spec.provider_id,
            digest=hash(
                (
                    node.uid,
                    node.spec.pod_cidrs,
                    node.spec.pod_cidr,
                    node.status.addresses,
                    observed,
                    bool(meshed),
                    bool(ready),
                    *(condition["reason"] for condition in broken),
                    is_eligible,
                    keys,
                    ports,
                    *zone.values(),
                )
            ),
            pod_cidrs=pod_cidrs(node),
            addresses=node.status.addresses,
            lost=bool(lost_since),
            lost_since=max(lost_since, default=""),
        )


@of_kind(NodeLabels)
class NodeLabelsDocument(RawObject, frozen=True):
    """All labels of a Node. Only that node gets them."""

    @classmethod
    def of(cls, node: NodeDocument) -> Self:
        metadata = node.metadata
        fields = {
            "name": node.name,
            "uid": node.uid,
            "resourceVersion": metadata.resource_version,
            "labels": metadata.labels,
        }
        return cls.decode(msgspec.json.encode({"apiVersion": cls.API_VERSION, "kind": cls.KIND, "metadata": fields}))


@of_kind(FailoverSource)
class FailoverSourceDocument(RawObject, frozen=True):
    """A replicated volume and the address of its node. Only the node with its failover copy gets it."""

    @classmethod
    def of(cls, volume: VolumeDocument, node: NodeDocument | None) -> Self:
        document, address, is_ready = msgspec.json.decode(volume.raw), "", False
        if node is not None:
            endpoints = msgspec.json.decode(node.raw).get("status", {}).get("daemonEndpoints", {})
            host, port = node.address("InternalIP"), endpoints.get("kubeletEndpoint", {}).get("Port")
            address, is_ready = host_port(host, port) if host and port else "", _node.decode(node.raw).ready
        spec = SourceSpec(document, address, failover.may_discard(document, is_node_ready=is_ready))
        # An agent skips a document whose version it has, and the spec also changes with the node.
        revision = max(volume.metadata.revision, node.metadata.revision if node else 0)
        source = FailoverSource(
            metadata=ObjectMeta(name=volume.name, uid=volume.uid, resource_version=str(revision)), spec=spec
        )
        return cls(metadata=source.metadata, raw=source.encode(), digest=hash(spec.encode()))


@of_kind(Pod)
class PodDocument(RawObject, frozen=True):
    """A Pod, with its node and the ConfigMaps, Secrets and claims ("namespace/name") that it references."""

    node_name: str = ""
    config_maps: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    claims: tuple[str, ...] = ()
    finished: bool = False
    account: str = "default"  # the service account that it runs as
    peer: PodPeer | None = None  # the view for NetworkPolicies; None for host-network and finished pods
    needs_node_labels: bool = False

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        raw = data.encode() if isinstance(data, str) else bytes(data)
        if b'"nodeName"' not in raw or not (pod := _pod.decode(raw)).spec.node_name:
            return cls(metadata=_metadata.decode(raw).metadata)  # no node needs it yet
        references = list(pod_references(pod.spec.to_dict(), pod.name))
        return cls(
            metadata=msgspec.structs.replace(pod.metadata, owner_references=(), generate_name=""),  # not read here
            raw=_without_managed_fields(raw),
            digest=_pod_fields_for_nodes(pod),
            node_name=pod.spec.node_name,
            config_maps=_keys(pod, references, "ConfigMap"),
            secrets=_keys(pod, references, "Secret"),
            claims=_keys(pod, references, "PersistentVolumeClaim"),
            finished=pod.finished,
            account=pod.spec.service_account_name or "default",
            peer=None if pod.spec.host_network or pod.finished else _peer(pod),
            needs_node_labels=needs_node_labels(pod),
        )


def _keys(pod: Pod, references: list[Reference], kind: str) -> tuple[str, ...]:
    """Return the keys of the objects of one kind that a pod references.

    The keys are interned, because thousands of pods reference the same few objects.
    """
    names = {reference.name for reference in references if reference.kind == kind and reference.name}
    return tuple(sys.intern(f"{pod.namespace}/{name}") for name in sorted(names)) if names else ()


_members = msgspec.json.Decoder(dict[str, msgspec.Raw])


def _without_managed_fields(raw: bytes) -> bytes:
    """Remove managedFields, which make up half of a pod's JSON and which no node reads."""
    document = _members.decode(raw)
    metadata = _members.decode(document["metadata"])
    if metadata.pop("managedFields", None) is None:
        return raw
    encoded = msgspec.json.encode({**document, "metadata": metadata})
    return bytes(memoryview(encoded))  # a copy: the encoder's buffer can be up to 50% larger


def _peer(pod: Pod) -> PodPeer:
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    return PodPeer(
        metadata=ObjectMeta(name=pod.name, namespace=pod.namespace, labels=pod.metadata.labels),
        address=pod.status.pod_ip,
        second_address=pod.status.pod_ips[1].ip if len(pod.status.pod_ips) > 1 else "",
        ports=tuple(port for container in containers for port in container.ports if port.name),
    )


def _pod_fields_for_nodes(pod: Pod) -> int:
    """Hash the fields of a pod that its agent acts on."""
    metadata = pod.metadata
    foreign_conditions: list[Condition] = [c for c in pod.status.conditions if c.type not in AGENT_CONDITIONS]
    relevant_fields = (
        metadata.uid,
        metadata.labels,
        metadata.annotations,
        metadata.deletion_timestamp,
        metadata.deletion_grace_period_seconds,
        metadata.generation,
        pod.finished,  # a finished pod no longer keeps its volumes from being restored or moved
        pod.spec,
        [(c.type, c.status) for c in foreign_conditions],
        metadata.revision if is_marked_unknown(pod) else 0,  # the mark may come after the returned agent's report
    )
    return hash(msgspec.msgpack.encode(relevant_fields))
