"""Unmounts, measures and erases the data of trashed volumes. All functions block, and raise ConfigError or OSError.

A TrashedVolume can be outdated: the agent may have started from saved state, or the cluster from a snapshot. So the
description file beside the data (see `inventory`) is authoritative. If that file names a later PersistentVolume, the
data is left alone.
"""

from __future__ import annotations

from pathlib import Path

from node.host import mounts
from node.state.persistentvolumes import PersistentVolume
from node.volumes import diskimage, disks, provisioned, shared, staging
from node.volumes.usage import tree_size
from steersman._files import sync_directory
from steersman_common.localvolumes import LAYOUT
from steersman_common.trash import TrashedVolume


def _volume(trashed: TrashedVolume) -> PersistentVolume:
    return PersistentVolume.from_dict(trashed.spec.volume)


def _user_of(trashed: TrashedVolume) -> str | None:
    """The UID of the last PersistentVolume that used the data; None if that is not recorded."""
    return provisioned.read_description(Path(trashed.path)).get("uid") or None  # "" just after an import


def _half_erased(path: Path) -> Path:
    return path.with_name(f".{path.name}.erasing")


def release(trashed: TrashedVolume, notes: Path) -> bool:
    """Free the mount and the loop device of a trashed volume. Returns False if its data has been erased already."""
    volume, path = _volume(trashed), Path(trashed.path)
    with provisioned.volume_lock(volume):
        provisioned.check_disk(volume, notes)
        if trashed.is_shared or _user_of(trashed) not in trashed.volume_uids:
            return True
        disks.remember(path.parent, notes)
        if (image := provisioned.image_of(volume)).exists():
            mounts.unmount(path)
            diskimage.detach(image)
        staging.remove(_half_erased(path))
        return provisioned.has_data(volume, notes)


def device_of(trashed: TrashedVolume) -> int:
    """The file system that holds a volume."""
    if trashed.is_shared:
        shared.check(Path(trashed.path))
    return Path(trashed.path).parent.stat().st_dev


def usage(trashed: TrashedVolume) -> tuple[int, int]:
    """The bytes and inodes that erasing a volume would free, not counting its own inode."""
    image = staging.image_at(Path(trashed.path))
    size, inodes = (image.stat().st_blocks * 512, 1) if image.exists() else tree_size(Path(trashed.path))
    return size, inodes - 1


def erase(trashed: TrashedVolume, notes: Path) -> str:
    """Erase a volume that can no longer be restored. Returns why nothing was erased, or ""."""
    volume, path = _volume(trashed), Path(trashed.path)
    with provisioned.volume_lock(volume):
        provisioned.check_disk(volume, notes)
        user = _user_of(trashed)
        if user is not None and user not in trashed.volume_uids:
            return "a newer PersistentVolume has used its data"
        is_absent = user is None and LAYOUT in volume.metadata.annotations and not provisioned.has_data(volume, notes)
        staging.remove(_half_erased(path))
        provisioned.delete(volume, notes)
        return f"there is no data at {path}, perhaps because its disk was replaced" if is_absent else ""


def erase_unconfirmed(trashed: TrashedVolume) -> bool:
    """Erase a volume without the control plane's confirmation, if that is safe. Returns whether it was erased.

    The volume may have been restored meanwhile. Its data disappears in one step, so that no pod finds a part of it.
    A shared volume is never erased like this, because another node could be using it.
    """
    volume, path = _volume(trashed), Path(trashed.path)
    with provisioned.volume_lock(volume):
        if trashed.is_shared or not provisioned.owns_path(volume) or _user_of(trashed) not in trashed.volume_uids:
            return False
        if path.exists():
            mounts.unmount(path)
            path.rename(_half_erased(path))
            sync_directory(path.parent)
        staging.remove(path)  # a disk image
        staging.remove(_half_erased(path))
        return True
