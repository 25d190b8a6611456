"""A member's scheduled snapshots, and the metrics that say how old the last snapshot and the last backup are.

Every member saves its own snapshots in `DATA_DIR/snapshots`, so they survive the loss of the other members. The newest
file decides when the next one is due, so restarts neither postpone a snapshot nor rotate good ones away. File names
begin with a sequence number, because a wrong clock must not change which files are the oldest. An old snapshot is
deleted only after the new one has been verified. The snapshots have no history, which a restore would discard.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
import re
import shutil
from collections.abc import AsyncIterable, Callable
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from prometheus_client import CollectorRegistry, Counter, Gauge

from steersman import snapshots
from steersman._wallclock import Alarm
from steersman.clock import Clock, parse_time
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2
from steersman_common.backups import results as backups
from steersman_common.backups.snapshotfloor import within_floor
from steersman_common.volumes.room import Floor, GetFloor, no_floor
from steersman_control.config.member import EMBEDDED, MemberConfig
from steersman_control.registry import REGISTRY
from steersman_control.store.interface import Store, StoreError

log = logging.getLogger("control.snapshots")

DIRECTORY: Final = "snapshots"
CHECK_S: Final = 60.0  # the delay before a member's first snapshot, and between retries
RESERVE: Final = 512 << 20  # bytes of the disk that snapshots leave free for the Raft log
TIME_FORMAT: Final = "%Y%m%dT%H%M%S%z"
FILE_NAME: Final = re.compile(r"(\d{6,})-(\d{8}T\d{6}Z)\.snapshot")


class SnapshotFile(NamedTuple):
    """A scheduled snapshot on the disk."""

    number: int
    taken: dt.datetime
    path: Path


def snapshot_files(directory: Path) -> list[SnapshotFile]:
    """Return the scheduled snapshots in a directory, oldest first. Other files belong to the user and are ignored."""
    return sorted(
        SnapshotFile(int(match[1]), dt.datetime.strptime(match[2], TIME_FORMAT), path)  # noqa: DTZ007 - it has %z
        for path in directory.glob("*.snapshot")
        if (match := FILE_NAME.fullmatch(path.name))
    )


class ScheduledSnapshots:
    """Saves the snapshots of one member. `parts` streams the current state."""

    def __init__(
        self,
        config: MemberConfig,
        parts: Callable[[], AsyncIterable[cluster_pb2.SnapshotPart]],
        clock: Clock,
        registry: CollectorRegistry,
        floor: GetFloor = no_floor,
    ) -> None:
        self._floor = floor
        self._directory = config.data_dir / DIRECTORY
        self._interval_s = config.snapshot_interval_s if config.store == EMBEDDED else 0.0
        self._retention = config.snapshot_retention
        self._parts = parts
        self._clock = clock
        exported = registry if self._interval_s else None
        self._last_success = Gauge(
            "steersman_snapshot_last_success_timestamp_seconds",
            "When this member saved its newest scheduled snapshot; 0 if it has none.",
            registry=exported,
        )
        self._failures = Counter("steersman_snapshot_failures", "Scheduled snapshots that failed.", registry=exported)
        interval = Gauge("steersman_snapshot_interval_seconds", "Time between scheduled snapshots.", registry=exported)
        interval.set(self._interval_s)

    async def run(self) -> None:
        """Save snapshots until cancelled."""
        if not self._interval_s:
            await asyncio.Event().wait()
        await self._newest()
        alarm = Alarm(self._clock)
        while True:
            await alarm.wait(min(CHECK_S, self._interval_s))
            await self.save_if_due()

    async def _newest(self) -> SnapshotFile | None:
        newest = max(await asyncio.to_thread(snapshot_files, self._directory), default=None)
        self._last_success.set(newest.taken.timestamp() if newest else 0)
        return newest

    async def save_if_due(self) -> None:
        """Save a snapshot unless there is a recent one. A failure is logged and counted."""
        now, newest = self._clock.now(), await self._newest()
        if newest is not None and 0 <= (now - newest.taken).total_seconds() < self._interval_s:
            return
        path = self._directory / f"{newest.number + 1 if newest else 1:06d}-{now:%Y%m%dT%H%M%SZ}.snapshot"
        try:
            floor = await self._floor()
            await asyncio.to_thread(self._prepare_directory, floor)
            # Use a thread with its own event loop, because writing and syncing the file would stall the member.
            await asyncio.to_thread(_save, self._parts(), path, asyncio.get_running_loop(), floor)
            await asyncio.to_thread(self._delete_oldest)
        except (ApiError, OSError, snapshots.SnapshotFileError) as error:
            self._failures.inc()
            log.warning("the scheduled snapshot failed and will be retried: %s", error)
        else:
            log.info("saved the scheduled snapshot %s", path)
        await self._newest()

    def _prepare_directory(self, floor: Floor | None) -> None:
        self._directory.mkdir(mode=0o700, exist_ok=True)
        # A killed member leaves the temporary file of `open_atomically`. Earlier versions named it "*.partial".
        for partial in (*self._directory.glob(".*.snapshot.new"), *self._directory.glob("*.snapshot.partial")):
            partial.unlink()
        expected = max((file.path.stat().st_size for file in snapshot_files(self._directory)), default=0)
        if floor and (problem := floor.problem(self._directory, expected)):
            raise OSError(problem)
        needed = RESERVE + expected
        if (free := shutil.disk_usage(self._directory).free) < needed:
            raise OSError(f"the disk of {self._directory} has {free >> 20} MiB free, and {needed >> 20} MiB are needed")

    def _delete_oldest(self) -> None:
        for file in snapshot_files(self._directory)[: -self._retention]:
            file.path.unlink()


def _save(
    parts: AsyncIterable[cluster_pb2.SnapshotPart], path: Path, loop: asyncio.AbstractEventLoop, floor: Floor | None
) -> None:
    """Write and verify a snapshot whose parts are produced on `loop`."""
    iterator = aiter(parts)

    async def next_part() -> cluster_pb2.SnapshotPart | None:
        return await anext(iterator, None)

    async def fetched() -> AsyncIterable[cluster_pb2.SnapshotPart]:
        while part := await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(next_part(), loop)):
            yield part

    asyncio.run(snapshots.save(within_floor(fetched(), path, floor), path))
    try:
        snapshots.verify(path)
    except snapshots.SnapshotFileError:
        path.unlink()
        raise


def export_last_backup(store: Store, registry: CollectorRegistry) -> None:
    """Export the time that `steer backup create` recorded for the last complete backup."""
    key = REGISTRY.find(kind="ConfigMap").key(backups.RECORD_NAMESPACE, backups.RECORD_NAME)

    def timestamp() -> float:
        try:
            record = store.peek(key)
            return parse_time(msgspec.json.decode(record.value)["data"]["time"]).timestamp() if record else 0.0
        except (KeyError, ValueError, StoreError):
            return 0.0

    Gauge(
        "steersman_backup_last_success_timestamp_seconds",
        "When the last complete backup of the cluster started; 0 if there is none.",
        registry=registry,
    ).set_function(timestamp)


def export_lab(registry: CollectorRegistry, *, in_lab: bool) -> None:
    """Tell the alerts whether this is a lab, whose claims need no backup."""
    Gauge("steersman_in_lab", "1 if the member belongs to a lab.", registry=registry).set(in_lab)
