"""The volumes that the cluster has provisioned on this host: where each is, and whether its data exists.

A volume is created for its first pod (`preparation`), in one of the `layouts`. A clone (`clones`) is created as soon as
the node learns of it. A volume is deleted (`erasure`) only when the control plane requests it, immediately or after its
time in the `trash`. It is not deleted when a pod or the agent stops, or when the control plane stops sending the volume.

The existence of data is recorded twice: in the agent's notes, and in an annotation of the PersistentVolume, which
outlives this host (`health`). If either record exists but the data is missing, no pod may start with an empty volume
until an administrator accepts the loss. While its disk is not mounted, a volume is neither created nor deleted (`disks`).

`notes` is a directory in which one file per volume records its layout: a plain directory or a disk image.
"""

from __future__ import annotations

import dataclasses
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman import quantity
from steersman._files import write_atomically
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import (
    ACTUAL_CAPACITY,
    DIRECTORY,
    IMAGE,
    LAYOUT,
    LOSS_ACCEPTED,
    RESERVED,
    SIZE,
    is_local,
    is_unlimited,
)
from steersman_common.wellknown import VOLUME_FINALIZER
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import disks
from steersman_node.volumes.files.usage import tree_size
from steersman_node.volumes.locks import KeyedLocks
from steersman_node.volumes.plugin import VolumeUsage, of_file_system
from steersman_node.volumes.records import shared, userdirectories

RETRY_S: Final = 10.0  # the delay before retrying a failed deletion or clone
# One lock per directory name, because several pods of a volume may start at once.
_volume_locks = KeyedLocks()


def volume_lock(volume: PersistentVolume) -> threading.RLock:
    """Return the lock that is held while a volume's files are changed or examined."""
    return _volume_locks[volume.name] if userdirectories.is_in_place(volume) else lock_at(path_of(volume))


def lock_at(path: Path) -> threading.RLock:
    return _volume_locks[path.name]


def description_of(path: Path) -> Path:
    """Return the file that says whose data the volume at a path holds (`inventory`)."""
    return path.with_name(f".{path.name}.json")


def read_description(path: Path) -> dict[str, Any]:
    """Read a volume's description file. Return {} if it is missing or invalid. Raises OSError."""
    try:
        return msgspec.json.decode(description_of(path).read_bytes(), type=dict[str, Any])
    except (FileNotFoundError, msgspec.DecodeError):
        return {}


def path_of(volume: PersistentVolume) -> Path:
    return Path((volume.spec.get("local") or volume.spec["hostPath"])["path"])


def layout_of(volume: PersistentVolume) -> layouts.Layout:
    """Return the layout of a volume's present data. Raises OSError."""
    if userdirectories.is_in_place(volume):
        return layouts.Directory(path_of(volume))
    return layouts.at(path_of(volume), is_block=is_block(volume))


def is_block(volume: PersistentVolume) -> bool:
    return volume.spec.get("volumeMode") == "Block"


def namespace_of(volume: PersistentVolume) -> str:
    return str((volume.spec.get("claimRef") or {}).get("namespace", ""))


def requires_reservation(volume: PersistentVolume) -> bool:
    """Whether a volume's class has `size: reserved`."""
    return volume.metadata.annotations.get(SIZE) == RESERVED


def awaits_reservation(volume: PersistentVolume) -> bool:
    """Whether an image was sparse before its volume asked for a reservation, and has not got one yet. Raises OSError."""
    if not requires_reservation(volume):
        return False
    layout = layout_of(volume)
    is_sparse = isinstance(layout, layouts.DiskImage) and diskimage.unallocated(layout.image) > 0
    return is_sparse and read_description(layout.path).get("size") == ""


def size_of(volume: PersistentVolume) -> int:
    """Return a volume's capacity in bytes."""
    return quantity.units(str(volume.spec["capacity"]["storage"]))


def size_in_effect(volume: PersistentVolume, disk_size: int) -> int:
    """Return the size to which a volume's usage is compared, if nothing enforces it.

    An expansion beyond the whole disk is refused (`growth`). Any other counts at once, because the node's report of it
    needs the volume's lock and the control plane.
    """
    size = size_of(volume)
    if size <= disk_size:
        return size
    return min(size, quantity.units(volume.metadata.annotations.get(ACTUAL_CAPACITY, size)))


def has_no_limit(volume: PersistentVolume) -> bool:
    """Whether a volume's size means nothing. A disk image keeps its size until it is converted. Raises OSError."""
    return is_unlimited(volume) and isinstance(layout_of(volume), layouts.Directory)


def expected_layout(volume: PersistentVolume, notes: Path) -> str:
    """Return a volume's last known layout (DIRECTORY or IMAGE), or "" if the volume has never had data."""
    try:
        return (notes / volume.name).read_text() or DIRECTORY
    except FileNotFoundError:
        return volume.metadata.annotations.get(LAYOUT, "")


def has_data(volume: PersistentVolume, notes: Path) -> bool:
    """Whether a volume exists on this host. The mount point of an image does not count."""
    path = path_of(volume)
    if layouts.unopened_at(path).kind == IMAGE:
        return True
    if expected_layout(volume, notes) != IMAGE:
        return shared.exists(path) if shared.is_shared(volume) else strictpath.exists(path)
    return strictpath.is_dir(path) and not path.is_mount() and any(path.iterdir())  # its files were restored by hand


def is_missing(volume: PersistentVolume, notes: Path) -> bool:
    """Whether a volume had data that is not here, and nobody has accepted the loss."""
    accepted = LOSS_ACCEPTED in volume.metadata.annotations
    return bool(expected_layout(volume, notes)) and not accepted and not has_data(volume, notes)


def disk_problem(volume: PersistentVolume, notes: Path) -> str:
    """Return why this host cannot tell whether a local volume has data, or "" if it can."""
    if shared.is_shared(volume):
        return ""
    with suppress(OSError):
        if has_data(volume, notes):
            return ""
    return disks.problem(path_of(volume).parent, notes)


def check_disk(volume: PersistentVolume, notes: Path) -> None:
    """Raise ConfigError if this host cannot tell whether a volume has data."""
    if shared.is_shared(volume):
        shared.check(path_of(volume))
    elif reason := disk_problem(volume, notes):
        raise ConfigError(reason)


def needs_remount(volume: PersistentVolume, notes: Path, mount_point: Path) -> bool:
    """Return whether the volume at `mount_point` has disappeared, failed, or been unmounted for a repair. Raises OSError."""
    layout = layout_of(volume)
    if isinstance(layout, layouts.FileSystemImage):
        return not mount_point.is_mount() or layout.has_failed()
    return not has_data(volume, notes)


def record_layout(volume: PersistentVolume, notes: Path) -> None:
    """Note that a volume has data on this host, and how it is stored."""
    notes.mkdir(parents=True, exist_ok=True)
    note = notes / volume.name
    text = IMAGE if layouts.unopened_at(path_of(volume)).kind == IMAGE else ""
    if not strictpath.exists(note) or note.read_text() != text:  # skip needless writes, which would fail on a full disk
        write_atomically(note, text)
    if not shared.is_shared(volume):
        disks.remember(path_of(volume).parent, notes)


def measure(volume: PersistentVolume, mount_point: Path) -> VolumeUsage:
    """Return a volume's usage. Without an enforced limit, its files are counted. Raises OSError."""
    usage = of_file_system(mount_point)
    if has_no_limit(volume):
        size = usage.capacity  # that of its disk
    elif layout_of(volume).enforces_size():
        return usage
    else:
        size = size_in_effect(volume, of_file_system(path_of(volume).parent).capacity)
    used, inodes = tree_size(mount_point)
    left = max(0, min(size - used, usage.available))
    return dataclasses.replace(usage, capacity=size, used=used, available=left, inodes_used=inodes, enforced=False)


def to_delete(volume: PersistentVolume) -> bool:
    """Whether a provisioned volume is being deleted and is no longer protected by a claim."""
    return is_local(volume) and volume.deleting and VOLUME_FINALIZER not in volume.metadata.finalizers
