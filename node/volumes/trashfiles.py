"""Unmounts and measures the data of trashed volumes. All functions block, and raise ConfigError or OSError.

A TrashedVolume can be outdated. If the description file beside the data (see `inventory`) names a later user, the data
is left alone.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from node.host import mounts
from node.state.persistentvolumes import PersistentVolume
from node.volumes import diskimage, disks, extents, provisioned, shared, staging
from node.volumes.usage import file_size, tree_size
from steersman_common.volumes.trash import TrashedVolume


def volume_of(trashed: TrashedVolume) -> PersistentVolume:
    return PersistentVolume.from_dict(trashed.spec.volume)


def last_user(trashed: TrashedVolume) -> str | None:
    """The UID of the last PersistentVolume or pod that used the data; None if that is not recorded."""
    return provisioned.read_description(Path(trashed.path)).get("uid") or None  # "" just after an import


def half_erased(path: Path) -> Path:
    return path.with_name(f".{path.name}.erasing")


def release(trashed: TrashedVolume, notes: Path) -> bool:
    """Free the mount and the loop device of a trashed volume. Returns False if its data has been erased already."""
    volume, path = volume_of(trashed), Path(trashed.path)
    with provisioned.volume_lock(volume):
        provisioned.check_disk(volume, notes)
        if trashed.is_shared or last_user(trashed) not in trashed.volume_uids:
            return True
        disks.remember(path.parent, notes)
        if (image := provisioned.image_of(volume)).exists():
            mounts.unmount(path)
            diskimage.detach(image)
        staging.remove(half_erased(path))
        return provisioned.has_data(volume, notes)


def device_of(trashed: TrashedVolume) -> int:
    """The file system that holds a volume."""
    if trashed.is_shared:
        shared.check(Path(trashed.path))
    return Path(trashed.path).parent.stat().st_dev


def usage(trashed: TrashedVolume) -> tuple[int, int]:
    """The bytes and inodes that erasing a volume would free, not counting its own inode."""
    return usages([trashed])[0]


def usages(volumes: Sequence[TrashedVolume]) -> list[tuple[int, int]]:
    """The `usage` of several volumes of one disk. Blocks that they share with each other count for an earlier one."""
    shared_extents: list[list[extents.Extent]] = [[] for _ in volumes]
    own = [_own_usage(Path(trashed.path), found) for trashed, found in zip(volumes, shared_extents, strict=True)]
    repeated = extents.repeated_bytes(shared_extents)
    return [(size + more, inodes) for (size, inodes), more in zip(own, repeated, strict=True)]


def _own_usage(path: Path, shared_extents: list[extents.Extent]) -> tuple[int, int]:
    """Return a volume's usage without its shared blocks, which are added to `shared_extents`."""
    found = shared_extents if extents.can_share(path.parent) else None
    image = staging.image_at(path)
    if image.exists():
        return file_size(image, image.stat(), found), 0
    size, inodes = tree_size(path, found)
    return size, inodes - 1
