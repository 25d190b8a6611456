"""Enforces the limits on a pod's disk usage: `ephemeral-storage` and the size limits of emptyDirs.

A pod that exceeds a limit is evicted. The order of the checks and the messages are the kubelet's
(pkg/kubelet/eviction): each emptyDir's `sizeLimit`, then the pod's total limit, then each container's limit. A
container's usage is its writable layer plus its logs. A pod's usage also includes its disk-backed volumes.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from steersman import quantity
from steersman.types.core import Pod, Volume
from steersman_common.pods.resources import as_integers, effective_limit, limits_of, sidecars, sum_containers
from steersman_node.pods.host import PodHost
from steersman_node.runtime import interface as rt
from steersman_node.volumes.files.usage import tree_size

RESOURCE = "ephemeral-storage"


def limited(pod: Pod) -> bool:
    """Whether a pod's disk usage has to be monitored."""
    return any(map(_limit, pod.spec.volumes)) or bool(_container_limits(pod))


def _container_limits(pod: Pod) -> dict[str, str | int]:
    containers = (*pod.spec.containers, *sidecars(pod))
    return {c.name: c.resources.limits[RESOURCE] for c in containers if effective_limit(c, RESOURCE)}


def _limit(volume: Volume) -> int:
    """Return the size limit of an emptyDir on disk, or 0. An emptyDir in memory is limited by its file system."""
    empty = volume.empty_dir
    return quantity.units(empty.size_limit or 0) if empty is not None and empty.medium != "Memory" else 0


def exceeded(pod: Pod, containers: Mapping[str, int], volumes: Mapping[str, int]) -> str:
    """Return the eviction message if a limit is exceeded, or "". The mappings hold disk usage in bytes, by name."""
    for volume in pod.spec.volumes:
        if 0 < _limit(volume) < volumes.get(volume.name, 0):
            assert volume.empty_dir is not None
            return f'Usage of EmptyDir volume "{volume.name}" exceeds the limit "{volume.empty_dir.size_limit}".'
    limits, total = _container_limits(pod), as_integers(sum_containers(pod, limits_of)).get(RESOURCE, 0)
    over_limit = [name for name, limit in limits.items() if containers.get(name, 0) > quantity.units(limit)]
    regular = {container.name for container in pod.spec.containers}
    # Unlike in the kubelet, the limit of a well-behaved sidecar does not become the limit of an unlimited application.
    if (over_limit or regular & limits.keys()) and total < sum(containers.values()) + sum(volumes.values()):
        return f"Pod ephemeral local storage usage exceeds the total limit of containers {quantity.render(RESOURCE, total)}."
    for name in over_limit:
        if name in regular:  # as in the kubelet, only the pod's total bounds a sidecar
            return f'Container {name} exceeded its local ephemeral storage limit "{limits[name]}".'
    return ""


async def excess(host: PodHost, pod: Pod) -> str:
    """Measure a pod's disk usage and return the result of `exceeded`. Layers that cannot be measured count as zero."""
    layers = {}
    if _container_limits(pod):
        for container in await host.runtime.containers():
            if container.key.pod_uid == pod.uid:
                try:
                    layers[container.key.container] = (await host.runtime.layer(container.id)).size_bytes
                except rt.RuntimeFailure:
                    continue
    return str(await host.in_thread(_measure, host, pod, layers))


def _measure(host: PodHost, pod: Pod, layers: Mapping[str, int]) -> str:
    """Walk the pod's volumes and logs. This blocks, so run it in a thread."""
    volumes = {
        volume.name: tree_size(host.volumes.path(pod, volume))[0]
        for volume in pod.spec.volumes
        if volume.empty_dir is not None and volume.empty_dir.medium != "Memory"
    }
    containers = {name: size + tree_size(_logs(host, pod, name))[0] for name, size in layers.items()}
    return exceeded(pod, containers, volumes)


def _logs(host: PodHost, pod: Pod, container: str) -> Path:
    return rt.log_directory(host.node.logs_root, rt.ContainerKey(pod.uid, pod.namespace, pod.name, container))
