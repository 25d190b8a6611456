"""Kubernetes' naming conventions for CSI volumes, shared by the control plane and the nodes."""

from __future__ import annotations

import hashlib


def attachment_name(driver: str, handle: str, node: str) -> str:
    """The VolumeAttachment of a volume and a node."""
    return "csi-" + hashlib.sha256(f"{handle}{driver}{node}".encode()).hexdigest()


def name_on_node(driver: str, handle: str) -> str:
    """What a node's `status.volumesInUse` calls a volume that is mounted there, or may be."""
    return f"kubernetes.io/csi/{driver}^{handle}"
