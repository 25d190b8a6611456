"""The interface of a PersistentVolume plug-in.

To add a plug-in, write a `VolumePlugin` in its own file and list it in `claims.sources`.

    set_up ─► (refresh, measure)* ─► tear_down

Every method runs in a thread (`steersman_node.host.isolation`) and may block on storage, which delays only that pod.
The agent may be killed at any step. So `set_up` must resume an interrupted setup, and `tear_down` must work from the
state on disk and in the kernel.
"""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

from steersman.types.core import Pod
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.state.persistentvolumes import PersistentVolume


class NotReadyYetError(Exception):
    """A volume is still being prepared, for example attached. Reported in the pod's events only if it takes long."""


class NodeIsFullError(NotReadyYetError):
    """A volume is not attached, because its driver cannot attach more volumes to this node."""


@dataclass(frozen=True, slots=True)
class VolumeUse:
    """A pod's use of a volume.

    Attributes:
        name: the volume's name in the pod.
        source: the volume source's fields, such as {"server": …, "path": …} for nfs.
        volume: the PersistentVolume, or None for an inline volume.
        read_only: whether the pod asks for read-only access.
        served_path: in a lab, what is mounted for the path of a hand-made volume (`labdisk`).
    """

    pod: Pod
    name: str
    source: Mapping[str, Any]
    volume: PersistentVolume | None = None
    read_only: bool = False
    surroundings: Surroundings = field(default_factory=Surroundings)
    served_path: Path | None = None

    @property
    def path(self) -> Path:
        """The host path of a local or hostPath volume."""
        return self.served_path or Path(self.source["path"])

    @property
    def is_block(self) -> bool:
        """Whether containers get it as a device."""
        return self.volume is not None and self.volume.spec.get("volumeMode") == "Block"

    @property
    def mount_options(self) -> tuple[str, ...]:
        return tuple(self.volume.spec.get("mountOptions") or ()) if self.volume is not None else ()


@dataclass(frozen=True, slots=True)
class VolumeUsage:
    """A volume's usage in bytes and inodes. `enforced` means that writes beyond its capacity fail."""

    capacity: int
    used: int
    available: int
    inodes: int
    inodes_used: int
    inodes_free: int
    enforced: bool = True


class VolumePlugin(ABC):
    """The plug-in for one volume source. Its errors, such as ConfigError and OSError, become pod events and cause a retry.

    Attributes:
        source: the source's field in a PersistentVolume's spec, such as "nfs".
    """

    source: ClassVar[str]

    @abstractmethod
    def set_up(self, use: VolumeUse) -> Path:
        """Attach, stage and mount a volume for a pod. Return its directory, or its device for a block volume."""

    def refresh(self, use: VolumeUse) -> None:  # noqa: B027 - most have nothing to do
        """Apply changed API objects to a mounted volume, such as a new capacity."""

    def needs_remount(self, use: VolumeUse, place: Path) -> bool:  # noqa: ARG002 - most never do
        """Return whether `set_up` must run again before a container starts. `place` is its previous result."""
        return False

    def tear_down(self, pod_uid: str) -> None:  # noqa: B027 - likewise
        """Undo a pod's setup, including that of an earlier agent. The data stays."""

    def pods(self) -> set[str]:
        """Return the UIDs of pods for which `tear_down` has work, even if nothing else of them is left on the node."""
        return set()

    def measure(self, use: VolumeUse, place: Path) -> VolumeUsage | None:
        """Return a volume's usage, or None if it cannot be measured. `place` is the result of `set_up`."""
        return None if use.is_block else of_file_system(place)


def of_file_system(place: Path) -> VolumeUsage:
    """Return the usage of the file system that contains a directory. Raises OSError."""
    disk = os.statvfs(place)
    total, left = disk.f_blocks * disk.f_frsize, disk.f_bfree * disk.f_frsize
    return VolumeUsage(
        total, total - left, disk.f_bavail * disk.f_frsize, disk.f_files, disk.f_files - disk.f_ffree, disk.f_ffree
    )
