"""Watches the volumes that were provisioned on this node, reports their state, and repairs those that turned read-only.

The control plane keeps each report in annotations of the PersistentVolume (`steersman_common.volumes.local`), so the record that
a volume has data outlives this node's disk. A state is reported until the PersistentVolume shows it, so reports need no
acknowledgement. Each volume is checked in a thread of its own: a disk that hangs delays no other volume.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Final

from steersman.v1 import node_pb2
from steersman_common import strictpath
from steersman_common.kubelet.claims import nodes_of
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import failover, local
from steersman_common.volumes.trash import RESTORED_FROM
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.failover import copies, snapshots
from steersman_node.volumes.files import disks
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import inventory, lineage, provisioned, shared
from steersman_node.volumes.space import growth, reservations
from steersman_node.volumes.upkeep import preparation

log = logging.getLogger(__name__)

TICK_S: Final = 1.0  # the check interval for a volume whose state is about to change
SETTLED_TICKS: Final = 10  # the check interval for all other volumes, in ticks
FULL_BELOW: Final = 4 << 20  # free bytes; a file system may refuse a write before its last blocks are taken


@dataclass(frozen=True, slots=True)
class VolumeState:
    """A volume's state as the node reports it. The fields match the message `LocalVolume`."""

    layout: str = ""
    capacity: str = ""
    problem: str = ""
    message: str = ""
    reason: str = ""
    epoch: str = ""
    failover_problem: str = ""


def recorded(volume: PersistentVolume) -> VolumeState:
    """The state that the control plane has."""
    keys = (local.LAYOUT, local.ACTUAL_CAPACITY, local.PROBLEM, local.PROBLEM_MESSAGE, local.PROBLEM_REASON)
    return VolumeState(*(volume.metadata.annotations.get(key, "") for key in (*keys, failover.EPOCH, failover.PROBLEM)))


def observe(
    volume: PersistentVolume,
    notes: Path,
    keep_free: reservations.KeepFree = reservations.keep_all,
    reservation_obstacle: reservations.ReservationObstacle = reservations.no_obstacle,
) -> VolumeState | None:
    """The state of a volume on this host. None: there is nothing to report, as before its first use. Raises OSError."""
    path = provisioned.path_of(volume)
    if shared.is_shared(volume) and not path.parent.is_mount():
        return None  # this node's mount says nothing about the data
    with provisioned.volume_lock(volume):
        if reason := provisioned.disk_problem(volume, notes):
            return _without_disk(volume, notes, reason)
        if failover.PROMOTE in volume.metadata.annotations:
            try:
                copies.promote(volume, notes)
            except OSError as error:  # the reason keeps the annotation, so this is tried again
                message = f"The failover copy on {local.node_of(volume)} cannot be promoted: {error.strerror or error}"
                return VolumeState(local.IMAGE, "", local.DATA_MISSING, message, local.DISK_UNAVAILABLE)
        if provisioned.is_missing(volume, notes):
            expected = provisioned.expected_layout(volume, notes)
            return VolumeState(
                expected, recorded(volume).capacity, local.DATA_MISSING, local.missing_message(volume, path)
            )
        if not provisioned.has_data(volume, notes):
            return None
        if not shared.is_shared(volume):
            disks.remember(path.parent, notes)
        is_restored = RESTORED_FROM in volume.metadata.annotations
        has_description = is_restored or strictpath.exists(provisioned.description_of(path))
        if not shared.is_shared(volume) or has_description:
            inventory.describe(volume, notes)
        requested = str(volume.spec["capacity"]["storage"])
        layout = provisioned.layout_of(volume)
        message = growth.problem(volume, keep_free)
        has_grown = isinstance(layout, layouts.DiskImage) and layout.holds(provisioned.size_of(volume))
        if has_grown:
            message = reservations.problem(volume, keep_free)
        reason = local.RESIZE_FAILED if message else ""
        if not isinstance(layout, layouts.DiskImage):
            capacity = recorded(volume).capacity if message else requested
            state = VolumeState(local.DIRECTORY, capacity, "", message, reason)
            return _on_full_disk(state, volume) if not shared.is_shared(volume) and _is_full(path.parent) else state
        reservations.renew(volume, keep_free, reservation_obstacle)
        if not path.is_mount():  # otherwise `marginkeeper` does it
            margin.establish(volume, keep_free)
        capacity = requested if has_grown else recorded(volume).capacity or inventory.image_capacity(layout)
        state = VolumeState(local.IMAGE, capacity, "", message, reason)
        if failover.is_replicated(volume):
            state = replace(state, epoch=_epoch_of(volume))
        if diskimage.lacks_room(layout.image) or margin.is_full(path):
            return _on_full_disk(state, volume)
        if layout.has_failed():
            message = (
                "The file system became read-only after a write error. Its containers are being restarted to repair it"
            )
            return replace(state, problem=local.READ_ONLY, message=message)
        return state


def _is_full(directory: Path) -> bool:
    """Whether a disk has run out of bytes or inodes for a writer that is not root."""
    disk = os.statvfs(directory)
    return disk.f_bavail * disk.f_frsize < FULL_BELOW or (disk.f_files > 0 and disk.f_favail == 0)


def _on_full_disk(state: VolumeState, volume: PersistentVolume) -> VolumeState:
    message = (
        f"The disk that holds {provisioned.path_of(volume).parent} on {local.node_of(volume)} is full, so writes may "
        "fail. Free space on that disk"
    )
    return _with_full_disk(state, "", message)


def _with_full_disk(state: VolumeState, reason: str, message: str) -> VolumeState:
    """A report has one reason and one message, which the claim's condition about a failed expansion shows too."""
    if state.reason == local.RESIZE_FAILED:
        reason, message = state.reason, f"{state.message}. {message}"
    return replace(state, problem=local.DISK_FULL, reason=reason, message=message)


def _epoch_of(volume: PersistentVolume) -> str:
    """A file system that has failed cannot be mounted again, and must be reported all the same."""
    try:
        return snapshots.epoch_of(volume)
    except OSError:
        return recorded(volume).epoch


def _without_disk(volume: PersistentVolume, notes: Path, reason: str) -> VolumeState | None:
    layout = provisioned.expected_layout(volume, notes)
    if not layout or local.LOSS_ACCEPTED in volume.metadata.annotations:
        return None
    message = local.no_disk_message(volume, reason)
    return VolumeState(layout, recorded(volume).capacity, local.DATA_MISSING, message, local.DISK_UNAVAILABLE)


class VolumeMonitor:
    """Checks the node's volumes.

    Args:
        send: sends a message to the control plane, if there is a session.
        restart_users: restarts the containers that mount a volume.
        is_low: whether a directory's disk may have no space for trash.
        failover_problem: why a replicated volume's failover copy is missing or too old.
        hold_of: the reason and the message, if a volume's containers are held because its disk is nearly full.
    """

    def __init__(
        self,
        node: str,
        volumes: Mapping[str, PersistentVolume],
        notes: Path,
        send: Callable[[node_pb2.AgentMessage], object],
        restart_users: Callable[[PersistentVolume], None],
        in_thread: InThread,
        sleep: Sleep,
        keep_free: reservations.KeepFree = reservations.keep_all,
        is_low: Callable[[Path], bool] = lambda _directory: False,
        reservation_obstacle: reservations.ReservationObstacle = reservations.no_obstacle,
        failover_problem: Callable[[PersistentVolume], str] = lambda _volume: "",
        hold_of: Callable[[PersistentVolume], tuple[str, str] | None] = lambda _volume: None,
    ) -> None:
        self._hold_of = hold_of
        self._failover_problem = failover_problem
        self._node = node
        self._volumes = volumes
        self._notes = notes
        self._send = send
        self._restart_users = restart_users
        self._in_thread = in_thread
        self._sleep = sleep
        self._keep_free = keep_free
        self._is_low = is_low
        self._reservation_obstacle = reservation_obstacle
        self._changed = asyncio.Event()
        self._settled: dict[str, str] = {}  # by uid: the resource version that showed the volume's state
        self._repair_errors: dict[str, str] = {}  # by uid

    def wake(self) -> None:
        """Trigger a check after the node's volumes or pods change, because a volume may have just been created."""
        self._changed.set()

    def check_again(self, volume: PersistentVolume) -> None:
        """Trigger a check of a volume whose state has changed on this node."""
        self._settled.pop(volume.uid, None)
        self._changed.set()

    async def run(self) -> None:
        """Check until cancelled."""
        checks: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            group.create_task(self._tick())
            while True:
                await self._changed.wait()
                self._changed.clear()
                volumes = {
                    volume.uid: volume
                    for volume in self._volumes.values()
                    if local.is_local(volume) and not provisioned.to_delete(volume)
                }
                checks = {uid: check for uid, check in checks.items() if not check.done()}
                self._repair_errors = {uid: error for uid, error in self._repair_errors.items() if uid in volumes}
                for uid, volume in volumes.items():
                    if uid not in checks and self._settled.get(uid) != volume.metadata.resource_version:
                        checks[uid] = group.create_task(self.check(volume))

    async def _tick(self) -> None:
        for tick in count():
            if tick % SETTLED_TICKS == 0:
                self._settled.clear()
            if self._volumes:
                self._changed.set()
            await self._sleep(TICK_S)

    async def check(self, volume: PersistentVolume) -> None:
        """Report a volume's state if it has changed, and repair the volume if necessary."""
        if (nodes := nodes_of(volume)) and self._node not in nodes:
            return  # the volume has moved, so this node's old copy does not show its state
        self._settled.pop(volume.uid, None)
        try:
            if local.node_of(volume) == self._node and shared.is_new(volume):
                await self._in_thread(shared.create_if_mounted, volume, provisioned.path_of(volume))
            state: VolumeState | None = await self._in_thread(
                observe, volume, self._notes, self._keep_free, self._reservation_obstacle
            )
            ancestry = None
            if state and state.problem != local.DATA_MISSING:  # a recovery needs the ancestry of the missing data
                ancestry = await self._in_thread(lineage.unrecorded, volume)
            directory = provisioned.path_of(volume).parent
            if state and not (state.problem or state.reason) and await self._in_thread(self._is_low, directory):
                state = replace(state, reason=local.LOW_ON_SPACE)
        except OSError as error:
            log.warning("volume %s cannot be checked: %s", volume.name, error)
            self._settled[volume.uid] = volume.metadata.resource_version
            return
        if state is None:
            return
        if not state.problem and volume.uid in self._repair_errors:
            message = f"The file system could not be repaired: {self._repair_errors[volume.uid]}"
            state = replace(state, problem=local.READ_ONLY, message=message)
        if state.problem in ("", local.DISK_FULL) and (hold := self._hold_of(volume)):
            state = _with_full_disk(state, *hold)
        if failover.is_replicated(volume):
            state = replace(
                state, epoch=state.epoch or recorded(volume).epoch, failover_problem=self._failover_problem(volume)
            )
        requested = str(volume.spec["capacity"]["storage"])
        is_promoted = failover.PROMOTE in volume.metadata.annotations and state.reason != local.DISK_UNAVAILABLE
        if state != recorded(volume) or ancestry or is_promoted or local.LOSS_ACCEPTED in volume.metadata.annotations:
            report = node_pb2.LocalVolume(
                name=volume.name,
                revision=volume.metadata.revision,
                layout=state.layout,
                capacity=state.capacity,
                problem=state.problem,
                message=state.message,
                reason=state.reason,
                epoch=state.epoch,
                failover_problem=state.failover_problem,
            )
            if ancestry:
                report.ancestry.CopyFrom(report.Ancestry(versions=ancestry.versions, backups=ancestry.backups))
            self._send(node_pb2.AgentMessage(local_volume=report))
        elif not state.problem and (state.capacity == requested or state.reason == local.RESIZE_FAILED):
            self._settled[volume.uid] = volume.metadata.resource_version
        if state.problem == local.READ_ONLY:
            await self._repair(volume)

    async def _repair(self, volume: PersistentVolume) -> None:
        """Repair a volume's file system, or restart the containers that still mount it.

        The file system can be checked only while it is unmounted. New containers wait for the check.
        """
        try:
            await self._in_thread(preparation.prepare, volume, self._notes, self._keep_free, self._reservation_obstacle)
        except layouts.InUseError:
            self._restart_users(volume)
        except (ConfigError, OSError) as error:
            self._repair_errors[volume.uid] = str(error)
            await self._sleep(TICK_S * SETTLED_TICKS)
        else:
            self._repair_errors.pop(volume.uid, None)
            log.info("volume %s is writable again", volume.name)
