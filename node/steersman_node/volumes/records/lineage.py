"""Keeps the lineage of a volume's data (`steersman_common.volumes.lineage`) in its description file (`inventory`).

A description without a lineage, as old versions wrote it, means that the lineage is unknown.

No node keeps the lineage of a shared volume, because none sees all writes. All functions block.
"""

from __future__ import annotations

import logging
from enum import Enum, auto
from pathlib import Path

import msgspec

from steersman._files import sync_directory, write_atomically
from steersman.clock import SystemEntropy
from steersman_common.volumes.lineage import VERSION_LENGTH, Ancestry, Lineage
from steersman_common.volumes.listing import lineage_in
from steersman_common.volumes.local import LOSS_ACCEPTED, MOVING_TO
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import provisioned, shared

log = logging.getLogger(__name__)


class Stage(Enum):
    """How far a backup or a move has come with a volume."""

    NONE = auto()
    BEFORE_COPY = auto()  # the lineage has the version of a copy that will have later writes
    READING = auto()


def before_write(volume: PersistentVolume) -> None:
    """Record that a pod may write to a volume. This works even on a full disk. Raises OSError."""
    with provisioned.volume_lock(volume):
        lineage = lineage_in(provisioned.read_description(provisioned.path_of(volume)))
        if LOSS_ACCEPTED in volume.metadata.annotations:
            record(volume, Lineage())  # the lost data's description may have survived
        elif lineage.versions and not lineage.changed:
            record(volume, Lineage(lineage.versions, changed=True))


def before_copy(volume: PersistentVolume, *, in_use: bool) -> Lineage:
    """Return the lineage for a copy that is about to be made. It is unknown if it cannot be recorded.

    The caller holds the volume's lock since it found out whether pods use the volume.
    """
    path = provisioned.path_of(volume)
    if shared.is_shared(volume):
        return Lineage()
    try:
        if not (description := provisioned.read_description(path)):
            return Lineage()
        lineage = lineage_in(description).when_copied(SystemEntropy().token(VERSION_LENGTH), in_use=in_use)
        _write(path, lineage)
    except OSError as error:
        log.warning("the copy of volume %s gets no lineage: %s", volume.name, error)
        return Lineage()
    return Lineage(lineage.versions)


def unrecorded(volume: PersistentVolume) -> Ancestry | None:
    """Return a volume's ancestry if the PersistentVolume does not show it. Raises OSError."""
    if shared.is_shared(volume) or MOVING_TO in volume.metadata.annotations:  # a report would conflict with the move
        return None
    with provisioned.volume_lock(volume):
        versions = lineage_in(provisioned.read_description(provisioned.path_of(volume))).versions
    recorded = Ancestry.of(volume.metadata.annotations)
    return recorded.with_versions(versions) if versions != recorded.versions else None


def record(volume: PersistentVolume, lineage: Lineage) -> None:
    """Set a volume's lineage. If the disk is full, the description is deleted instead. Raises OSError."""
    path = provisioned.path_of(volume)
    if shared.is_shared(volume):
        return
    with provisioned.volume_lock(volume):
        try:
            _write(path, lineage)
        except OSError:
            provisioned.description_of(path).unlink(missing_ok=True)
            sync_directory(path.parent)


def _write(path: Path, lineage: Lineage) -> None:
    description = provisioned.read_description(path)
    if description and lineage_in(description) != lineage:
        content = msgspec.json.encode(description | {"lineage": lineage})
        write_atomically(provisioned.description_of(path), content, durable=True)
