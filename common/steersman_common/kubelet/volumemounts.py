"""Resolves a container's `volumeMounts` to a tree of clean paths. Pure.

Source: makeMounts in k8s.io/kubernetes/pkg/kubelet/kubelet_pods.go.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from steersman.types.core import Container, Pod, Volume
from steersman_common.kubelet.environment import sub_path
from steersman_common.kubelet.mounts import absolute, depth
from steersman_common.kubelet.sources import ConfigError


@dataclass(frozen=True, slots=True)
class ResolvedMount:
    """A volume, or a part of it, at a path in a container."""

    id: str  # unique in the pod
    volume: Volume
    destination: str  # absolute and normalized
    sub_path: str
    read_only: bool  # as the mount asks; the volume itself may be read-only too
    recursive_read_only: bool
    propagation: str


def resolve_mounts(pod: Pod, container: Container, variables: Mapping[str, str]) -> tuple[ResolvedMount, ...]:
    """Return a container's mounts, each before those that are nested in it. Raises ConfigError."""
    volumes = {volume.name: volume for volume in pod.spec.volumes}
    mounts = []
    for number, mount in enumerate(container.volume_mounts):
        if mount.name not in volumes:
            raise ConfigError(
                f'container "{container.name}" mounts volume "{mount.name}", which is not defined in the pod'
            )
        mounts.append(
            ResolvedMount(
                id=f"{container.name}-{number}",
                volume=volumes[mount.name],
                destination=absolute(mount.mount_path),
                sub_path=sub_path(mount, variables),
                read_only=mount.read_only,
                recursive_read_only=mount.read_only and mount.recursive_read_only != "Disabled",
                propagation=mount.mount_propagation,
            )
        )
    return tuple(sorted(mounts, key=lambda mount: depth(mount.destination)))


def container_of(mount_id: str) -> str:
    """Return the name of the container that a `ResolvedMount.id` belongs to."""
    return mount_id.rpartition("-")[0]


def mounted(pod: Pod) -> frozenset[str]:
    """Return the names of the volumes that a pod's containers mount or use as devices."""
    containers = (*pod.spec.init_containers, *pod.spec.containers, *pod.spec.ephemeral_containers)
    mounts = frozenset(mount.name for container in containers for mount in container.volume_mounts)
    return mounts | {device.name for container in containers for device in container.volume_devices}


def setup_failure(volume: Volume, error: Exception) -> str:
    """Return the message of a FailedMount event."""
    return f'MountVolume.SetUp failed for volume "{volume.name}" : {error}'
