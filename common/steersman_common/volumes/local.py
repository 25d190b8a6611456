"""The annotations and finalizers of local volumes, shared by the control plane and the nodes."""

from __future__ import annotations

from pathlib import PurePath
from typing import Any, Final

from steersman.types import KubeObject
from steersman_common.nodes import recovery
from steersman_common.text import shell

PROVISIONER: Final = "steersman.io/local"  # the `provisioner` of a StorageClass
PROVISIONED_BY: Final = "pv.kubernetes.io/provisioned-by"  # annotation of a dynamically provisioned volume
# On a claim: the node chosen for its pod. On a local volume: the node that stores it.
SELECTED_NODE: Final = "volume.kubernetes.io/selected-node"
SIZE: Final = "steersman.io/size"  # annotation of a local volume, from its class's parameter `size`
WATCHED: Final = "watched"  # value of SIZE: the size is monitored but not enforced
RESERVED: Final = "reserved"  # value of SIZE: the disk space is always allocated in advance
# Annotation of a volume: "true" if its size is only nominal. "true" on a claim sets it, and "false" removes it.
UNLIMITED: Final = "steersman.io/unlimited"
IN_PLACE: Final = "steersman.io/in-place"  # annotation of a user's own directory (`inplace`): the node that has it
COPY_OF: Final = "steersman.io/copy-of"  # annotation of a cloned volume: the path of its source
FINALIZER: Final = "steersman.io/local-volume"  # keeps a volume until its node has deleted the directory
DEFAULT_PARENT: Final = "/var/lib/steersman/volumes"  # on the nodes; a class's parameter `path` names another directory

# Annotations in which a node reports the state of a local volume. A volume without them has not been used yet.
LAYOUT: Final = "steersman.io/layout"  # how its data is stored; records that the volume has data
IMAGE: Final = "image"
DIRECTORY: Final = "directory"
ACTUAL_CAPACITY: Final = "steersman.io/actual-capacity"  # less than spec.capacity until the file system has grown
PROBLEM: Final = "steersman.io/problem"  # one of PROBLEMS, which are also conditions of its claim
PROBLEM_MESSAGE: Final = "steersman.io/problem-message"
PROBLEM_REASON: Final = "steersman.io/problem-reason"  # also the reason of the claim's condition
DISK_UNAVAILABLE: Final = "DiskUnavailable"  # a reason for DATA_MISSING: the data may be intact on its disk
RESIZE_FAILED: Final = "ResizeFailed"  # a reason without a PROBLEM: the volume works, at its ACTUAL_CAPACITY
LOW_ON_SPACE: Final = "LowOnSpace"  # a reason without a PROBLEM: the volume works, but would not last in the trash
DATA_MISSING: Final = "DataMissing"
DISK_FULL: Final = "DiskFull"
READ_ONLY: Final = "ReadOnly"
PROBLEMS: Final = (DATA_MISSING, DISK_FULL, READ_ONLY)
NO_DISK: Final = "The volume's data is missing on"  # starts the PROBLEM_MESSAGE for DISK_UNAVAILABLE
DATA_UNCONFIRMED: Final = (
    "DataUnconfirmed"  # condition of a claim that came back from the trash, until its node reports
)

CLASS_MISMATCH: Final = "StorageClassMismatch"  # condition of a claim whose class is shared, unlike its volume
RESIZE_ERROR: Final = "NodeResizeError"  # Kubernetes' condition of a claim, for RESIZE_FAILED

# Annotation of a migrated volume: the state of the source's files at the copy.
FINGERPRINT: Final = "steersman.io/source-fingerprint"

# Annotations that `steer volume` sets.
LOSS_ACCEPTED: Final = "steersman.io/loss-accepted"  # the node may replace missing data with an empty volume, once
ADOPTED: Final = "steersman.io/adopted"  # the name of the orphaned directory that the volume was created for
MOVING_TO: Final = "steersman.io/moving-to"  # the node that the data is being copied to; no pod may mount the volume
COPIED_TO: Final = "steersman.io/copied-to"  # "NODE/ID" of an unfinished move that may have left a copy there
MOVED_FROM: Final = "steersman.io/moved-from"  # "NODE/UID" of the volume before a move, until the old copy is deleted
JOURNAL: Final = "steersman.io/replacement"  # marks the volume that records an unfinished move; see `journal_name`
UNPROTECTED: Final = "steersman.io/unprotected-by"  # the UID of the journal that has the finalizers and reclaim policy
LEFT_ON: Final = "steersman.io/left-on"  # the nodes that had the volume's data when it was restored on another node

# Annotation in which the leader says that a node has a copy with changes that the volume may lack.
OTHER_COPY: Final = "steersman.io/other-copy"
OTHER_COPY_FOUND: Final = "OtherCopyFound"  # the condition of that volume's claim

SHARED_PATH: Final = "/var/lib/steersman/shared"  # where nodes mount the shared file system


def shared_class() -> dict[str, Any]:
    """Return the StorageClass `shared`, for clusters whose nodes share a directory."""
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


def journal_name(volume: str) -> str:
    """Return the name of the PersistentVolume that records a volume's unfinished move."""
    return f"{volume}-new"


def is_local(volume: KubeObject) -> bool:
    """Whether Steersman's local provisioner created a PersistentVolume."""
    return volume.metadata.annotations.get(PROVISIONED_BY) == PROVISIONER


def node_of(volume: KubeObject) -> str:
    """Return the node that stores a local volume, or "" for other volumes."""
    return volume.metadata.annotations.get(SELECTED_NODE, "") if is_local(volume) else ""


def home_of(volume: KubeObject) -> str:
    """Like `node_of`, but also for a directory in place. Moves and recoveries take both kinds away from that node."""
    return node_of(volume) or volume.metadata.annotations.get(IN_PLACE, "")


def is_unlimited(claim_or_volume: KubeObject) -> bool:
    return claim_or_volume.metadata.annotations.get(UNLIMITED) == "true"


def name_on_node(volume: str) -> str:
    """Return a local volume's name in a node's `status.volumesInUse`."""
    return f"kubernetes.io/local-volume/{volume}"


def missing_message(volume: KubeObject, path: PurePath) -> str:
    """Explain that a volume's data is missing, and how to recover."""
    if "hostPath" in volume.to_dict()["spec"]:
        return (
            f"The volume's data at {path} is missing on at least one node: check that all nodes have the same file "
            f"system mounted at {path.parent}. If they have, {_remedy(volume)}"
        )
    return (
        f"The volume's data at {path} on {node_of(volume)} is missing: mount the disk that has it, or {_remedy(volume)}"
    )


def no_disk_message(volume: KubeObject, reason: str) -> str:
    """Explain that a volume's disk is not mounted, or cannot be read."""
    return f"{NO_DISK} {node_of(volume)}, because {reason}"


def node_gone_message(volume: KubeObject) -> str:
    """Explain that a volume's node has left the cluster, and how to recover."""
    node = node_of(volume)
    return (
        f"The volume's data is on {node}, which is not in the cluster: bring {node} back. If the machine is dead, "
        f"restore its claims on other nodes: {recovery.recover_command(node)}"
    )


def moving_message(volume: KubeObject) -> str:
    """Explain that a volume is being moved, and what to do if the move was interrupted."""
    return (
        f"The volume is being moved to {volume.metadata.annotations[MOVING_TO]}. If the move was interrupted, repeat it, "
        f"or cancel it: {shell.shell_command('steer annotate pv {} {}-', volume.name, MOVING_TO)}"
    )


def _remedy(volume: KubeObject) -> str:
    claim = volume.to_dict()["spec"].get("claimRef") or {}
    restore = shell.shell_command(
        "steer backup restore --claim {}/{}", claim.get("namespace", "NAMESPACE"), claim.get("name", "CLAIM")
    )
    return (
        "look for another copy with `steer volume list`. "
        f"If there is none, restore a backup with `{restore}`, or continue with an empty volume: "
        f"{shell.shell_command('steer volume accept-loss {}', volume.name)}"
    )
