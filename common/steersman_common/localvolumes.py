"""The annotations and finalizers of local volumes, shared by the control plane and the nodes."""

from __future__ import annotations

from pathlib import PurePath
from typing import Any, Final

from steersman.types import KubeObject

PROVISIONER: Final = "steersman.io/local"  # as StorageClasses name it
PROVISIONED_BY: Final = "pv.kubernetes.io/provisioned-by"  # annotation of a volume that was made for a claim
SELECTED_NODE: Final = (
    "volume.kubernetes.io/selected-node"  # annotation: of a claim, where its pod goes; of such a volume, where it is
)
SIZE: Final = "steersman.io/size"  # annotation of such a volume, from its class's parameter `size`
WATCHED: Final = "watched"  # its value where nothing is to hold the volume to its size
RESERVED: Final = "reserved"  # its value where the volume's disk space is always allocated in advance
COPY_OF: Final = "steersman.io/copy-of"  # annotation of such a volume: the path of the one that it begins as a copy of
FINALIZER: Final = "steersman.io/local-volume"  # keeps a volume until its node has deleted the directory
PROTECTION: Final = "kubernetes.io/pv-protection"  # keeps a volume while a claim has it
DEFAULT_PARENT: Final = "/var/lib/steersman/volumes"  # on the nodes; a class's parameter `path` names another directory

# Annotations of such a volume that hold what its node reports. A volume without them has not been used yet, or its
# node's agent is too old to report.
LAYOUT: Final = "steersman.io/layout"  # how its data is stored; records that the volume has data
IMAGE: Final = "image"
DIRECTORY: Final = "directory"
ACTUAL_CAPACITY: Final = "steersman.io/actual-capacity"  # less than spec.capacity until the file system has grown
PROBLEM: Final = "steersman.io/problem"  # one of PROBLEMS, which are also conditions of its claim
PROBLEM_MESSAGE: Final = "steersman.io/problem-message"
DATA_MISSING: Final = "DataMissing"
DISK_FULL: Final = "DiskFull"
READ_ONLY: Final = "ReadOnly"
PROBLEMS: Final = (DATA_MISSING, DISK_FULL, READ_ONLY)

# Annotations that `steer volume` sets.
LOSS_ACCEPTED: Final = "steersman.io/loss-accepted"  # the node may replace missing data with an empty volume, once
ADOPTED: Final = "steersman.io/adopted"  # the name of the orphaned directory that the volume was created for
MOVING_TO: Final = "steersman.io/moving-to"  # the node that the data is being copied to; no pod may mount the volume
COPIED_TO: Final = "steersman.io/copied-to"  # "NODE/ID" of an unfinished move that may have left a copy there
MOVED_FROM: Final = "steersman.io/moved-from"  # "NODE/UID" of the volume before a move, until the old copy is deleted

SHARED_PATH: Final = "/var/lib/steersman/shared"  # where nodes mount what they share


def shared_class() -> dict[str, Any]:
    """The StorageClass `shared`, of clusters whose nodes have a directory in common."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "shared"},
        "provisioner": PROVISIONER,
        "parameters": {"shared": "true", "path": SHARED_PATH},
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }


def is_local(volume: KubeObject) -> bool:
    """Whether a PersistentVolume is such a directory."""
    return volume.metadata.annotations.get(PROVISIONED_BY) == PROVISIONER


def node_of(volume: KubeObject) -> str:
    """The node that has the directory; "" for other volumes."""
    return volume.metadata.annotations.get(SELECTED_NODE, "") if is_local(volume) else ""


def name_on_node(volume: str) -> str:
    """What a node's `status.volumesInUse` calls a volume whose directory it has."""
    return f"kubernetes.io/local-volume/{volume}"


def missing_message(volume: KubeObject, path: PurePath) -> str:
    """Says that a volume's data is not where it was, and what to do."""
    return (
        f"The volume's data at {path} on {node_of(volume)} is missing: mount the disk that has it, or {_accept(volume)}"
    )


def node_gone_message(volume: KubeObject) -> str:
    """Says that a volume's node has left the cluster, and what to do."""
    node = node_of(volume)
    return f"The volume's data is on {node}, which is not in the cluster: bring {node} back, or {_accept(volume)}"


def moving_message(volume: KubeObject) -> str:
    """Says that a volume is being moved, and what to do if the move was interrupted."""
    return (
        f"The volume is being moved to {volume.metadata.annotations[MOVING_TO]}. If the move was interrupted, repeat it, "
        f"or cancel it: steer annotate pv {volume.name} {MOVING_TO}-"
    )


def _accept(volume: KubeObject) -> str:
    claim = volume.to_dict()["spec"].get("claimRef") or {}
    restore = f"steer backup restore --claim {claim.get('namespace', 'NAMESPACE')}/{claim.get('name', 'CLAIM')}"
    return (
        f"restore a backup with `{restore}`, or continue with an empty volume: steer volume accept-loss {volume.name}"
    )
