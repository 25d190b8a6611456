"""Protects provisioned data that a user has taken over with a hand-made volume or a hostPath, and finds such volumes' data.

After a mistaken deletion, users of Kubernetes write a PersistentVolume for the surviving directory. Its first mount is
recorded in the description beside the data (`inventory`). So the trash never erases that data, even after the
hand-made volume is gone. All functions block.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from steersman.types.core import Pod, Volume
from steersman_common import strictpath
from steersman_common.volumes import mountpoints
from steersman_common.volumes.local import DEFAULT_PARENT, IMAGE, SHARED_PATH, is_local
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.files import disks
from steersman_node.volumes.margins import unused
from steersman_node.volumes.records import inventory, pathusers, provisioned
from steersman_node.volumes.records.userdirectories import Find

log = logging.getLogger(__name__)

# Data on these file systems does not go with a node. The names are prefixes.
REMOTE_FILE_SYSTEMS: Final = ("nfs", "cifs", "smb", "ceph", "fuse.glusterfs", "fuse.sshfs", "virtiofs", "9p", "vboxsf")


def before_mount(pod: Pod, pod_volume: Volume, volumes: Sequence[PersistentVolume], find: Find = Path) -> None:
    """Prepare the deleted or orphaned volumes whose data a pod is about to mount. Raises OSError."""
    for path in pathusers.chosen_paths(pod, pod_volume, volumes):
        resolved = Path(os.path.realpath(find(Path(path))))
        data = next((place for place in (resolved, *resolved.parents) if inventory.is_volume_name(place.name)), None)
        if data is None:
            continue
        pathusers.remember_link(path, str(resolved))
        if not any(Path(volume.path).name == data.name for volume in pathusers.provisioned(volumes)):
            _take_over(data, pod.uid)


def _take_over(data: Path, user_uid: str) -> None:
    with provisioned.lock_at(data):
        if not strictpath.is_dir(data) or not _was_provisioned(data):
            return
        try:
            inventory.record_user(data, user_uid)
        except OSError as error:  # a full disk must not stop the pod
            log.warning("%s is kept from the trash only while a volume or a pod refers to it: %s", data, error)
        unused.trim_if_due(data)  # nobody renews its margin, or would resize its file system up again
        if not data.is_mount() and disks.is_empty(data):
            layouts.at(data).mount()  # or the pod would get the empty mount point of an image


def is_provisioned_data(path: Path) -> bool:
    """Whether a path without symbolic links is in a provisioned volume, or in a deleted one."""
    return any(inventory.is_volume_name(place.name) and _was_provisioned(place) for place in (path, *path.parents))


def _was_provisioned(data: Path) -> bool:
    """Other provisioners name their directories alike. Shared volumes have no description, and a full disk drops it."""
    has_our_files = strictpath.exists(provisioned.description_of(data)) or layouts.unopened_at(data).kind == IMAGE
    return has_our_files or data.parent in (Path(DEFAULT_PARENT).resolve(), Path(SHARED_PATH))


def with_data(volumes: Iterable[PersistentVolume], find: Find = Path) -> list[str]:
    """Return the names of the hand-made volumes that have data on this host's own disks."""
    remote = []
    for fields in mounts.table():
        if fields[fields.index("-") + 1].startswith(REMOTE_FILE_SYSTEMS):
            remote.append(Path(mountpoints.unescaped(fields[4])))
    names = []
    for volume in volumes:
        if is_local(volume) or not (path := pathusers.path_in(volume)):
            continue
        if _has_own_data(Path(path), find, remote):
            names.append(volume.name)
    return names


def _has_own_data(path: Path, find: Find, remote: Iterable[Path]) -> bool:
    try:
        path = find(path)
        if any(path.is_relative_to(point) for point in remote):
            return False
        return strictpath.is_file(path) or (strictpath.is_dir(path) and not disks.is_empty(path))
    except OSError:
        return True  # it cannot be ruled out
