"""Holds the containers of volumes that would fill their disk, or that would lose files when it is full.

`holds` decides, `guardeddisks` reads the disks, `claimgrowth` counts files, and `pausing` stops the containers. A disk is
read once a second, and more often the sooner a fast writer could reach the next level. A directory whose reading hangs
keeps its holds, and delays no other.

Evictions and the trash call `measure_afresh` before they act, so that they never pay for a writer that could be held.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import defaultdict
from collections.abc import Callable, Coroutine, Hashable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from steersman import quantity
from steersman_common.kubelet.state import Waiting
from steersman_common.process.cancellation import first_of
from steersman_common.volumes import local
from steersman_common.volumes.holds import (
    BYTES_PER_INODE,
    IMAGE_PAUSED,
    SIZE_EXCEEDED,
    WAITING_REASONS,
    image_message,
    outgrown_message,
)
from steersman_node.host import mounts
from steersman_node.pods.host import PodHost
from steersman_node.pressure import holds, pausing
from steersman_node.pressure.claimgrowth import ClaimGrowth
from steersman_node.pressure.guardeddisks import Disk, DiskReader
from steersman_node.pressure.holds import Hold, ImageWrites, Meter
from steersman_node.pressure.pausing import ContainerPauser
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import provisioned, shared
from steersman_node.volumes.space.room import Room

log = logging.getLogger(__name__)

SLOW_TICK_S: Final = 1.0
TICK_S: Final = 0.25  # while claims are counted or held
FAST_TICK_S: Final = 0.05  # while a fast writer could cost files at any moment
FASTEST_WRITER: Final = 2 << 30  # bytes a second, into the page cache
READ_WAIT_S: Final = 0.5  # how long a round waits for the reading of a directory
AFRESH_WAIT_S: Final = 15.0  # how long an eviction or an erasure waits for counts, while the disk may be filling
RETRY_S: Final = 2.0  # the interval between flushes of a held image, and between attempts to write the notes


@dataclass(slots=True)
class _DiskHistory:
    """What the readings of one disk have shown."""

    free: dict[bool, Meter] = field(default_factory=lambda: {False: Meter(), True: Meter()})  # by `inodes`
    left_by_images: Meter = field(default_factory=Meter)  # falls when the images write
    left_by_others: Meter = field(default_factory=Meter)  # falls when anything else writes
    needed_by_images: int = 0
    has_claims: bool = True
    asked_at: float = -math.inf  # when fresh counts were last asked for
    answered: float = -math.inf  # the last `asked_at` whose counts have been acted on


class DiskGuard:
    """Keeps `host.held_volumes` up to date. It calls `on_change` with each volume whose hold has changed."""

    def __init__(
        self,
        host: PodHost,
        pauser: ContainerPauser,
        room: Room,
        notes: Path,
        on_change: Callable[[PersistentVolume], None],
    ) -> None:
        self._host = host
        self._pauser = pauser
        self._notes = notes
        self._on_change = on_change
        self._reader = DiskReader(room)
        self._wake = asyncio.Event()
        self._growth = ClaimGrowth(host.clock, host.in_thread, self.wake)
        self._holds: dict[str, Hold] = {}  # by the volume's name, as are the next two
        self._stop_levels: dict[str, int] = {}
        self._flushed_at: dict[str, float] = {}
        self._history: dict[int, _DiskHistory] = {}  # by device
        self._has_read = False
        self._reading: dict[Path, asyncio.Task[Disk]] = {}
        self._background: dict[Hashable, asyncio.Task[None]] = {}
        self._saved: tuple[dict[str, Hold], list[Path]] | None = None

    def restore(self) -> None:
        """Continue the previous agent's holds. Call this before any container can start."""
        self._holds = pausing.load_holds(self._notes)
        self._publish()

    def wake(self) -> None:
        """Trigger a round, because a claim may have been expanded, or a pod deleted."""
        self._wake.set()

    def report_of(self, volume: PersistentVolume) -> tuple[str, str] | None:
        """Return the reason and the message of a volume's hold."""
        if (hold := self._holds.get(volume.name)) is None:
            return None
        claim = (volume.spec.get("claimRef") or {}).get("name", volume.name)
        node = self._host.node.name
        directory = provisioned.path_of(volume).parent
        if hold.reason == IMAGE_PAUSED:
            return hold.reason, image_message(claim, node, directory)
        size = quantity.render("storage", hold.size)
        needed = hold.used * BYTES_PER_INODE if hold.inodes else hold.used
        return hold.reason, outgrown_message(claim, size, needed, node, directory, inodes=hold.inodes)

    def needed_by_images(self, device: int) -> int:
        """Return the free bytes that keep a disk's sparse images running. Any thread may call this."""
        history = self._history.get(device)
        return history.needed_by_images if history is not None else 0

    async def measure_afresh(self, device: int) -> bool:
        """Count a disk's claims, and hold those that run away. Return whether there were any to count."""
        clock = self._host.clock
        deadline = clock.monotonic() + AFRESH_WAIT_S
        while not self._has_read and clock.monotonic() < deadline:
            await self._host.sleep(FAST_TICK_S)
        history = self._history.get(device)
        if history is None or not history.has_claims:
            return False
        asked_at = history.asked_at = clock.monotonic()
        self.wake()
        while history.answered < asked_at and clock.monotonic() < deadline:
            await self._host.sleep(FAST_TICK_S)
        return True

    async def run(self) -> None:
        """Guard until cancelled. The holds then stay."""
        try:
            while True:
                self._wake.clear()
                delay_s = await self.synchronize()
                await first_of(self._host.sleep(delay_s), self._wake.wait())
        finally:
            self._growth.close()
            for task in (*self._reading.values(), *self._background.values()):
                task.cancel()
            self._reading.clear()

    async def synchronize(self) -> float:
        """Read the disks once, and act. Return the seconds until the next round."""
        host = self._host
        volumes = {name: volume for name, volume in host.assignments.volumes.items() if self._is_own(volume)}
        disks, unread = await self._read_disks(volumes)
        before, self._holds = self._holds, dict(self._holds)
        guarded = set(unread)
        may_stop: set[str] = set()
        answered = []
        delay_s = SLOW_TICK_S
        for disk in disks:
            history = self._history.setdefault(disk.device, _DiskHistory())
            asked_at = history.asked_at
            delay_s = min(delay_s, self._guard_claims(disk, history, volumes), self._guard_images(disk, history))
            claims = disk.unenforced[False] | disk.unenforced[True]
            history.has_claims = bool(claims)
            guarded |= claims | disk.images.keys()
            if self._growth.has_verdicts(claims, asked_at):
                answered.append((history, asked_at))
            may_stop |= self._may_stop(disk)
        for name in self._holds.keys() - guarded:
            if name in host.assignments.volumes or host.assignments.synced:
                del self._holds[name]
        self._growth.keep_only(guarded)
        self._publish()
        await self._pauser.apply(may_stop)
        self._has_read = True
        for history, asked_at in answered:
            history.answered = asked_at
        for disk in disks:
            self._flush(disk)
        self._save()
        for name, volume in volumes.items():
            if before.get(name) != self._holds.get(name):
                self._on_change(volume)
        return min(delay_s, FAST_TICK_S if may_stop else TICK_S) if self._holds else delay_s

    def _is_own(self, volume: PersistentVolume) -> bool:
        is_here = local.node_of(volume) == self._host.node.name
        return is_here and not (shared.is_shared(volume) or provisioned.is_block(volume))

    async def _read_disks(self, volumes: dict[str, PersistentVolume]) -> tuple[list[Disk], set[str]]:
        """Return the disks, and the volumes whose disks have not answered yet."""
        by_directory: dict[Path, list[PersistentVolume]] = defaultdict(list)
        for volume in volumes.values():
            by_directory[provisioned.path_of(volume).parent].append(volume)
        started = []
        for directory, members in by_directory.items():
            if directory not in self._reading:
                reading = asyncio.ensure_future(self._host.in_thread(self._reader.read, directory, members))
                reading.add_done_callback(lambda task: task.cancelled() or task.exception())
                self._reading[directory] = reading
                started.append(reading)
        if started:
            await asyncio.wait(started, timeout=READ_WAIT_S)
        disks: dict[int, Disk] = {}
        unread: set[str] = set()
        for directory, reading in list(self._reading.items()):
            if not reading.done():
                unread.update(volume.name for volume in by_directory[directory])
                continue
            del self._reading[directory]
            try:
                disk = reading.result()
            except OSError as error:  # before the first volume exists, or while the disk is missing
                log.debug("cannot read the disk of %s: %s", directory, error)
                continue
            disks.setdefault(disk.device, disk).merge(disk)
        if not unread:
            self._history = {device: history for device, history in self._history.items() if device in disks}
        return list(disks.values()), unread

    def _guard_claims(self, disk: Disk, history: _DiskHistory, volumes: dict[str, PersistentVolume]) -> float:
        """Count, hold and release the claims whose sizes are not enforced. Return the longest safe delay."""
        delay_s = SLOW_TICK_S
        now = self._host.clock.monotonic()
        for inodes, gauge in disk.gauges.items():
            history.free[inodes].add(now, gauge.free)
        consumed = {inodes: meter.consumed for inodes, meter in history.free.items()}
        is_asked = history.answered < history.asked_at
        for inodes, gauge in disk.gauges.items():
            slack = gauge.free - holds.watch_level(gauge, history.free[inodes].rate())
            claims = [volumes[name] for name in disk.unenforced[inodes] if name in volumes]
            if claims and (slack < 0 or (slack < FASTEST_WRITER * SLOW_TICK_S and not inodes)):
                delay_s = TICK_S
            runaways = {}
            for volume in claims:
                name = volume.name
                size = provisioned.size_in_effect(volume, disk.gauges[False].capacity)
                allowed = holds.allowed_by(size)[inodes]
                hold = self._holds.get(name)
                is_held = hold is not None and hold.inodes == inodes
                if slack >= 0 and not is_held and not is_asked:
                    self._growth.forget(name, inodes=inodes)
                    continue
                growth = self._growth.follow(volume, size, consumed, history.asked_at, inodes=inodes)
                if hold is not None and is_held:
                    used = hold.used if growth is None else growth.last.used
                    hold = self._holds[name] = replace(hold, used=used, size=size)
                    if not holds.stays_outgrown(hold, gauge, allowed):
                        del self._holds[name]
                elif hold is None and growth is not None and holds.is_runaway(growth, allowed):
                    runaways[name] = growth, size
            # A count of many files lags behind a writer that has just begun. The disk shows its speed sooner.
            counted_rate = sum(growth.rate or 0 for growth, _ in runaways.values())
            lead = holds.runaway_lead(gauge, max(counted_rate, history.free[inodes].steady_rate(TICK_S)))
            if lead is not None:
                for name, (growth, size) in runaways.items():
                    self._holds[name] = Hold(SIZE_EXCEEDED, lead, inodes, growth.last.used, size)
        return delay_s

    def _guard_images(self, disk: Disk, history: _DiskHistory) -> float:
        """Hold and release all sparse images of a disk together. Return the longest safe delay."""
        if not disk.images:
            history.needed_by_images = 0
            return SLOW_TICK_S
        gauge = disk.gauges[False]
        now = self._host.clock.monotonic()
        used = sum(image.used for image in disk.images.values())
        history.left_by_images.add(now, -used)
        history.left_by_others.add(now, gauge.free - disk.unwritten + used)
        writes = ImageWrites(disk.unwritten, history.left_by_images.rate(TICK_S), history.left_by_others.steady_rate())
        hold = next((self._holds[name] for name in disk.images if name in self._holds), None)
        history.needed_by_images = holds.needed_by_images(gauge, writes, hold)
        slack = holds.image_slack(gauge, writes, hold)
        if slack < 0:
            self._holds |= dict.fromkeys(disk.images, Hold(IMAGE_PAUSED, holds.own_lead(gauge, writes, hold)))
            return TICK_S
        for name in disk.images:
            self._holds.pop(name, None)
        return max(FAST_TICK_S, slack / FASTEST_WRITER)

    def _may_stop(self, disk: Disk) -> set[str]:
        """Return the disk's held volumes whose containers may run now in order to shut down."""
        names = self._holds.keys() & {*disk.unenforced[False], *disk.unenforced[True], *disk.images}
        stopping = self._pauser.stopping_volumes() if names else set()
        may_stop = set()
        for name in names:
            if name not in stopping:
                self._stop_levels.pop(name, None)
                continue
            inodes = self._holds[name].inodes
            gauge = disk.gauges[inodes]
            free = gauge.free if inodes else gauge.free - disk.unwritten
            if free >= self._stop_levels.setdefault(name, holds.stop_level(gauge, free)):
                may_stop.add(name)
        return may_stop

    def _publish(self) -> None:
        """Tell the pods' workers about the holds."""
        held = {}
        for name in self._holds:
            volume = self._host.assignments.volumes.get(name)
            if volume is not None and (report := self.report_of(volume)):
                reason, message = report
                held[name] = Waiting(WAITING_REASONS[reason], message)
                if name not in self._host.held_volumes:
                    log.warning("volume %s is held: %s", name, message)
        for name in self._host.held_volumes.keys() - held.keys():
            log.info("volume %s is no longer held", name)
            self._stop_levels.pop(name, None)
            self._flushed_at.pop(name, None)
        self._host.held_volumes = held

    def _flush(self, disk: Disk) -> None:
        """Give the held images' cached data its disk space. If it does not fit, space may be freed before it is due."""
        if disk.unwritten > disk.free_for_root:
            return
        now = self._host.clock.monotonic()
        for name, image in disk.images.items():
            flushed_at = self._flushed_at.get(name)
            is_due = flushed_at is None or (image.unwritten > 0 and now - flushed_at >= RETRY_S)
            if name in self._holds and image.used and is_due:
                self._flushed_at[name] = now
                self._start(name, self._flush_image, image.path)

    async def _flush_image(self, path: Path) -> None:
        try:
            await self._host.in_thread(mounts.sync_file_system, path)
        except OSError as error:
            log.warning("cannot flush the volume at %s: %s", path, error)

    def _save(self) -> None:
        """Write the notes in the background, because a busy disk must not delay a hold. The first call creates them."""
        state = dict(self._holds), self._pauser.targets()
        if state != self._saved and (self._history or self._saved or self._holds):
            self._start(self._notes, self._write_notes, state)

    async def _write_notes(self, state: tuple[dict[str, Hold], list[Path]]) -> None:
        try:
            await self._host.in_thread(pausing.save, self._notes, *state)
        except OSError as error:
            log.warning("cannot note the held volumes, will retry: %s", error)
            await self._host.sleep(RETRY_S)
        else:
            self._saved = state

    def _start(self, key: Hashable, work: Callable[[Any], Coroutine[Any, Any, None]], argument: object) -> None:
        """Start a task, unless one with the same key is running."""
        self._background = {other: task for other, task in self._background.items() if not task.done()}
        if key not in self._background:
            self._background[key] = asyncio.create_task(work(argument))
