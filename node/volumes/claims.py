"""Finds the plug-in for a claim's PersistentVolume, or for an inline nfs or csi volume."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from node.podspec.surroundings import Surroundings
from node.state.persistentvolumes import PersistentVolume
from node.volumes.hostpath import HostPathPlugin
from node.volumes.local import LocalPlugin
from node.volumes.nfs import NfsPlugin
from node.volumes.plugin import VolumePlugin, VolumeUse
from node.volumes.provisioned import KeepFree
from steersman.types.core import Pod, Volume
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.kubelet.sources import ConfigError
from steersman_common.pods.intree import DRIVERS
from steersman_common.pods.references import claim_name, claim_names

Plugins = Mapping[str, VolumePlugin]  # by source

INLINE: Final = ("csi", "nfs")  # the sources that a pod may use without a claim; each is a field of `Volume`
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
HOSTNAME: Final = "kubernetes.io/hostname"  # the label that holds a node's name


def sources(notes: Path, mounts: Path, keep_free: KeepFree) -> tuple[VolumePlugin, ...]:
    """Return the plug-ins that need nothing but this host. For the directories see `LocalPlugin`."""
    return LocalPlugin(notes, mounts / "local", keep_free), HostPathPlugin(), NfsPlugin(mounts / "nfs")


def is_served(volume: Volume) -> bool:
    """Return whether a plug-in provides the volume. Such a volume is outside its pod's directory."""
    return volume.persistent_volume_claim is not None or volume.ephemeral is not None or bool(_inline(volume))


def _inline(volume: Volume) -> str:
    return next((source for source in INLINE if getattr(volume, source) is not None), "")


def find(pod: Pod, volume: Volume, surroundings: Surroundings, plugins: Plugins) -> tuple[VolumePlugin, VolumeUse]:
    """Return the plug-in that serves a volume, and the pod's use of the volume.

    Raises:
        ConfigError: its source is not served, or its claim is not ready.
    """
    if source := _inline(volume):
        if source not in plugins:
            raise ConfigError(f"{source} is not supported by this agent")
        spec = getattr(volume, source)
        return plugins[source], VolumeUse(pod, volume.name, spec, None, bool(spec.get("readOnly")), surroundings)
    persistent_volume = volume_of(pod, volume, surroundings)
    if surroundings.node and (nodes := nodes_of(persistent_volume)) is not None and surroundings.node not in nodes:
        raise ConfigError(
            f'persistentvolume "{persistent_volume.name}" is on {" and ".join(sorted(nodes))}, not on {surroundings.node}'
        )
    source = next((name for name in plugins if name in persistent_volume.spec), "")
    if not source:
        raise ConfigError(_unsupported_message(persistent_volume, plugins))
    # A claim is mounted once for a pod. If the pod names it twice, its containers' mounts enforce `readOnly`.
    uses = [other for other in pod.spec.volumes if claim_name(pod.name, other) == claim_name(pod.name, volume)]
    read_only = all((use.persistent_volume_claim or {}).get("readOnly") for use in (volume, *uses))
    return plugins[source], VolumeUse(
        pod, volume.name, persistent_volume.spec[source], persistent_volume, read_only, surroundings
    )


def check_mode(use: VolumeUse) -> None:
    """Raise ConfigError if a container mounts a block volume, or wants a file system as a device.

    An ephemeral container's mistake must not hold back its pod, and is found when that container is created.
    """
    for container in (*use.pod.spec.init_containers, *use.pod.spec.containers):
        wrong_uses = container.volume_mounts if use.is_block else container.volume_devices
        if any(wrong.name == use.name for wrong in wrong_uses):
            raise ConfigError(mode_mismatch(use.name, is_block=use.is_block))


def mode_mismatch(name: str, *, is_block: bool) -> str:
    """Return the kubelet's message for a volume that is used against its volumeMode."""
    mode, field = ("Block", "volumeMounts") if is_block else ("Filesystem", "volumeDevices")
    return f"volume {name} has volumeMode {mode}, but is specified in {field}"


def check_usable(pod: Pod, surroundings: Surroundings) -> None:
    """Raise ConfigError if the gate keeps new pods from any of a pod's claims."""
    for name in claim_names(pod):
        claim = surroundings.claims.get(f"{pod.namespace}/{name}")
        if claim is not None and (refusal := decide(UseClaim(claim))):
            raise ConfigError(refusal)


def volume_of(pod: Pod, volume: Volume, surroundings: Surroundings) -> PersistentVolume:
    """Return the PersistentVolume behind a claim.

    Raises:
        ConfigError: the claim is not there, is another pod's, or has no volume yet.
    """
    name = claim_name(pod.name, volume)
    claim = surroundings.claims.get(f"{pod.namespace}/{name}")
    if claim is None:
        raise ConfigError(f'persistentvolumeclaim "{name}" not found')
    if volume.ephemeral is not None and all(owner.uid != pod.uid for owner in claim.metadata.owner_references):
        raise ConfigError(f"PVC {claim.key} was not created for pod {pod.key} (pod is not owner)")
    persistent_volume = surroundings.persistent_volumes.get(claim.spec.volume_name) if claim.spec.volume_name else None
    if persistent_volume is None or (persistent_volume.spec.get("claimRef") or {}).get("uid") != claim.uid:
        raise ConfigError(f"PVC {claim.key} is not bound")
    return persistent_volume


def nodes_of(volume: PersistentVolume) -> set[str] | None:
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


def _unsupported_message(volume: PersistentVolume, plugins: Plugins) -> str:
    for name, driver in DRIVERS.items():
        if name in volume.spec:
            return f"{name} was removed from Kubernetes: create the volume with the CSI driver {driver}"
    source = next((name for name in UNSUPPORTED_SOURCES if name in volume.spec), "its volume source")
    served = " and ".join(sorted(plugins))
    return f'persistentvolume "{volume.name}": {source} is not supported by this agent (supported: {served})'
