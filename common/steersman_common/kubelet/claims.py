"""Decides from the objects whether a pod can use a claim or a CSI driver on a node. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, TypeVar

from steersman.types.core import Pod, Volume
from steersman.types.meta import ObjectMeta
from steersman.types.storage import CSIDriver, PersistentVolumeClaim
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.kubelet.sources import ConfigError
from steersman_common.pods.intree import DRIVERS
from steersman_common.pods.references import claim_name, claim_names
from steersman_common.volumes import failover
from steersman_common.wellknown import HOSTNAME

SERVED_SOURCES: Final = ("csi", "hostPath", "local", "nfs")
UNSUPPORTED_SOURCES: Final = (
    "csi",
    "fc",
    "flexVolume",
    "flocker",
    "glusterfs",
    "iscsi",
    "quobyte",
    "scaleIO",
    "storageos",
)


class StoredVolume(Protocol):
    """A PersistentVolume whose spec is a document."""

    @property
    def name(self) -> str: ...
    @property
    def metadata(self) -> ObjectMeta: ...
    @property
    def spec(self) -> Mapping[str, Any]: ...


V = TypeVar("V", bound=StoredVolume)
Claims = Mapping[str, PersistentVolumeClaim]  # by "namespace/name"


@dataclass(frozen=True, slots=True)
class Storage:
    """The storage objects that a pod may use, and the CSI drivers that are registered on its node."""

    claims: Claims = field(default_factory=dict)
    volumes: Mapping[str, StoredVolume] = field(default_factory=dict)
    csi_drivers: Mapping[str, CSIDriver] = field(default_factory=dict)
    registered_drivers: Collection[str] = ()


def check_volume(pod: Pod, volume: Volume, node: str, storage: Storage) -> None:
    """Make all the checks below for one of a pod's volumes, in the agent's order. Raises ConfigError."""
    csi = volume.csi
    if volume.persistent_volume_claim is not None or volume.ephemeral is not None:
        check_usable(pod, storage.claims, storage.volumes)
        stored = volume_of(pod, volume, storage.claims, storage.volumes)
        source_of(stored, node, SERVED_SOURCES)
        check_mode(pod, volume.name, is_block=stored.spec.get("volumeMode") == "Block")
        csi = stored.spec.get("csi")
    if csi is None:
        return
    driver = csi["driver"]
    if driver not in storage.registered_drivers:
        raise unregistered_driver(driver)
    if refusal := lifecycle_refusal(driver, storage.csi_drivers.get(driver), is_ephemeral=volume.csi is not None):
        raise ConfigError(refusal)


def check_usable(pod: Pod, claims: Claims, volumes: Mapping[str, StoredVolume]) -> None:
    """Raise ConfigError if the gate keeps new pods from any of a pod's claims, or the pod must not have them together."""
    replicated = []
    for name in claim_names(pod):
        claim = claims.get(f"{pod.namespace}/{name}")
        if claim is not None and (refusal := decide(UseClaim(claim))):
            raise ConfigError(refusal)
        stored = volumes.get(claim.spec.volume_name) if claim is not None else None
        if stored is not None and failover.REPLICATED in stored.metadata.annotations:
            replicated.append(name)
    if len(replicated) > 1:
        raise ConfigError(failover.two_claims_message(replicated))


def volume_of(pod: Pod, volume: Volume, claims: Claims, volumes: Mapping[str, V]) -> V:
    """Return the PersistentVolume behind a claim.

    Raises:
        ConfigError: the claim is not there, is another pod's, or has no volume yet.
    """
    name = claim_name(pod.name, volume)
    claim = claims.get(f"{pod.namespace}/{name}")
    if claim is None:
        raise ConfigError(f'persistentvolumeclaim "{name}" not found')
    if volume.ephemeral is not None and all(owner.uid != pod.uid for owner in claim.metadata.owner_references):
        raise ConfigError(f"PVC {claim.key} was not created for pod {pod.key} (pod is not owner)")
    persistent_volume = volumes.get(claim.spec.volume_name) if claim.spec.volume_name else None
    if persistent_volume is None or (persistent_volume.spec.get("claimRef") or {}).get("uid") != claim.uid:
        raise ConfigError(f"PVC {claim.key} is not bound")
    return persistent_volume


def source_of(volume: StoredVolume, node: str, served: Collection[str]) -> str:
    """Return which of the `served` sources a volume has. Raises ConfigError if this node cannot mount it."""
    if node and (nodes := nodes_of(volume)) is not None and node not in nodes:
        raise ConfigError(f'persistentvolume "{volume.name}" is on {" and ".join(sorted(nodes))}, not on {node}')
    source = next((name for name in served if name in volume.spec), "")
    if not source:
        raise ConfigError(_unsupported_message(volume, served))
    return source


def check_mode(pod: Pod, name: str, *, is_block: bool) -> None:
    """Raise ConfigError if a container mounts a block volume, or wants a file system as a device.

    An ephemeral container's mistake must not hold back its pod, and is found when that container is created.
    """
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        wrong_uses = container.volume_mounts if is_block else container.volume_devices
        if any(wrong.name == name for wrong in wrong_uses):
            raise ConfigError(mode_mismatch(name, is_block=is_block))


def mode_mismatch(name: str, *, is_block: bool) -> str:
    """Return the kubelet's message for a volume that is used against its volumeMode."""
    mode, field = ("Block", "volumeMounts") if is_block else ("Filesystem", "volumeDevices")
    return f"volume {name} has volumeMode {mode}, but is specified in {field}"


def unregistered_driver(name: str) -> ConfigError:
    return ConfigError(f"driver name {name} not found in the list of registered CSI drivers")


def lifecycle_refusal(name: str, csi_driver: CSIDriver | None, *, is_ephemeral: bool) -> str:
    """Return why a driver does not support a lifecycle mode, or "". Without a CSIDriver it supports only claims."""
    mode = "Ephemeral" if is_ephemeral else "Persistent"
    refusal = f'volume mode "{mode}" not supported by driver {name}'
    if csi_driver is None:
        return f"{refusal} (no CSIDriver object)" if is_ephemeral else ""
    modes = csi_driver.spec.volume_lifecycle_modes
    return "" if mode in modes else f"{refusal} (only supports {list(modes)})"


def nodes_of(volume: StoredVolume) -> set[str] | None:
    """Return the nodes that a volume is tied to by name, or None. A pod that names its node bypasses the scheduler."""
    required = (volume.spec.get("nodeAffinity") or {}).get("required") or {}
    nodes: set[str] = set()
    for term in required.get("nodeSelectorTerms") or ():
        by_hostname = [
            expression
            for expression in term.get("matchExpressions") or ()
            if (expression["key"], expression["operator"]) == (HOSTNAME, "In")
        ]
        if not by_hostname:
            return None
        nodes.update(by_hostname[0]["values"])
    return nodes or None


def _unsupported_message(volume: StoredVolume, sources: Collection[str]) -> str:
    for name, driver in DRIVERS.items():
        if name in volume.spec:
            return f"{name} was removed from Kubernetes: create the volume with the CSI driver {driver}"
    source = next((name for name in UNSUPPORTED_SOURCES if name in volume.spec), "its volume source")
    served = " and ".join(sorted(sources))
    return f'persistentvolume "{volume.name}": {source} is not supported by this agent (supported: {served})'
