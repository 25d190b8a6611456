"""Keeps reserved volumes from causing evictions, and from costing the trash, which is never erased for them.

A new reservation waits if it would take its disk below the floor (`room.Levels`). An empty volume's pod waits with it,
and a sparse volume with data keeps working. The floor does not stop a volume with data that was reserved before, which
may only be taking back the blocks that fstrim has freed.

Any reservation waits if only the trash is in its way. It also waits if it would fit, but would leave the disk about to be
full (`room.Levels.margin`), because the trash would be erased then.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from node.state.persistentvolumes import PersistentVolume
from node.volumes import diskimage, provisioned, trashfiles
from node.volumes.room import Room
from steersman_common.text.shell import shell_command
from steersman_common.volumes.room import mebibytes
from steersman_common.volumes.trash import IN_THE_WAY, NAMESPACE_UID, TrashedVolume

# How many margins a new volume leaves free, so that the next writes of other pods cost no trash either. A volume with
# data leaves one.
NEW_VOLUME_MARGINS: Final = 2
NAMED_VOLUMES: Final = 3  # an event's message is limited to 1024 characters


class Reservations:
    """Checks reservations against the floors and the trash of this node's disks. Any thread may call its methods, which block."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self._sizes: dict[int, dict[str, int]] = {}  # by device and UID, because a claim may wait for days

    def obstacle(self, volume: PersistentVolume) -> str:
        """Say why a volume must not reserve its image now, or return "". Raises OSError."""
        image = provisioned.image_of(volume)
        if not (needed := diskimage.unallocated(image)):
            return ""
        levels = self._room.levels(image.parent)
        is_new = not provisioned.has_content(volume) or provisioned.awaits_first_reservation(volume)
        floor = levels.floor.size if is_new else 0
        margins = NEW_VOLUME_MARGINS if is_new else 1
        free = shutil.disk_usage(image).free
        lacking = needed + max(floor, margins * levels.margin.size) - free
        if lacking <= 0:
            return ""
        trash = self._room.trash_on(image.parent)
        sizes = self._measure(image.stat().st_dev, trash)
        demand = f"the volume must reserve {mebibytes(needed)} MiB"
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
