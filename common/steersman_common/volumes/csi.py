"""The names of CSI volumes and their attachments, shared by the control plane and the nodes."""

from __future__ import annotations

import hashlib
from typing import Final

KUBELET_DIR: Final = "/var/lib/kubelet"  # the agent's default, where drivers expect sockets and pod volumes
DETACHING: Final = "steersman.io/detaching"  # annotates a VolumeAttachment that may be deleted: do not mount its volume


def attachment_name(driver: str, handle: str, node: str) -> str:
    """Return the name of the VolumeAttachment for a volume and a node."""
    return "csi-" + hashlib.sha256(f"{handle}{driver}{node}".encode()).hexdigest()


def name_on_node(driver: str, handle: str) -> str:
    """Return a CSI volume's name in a node's `status.volumesInUse`."""
    return f"kubernetes.io/csi/{driver}^{handle}"
