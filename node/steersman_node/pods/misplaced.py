"""Finds containers that write to their image's VOLUME while a claim, mounted elsewhere, stays empty.

A VOLUME without a mount is deleted with its container. Its owner has asked for a claim, and so expects the data to last.
Temporary directories are exempt. With `subPathExpr`, the whole claim must be empty.
"""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Final

from steersman.types.core import Container, Pod
from steersman_common.kubelet.state import PodLocal
from steersman_common.nodes.inspections import MisplacedData
from steersman_common.pods.containeroptions import NO_OPTIONS, valid_options_of
from steersman_common.pods.resources import sidecars
from steersman_node.host.filesearch import has_file
from steersman_node.pods.host import PodHost
from steersman_node.runtime import interface as rt
from steersman_node.volumes.interface import VolumeError

# The Filesystem Hierarchy Standard lets a system delete the files here, so programs keep no data in them.
TEMPORARY: Final = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache")  # noqa: S108 - paths in containers


def has_claim(pod: Pod) -> bool:
    return any(volume.persistent_volume_claim is not None for volume in pod.spec.volumes)


def was_warned_at_start(pod: Pod, name: str) -> bool:
    """Whether a container has Docker options, and so has got the warning ImageVolumeNotKept (`spec.py`)."""
    return valid_options_of(pod) is not NO_OPTIONS and any(container.name == name for container in pod.spec.containers)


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
        if paths and (empty := await host.in_thread(_unused_claim, host, pod, container)):
            found.append(MisplacedData(container.name, paths, *empty))
    return tuple(found)


def _unused_claim(host: PodHost, pod: Pod, container: Container) -> tuple[str, str] | None:
    """Return the name and mount path of a container's first writable claim, if all of them are empty. This blocks.

    Beside a claim that is used, an empty one is no sign of a mistake.
    """
    volumes = {volume.name: volume for volume in pod.spec.volumes}
    empty = []
    for mount in container.volume_mounts:
        volume = volumes[mount.name]
        source = volume.persistent_volume_claim
        if source is None or source.get("readOnly") or mount.read_only:
            continue
        try:
            top = host.volumes.path(pod, volume).resolve()
            directory = (top / mount.sub_path).resolve()
        except (VolumeError, OSError, RuntimeError):  # the pod is being torn down, or its links form a loop
            return None
        if not directory.is_relative_to(top) or has_file(directory) is not False:
            return None
        empty.append((source["claimName"], mount.mount_path))
    return empty[0] if empty else None
