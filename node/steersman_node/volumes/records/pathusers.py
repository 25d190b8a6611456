"""Lists the volumes and pods that refer to this node's paths, for the gate. No function touches a disk.

A mount of a directory above a trashed volume does not count as a use of that volume, unless it has a literal `subPath`.
"""

from __future__ import annotations

from collections.abc import Iterable

from steersman.types.core import Pod, Volume
from steersman_common.gate.erasing import PathUser
from steersman_common.pods.references import claim_name, claim_names
from steersman_common.volumes.local import is_local, node_of
from steersman_common.volumes.mountpoints import normalized
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records.provisioned import to_delete

_links: dict[str, str] = {}  # by path: the part of a provisioned volume to which its symbolic links lead


def path_in(volume: PersistentVolume) -> str:
    """Return the host path of a volume, or "" if it has another kind of source."""
    source = volume.spec.get("local") or volume.spec.get("hostPath")
    return normalized(source["path"]) if source else ""


def chosen_paths(pod: Pod, pod_volume: Volume, volumes: Iterable[PersistentVolume]) -> list[str]:
    """Return the host paths that a pod mounts through a hostPath or a hand-made volume, with those of its subPaths."""
    roots = [pod_volume.host_path.path] if pod_volume.host_path is not None else []
    if claim := claim_name(pod.name, pod_volume):
        for volume in volumes:
            reference = volume.spec.get("claimRef") or {}
            if (reference.get("namespace"), reference.get("name")) == (pod.namespace, claim) and _is_hand_made(volume):
                roots.append(path_in(volume))
    if not roots:
        return []
    parts = {""}
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        parts |= {mount.sub_path for mount in container.volume_mounts if mount.name == pod_volume.name}
    return [normalized(f"{root}/{part}") for root in roots for part in sorted(parts)]


def _is_hand_made(volume: PersistentVolume) -> bool:
    return not is_local(volume) and bool(path_in(volume))


def remember_link(path: str, target: str) -> None:
    """Note where a path led when it was mounted. Following links later could block on a mount that hangs."""
    _links[path] = target


def of_users(volumes: Iterable[PersistentVolume], pods: Iterable[Pod]) -> list[PathUser]:
    """Return the paths that users have chosen themselves: those of hand-made volumes, and those that pods mount."""
    hand_made = [volume for volume in volumes if _is_hand_made(volume)]
    users = [PathUser(f"the volume {volume.name}", path_in(volume)) for volume in hand_made]
    for pod in pods:
        if pod.finished:
            continue
        for pod_volume in pod.spec.volumes:
            users += [PathUser("a pod", path) for path in chosen_paths(pod, pod_volume, hand_made)]
    return users + [PathUser(user.name, _links[user.path]) for user in users if user.path in _links]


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


def pods_using(volume: PersistentVolume, pods: Iterable[Pod]) -> list[Pod]:
    """Return the unfinished pods that have a volume's claim."""
    claim = volume.spec.get("claimRef") or {}
    return [
        pod
        for pod in pods
        if pod.namespace == claim.get("namespace") and claim.get("name") in claim_names(pod) and not pod.finished
    ]
