"""Takes and deletes the snapshots of a replicated volume on this node. All functions block, and raise OSError.

The volume keeps the snapshot that its failover copy has confirmed, because the next stream has only the changes since.
If that snapshot is gone, the next stream has everything.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.listing import lineage_in
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.diskimages import btrfs
from steersman_node.volumes.failover.protocol import Offer, Question
from steersman_node.volumes.layouts import BtrfsImage, DiskImage
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.records.lineage import Stage

FROZEN_CHECK_S: Final = 1.0
TOO_FULL: Final = (
    "the volume has no room for a snapshot, because it has more data than its capacity, or too much has changed at once. "
    "Delete files, or expand the claim"
)
DISK_FULL: Final = "the volume has no room for a snapshot, because its disk is full. Free space on that disk"


class DivergedError(Exception):
    """The failover copy is no earlier moment of the volume."""


class Round(NamedTuple):
    """The snapshot to send, and the one that the copy has too. `is_new` is false if there is nothing to send."""

    offer: Offer
    parent: str
    is_new: bool


def _image_of(volume: PersistentVolume) -> BtrfsImage:
    layout = provisioned.layout_of(volume)
    if not isinstance(layout, DiskImage):
        raise OSError("the volume's data is missing")
    if not isinstance(layout, BtrfsImage):
        raise OSError("the volume's image was not made for the class. Clone the claim into a new claim of that class")
    return layout


def epoch_of(volume: PersistentVolume) -> str:
    with provisioned.volume_lock(volume), _image_of(volume).all_subvolumes() as top:
        return btrfs.read_history(top).epoch


def delete_all(volume: PersistentVolume) -> None:
    """Give the space of all snapshots back to the application. This takes no lock, which a slow step may be holding."""
    with _image_of(volume).all_subvolumes() as top:
        btrfs.delete(top, btrfs.subvolumes(top) - {btrfs.DATA})


@contextmanager
def _locked_unless_frozen(volume: PersistentVolume) -> Iterator[None]:
    """A clone may freeze the volume for minutes. A request that waited so long would count as a stalled disk."""
    lock = provisioned.volume_lock(volume)
    while not lock.acquire(timeout=FROZEN_CHECK_S):
        if freezing.is_frozen(provisioned.path_of(volume)):
            raise OSError("the volume is frozen while it is being cloned")
    try:
        yield
    finally:
        lock.release()


def next_round(volume: PersistentVolume, question: Question, stage: Callable[[], Stage]) -> Round | None:
    """Delete the superseded snapshots, and take a new one unless the question `only_reports`. Raises DivergedError."""
    with _locked_unless_frozen(volume), _image_of(volume).all_subvolumes() as top:
        history, confirmed = btrfs.read_history(top), str(question.number)
        if question.number and (question.epoch != history.epoch or question.number > history.number):
            raise DivergedError
        existing = btrfs.subvolumes(top)
        btrfs.delete(top, existing - {btrfs.DATA, confirmed, *([] if stage() == Stage.NONE else [btrfs.BACKUP])})
        if question.only_reports:
            return None
        lineage = lineage_in(provisioned.read_description(provisioned.path_of(volume)))
        if stage() == Stage.BEFORE_COPY:
            lineage = Lineage(lineage.versions[:-1], changed=True)
        if btrfs.has_nested_subvolume(top):
            raise OSError("a pod has created a Btrfs subvolume in the volume, which a snapshot would lack. Delete it")
        parent = confirmed if confirmed in existing and not question.wants_all else ""
        if parent and btrfs.is_unchanged(top, parent):
            return Round(Offer(history.epoch, question.number, lineage), parent, is_new=False)
        if btrfs.is_too_full(top, _image_of(volume).image):
            raise OSError(TOO_FULL)
        if not btrfs.has_room_for_snapshot(top):
            # No later round would free what the application has deleted. Otherwise the snapshot is worth keeping.
            if confirmed in existing and btrfs.exclusive_bytes(top / confirmed) >= 2 * btrfs.SNAPSHOT_BYTES:
                btrfs.delete(top, {confirmed})
            raise OSError(DISK_FULL)
        history = btrfs.History(history.epoch, history.number + 1)
        btrfs.write_history(top, history)  # first, so that no number is used twice
        btrfs.snapshot(top / btrfs.DATA, top / str(history.number))
        return Round(Offer(history.epoch, history.number, lineage), parent, is_new=True)
