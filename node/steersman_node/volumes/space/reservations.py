"""Allocates the disk space of images in advance, so that their writes cannot fail on a full disk.

`Reservation` says which images get their space. None may cause evictions or cost the trash, which is never erased for it.

A new reservation waits if it would take its disk below the floor (`room.Levels`). An empty volume's pod waits with it,
and a sparse volume with data keeps working. The floor does not stop a volume with data that was reserved before, which
may only be taking back the blocks that fstrim has freed.

Any reservation waits if only the trash is in its way. It also waits if it would fit, but would leave the disk about to be
full (`room.Levels.margin`), because the trash would be erased then.
"""

from __future__ import annotations

import logging
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import Final

from steersman_common.kubelet.sources import ConfigError
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover
from steersman_common.volumes.local import SIZE
from steersman_common.volumes.room import mebibytes
from steersman_common.volumes.trash import IN_THE_WAY, NAMESPACE_UID, TrashedVolume
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import extents
from steersman_node.volumes.layouts import DiskImage
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.space.room import Room

log = logging.getLogger(__name__)

OPTIONAL_UP_TO: Final = 1 << 30  # bytes: larger images are sparse, because claims often ask for far more than they use
OPTIONAL_LEAVES: Final = 0.2  # the fraction of the disk that optional reservations leave free
# How many margins a new volume leaves free, so that the next writes of other pods cost no trash either. A volume with
# data leaves one.
NEW_VOLUME_MARGINS: Final = 2
NAMED_VOLUMES: Final = 3  # an event's message is limited to 1024 characters

KeepFree = Callable[[Path], int]  # the bytes that an optional reservation leaves free on a directory's disk
ReservationObstacle = Callable[[PersistentVolume], str]  # why a volume must not reserve its image now, or ""


def no_obstacle(_volume: PersistentVolume) -> str:
    """The `ReservationObstacle` that lets a volume reserve the whole disk."""
    return ""


def keep_all(_directory: Path) -> int:
    """The `KeepFree` that allows no optional reservation."""
    return sys.maxsize


class Reservation(Enum):
    """What a mounted volume needs. The last three are for `size: reserved`."""

    NONE = auto()  # a directory, or an image that stays sparse
    OPTIONAL = auto()  # a small image, which is reserved while its disk has plenty of room
    REQUIRED = auto()  # its pods wait for the space
    PENDING = auto()  # it had data before it asked for a reservation, so its pods run while it waits
    IMPOSSIBLE = auto()  # it has data, and is larger than its disk: versions up to 0.6.0 expanded an image to any size


def reservation_of(volume: PersistentVolume) -> Reservation:
    """Raises OSError."""
    layout = provisioned.layout_of(volume)
    if not isinstance(layout, DiskImage) or not is_wanted(volume):
        return Reservation.NONE
    if not provisioned.requires_reservation(volume):
        return Reservation.OPTIONAL
    if not layout.has_content():
        return Reservation.REQUIRED
    if layout.image.stat().st_size > shutil.disk_usage(layout.image).total:
        return Reservation.IMPOSSIBLE
    return Reservation.PENDING if provisioned.awaits_reservation(volume) else Reservation.REQUIRED


def is_wanted(volume: PersistentVolume) -> bool:
    """Whether a volume's image should have all of its space, and so must not discard any."""
    is_small = provisioned.size_of(volume) <= OPTIONAL_UP_TO and failover.REPLICATED not in volume.metadata.annotations
    return provisioned.requires_reservation(volume) or is_small


def reserve_for_pod(volume: PersistentVolume, keep_free: KeepFree, obstacle: ReservationObstacle) -> None:
    """Like `renew`, but raise ConfigError or OSError if a pod must wait for the space."""
    if reservation_of(volume) is not Reservation.REQUIRED:
        renew(volume, keep_free, obstacle)
    elif reason := obstacle(volume):
        raise ConfigError(reason)
    else:
        diskimage.reserve(provisioned.layout_of(volume).data)


def renew(volume: PersistentVolume, keep_free: KeepFree, obstacle: ReservationObstacle) -> None:
    """Give an image the space that it should have, as far as the disk can spare it.

    This must be repeated, because resizing and fstrim make the image sparse again, and a reflink copy shares its blocks.
    """
    try:
        layout = provisioned.layout_of(volume)
        if isinstance(layout, DiskImage) and is_wanted(volume):
            _allocate(volume, layout.image, keep_free, obstacle)
    except OSError as error:
        log.debug("cannot reserve disk space for volume %s: %s", volume.name, error)


def _allocate(volume: PersistentVolume, image: Path, keep_free: KeepFree, obstacle: ReservationObstacle) -> None:
    is_required = provisioned.requires_reservation(volume)

    def fits(size: int) -> bool:
        disk = shutil.disk_usage(image)
        return disk.free - size >= max(0 if is_required else OPTIONAL_LEAVES * disk.total, keep_free(image.parent))

    if missing_bytes := diskimage.unallocated(image):
        may_reserve = not obstacle(volume) if is_required else fits(missing_bytes)
        if may_reserve:
            diskimage.reserve(image)
    shared_extents = diskimage.shared_extents(image)
    shared_bytes = sum(extent.length for extent in shared_extents)
    for extent in shared_extents:
        if not fits(shared_bytes):
            break
        extents.unshare(image, extent)
        shared_bytes -= extent.length


def problem(volume: PersistentVolume, keep_free: KeepFree) -> str:
    """Explain why a volume runs without the reservation that it asks for, or return "". Raises OSError."""
    reservation = reservation_of(volume)
    if reservation is Reservation.IMPOSSIBLE:
        return (
            f"The volume was expanded to {volume.spec['capacity']['storage']}, which is more than its disk has, so its "
            "space is not reserved. Move it to a larger disk, or copy its data to a smaller claim"
        )
    if reservation is Reservation.PENDING:
        image = provisioned.layout_of(volume).data
        if shutil.disk_usage(image).free - diskimage.unallocated(image) < keep_free(image.parent):
            return (
                "The volume's space is not reserved, because its node would then evict pods. It keeps working. Free "
                f"space on the disk of {image.parent}, or remove the annotation {SIZE} from the volume"
            )
    return ""


class Reservations:
    """Checks reservations against the floors and the trash of this node's disks. Any thread may call its methods, which block."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self._sizes: dict[int, dict[str, int]] = {}  # by device and UID, because a claim may wait for days

    def obstacle(self, volume: PersistentVolume) -> str:
        """Say why a volume must not reserve its image now, or return "". Raises OSError."""
        layout = provisioned.layout_of(volume)
        image = layout.data
        if not (needed := diskimage.unallocated(image)):
            return ""
        levels = self._room.levels(image.parent)
        is_new = not layout.has_content() or provisioned.awaits_reservation(volume)
        floor = levels.floor.size if is_new else 0
        margins = NEW_VOLUME_MARGINS if is_new else 1
        free = shutil.disk_usage(image).free
        lacking = needed + max(floor, margins * levels.margin.size) - free
        trash = self._room.trash_on(image.parent) if lacking > 0 else ()
        is_short = trash or (is_new and needed + floor > free)
        # Margins protect writers, so they give way only if this volume waits, and could then start.
        awaits_margins = is_short and lacking <= margin.dispensable_on(image.stat().st_dev)
        self._room.want(image, max(0, free + lacking - levels.floor.size) if awaits_margins else 0)
        if not is_short:
            return ""
        sizes = self._measure(image.stat().st_dev, trash)
        demand = f"the volume must reserve {mebibytes(needed)} MiB"
        if awaits_margins:
            return f"{demand}, and waits for replicated volumes to give back space that they do not use"
        if trash and needed + floor <= free + sum(sizes.values()):  # nobody should erase trash in vain
            return f"{demand}, {IN_THE_WAY}. {_advice(volume, trash, sizes, lacking)}"
        if is_new and needed + floor > free:
            return (
                f"{demand}, but {mebibytes(floor)} MiB must stay free on the disk of {image.parent}, or the node would "
                "evict pods. Free space on that disk, or create the claim again with a smaller size, or with a class "
                "that does not have `size: reserved`"
            )
        return ""

    def _measure(self, device: int, trash: Sequence[TrashedVolume]) -> dict[str, int]:
        """Return the bytes that erasing each volume would free, by UID. Clones of an erased volume may now free more."""
        sizes = self._sizes.get(device, {})
        if sizes.keys() != {trashed.uid for trashed in trash}:
            sizes = dict.fromkeys((trashed.uid for trashed in trash), 0)
            for trashed in trash:
                with suppress(FileNotFoundError):
                    sizes[trashed.uid], _ = trashfiles.usage(trashed)
            self._sizes[device] = sizes
        return sizes


def _advice(volume: PersistentVolume, trash: Sequence[TrashedVolume], sizes: Mapping[str, int], lacking: int) -> str:
    """Name the trash that is in the way. The volume's users read this, so it names only their namespace's trash."""
    namespace_uid = volume.metadata.annotations.get(NAMESPACE_UID)
    own = [trashed for trashed in trash if namespace_uid and trashed.spec.namespace_uid == namespace_uid]
    if len(own) < len(trash) and sum(sizes[trashed.uid] for trashed in own) < lacking:
        return (
            "The pod starts when enough of the trash expires. Erasing this namespace's trash would not be enough, so "
            "ask an administrator to free space on that disk, or to erase trash with `steer volume delete`"
        )
    own.sort(key=lambda trashed: -sizes[trashed.uid])
    names = []
    for trashed in own[:NAMED_VOLUMES]:
        names.append(f"{trashed.name} (claim {trashed.claim}, {mebibytes(sizes[trashed.uid])} MiB)")
    if len(own) > NAMED_VOLUMES:
        names.append(f"{len(own) - NAMED_VOLUMES} more")
    command = shell_command("steer volume delete {}", own[0].name, namespace=provisioned.namespace_of(volume))
    return (
        f"The pod starts when enough of the trash expires or is erased. The trash has {', '.join(names)}. "
        f"It may be the only copy of that data. If you no longer need the data, run `{command}`"
    )
