"""The StorageClass `shared`: each claim is a subdirectory of a mount that all nodes share, so its pods can run on any node.

The cluster's administrator mounts it (`steer lab up --shared-storage`, the Ansible role `storage`). Size limits are not
enforced.

A new volume's own node creates the directory, and its claim is bound only after that node has reported it. So a node
that has another file system at that path finds the data missing, and does not create a second directory.
"""

from __future__ import annotations

from pathlib import Path

from steersman_common import strictpath
from steersman_common.gate import decide
from steersman_common.gate.mounting import Mount
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.builder import shared_image_message
from steersman_common.volumes.local import COPY_OF, LAYOUT, LOSS_ACCEPTED, node_of
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts


def is_shared(volume: PersistentVolume) -> bool:
    """Whether a provisioned volume is on the shared storage, at the same path on every node."""
    return "hostPath" in volume.spec


def check(path: Path) -> None:
    """Raise ConfigError if the shared storage is not mounted, because other nodes would not see the data."""
    if not path.parent.is_mount():
        raise ConfigError(f'the shared storage is not mounted at "{path.parent}"')


def exists(path: Path) -> bool:
    """Whether a volume's directory exists. NFS caches failed lookups, so a miss is confirmed by listing the parent."""
    return strictpath.exists(path) or path in path.parent.iterdir()


def is_new(volume: PersistentVolume) -> bool:
    """Whether a shared volume starts empty, and no node has reported its directory."""
    return is_shared(volume) and not volume.deleting and not volume.metadata.annotations.keys() & {LAYOUT, COPY_OF}


def create_if_mounted(volume: PersistentVolume, path: Path) -> None:
    """Create a new volume's directory, unless the shared storage is not mounted. Raises OSError."""
    if path.parent.is_mount():
        prepare(volume, path)


def check_no_image(volume: PersistentVolume, path: Path) -> None:
    """Raise ConfigError if the data is in a disk image that is not mounted here, as after a clone by version 0.6.0."""
    if isinstance(layouts.unopened_at(path), layouts.DiskImage) and not path.is_mount():
        raise ConfigError(shared_image_message(volume.name, node_of(volume)))


def prepare(volume: PersistentVolume, path: Path) -> Path:
    """Return a volume's directory. The first node that needs it creates it. Raises ConfigError, OSError."""
    check(path)
    annotations = volume.metadata.annotations
    is_missing = LAYOUT in annotations and LOSS_ACCEPTED not in annotations and not exists(path)
    if refusal := decide(Mount(volume, path, "", is_missing)):
        raise ConfigError(refusal)
    try:
        path.mkdir()
    except FileExistsError:
        return path
    path.chmod(0o777)
    return path
