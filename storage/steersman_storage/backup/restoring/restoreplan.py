"""Decides how one volume gets a saved copy, or refuses. Pure functions; `restoreexecutor` carries the plans out.

    route      the PersistentVolume              the copy becomes the claim's data when
    NEW        does not exist yet                the PersistentVolume is created
    IN_PLACE   stays on its node, or is shared   the node swaps the unpacked copy in
    MOVE       goes to another node              the PersistentVolume is replaced, while no pod can mount it
    RECOVER    leaves a dead node                the PersistentVolume is replaced, while the caller holds its claim

A directory in place always takes MOVE or RECOVER, with its stand-in (`standins`), even if the node stays the same.

Only the node knows whether a volume has data, so a plan does not say. Without `replaces_data`, the node refuses to touch
any, and `judge_existing_data` decides what that means.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from steersman import quantity
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman_common.volumes import builder, inplace, local
from steersman_common.volumes.data import SWAPPING, State, data_id, is_provisioned, swapping_message, volume_state
from steersman_common.volumes.listing import MISSING, ORPHANED, Volume, compare
from steersman_storage.backup.contents.selection import label
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.destinations import Request
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.backup.restoring.switching import MOVED_MEANWHILE
from steersman_storage.volumes import placement
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.transfer import DataExistsError

# Annotation of a volume: the other node to which a restore sends its data.
RESTORED_TO: Final = "steersman.io/restored-to"


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    """What the user has asked for.

    Attributes:
        target: the node to restore on. By default, a volume's own node, or one on which its pods can run.
        keep_changes: whether the saved data counts as present if it has changed since.
        salvage: whether a damaged copy is used for the files that it still has.
        lost_node: the node that the volumes leave in a recovery, even if it returns. The caller holds their claims.
    """

    target: str | None = None
    overwrite: bool = False
    keep_changes: bool = False
    salvage: bool = False
    lost_node: str | None = None


class Route(enum.Enum):
    """How a copy becomes a claim's data. See the table above."""

    NEW = enum.auto()
    IN_PLACE = enum.auto()
    MOVE = enum.auto()
    RECOVER = enum.auto()


class HoldTime(enum.Enum):
    """When a claim that gets a live copy is held: before pods could use the copy, but not while it has data of its own."""

    BEFORE_TRANSFER = enum.auto()  # it has no data, and a pod may be waiting, whose node must learn of the hold in time
    BEFORE_SWAP = enum.auto()  # a transfer that fails leaves it its data
    AFTER_SWAP = enum.auto()  # its volume is still on the dead node, which may return


class ExistingData(enum.Enum):
    """What it means that a volume has data which may not be replaced."""

    OTHER = enum.auto()  # it does not descend from the saved data
    ACCEPTED = enum.auto()  # it counts as restored
    SALVAGED = enum.auto()  # it counts as restored if an earlier salvage of this copy has put it there
    COMPARE = enum.auto()  # it counts as restored if it has the same files


@dataclass(frozen=True, slots=True)
class Facts:
    """What the cluster says about a volume and its destination.

    Attributes:
        nodes: all nodes, by name.
        has_trash: whether replaced data goes to the trash.
        at_destination: the volumes on the destination's disks. They matter only if the volume changes its node.
    """

    nodes: Mapping[str, Node]
    has_trash: bool = True
    at_destination: Sequence[Volume] = ()


@dataclass(frozen=True, slots=True)
class Plan:
    """How one volume gets a copy.

    Attributes:
        volume: with its PersistentVolume, as that was read or will be created.
        node: the node that unpacks the copy.
        replaces_data: whether the node may replace data at the volume's path.
        spare_bytes: the space that the node must leave, so that the replaced data can stay in the trash.
        has_trash: whether replaced data goes to the trash.
        marks_destination: whether the volume gets RESTORED_TO, with which a repeat may replace the copy on that node.
        warnings: what the user must know before the transfer.
    """

    source: Source
    volume: Volume
    node: Node
    route: Route
    hold_time: HoldTime
    replaces_data: bool
    has_trash: bool
    spare_bytes: int = 0
    marks_destination: bool = False
    warnings: Sequence[str] = ()

    @property
    def renames_orphan(self) -> bool:
        """Whether an orphan at the volume's new place is kept under a new name. Nobody is there to ask in a recovery."""
        return self.route is Route.RECOVER


def check_volume_mode(source: Source, target: Document) -> None:
    """Raise BackupError unless a claim or PersistentVolume has the saved volume's mode."""
    mode = source.volume["spec"]["volumeMode"]
    if mode != target["spec"]["volumeMode"]:
        raise BackupError(f"the saved volume has volumeMode {mode}, unlike the claim")


def check_not_swapping(claim: Document | None, options: RestoreOptions) -> None:
    """Raise BackupError if another restore is switching a claim, and this one would leave a mix of old and new data."""
    if claim is None or options.overwrite or options.lost_node:
        return
    if backup := annotations_of(claim).get(SWAPPING):
        raise BackupError(swapping_message(claim["metadata"]["namespace"], claim["metadata"]["name"], backup))


def target_volume(source: Source, document: Document, nodes: Sequence[Document], options: RestoreOptions) -> Volume:
    """Describe a PersistentVolume that is to get a copy. Raises BackupError or VolumeError if it cannot."""
    if not is_provisioned(document):
        name = document["metadata"]["name"]
        raise BackupError(f"{name} was not provisioned by the cluster: restore into a new claim with --into")
    check_volume_mode(source, document)
    (volume,) = compare([document], nodes, {})
    if not options.lost_node:
        return volume
    if volume.node != options.lost_node:
        raise VolumeError(MOVED_MEANWHILE)
    return replace(volume, status=MISSING)


def must_be_unused(volume: Volume, options: RestoreOptions) -> bool:
    """Whether pods could lose data. Those that wait for a volume without data may stay."""
    return options.overwrite and _has_data(volume)


def destination(source: Source, volume: Volume, nodes: Mapping[str, Node], options: RestoreOptions) -> Node | Request:
    """Return the node for an existing volume, or the request to choose one. Raises VolumeError if it is not Ready.

    A volume stays on its node, unless that is gone or the user names another.
    """
    stays = volume.node in nodes and options.target in (None, volume.node)
    if stays or options.lost_node:  # a recovery has chosen its target already
        return placement.ready_node(nodes, options.target or volume.node)
    return Request(
        volume.claim if volume.phase == "Bound" else volume.name,
        source.saved.claim,
        volume.node,
        attempted=annotations_of(volume.document).get(RESTORED_TO),
        is_shared=not volume.node,
        needs_btrfs=placement.has_replicated([volume.document]),
    )


def check_not_moving(volume: Volume, node: Node) -> None:
    """Raise BackupError if a move is taking a volume away from the node that would get the copy."""
    if (
        local.MOVING_TO in annotations_of(volume.document)
        and node.name == volume.node
        and not is_replaced(volume, node)
    ):
        raise BackupError(local.moving_message(PersistentVolume.from_dict(volume.document)))


def changes_node(volume: Volume, node: Node) -> bool:
    """A shared volume has no node to change."""
    return bool(volume.node) and volume.node != node.name


def is_replaced(volume: Volume, node: Node) -> bool:
    """Whether the copy goes to a new place, and the PersistentVolume must be replaced by one that has that place."""
    return changes_node(volume, node) or inplace.is_stand_in(volume.document)


def takes_current_data_along(volume: Volume, options: RestoreOptions) -> bool:
    """Whether data that will be overwritten is first moved to the user's node, so that it ends in that node's trash."""
    return (
        bool(options.target and volume.node) and volume.status != MISSING and not inplace.is_stand_in(volume.document)
    )


def has_unfinished_move(volume: Volume) -> bool:
    """Whether an earlier run was interrupted after it had assigned the volume to its new node."""
    return annotations_of(volume.document).get(RESTORED_TO) == volume.node and not inplace.is_stand_in(volume.document)


def for_existing_volume(source: Source, volume: Volume, node: Node, facts: Facts, options: RestoreOptions) -> Plan:
    """Raises DataExistsError or BackupError if the volume has data on another node, which may not be replaced."""
    route = _route(volume, node, options)
    if route is Route.MOVE and _has_data(volume) and not options.overwrite:
        raise _data_elsewhere(volume, facts.nodes)
    moves = is_replaced(volume, node)
    orphan = _orphan_at(volume.path, facts.at_destination) if moves else None
    is_own_copy = orphan is not None and _is_own_copy(orphan, volume, node)
    # A later run may erase unused data at a marked place. So that place is not marked while another's copy is there.
    keeps_orphan = route is Route.RECOVER and orphan is not None and not is_own_copy
    erases_data = options.overwrite and not moves and not facts.has_trash
    warnings = _size_warnings(source, volume)
    if erases_data:
        warnings.append(f"the current data of {volume.name} will be erased, because its trash period is 0")
    return Plan(
        source,
        volume,
        node,
        route,
        _hold_time(options),
        replaces_data=options.overwrite or is_own_copy,
        has_trash=facts.has_trash,
        spare_bytes=source.saved.part.size if options.overwrite and not erases_data else 0,
        marks_destination=moves and not keeps_orphan,
        warnings=warnings,
    )


def for_new_volume(
    source: Source, document: Document, node: Node, options: RestoreOptions, *, is_awaited: bool, has_trash: bool
) -> Plan:
    """Plan a PersistentVolume that does not exist yet.

    If it `is_awaited` by a claim for which a restore has chosen its name, any data at its path is from an earlier run.
    """
    (volume,) = compare([document], [], {})
    return Plan(
        source,
        volume,
        node,
        Route.NEW,
        _hold_time(options),
        replaces_data=options.overwrite or is_awaited,
        has_trash=has_trash,
        spare_bytes=source.saved.part.size if options.overwrite else 0,
        warnings=_size_warnings(source, volume),
    )


def judge_existing_data(source: Source, volume: Document, options: RestoreOptions) -> ExistingData:
    if data_id(volume) != source.data_id:
        return ExistingData.OTHER
    if options.keep_changes:
        return ExistingData.ACCEPTED
    return ExistingData.SALVAGED if source.losses else ExistingData.COMPARE


def _route(volume: Volume, node: Node, options: RestoreOptions) -> Route:
    if not is_replaced(volume, node):
        return Route.IN_PLACE
    return Route.RECOVER if options.lost_node else Route.MOVE


def _hold_time(options: RestoreOptions) -> HoldTime:
    if options.lost_node:
        return HoldTime.AFTER_SWAP
    return HoldTime.BEFORE_SWAP if options.overwrite else HoldTime.BEFORE_TRANSFER


def _size_warnings(source: Source, volume: Volume) -> list[str]:
    """A directory takes data that has outgrown its size, and keeps that size as its limit."""
    settings = builder.settings_of_volume(volume.document)
    if not settings.has_size_limit or builder.needs_image(settings, volume.document):
        return []
    if source.saved.part.size <= quantity.units(volume.capacity):
        return []
    subject = label(volume.name, volume.claim)
    return [f"{subject} gets more data than its size of {volume.capacity}: expand it, or its writes may be refused"]


def _has_data(volume: Volume) -> bool:
    return volume.status != MISSING and volume_state(volume.document) != State.EMPTY


def _data_elsewhere(volume: Volume, nodes: Mapping[str, Node]) -> Exception:
    if volume.node in nodes and nodes[volume.node].ready:
        return DataExistsError(f"the volume already has data on {volume.node}")
    state = "not Ready" if volume.node in nodes else "not in the cluster"
    return BackupError(f"{volume.node} is {state}, so it cannot confirm the data. To use the backup, add --overwrite")


def _orphan_at(path: str, volumes: Sequence[Volume]) -> Volume | None:
    return next((volume for volume in volumes if (volume.path, volume.status) == (path, ORPHANED)), None)


def _is_own_copy(orphan: Volume, volume: Volume, node: Node) -> bool:
    """Whether an interrupted restore has left an orphan, and no pod has used it.

    Data that `steer volume move` copied there does not count, because it may be newer than the backup.
    """
    annotations = annotations_of(volume.document)
    is_marked = annotations.get(RESTORED_TO) == node.name and local.COPIED_TO not in annotations
    return is_marked and orphan.document.get("uid") == ""
