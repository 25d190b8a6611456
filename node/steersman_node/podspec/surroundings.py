"""The objects and values that the agent needs to set up a pod's volumes and containers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from steersman.types.storage import CSIDriver, PersistentVolumeClaim, VolumeAttachment
from steersman_common.kubelet.sources import Sources
from steersman_node.state.persistentvolumes import PersistentVolume


@dataclass(frozen=True, slots=True)
class Surroundings(Sources):
    """The sources of a pod's variables and files, and its storage objects. Objects are keyed by "namespace/name"."""

    claims: Mapping[str, PersistentVolumeClaim] = field(default_factory=dict)
    persistent_volumes: Mapping[str, PersistentVolume] = field(default_factory=dict)
    csi_drivers: Mapping[str, CSIDriver] = field(default_factory=dict)
    attachments: Mapping[str, VolumeAttachment] = field(default_factory=dict)
    node: str = ""  # this node's name
    resumed: bool = False  # an earlier agent has set up the pod's volumes, and its containers may be running
    is_running: bool = False  # it has claims, and one of its containers runs, unlike after a reboot
