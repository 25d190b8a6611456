"""The node's part of the volume trash, which keeps the data of deleted claims for a while.

The node erases a trashed volume when it expires or is deleted. It erases one early only if the disk is so full that the
writes of pods are about to fail (`room.Levels.margin`, `trashshares`). The agent's own temporary data (`room`), kept
logs and unused images go first. Until then, the trash counts as free space for evictions, and `reservations` wait for it.

A claim that outgrows its size is held before that, and costs no trash. Sparse ext4 images are held only if the trash
cannot make room for them (`steersman_node.pressure.holds`).

To free space, the node asks the control plane to delete the TrashedVolume, so that a concurrent restore either wins or
is refused. If no answer comes, the node erases a local volume anyway: the full disk may be what stops the control plane.

On a disk with trash, a new reserved volume leaves twice as much free as the level at which the disk is about to be full.

Data that is erased early gets the event `TrashErasedEarly`. Data that the node may not erase gets `TrashNotErased`, and
is then listed as an orphan.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman.clock import Clock
from steersman.types import Namespace, Pod
from steersman.v1 import node_pb2
from steersman_common.gate.erasing import PathUser, other_user
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.room import Space
from steersman_common.volumes.trash import ERASING, RESTORING, TRASHED, TrashedVolume
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import disks, extents
from steersman_node.volumes.records import pathusers, provisioned, replaced, staging
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.space.room import FREEING_S, STALLED_S, Room
from steersman_node.volumes.space.trashclones import Usage, apportioned
from steersman_node.volumes.trash import erasure, trashshares

log = logging.getLogger(__name__)

TICK_S: Final = 0.5
SETTLE_S: Final = 1.0  # how long a file system may take to show the blocks that an erasure has freed
IMAGES_S: Final = 10.0  # how long an early erasure waits for the removal of unused images
CONFIRM_S, CONFIRM_POLLS = 3.0, 60  # how long the control plane may take to confirm an erasure
RECOUNT_S: Final = 5.0  # the least age of a usage that is counted again, where deleting a clone can change it
RECOUNT_FACTOR: Final = 10  # counting takes at most a tenth of the time
RESERVE_SHARE: Final = 0.1  # of the margin: with less free space, trash is erased even if it cannot restore the margin


@dataclass(slots=True)
class _Progress:
    """What this agent has learned about a trashed volume. A new agent learns it again from the disk."""

    device: int | None = None  # the disk's device, or None until the volume has been unmounted
    usage: Usage | None = None
    recount_at: float = math.inf
    is_empty: bool = False  # the data is deleted
    is_erased: bool = False  # the description and the note are deleted too
    is_kept: bool = False  # the gate does not let the data be erased, because it has had another user
    error: str = ""
    retry_at: float = 0.0  # when to retry after an error


class Trash:
    """The trashed volumes of this node.

    Args:
        send: sends a message to the control plane, if there is a session.
        remove_images: removes the kept logs and the unused images on a device, and returns whether there were any.
        measure_afresh: holds the claims that outgrow their sizes on a device, and returns whether it took time.
        needed_by_images: the free bytes below which the pods of a device's sparse images would stay paused.
    """

    def __init__(
        self,
        trash: Mapping[str, TrashedVolume],
        volumes: Mapping[str, PersistentVolume],
        pods: Mapping[str, Pod],
        namespaces: Mapping[str, Namespace],
        notes: Path,
        room: Room,
        send: Callable[[node_pb2.AgentMessage], object],
        events: EventRecorder,
        in_thread: InThread,
        clock: Clock,
        sleep: Sleep,
        remove_images: Callable[[int], Awaitable[bool]] | None = None,
        measure_afresh: Callable[[int], Awaitable[bool]] | None = None,
        needed_by_images: Callable[[int], int] = lambda _device: 0,
    ) -> None:
        self._measure_afresh = measure_afresh
        self._needed_by_images = needed_by_images
        self._trash = trash
        self._volumes = volumes
        self._pods = pods
        self._namespaces = namespaces
        self._notes = notes
        self._room = room
        self._send = send
        self._events = events
        self._in_thread = in_thread
        self._clock = clock
        self._sleep = sleep
        self._remove_images = remove_images
        self._progress: dict[str, _Progress] = defaultdict(_Progress)  # by UID
        self._worked_at = clock.monotonic()
        self._freed_at: dict[int | None, float] = {}  # by device
        self._used_shares: dict[int | None, float] = {}  # by device
        self._replaced_at: float | None = clock.monotonic()  # None while there is no replaced data to report

    def paths(self) -> set[str]:
        """Return the paths of the trashed volumes. Any thread may call this."""
        return {trashed.path for trashed in list(self._trash.values())}

    def collect_replaced(self) -> None:
        """Put the data that a restore has just replaced into the trash. Any thread may call this."""
        self._replaced_at = self._clock.monotonic()

    def freeable(self, device: int, inodes: bool) -> float:
        """Return the bytes or `inodes` that erasing a disk's trash would free, which evictions count as free space.

        The amount is infinite while it is being counted, and while the disk is about to get space back.
        """
        if self._is_freeing(device) or self._room.is_copying(device):
            return math.inf
        if self._clock.monotonic() - self._worked_at >= STALLED_S:
            return 0
        entries = []
        for trashed in self._unused():
            if trashed.is_shared:
                continue
            progress = self._progress[trashed.uid]
            if progress.device in (device, None) and not (progress.is_empty or progress.is_kept or progress.retry_at):
                if progress.usage is None:
                    return math.inf
                entries.append(_entry(trashed, progress.usage, inodes))
        return trashshares.freed(entries)

    def disk_usage(self) -> dict[str, float]:
        """Return how full the disks with trash are, by directory: the higher of the shares of bytes and inodes in use."""
        usage = {}
        for trashed in self._unused():
            progress = self._progress[trashed.uid]
            if progress.device in self._used_shares and not (progress.is_empty or progress.is_kept):
                usage[str(Path(trashed.path).parent)] = self._used_shares[progress.device]
        return usage

    def _is_freeing(self, device: int) -> bool:
        return device in self._freed_at and self._clock.monotonic() - self._freed_at[device] < FREEING_S

    async def run(self) -> None:
        """Work until cancelled. Each shared directory has its own task, because its server may hang."""
        tasks: dict[Path | None, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            group.create_task(self._report_replaced())
            while True:
                for uid in self._progress.keys() - {trashed.uid for trashed in self._trash.values()}:
                    del self._progress[uid]
                by_directory: dict[Path | None, list[TrashedVolume]] = defaultdict(list)
                for trashed in self._unused():
                    by_directory[Path(trashed.path).parent if trashed.is_shared else None].append(trashed)
                for directory, volumes in by_directory.items():
                    if directory not in tasks or tasks[directory].done():
                        tasks[directory] = group.create_task(self._synchronize(volumes))
                await self._sleep(TICK_S)

    async def _report_replaced(self) -> None:
        """Report replaced data at growing intervals, until the leader has moved it to the trash."""
        reported_at = 0.0
        while True:
            now, since = self._clock.monotonic(), self._replaced_at
            if since is not None and now - reported_at >= (now - since) / 4:
                reported_at = now
                try:
                    reports = await self._in_thread(replaced.unreported, self._notes, {*self._trash, *self._volumes})
                except OSError as error:
                    log.warning("replaced data cannot be moved to the trash, will retry: %s", error)
                else:
                    for report in reports:
                        self._send(node_pb2.AgentMessage(replaced_data=report))
                    if not reports and self._replaced_at == since:
                        self._replaced_at = None
            await self._sleep(TICK_S)

    def _users(self) -> list[PathUser]:
        volumes = self._volumes.values()
        return [*pathusers.provisioned(volumes), *pathusers.of_users(volumes, self._pods.values())]

    def _unused(self) -> list[TrashedVolume]:
        """The volumes to work on, oldest first.

        Data that a user has taken over stays mounted, and is not erased to free space. When it expires, it leaves the
        trash without being erased.
        """
        if not self._trash:
            return []
        restored = {user.path for user in pathusers.provisioned(self._volumes.values())}
        takers = pathusers.of_users(self._volumes.values(), self._pods.values())
        unused = []
        for trashed in self._trash.values():
            if trashed.state == RESTORING or trashed.path in restored:
                continue
            if trashed.state == ERASING or not other_user(trashed.path, takers):
                unused.append(trashed)
        return sorted(unused, key=lambda trashed: trashed.deletion_order)

    async def _synchronize(self, volumes: Sequence[TrashedVolume]) -> None:
        by_device: dict[int, list[TrashedVolume]] = defaultdict(list)
        for trashed in volumes:
            await self._advance(trashed)
            progress = self._progress[trashed.uid]
            is_spared = progress.is_empty or progress.is_kept or self._clock.monotonic() < progress.retry_at
            if trashed.state == TRASHED and progress.device is not None and not is_spared:
                by_device[progress.device].append(trashed)
        for device, candidates in by_device.items():
            try:
                victims = await self._in_thread(self._victims, device, candidates, list(self._volumes.values()))
                if victims and self._measure_afresh is not None and await self._measure_afresh(device):
                    victims = await self._in_thread(self._victims, device, candidates, list(self._volumes.values()))
                if victims and await self._has_removed_images(device):
                    victims = await self._in_thread(self._victims, device, candidates, list(self._volumes.values()))
            except OSError as error:
                self._record_failure(candidates[0], error)
                self._progress[candidates[0].uid].device = None
            else:
                await self._erase_early(victims)

    async def _advance(self, trashed: TrashedVolume, *, needs_space: bool = False) -> None:
        """Take the next step for a volume's state. Reports are repeated until the TrashedVolume is deleted."""
        progress = self._progress[trashed.uid]
        if not trashed.is_shared:
            self._worked_at = self._clock.monotonic()
        if self._clock.monotonic() < progress.retry_at or self._trash.get(trashed.name) is not trashed:
            return
        try:
            if trashed.state == ERASING and not progress.is_erased:
                if problem := await self._in_thread(erasure.erase_trashed, trashed, self._notes, self._users()):
                    progress.is_kept = True
                    self._warn(trashed, "TrashNotErased", f"left the trash, but nothing was erased: {problem}")
                progress.is_erased = progress.is_empty = True
                self._note_erasure(progress.device)
            elif needs_space:
                if refusal := await self._in_thread(erasure.erase_unconfirmed, trashed, self._users()):
                    self._record_failure(trashed, refusal)
                    return
                progress.is_empty = True
                self._note_erasure(progress.device)
            elif progress.device is None and not progress.is_empty:
                progress.is_empty = not await self._in_thread(trashfiles.release, trashed, self._notes)
                progress.device = await self._in_thread(trashfiles.device_of, trashed)
                progress.retry_at, progress.usage = 0.0, None
        except (ConfigError, OSError) as error:
            self._record_failure(trashed, error)
            return
        if progress.is_empty:
            self._report(trashed)

    def _note_erasure(self, device: int | None) -> None:
        """Note that a disk has more space. Clones of the erased volume may now have its blocks to themselves."""
        self._freed_at[device] = self._clock.monotonic()
        for progress in self._progress.values():
            if progress.device == device and progress.recount_at < math.inf and not progress.is_empty:
                progress.usage = None

    async def _has_removed_images(self, device: int) -> bool:
        if self._remove_images is None:
            return False
        try:
            async with asyncio.timeout(IMAGES_S):
                return await self._remove_images(device)
        except TimeoutError:
            return True  # it may have removed some

    def _victims(
        self, device: int, candidates: Sequence[TrashedVolume], volumes: Sequence[PersistentVolume]
    ) -> list[TrashedVolume]:
        """The volumes that free enough of a disk. Blocks, and raises OSError."""
        if trashfiles.device_of(candidates[0]) != device:
            raise OSError("its disk was mounted or unmounted")
        directory = Path(candidates[0].path).parent
        if not self._choose(directory, device, candidates, volumes):
            return []
        # A killed agent may have left temporary volumes. Other shared directories may hang, and are skipped.
        if staging.sweep(self._notes, lambda other: other == directory or disks.is_known(other, self._notes)):
            self._freed_at[device] = self._clock.monotonic()
            return []
        # Choose again, because the first choice may have spent minutes on counting files.
        uids = {entry.uid for entry in self._choose(directory, device, candidates, volumes)}
        return [trashed for trashed in candidates if trashed.uid in uids]

    def _choose(
        self, directory: Path, device: int, candidates: Sequence[TrashedVolume], volumes: Sequence[PersistentVolume]
    ) -> list[trashshares.Entry]:
        """The volumes to erase because the disk is about to run out of bytes or, failing that, of inodes."""
        disk, levels = os.statvfs(directory), self._room.levels(directory)
        capacity = Space(disk.f_blocks * disk.f_frsize, disk.f_files)
        free = Space(disk.f_bavail * disk.f_frsize, disk.f_favail)
        shares = [1 - left / total for left, total in zip(free, capacity, strict=True) if total]
        self._used_shares[device] = max(shares, default=0.0)
        if self._room.is_copying(device):
            return []
        for inodes in (False, True):
            margin = levels.margin[inodes]
            reserve = max(margin * RESERVE_SHARE, 0 if inodes else diskimage.MINIMUM_ROOM)
            if not inodes:
                margin = max(margin, self._needed_by_images(device))
            # Evictions need the count too. It is slow, so it starts before either level is reached.
            if free[inodes] >= 2 * max(levels.threshold[inodes], margin):
                continue
            entries = self._entries(self._erasable(candidates), volumes, inodes)
            if self._room.is_writing(device):  # a pull gives way when its next data arrives, which may be too late
                margin = min(margin, int(reserve))
            if chosen := trashshares.for_full_disk(entries, capacity[inodes], free[inodes], margin, reserve):
                return chosen
        return []

    def _erasable(self, candidates: Sequence[TrashedVolume]) -> list[TrashedVolume]:
        """The volumes that the gate would let be erased. The others free nothing, and are marked as kept."""
        erasable = []
        for trashed in candidates:
            if erasure.refusal_for(trashed):
                self._progress.get(trashed.uid, _Progress()).is_kept = True
            else:
                erasable.append(trashed)
        return erasable

    def _entries(
        self, candidates: Sequence[TrashedVolume], volumes: Sequence[PersistentVolume], inodes: bool
    ) -> list[trashshares.Entry]:
        usages = self._usages(candidates, volumes)
        return [_entry(trashed, usage, inodes) for trashed, usage in zip(candidates, usages, strict=True)]

    def _usages(self, candidates: Sequence[TrashedVolume], volumes: Sequence[PersistentVolume]) -> list[Usage]:
        """Count each volume once. Where volumes can share blocks, count them together, and repeatedly."""
        progresses = [self._progress.get(trashed.uid) or _Progress() for trashed in candidates]
        began = self._clock.monotonic()
        current = [usage for progress in progresses if (usage := progress.usage) and began < progress.recount_at]
        if len(current) == len(candidates):
            return current
        if extents.can_share(Path(candidates[0].path).parent):
            others = [trashfiles.volume_of(trashed) for trashed in list(self._trash.values())]
            neighbours = trashfiles.paths_on(trashfiles.device_of(candidates[0]), [*volumes, *others])
            usages = trashfiles.usages(candidates, neighbours)
            now = self._clock.monotonic()
            for progress, usage in zip(progresses, usages, strict=True):
                progress.usage = usage
                progress.recount_at = now + max(RECOUNT_S, RECOUNT_FACTOR * (now - began))
            return usages
        usages = []
        for trashed, progress in zip(candidates, progresses, strict=True):
            progress.usage = progress.usage or Usage(*trashfiles.usage(trashed))
            usages.append(progress.usage)
        return usages

    async def _erase_early(self, victims: Sequence[TrashedVolume]) -> None:
        if not victims:
            return
        for trashed in victims:
            self._report(trashed)
        for _ in range(CONFIRM_POLLS):
            if all(self._trash.get(trashed.name) is not trashed for trashed in victims):
                break
            await self._sleep(CONFIRM_S / CONFIRM_POLLS)
        requested = {trashed.uid: trashed for trashed in victims}
        usages = {trashed.uid: self._progress[trashed.uid].usage for trashed in victims}
        for trashed in self._unused():
            if trashed.uid in requested and (trashed.state == ERASING or trashed is requested[trashed.uid]):
                usage = usages[trashed.uid] or Usage(0, 0)
                await self._advance(trashed, needs_space=True)
                if self._progress[trashed.uid].is_empty and not self._progress[trashed.uid].is_kept:
                    freed = f"{apportioned(usage.size, usage.joint) / 2**20:.1f} MiB and {usage.inodes + 1} inodes"
                    self._warn(trashed, "TrashErasedEarly", f"was erased from the trash to free disk space: {freed}")
        await self._sleep(SETTLE_S)

    def _report(self, trashed: TrashedVolume) -> None:
        erased = self._progress[trashed.uid].is_erased
        report = node_pb2.TrashErasure(name=trashed.name, revision=trashed.metadata.revision, erased=erased)
        self._send(node_pb2.AgentMessage(trash_erasure=report))

    def _record_failure(self, trashed: TrashedVolume, error: object) -> None:
        progress = self._progress[trashed.uid]
        if progress.error != str(error):
            self._warn(trashed, "TrashFailed", f"in the trash cannot be cleaned up, will retry: {error}")
        progress.error, progress.retry_at = str(error), self._clock.monotonic() + provisioned.RETRY_S

    def _warn(self, trashed: TrashedVolume, reason: str, text: str) -> None:
        message = f"Volume {trashed.name} of the deleted claim {trashed.claim or '(none)'} {text}"
        log.warning("%s", message)
        self._events.node(reason, message, warning=True)
        claim = trashed.spec.volume["spec"].get("claimRef") or {}
        namespace = self._namespaces.get(claim.get("namespace", ""))
        if namespace is not None and namespace.uid == trashed.spec.namespace_uid and {"kind", "uid"} <= claim.keys():
            self._events.about(claim, reason, message, warning=True)  # the claim's users cannot read the node's events


def _entry(trashed: TrashedVolume, usage: Usage, inodes: bool) -> trashshares.Entry:
    if inodes:
        return trashshares.Entry(trashed.uid, trashed.spec.namespace, usage.inodes)
    return trashshares.Entry(trashed.uid, trashed.spec.namespace, usage.size, usage.joint)
