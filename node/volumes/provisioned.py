"""Provisions volumes of the StorageClass `local` on this host: a directory or a block device, with a size limit.

    PARENT/pvc-…        the directory that pods mount
    PARENT/pvc-….img    the sparse image that is mounted there, or that is the device of a block volume

A directory's size limit is enforced by project quotas or, without them, by a loop-mounted disk image. If neither is
possible, or the directory predates disk images, its usage is only monitored (`VolumeUsage.enforced`).

A volume is created for its first pod. A clone (`clones`) is created as soon as the node learns of it. A volume is
deleted (`erasure`) only when the control plane requests it, immediately or after its time in the `trash`. It is not
deleted when a pod or the agent stops, or when the control plane stops sending the volume.

The existence of data is recorded twice: in the agent's notes, and in an annotation of the PersistentVolume, which
outlives this host (`health`). If either record exists but the data is missing, no pod may start with an empty volume
until an administrator accepts the loss. While its disk is not mounted, a volume is neither created nor deleted (`disks`).

`notes` is a directory in which one file per volume records its layout: a plain directory or a disk image.
"""

from __future__ import annotations

import dataclasses
import logging
import shutil
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from node.host import mounts as kernel
from node.state.persistentvolumes import PersistentVolume
from node.volumes import diskimage, disks, extents, growth, loopdevices, quota, shared, staging
from node.volumes.interface import make_directory
from node.volumes.locks import KeyedLocks
from node.volumes.plugin import VolumeUsage, of_file_system
from node.volumes.usage import tree_size
from steersman import quantity
from steersman._files import sync_directory, write_atomically
from steersman_common.gate import decide
from steersman_common.gate.mounting import Mount
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover
from steersman_common.volumes.local import (
    ACTUAL_CAPACITY,
    ADOPTED,
    DIRECTORY,
    IMAGE,
    LAYOUT,
    LOSS_ACCEPTED,
    RESERVED,
    SIZE,
    WATCHED,
    is_local,
)
from steersman_common.volumes.trash import RESTORED_FROM
from steersman_common.wellknown import VOLUME_FINALIZER

log = logging.getLogger(__name__)

RETRY_S: Final = 10.0  # the delay before retrying a failed deletion or clone
RESERVED_UP_TO: Final = 1 << 30  # bytes: larger images are sparse, because claims often ask for far more than they use
RESERVE_LEAVES: Final = 0.2  # the fraction of the disk that optional reservations leave free
# One lock per directory name, because several pods of a volume may start at once.
_volume_locks = KeyedLocks()

KeepFree = Callable[[Path], int]  # the bytes that an optional reservation leaves free on a directory's disk
ReservationObstacle = Callable[[PersistentVolume], str]  # why a volume must not reserve its image now, or ""


def no_obstacle(_volume: PersistentVolume) -> str:
    """The `ReservationObstacle` that lets a volume reserve the whole disk."""
    return ""


def keep_all(_directory: Path) -> int:
    """The `KeepFree` that allows no optional reservation."""
    return sys.maxsize


def volume_lock(volume: PersistentVolume) -> threading.RLock:
    """Return the lock that is held while a volume's files are changed or examined."""
    return lock_at(path_of(volume))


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


def image_of(volume: PersistentVolume) -> Path:
    return staging.image_at(path_of(volume))


def is_block(volume: PersistentVolume) -> bool:
    return volume.spec.get("volumeMode") == "Block"


def namespace_of(volume: PersistentVolume) -> str:
    return str((volume.spec.get("claimRef") or {}).get("namespace", ""))


def requires_reservation(volume: PersistentVolume) -> bool:
    """Whether a volume's class has `size: reserved`."""
    return volume.metadata.annotations.get(SIZE) == RESERVED


def awaits_first_reservation(volume: PersistentVolume) -> bool:
    """Whether an image was sparse before its volume asked for a reservation, and has not got one yet. Raises OSError."""
    image = image_of(volume)
    if not (requires_reservation(volume) and image.exists() and diskimage.unallocated(image)):
        return False
    return read_description(path_of(volume)).get("size") == ""


def layout_annotations(volume: PersistentVolume) -> dict[str, str]:
    """Return the annotations that give a temporary volume the same layout, without reserving its space."""
    wanted = {SIZE: WATCHED, failover.REPLICATED: "true"}
    return {key: value for key, value in wanted.items() if volume.metadata.annotations.get(key) == value}


def size_of(volume: PersistentVolume) -> int:
    """Return a volume's capacity in bytes."""
    return quantity.units(str(volume.spec["capacity"]["storage"]))


def expected_layout(volume: PersistentVolume, notes: Path) -> str:
    """Return a volume's last known layout (DIRECTORY or IMAGE), or "" if the volume has never had data."""
    try:
        return (notes / volume.name).read_text() or DIRECTORY
    except FileNotFoundError:
        return volume.metadata.annotations.get(LAYOUT, "")


def has_data(volume: PersistentVolume, notes: Path) -> bool:
    """Whether a volume exists on this host. The mount point of an image does not count."""
    path = path_of(volume)
    if image_of(volume).exists():
        return True
    if expected_layout(volume, notes) != IMAGE:
        return shared.exists(path) if shared.is_shared(volume) else path.exists()
    return path.is_dir() and not path.is_mount() and any(path.iterdir())  # its files were restored by hand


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


def prepare(
    volume: PersistentVolume,
    notes: Path,
    keep_free: KeepFree = keep_all,
    reservation_obstacle: ReservationObstacle = no_obstacle,
) -> Path:
    """Create and mount a volume if necessary, and return its directory or device.

    Raises:
        ConfigError: its data is not where it was, its reservation must wait, or it can't be provided on this host.
        OSError
    """
    with volume_lock(volume):
        path, image = path_of(volume), image_of(volume)
        problem = disk_problem(volume, notes)
        if refusal := decide(Mount(volume, path, problem, is_missing=not problem and is_missing(volume, notes))):
            raise ConfigError(refusal)
        if not has_data(volume, notes):
            if path.exists():  # the mount point of a lost image
                kernel.unmount(path)
                path.rmdir()
            make_directory(path.parent, Path(path.anchor))
            _make_device(volume) if is_block(volume) else _make_directory(volume)
        record_layout(volume, notes)
        if volume.metadata.annotations.keys() & {RESTORED_FROM, ADOPTED}:
            _drop_old_description(volume)
        if is_block(volume):
            path = loopdevices.attach(image, cancel_detach=True)
        elif image.exists():
            _mount(volume, keep_free)
        _grow(volume, keep_free)
        if image.exists() and requires_reservation(volume) and not _may_run_unreserved(volume):
            if obstacle := reservation_obstacle(volume):
                raise ConfigError(obstacle)
            diskimage.reserve(image)
        elif image.exists():
            reserve(volume, keep_free, reservation_obstacle)
        return path


def _mount(volume: PersistentVolume, keep_free: KeepFree) -> None:
    """Mount a volume's image, expanded if that is possible."""
    path, image, discard = path_of(volume), image_of(volume), not _is_reserved(volume)
    if not _growth_obstacle(volume, keep_free):
        with growth.attempt(image, size_of(volume)):
            diskimage.mount(image, path, size_of(volume), discard=discard)
            return
    diskimage.mount(image, path, 0, discard=discard)


def _may_run_unreserved(volume: PersistentVolume) -> bool:
    return _has_outgrown_disk(volume) or (awaits_first_reservation(volume) and has_content(volume))


def _has_outgrown_disk(volume: PersistentVolume) -> bool:
    """Whether an image with data can never be reserved. Versions up to 0.6.0 expanded an image to any size."""
    image = image_of(volume)
    return bool(growth.disk_obstacle(image.parent, image.stat().st_size)) and has_content(volume)


def has_content(volume: PersistentVolume) -> bool:
    """Whether a block volume has been used, or a mounted image has files. Raises OSError."""
    if is_block(volume):
        return bool(image_of(volume).stat().st_blocks)
    path = path_of(volume)
    return path.is_dir() and any(path.iterdir())


def _drop_old_description(volume: PersistentVolume) -> None:
    """Delete the description file if it names a previous PersistentVolume. This works even on a full disk.

    Otherwise an outdated TrashedVolume could erase data that is in use again (see `trashfiles`).
    """
    path = path_of(volume)
    if read_description(path).get("uid") != volume.uid:
        description_of(path).unlink(missing_ok=True)
    sync_directory(path.parent)


def _is_reserved(volume: PersistentVolume) -> bool:
    is_small = size_of(volume) <= RESERVED_UP_TO and failover.REPLICATED not in volume.metadata.annotations
    return requires_reservation(volume) or is_small


def reserve(volume: PersistentVolume, keep_free: KeepFree, reservation_obstacle: ReservationObstacle) -> None:
    """Try to preallocate an image that is annotated as reserved, or that is small and on a disk with plenty of room.

    This must be repeated, because resizing and fstrim make the image sparse again, and a reflink copy shares its blocks.
    A replicated volume is reserved only with the annotation, and is trimmed when its owner removes that.
    """
    image = image_of(volume)
    try:
        is_required = requires_reservation(volume)
        if failover.REPLICATED in volume.metadata.annotations and diskimage.is_btrfs(image):
            diskimage.follow_reservation(image, is_reserved=is_required)
        if not _is_reserved(volume):
            return

        def fits(size: int) -> bool:
            disk = shutil.disk_usage(image)
            return disk.free - size >= max(0 if is_required else RESERVE_LEAVES * disk.total, keep_free(image.parent))

        missing_bytes = diskimage.unallocated(image)
        if missing_bytes and (not reservation_obstacle(volume) if is_required else fits(missing_bytes)):
            diskimage.reserve(image)
        shared_extents = diskimage.shared_extents(image)
        shared_bytes = sum(extent.length for extent in shared_extents)
        for extent in shared_extents:
            if not fits(shared_bytes):
                break
            extents.unshare(image, extent)
            shared_bytes -= extent.length
    except OSError as error:
        log.debug("cannot reserve disk space for volume %s: %s", volume.name, error)


def has_grown(volume: PersistentVolume) -> bool:
    """Whether a volume's image has the size that the PersistentVolume asks for. Raises OSError."""
    if is_block(volume):
        return image_of(volume).stat().st_size >= size_of(volume)
    return diskimage.holds(image_of(volume), path_of(volume), size_of(volume))


def needs_remount(volume: PersistentVolume, notes: Path, mount_point: Path) -> bool:
    """Return whether the volume at `mount_point` has disappeared, failed, or been unmounted for a repair. Raises OSError."""
    image = image_of(volume)
    if not image.exists():
        return not has_data(volume, notes)
    return not is_block(volume) and (not mount_point.is_mount() or diskimage.has_failed(image))


def record_layout(volume: PersistentVolume, notes: Path) -> None:
    """Note that a volume has data on this host, and how it is stored."""
    notes.mkdir(parents=True, exist_ok=True)
    note, text = notes / volume.name, IMAGE if image_of(volume).exists() else ""
    if not note.exists() or note.read_text() != text:  # skip needless writes, which would fail on a full disk
        write_atomically(note, text)
    if not shared.is_shared(volume):
        disks.remember(path_of(volume).parent, notes)


def _make_device(volume: PersistentVolume) -> None:
    if reason := loopdevices.unsupported_reason():
        raise ConfigError(
            f'persistentvolume "{volume.name}" cannot be created as a block device on this node: {reason}'
        )
    diskimage.create(image_of(volume), size_of(volume), formatted=False)


def _make_directory(volume: PersistentVolume) -> None:
    path = path_of(volume)
    if failover.REPLICATED in volume.metadata.annotations:
        if reason := diskimage.btrfs_obstacle():
            raise ConfigError(
                f"a replicated volume cannot be created on this node, because {reason}: {failover.NEEDS_BTRFS}"
            )
        diskimage.create_btrfs(image_of(volume), size_of(volume), has_data=True)
        return
    enforce = volume.metadata.annotations.get(SIZE) != WATCHED
    by_quota = enforce and quota.available(path.parent)
    if enforce and not by_quota:
        reason = loopdevices.unsupported_reason()
        if not reason:
            diskimage.create(image_of(volume), size_of(volume), formatted=True)
            return
        log.warning(
            "the size limit of volume %s is monitored but not enforced: there are no project quotas, and %s",
            volume.name,
            reason,
        )
    temporary = path.with_name(f".{path.name}")  # renamed into place once its mode and limit are set
    temporary.mkdir(exist_ok=True)
    temporary.chmod(0o777)
    if by_quota:
        quota.limit(temporary, size_of(volume))
    temporary.rename(path)


def grow(volume: PersistentVolume, keep_free: KeepFree) -> None:
    """Expand a volume that is in use to its current capacity, if that is possible. Raises OSError."""
    with volume_lock(volume):
        _grow(volume, keep_free)


def _grow(volume: PersistentVolume, keep_free: KeepFree) -> None:
    path, image = path_of(volume), image_of(volume)
    if image.exists():
        if not is_block(volume) and not path.is_mount():
            return  # it is being repaired, and grows when it is mounted
        if not _growth_obstacle(volume, keep_free):
            with growth.attempt(image, size_of(volume)):
                diskimage.grow(image, size_of(volume), None if is_block(volume) else path)
    elif path.exists() and quota.project_of(path) and not _growth_obstacle(volume, keep_free):
        quota.limit(path, size_of(volume))


def _growth_obstacle(volume: PersistentVolume, keep_free: KeepFree) -> str:
    """Return why a volume that is smaller than its capacity must not be expanded now, or ""."""
    image, size, annotations = image_of(volume), size_of(volume), volume.metadata.annotations
    if not image.exists():
        has_to_grow = ACTUAL_CAPACITY in annotations and quantity.units(annotations[ACTUAL_CAPACITY]) < size
        return growth.disk_obstacle(image.parent, size) if has_to_grow else ""
    if has_grown(volume):
        return ""
    floor = keep_free(image.parent) if requires_reservation(volume) else None
    return growth.image_obstacle(image, size, formatted=not is_block(volume), keep_free=floor)


def _runs_without_room_to_reserve(volume: PersistentVolume, keep_free: KeepFree) -> bool:
    image = image_of(volume)
    if not (awaits_first_reservation(volume) and has_content(volume)):
        return False
    return shutil.disk_usage(image).free - diskimage.unallocated(image) < keep_free(image.parent)


def resize_problem(volume: PersistentVolume, keep_free: KeepFree) -> str:
    """Explain why a volume with data did not get the capacity that it asks for, or return "". Raises OSError."""
    image, capacity = image_of(volume), volume.spec["capacity"]["storage"]
    reason = _growth_obstacle(volume, keep_free)
    if image.exists() and not has_grown(volume):
        reason = reason or growth.last_error(image, size_of(volume))
    elif image.exists() and requires_reservation(volume) and _has_outgrown_disk(volume):
        return (
            f"The volume was expanded to {capacity}, which is more than its disk has, so its space is not reserved. "
            "Move it to a larger disk, or copy its data to a smaller claim"
        )
    elif _runs_without_room_to_reserve(volume, keep_free):
        return (
            "The volume's space is not reserved, because its node would then evict pods. It keeps working. Free "
            f"space on the disk of {image.parent}, or remove the annotation {SIZE} from the volume"
        )
    if not reason:
        return ""
    return (
        f"The volume cannot be expanded to {capacity}: {reason}. It keeps working at its present size. Provide more "
        "disk space, or lower the claim's request to any size above the present one"
    )


def measure(volume: PersistentVolume, mount_point: Path) -> VolumeUsage:
    """Return a volume's usage. Without an enforced limit, its files are counted. Raises OSError."""
    path, usage = path_of(volume), of_file_system(mount_point)
    if not failover.is_replicated(volume) and (path.is_mount() or quota.project_of(path)):
        return usage
    size = size_of(volume)
    used, inodes = tree_size(mount_point)
    left = max(0, min(size - used, usage.available))
    return dataclasses.replace(usage, capacity=size, used=used, available=left, inodes_used=inodes, enforced=False)


def to_delete(volume: PersistentVolume) -> bool:
    """Whether a provisioned volume is being deleted and is no longer protected by a claim."""
    return is_local(volume) and volume.deleting and VOLUME_FINALIZER not in volume.metadata.finalizers
