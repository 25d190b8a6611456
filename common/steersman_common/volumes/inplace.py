"""A directory in place: a user's own directory on a node, which a claim uses where it is. Pure.

Its PersistentVolume is `local`, has the policy Retain and the annotation IN_PLACE, and lacks the provisioner's
annotation. So agents of every version mount it, and none writes beside it, renames it or erases it.

Backups and moves only read the directory. Whatever gives the claim other data, or another node, replaces the
PersistentVolume by a provisioned one. The claim cannot change its volume's name, so that name has the provisioner's form.
Until the replacement, such a command works with a *stand-in*: a document that is never stored, and that describes the
directory as if it were that provisioned volume.

Deleting the claim, or uninstalling the host, leaves the directory as it is. It is then no longer backed up.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Any, Final

from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.cluster import versions
from steersman_common.text.shell import shell_command
from steersman_common.volumes import builder, local

# Serves 0.9.0: its agent refuses to read a volume that the cluster did not provision.
READING_AGENTS: Final = (0, 10, 0)
_NO_LIMIT: Final = {local.SIZE: local.WATCHED, local.UNLIMITED: "true"}


def build_volume(claim: Mapping[str, Any], node: Node, path: str) -> Document:
    """Build the PersistentVolume for a directory, with a new name. It is reserved for a claim, which has a namespace."""
    spec = builder.request_of(claim) | {
        "local": {"path": path},
        "nodeAffinity": builder.affinity(node),
        "persistentVolumeReclaimPolicy": "Retain",
    }
    metadata = {"name": f"pvc-{SystemEntropy().uid()}", "annotations": {local.IN_PLACE: node.name, **_NO_LIMIT}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


def is_in_place(volume: Mapping[str, Any]) -> bool:
    """Whether a PersistentVolume is a directory in place."""
    annotations = annotations_of(volume)
    is_marked = bool(annotations.get(local.IN_PLACE)) and local.PROVISIONED_BY not in annotations
    return is_marked and bool(volume["spec"].get("local"))


def node_of(volume: Mapping[str, Any]) -> str:
    """Return the node that has a directory in place."""
    return annotations_of(volume)[local.IN_PLACE]


def is_claimed(volume: Mapping[str, Any]) -> bool:
    """Whether a PersistentVolume is a directory in place that a claim uses. Any other is the user's business again."""
    was_bound = "uid" in (volume["spec"].get("claimRef") or {})
    return is_in_place(volume) and was_bound and volume.get("status", {}).get("phase") not in ("Released", "Failed")


def unreadable_message(node: Node) -> str | None:
    """Return why a node cannot read its directories in place for a backup or a move."""
    if versions.of_agent(node.status.node_info.kubelet_version) >= READING_AGENTS:
        return None
    return f"the agent of {node.name} is too old to read a directory in place: upgrade it"


def stand_in(volume: Mapping[str, Any], class_name: str, storage_class: Mapping[str, Any] | None) -> Document:
    """Describe a directory in place as the volume that replaces it: a directory without a limit, in its claim's class."""
    parent = local.DEFAULT_PARENT
    if storage_class is not None and not builder.class_problem(volume, storage_class):
        settings = builder.settings_of_class(storage_class)
        parent = parent if settings.is_shared else settings.parent
    annotations = {
        **annotations_of(volume),
        **_NO_LIMIT,
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: node_of(volume),
        local.LAYOUT: local.DIRECTORY,
    }
    spec = volume["spec"] | {
        "local": {"path": str(PurePosixPath(parent, volume["metadata"]["name"]))},
        "storageClassName": class_name,
    }
    return {**volume, "metadata": volume["metadata"] | {"annotations": annotations}, "spec": spec}


def is_stand_in(volume: Mapping[str, Any]) -> bool:
    return annotations_of(volume).keys() >= {local.IN_PLACE, local.PROVISIONED_BY}


def left_message(volume: Mapping[str, Any]) -> str:
    """Say that a directory in place has been replaced by a provisioned volume."""
    return (
        f"the claim {_claim_of(volume)} now has a volume of its own. The directory {builder.path_of(volume)} on "
        f"{node_of(volume)} is unchanged, and no longer in use"
    )


def missing_message(volume: Mapping[str, Any]) -> str:
    """Explain that a directory in place does not exist, and how to recover."""
    restore = shell_command("steer backup restore --claim {}", _claim_of(volume))
    return (
        f"The directory {builder.path_of(volume)} does not exist on {node_of(volume)}: put it back, or restore a "
        f"backup with `{restore}`. To continue without its data, create an empty directory there"
    )


def unclaimed_message(volume: Mapping[str, Any]) -> str:
    """Explain a directory in place that no claim uses."""
    name = volume["metadata"]["name"]
    return (
        f"{name} only refers to your own directory {builder.path_of(volume)} on {node_of(volume)}, which no claim uses "
        f"now. `{shell_command('steer delete pv {}', name)}` removes the reference, and keeps the directory"
    )


def _claim_of(volume: Mapping[str, Any]) -> str:
    reference = volume["spec"].get("claimRef") or {}
    return f"{reference.get('namespace', 'NAMESPACE')}/{reference.get('name', 'CLAIM')}"
