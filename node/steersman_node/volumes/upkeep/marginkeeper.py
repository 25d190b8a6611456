"""Keeps the margins of this node's replicated volumes. Each volume has its own tasks, so a disk that hangs delays no other."""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman.clock import Clock
from steersman_common.volumes import failover, local
from steersman_common.volumes.margins import Protection
from steersman_node.host.isolation import Sleep, in_thread
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.layouts import BtrfsImage
from steersman_node.volumes.margins import margin
from steersman_node.volumes.margins.compaction import Compaction
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Room

log = logging.getLogger(__name__)

TICK_S: Final = 0.2  # no writer uses up a whole margin in this time
SHRUNK_TICK_S: Final = 0.05  # a file system that is resized down has less room, and its writers get ENOSPC beyond it
IDLE_FACTOR: Final = 10  # listing the holes of an image that has many takes at most a tenth of the time
SCAN_S: Final = 1.0
COMPACTION_S: Final = 30.0  # longer than a round of snapshots, whose space a volume needs again
LONGEST_PAUSE_S: Final = 3600.0  # after compactions that have failed


class MarginKeeper:
    """The margins of the node `node`."""

    def __init__(
        self, node: str, volumes: Mapping[str, PersistentVolume], room: Room, clock: Clock, sleep: Sleep
    ) -> None:
        self._node = node
        self._volumes = volumes
        self._room = room
        self._clock = clock
        self._sleep = sleep

    def _own(self, name: str) -> PersistentVolume | None:
        volume = self._volumes.get(name)
        is_own = volume is not None and failover.is_replicated(volume) and local.node_of(volume) == self._node
        return volume if is_own else None

    async def run(self) -> None:
        """Run until cancelled."""
        tasks: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                tasks = {name: task for name, task in tasks.items() if not task.done()}
                for name in self._volumes.keys() - tasks.keys():
                    if volume := self._own(name):
                        tasks[name] = group.create_task(self._keep(name, provisioned.path_of(volume)))
                await self._sleep(SCAN_S)

    async def _keep(self, name: str, path: Path) -> None:
        compacting = asyncio.create_task(self._compact_repeatedly(name))
        try:
            while volume := self._own(name):
                await self._sleep(await in_thread(self.check, volume))
        finally:
            compacting.cancel()
        margin.forget(path)

    def check(self, volume: PersistentVolume) -> float:
        """Renew a mounted volume's margin, and return the seconds until the next check. Blocks."""
        path, began = provisioned.path_of(volume), self._clock.monotonic()
        try:
            if not path.is_mount() or not isinstance(layout := provisioned.layout_of(volume), BtrfsImage):
                return TICK_S
            own = margin.of(layout)
        except OSError:  # `health` reports a volume that cannot be read
            return TICK_S
        with own.recording_errors():
            levels = self._room.levels(path.parent)
            trash_level = levels.lower_floor.size if self._room.trash_on(path.parent) else 0
            is_reserved = provisioned.requires_reservation(volume)
            floor = levels.floor.size + self._room.wanted(path.parent)
            own.renew(path, margin.Terms(floor, trash_level, is_reserved, began))
        if own.plan is not None and own.plan.allocated is None:
            return max(TICK_S, IDLE_FACTOR * (self._clock.monotonic() - began))
        return SHRUNK_TICK_S if own.is_shrunk else TICK_S

    async def _compact_repeatedly(self, name: str) -> None:
        pause_s = COMPACTION_S
        while True:
            await self._sleep(pause_s)
            if (volume := self._own(name)) is None:
                return
            try:
                await self.compact(volume)
            except OSError as error:
                log.info("the space of deleted files stays in volume %s for now: %s", name, error)
                pause_s = min(LONGEST_PAUSE_S, 2 * pause_s)
            else:
                pause_s = COMPACTION_S

    async def compact(self, volume: PersistentVolume) -> None:
        """Free the chunks that a volume has not needed since the last call. Raises OSError."""
        own = margin.known(provisioned.path_of(volume))
        if own is None or own.host_type not in margin.HOST_FILE_SYSTEMS or provisioned.requires_reservation(volume):
            return
        compaction, own.peak = Compaction(own, own.peak), 0
        while await in_thread(self._move_chunk, volume, compaction):
            await self._sleep(TICK_S)  # snapshots and pods may be waiting for the volume's lock

    def _move_chunk(self, volume: PersistentVolume, compaction: Compaction) -> bool:
        """A clone freezes the volume under its lock. That would wait for the move, and writes would wait for both."""
        path = provisioned.path_of(volume)
        with provisioned.volume_lock(volume):
            return path.is_mount() and compaction.step(self._room.keep_free(path.parent))

    def report(self) -> dict[str, Protection]:
        """Return what is known about each volume, by its name. Blocks."""
        protections = {}
        for name in list(self._volumes):
            volume = self._own(name)
            own = margin.known(provisioned.path_of(volume)) if volume else None
            if own is None or (own.plan is None and own.error is None):
                continue
            with suppress(OSError):
                problem, fix = _risk(own) or (None, None)
                protections[name] = Protection(problem, fix, own.is_shrunk, shutil.disk_usage(own.layout.image).total)
        return protections


def _risk(own: margin.Margin) -> tuple[str, str] | None:
    """Return why a full disk could lose a volume's writes, and how to fix that. Raises OSError."""
    parent = own.layout.path.parent
    if own.host_type not in margin.HOST_FILE_SYSTEMS:
        return (
            f"{parent} is on {own.host_type}, where disk space cannot be allocated ahead",
            "use a class whose `path` is on ext4 or XFS, or keep that disk from filling up",
        )
    if own.error is not None:
        return f"its image cannot be allocated ahead ({own.error})", f"check the disk of {parent}"
    if own.plan is None or own.plan.allocated is None:
        return (
            f"the disk of {parent} has too little free space to allocate its image ahead",
            "free space on that disk, or move the volume with `steer volume move`",
        )
    if diskimage.shared_extents(own.layout.image):
        return "its image shares blocks with a copy", f"delete the copies of {own.layout.image}"
    return None
