"""Finds the plug-in for a claim's PersistentVolume, or for an inline nfs or csi volume."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from steersman.types.core import Pod, Volume
from steersman_common.kubelet.claims import source_of, volume_of
from steersman_common.kubelet.sources import ConfigError
from steersman_common.pods.references import claim_name
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.plugin import VolumePlugin, VolumeUse
from steersman_node.volumes.sources.hostpath import HostPathPlugin
from steersman_node.volumes.sources.local import LocalPlugin
from steersman_node.volumes.sources.nfs import NfsPlugin
from steersman_node.volumes.space.reservations import KeepFree, ReservationObstacle

Plugins = Mapping[str, VolumePlugin]  # by source

INLINE: Final = ("csi", "nfs")  # the sources that a pod may use without a claim; each is a field of `Volume`


def sources(
    notes: Path, mounts: Path, keep_free: KeepFree, reservation_obstacle: ReservationObstacle
) -> tuple[VolumePlugin, ...]:
    """Return the plug-ins that need nothing but this host. For the directories see `LocalPlugin`."""
    return (
        LocalPlugin(notes, mounts / "local", keep_free, reservation_obstacle),
        HostPathPlugin(),
        NfsPlugin(mounts / "nfs"),
    )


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
    persistent_volume = volume_of(pod, volume, surroundings.claims, surroundings.persistent_volumes)
    source = source_of(persistent_volume, surroundings.node, plugins)
    # A claim is mounted once for a pod. If the pod names it twice, its containers' mounts enforce `readOnly`.
    uses = [other for other in pod.spec.volumes if claim_name(pod.name, other) == claim_name(pod.name, volume)]
    read_only = all((use.persistent_volume_claim or {}).get("readOnly") for use in (volume, *uses))
    return plugins[source], VolumeUse(
        pod, volume.name, persistent_volume.spec[source], persistent_volume, read_only, surroundings
    )
