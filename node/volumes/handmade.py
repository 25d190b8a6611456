"""Protects provisioned data that a user has taken over with a hand-made volume or a hostPath, and finds such volumes' data.

After a mistaken deletion, users of Kubernetes write a PersistentVolume for the surviving directory. Its first mount is
recorded in the description beside the data (`inventory`). So the trash never erases that data, even after the
hand-made volume is gone. All functions block.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from node.host import mounts
from node.podspec.environment import ConfigError, Surroundings
from node.state.persistentvolumes import PersistentVolume
from node.volumes import disks, inventory, pathusers, provisioned, staging
from steersman_common import mountpoints
from steersman_common.gate import decide
from steersman_common.gate.mounting import TakeOver
from steersman_common.localvolumes import is_local

# Data on these file systems does not go with a node. The names are prefixes.
REMOTE_FILE_SYSTEMS: Final = ("nfs", "cifs", "smb", "ceph", "fuse.glusterfs", "fuse.sshfs", "virtiofs", "9p", "vboxsf")


def before_mount(path: Path, user_uid: str, surroundings: Surroundings) -> None:
    """Record the new user of a path, if it is part of a deleted or orphaned volume. Raises ConfigError, OSError."""
    resolved = path.resolve()
    data = next((place for place in (resolved, *resolved.parents) if inventory.is_volume_name(place.name)), None)
    if data is None:
        return
    volumes = pathusers.provisioned(list(surroundings.persistent_volumes.values()))
    if any(Path(volume.path).name == data.name for volume in volumes):
        return  # it belongs to that volume
    with provisioned.lock_at(data):
        if not provisioned.description_of(data).exists() and not _is_beside_other_volumes(data):
            return  # another provisioner names its directories in the same way
        is_in_image = staging.image_at(data).exists() and not data.is_mount() and disks.is_empty(data)
        if not surroundings.resumed and (refusal := decide(TakeOver(str(data), is_in_unmounted_image=is_in_image))):
            raise ConfigError(refusal)
        if data.exists():
            inventory.record_user(data, user_uid)


def _is_beside_other_volumes(data: Path) -> bool:
    """Whether a directory without a description may be ours: shared volumes have none, and a full disk drops it."""
    return data.parent.is_mount() or any(data.parent.glob(".pvc-*.json")) or staging.image_at(data).exists()


def with_data(volumes: Iterable[PersistentVolume]) -> list[str]:
    """Return the names of the hand-made volumes that have data on this host's own disks."""
    remote = []
    for fields in mounts.table():
        if fields[fields.index("-") + 1].startswith(REMOTE_FILE_SYSTEMS):
            remote.append(Path(mountpoints.unescaped(fields[4])))
    names = []
    for volume in volumes:
        if is_local(volume) or not (path := pathusers.path_in(volume)):
            continue
        if not any(Path(path).is_relative_to(point) for point in remote) and _has_data(Path(path)):
            names.append(volume.name)
    return names


def _has_data(path: Path) -> bool:
    try:
        return path.is_file() or (path.is_dir() and not disks.is_empty(path))
    except OSError:
        return True  # it cannot be ruled out
