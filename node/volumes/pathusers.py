"""Lists the volumes and pods that refer to this node's paths, for the gate. No function touches a disk."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable

from node.state.persistentvolumes import PersistentVolume
from node.volumes.provisioned import to_delete
from steersman.types.core import Pod
from steersman_common.gate.erasing import PathUser
from steersman_common.localvolumes import is_local, node_of


def path_in(volume: PersistentVolume) -> str:
    """Return the host path of a volume, or "" if it has another kind of source."""
    source = volume.spec.get("local") or volume.spec.get("hostPath")
    return _normalized(source["path"]) if source else ""


def _normalized(path: str) -> str:
    return posixpath.normpath(f"/{path.lstrip('/')}")


def of_users(volumes: Iterable[PersistentVolume], pods: Iterable[Pod]) -> list[PathUser]:
    """Return the paths that users have chosen themselves: those of hand-made volumes, and the hostPaths of pods."""
    users = []
    for volume in volumes:
        if not is_local(volume) and (path := path_in(volume)):
            users.append(PathUser(f"the volume {volume.name}", path))
    for pod in pods:
        if pod.finished:
            continue
        for pod_volume in pod.spec.volumes:
            if pod_volume.host_path is not None:
                users.append(PathUser("a pod's hostPath volume", _normalized(pod_volume.host_path.path)))
    return users


def provisioned(volumes: Iterable[PersistentVolume]) -> list[PathUser]:
    """Return the paths of the volumes that the cluster provisioned."""
    return [PathUser(f"the volume {volume.name}", path_in(volume)) for volume in volumes if is_local(volume)]


def beside_deleted(
    deleted: PersistentVolume, volumes: Iterable[PersistentVolume], pods: Iterable[Pod]
) -> list[PathUser]:
    """Return the users that outlast a deleted volume. An adopted copy on another node has the same path."""
    volumes = list(volumes)
    staying = [volume for volume in volumes if not to_delete(volume) and node_of(volume) == node_of(deleted)]
    others = [volume for volume in staying if volume.name != deleted.name]
    return [*provisioned(others), *of_users(volumes, pods)]
