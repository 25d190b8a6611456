"""A directory in place: a user's own directory on a node, which a claim uses where it is. Pure.

Its PersistentVolume is `local`, has the policy Retain and the annotation IN_PLACE, and lacks the provisioner's
annotation. So agents of every version mount it, and none writes beside it, renames it or erases it.

Backups and moves only read the directory. Whatever gives the claim other data, or another node, replaces the
PersistentVolume by a provisioned one. The claim cannot change its volume's name, so that name has the provisioner's form.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.volumes import builder, local


def build_volume(claim: Mapping[str, Any], node: Node, path: str) -> Document:
    """Build the PersistentVolume for a directory, with a new name. It is reserved for a claim, which has a namespace."""
    spec = builder.request_of(claim) | {
        "local": {"path": path},
        "nodeAffinity": builder.affinity(node),
        "persistentVolumeReclaimPolicy": "Retain",
    }
    metadata = {"name": f"pvc-{SystemEntropy().uid()}", "annotations": {local.IN_PLACE: node.name}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


def is_in_place(volume: Mapping[str, Any]) -> bool:
    """Whether a PersistentVolume is a directory in place."""
    annotations = annotations_of(volume)
    is_marked = bool(annotations.get(local.IN_PLACE)) and local.PROVISIONED_BY not in annotations
    return is_marked and bool(volume["spec"].get("local"))


def node_of(volume: Mapping[str, Any]) -> str:
    """Return the node that has a directory in place."""
    return annotations_of(volume)[local.IN_PLACE]
