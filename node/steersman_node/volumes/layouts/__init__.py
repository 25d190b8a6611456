"""How a provisioned volume's data is stored on its node. Each layout is one class, and only this module chooses one.

    PARENT/pvc-…        the directory that pods mount
    PARENT/pvc-….img    the disk image that is mounted there, or that is the device of a block volume

A new volume is a directory, unless it is reserved, replicated or a block device (`for_new`). No new ext4 image is
sparse: its file system would accept writes for which the disk has no room, and lose them later (ADR 029).

An existing volume keeps its layout, whatever its class would get today, so the files decide (`at`). All functions and
methods block, and raise OSError.
"""

from __future__ import annotations

from pathlib import Path

from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover
from steersman_common.volumes.local import RESERVED, SIZE, WATCHED
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import btrfs, diskimage, loopdevices
from steersman_node.volumes.files import quota
from steersman_node.volumes.layouts import superblock
from steersman_node.volumes.layouts.block import BlockImage
from steersman_node.volumes.layouts.btrfsimage import BtrfsImage
from steersman_node.volumes.layouts.directory import Directory
from steersman_node.volumes.layouts.ext4 import Ext4Image
from steersman_node.volumes.layouts.image import DiskImage, FileSystemImage
from steersman_node.volumes.layouts.layout import GrowthError, InUseError, Layout

__all__ = [
    "BlockImage",
    "BtrfsImage",
    "Directory",
    "DiskImage",
    "Ext4Image",
    "FileSystemImage",
    "GrowthError",
    "InUseError",
    "Layout",
    "at",
    "for_new",
    "inferred_at",
    "unopened_at",
]


def unopened_at(path: Path) -> Directory | BlockImage:
    """Return the data at a path, to find, measure, rename or delete it. An image is not read, and passes for raw."""
    return BlockImage(path) if strictpath.exists(diskimage.image_at(path)) else Directory(path)


def at(path: Path, *, is_block: bool = False) -> Layout:
    """Return the layout of the data at a path. Without an image, that is a directory, which need not exist."""
    found = unopened_at(path)
    if is_block or isinstance(found, Directory):
        return found
    is_btrfs = btrfs.has_magic(found.image) and not superblock.read(found.image).ext4
    return BtrfsImage(path) if is_btrfs else Ext4Image(path)


def inferred_at(path: Path) -> Layout:
    """Like `at`, for data whose volume mode is not recorded. Only a file system has a mount point."""
    found = at(path, is_block=not strictpath.is_dir(path))
    if isinstance(found, Ext4Image) and not superblock.read(found.image).ext4:
        return BlockImage(path)
    return found


def for_new(volume: PersistentVolume, path: Path) -> Layout:
    """Return the layout in which a volume's data is created at a path. Raises ConfigError if this host has none."""
    annotations = volume.metadata.annotations
    if "hostPath" in volume.spec:  # shared storage
        return Directory(path)
    if volume.spec.get("volumeMode") == "Block":
        _require_loop_devices(volume, "as a block device")
        return BlockImage(path)
    if failover.REPLICATED in annotations:
        if reason := BtrfsImage.unsupported_reason():
            raise ConfigError(
                f"a replicated volume cannot be created on this node, because {reason}: {failover.NEEDS_BTRFS}"
            )
        return BtrfsImage(path)
    if annotations.get(SIZE) == RESERVED:
        _require_loop_devices(volume, "with `size: reserved`")
        return Ext4Image(path)
    return Directory(path, gets_quota=annotations.get(SIZE) != WATCHED and quota.available(path.parent))


def _require_loop_devices(volume: PersistentVolume, how: str) -> None:
    if reason := loopdevices.unsupported_reason():
        raise ConfigError(f'persistentvolume "{volume.name}" cannot be created {how} on this node: {reason}')
