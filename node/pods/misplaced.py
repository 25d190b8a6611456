"""Finds containers that write to their image's VOLUME while a claim, mounted elsewhere, stays empty.

A VOLUME without a mount is deleted with its container. Its owner has asked for a claim, and so expects the data to last.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Final

from node.host.filesearch import has_file
from node.pods.host import PodHost
from node.runtime import interface as rt
from steersman.types.core import Container, Pod
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.state import PodLocal
from steersman_common.nodes.inspections import MisplacedData
from steersman_common.pods.resources import sidecars

# The Filesystem Hierarchy Standard lets a system delete the files here, so programs keep no data in them.
TEMPORARY: Final = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache")  # noqa: S108 - paths in containers


def has_claim(pod: Pod) -> bool:
    return any(volume.persistent_volume_claim is not None for volume in pod.spec.volumes)


async def find(host: PodHost, pod: Pod, local: PodLocal) -> tuple[MisplacedData, ...]:
    """Measure the running containers of a pod."""
    if not has_claim(pod):
        return ()
    container_ids = {state.name: state.container_id for state in local.every()}
    found = []
    for container in (*pod.spec.containers, *sidecars(pod)):
        try:
            written = await host.runtime.written_volumes(container_ids.get(container.name, ""))
        except rt.NotFound:
            continue
        paths = tuple(path for path in written if not any(map(PurePosixPath(path).is_relative_to, TEMPORARY)))
        if paths and (empty := await host.in_thread(next, _empty_claims(host, pod, container), None)):
            found.append(MisplacedData(container.name, paths, *empty))
    return tuple(found)


def _empty_claims(host: PodHost, pod: Pod, container: Container) -> Iterator[tuple[str, str]]:
    """Yield the name and the mount path of each empty claim that a container may write to. This blocks."""
    volumes = {volume.name: volume for volume in pod.spec.volumes}
    for mount in container.volume_mounts:
        volume = volumes[mount.name]
        source = volume.persistent_volume_claim
        if source is None or source.get("readOnly") or mount.read_only:
            continue
        try:
            directory = host.volumes.path(pod, volume)
        except ConfigError:  # the pod is being torn down
            continue
        if has_file(directory) is False:
            yield source["claimName"], mount.mount_path
